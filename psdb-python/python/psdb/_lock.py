"""`Lock`: a lease with a fencing token, which the masters grant in order."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import Self

from . import _native
from ._arguments import Seconds
from ._errors import InvalidArgument
from ._runner import Runner, need_async, need_blocking, nothing


class Lock:
    """A lock with a name. A `with` block acquires and releases it. It is not reentrant.

    The lease ends by itself unless you renew it. Each holder needs its own `Lock` object.

    Attributes:
        token: The fencing token of the last grant. Each grant has a larger one.
        expires_at: When the lease ends.
    """

    def __init__(
        self,
        run: Runner,
        client: _native.Client,
        name: str,
        options: tuple[Seconds, Seconds, str | None],
    ) -> None:
        self.name = name
        self.token: int | None = None
        self.expires_at: datetime | None = None
        self._run = run
        self._locks = _native.Administration(client)
        self._ttl, self._wait, self._holder = options

    def acquire(self) -> int:
        """Returns the fencing token. Raises `LockHeld` if another keeps the lock for too long."""
        call = self._locks.acquire(self.name, self._ttl, self._wait, self._holder)
        return self._run(call, self._granted)

    def renew(self, token: int | None = None) -> int:
        """Extends the lease: that of this object, or the one with this token."""
        call = self._locks.renew(self.name, self._ttl, self._own(token))
        return self._run(call, self._granted)

    def release(self, token: int | None = None) -> None:
        """Ends the lease. Raises `FailedPrecondition` if it was lost before."""
        return self._run(self._locks.release(self.name, self._own(token)), nothing)

    def __enter__(self) -> Self:
        need_blocking(self._run, "async with")
        self.acquire()
        return self

    def __exit__(self, *exception: object) -> None:
        self.release()

    async def __aenter__(self) -> Self:
        call = self._locks.acquire(self.name, self._ttl, self._wait, self._holder)
        await need_async(self._run, "with")(call, self._granted)
        return self

    async def __aexit__(self, *exception: object) -> None:
        await need_async(self._run, "with")(self._locks.release(self.name, self._own(None)))

    def _granted(self, lease: tuple[int, int]) -> int:
        self.token, millis = lease
        self.expires_at = datetime.fromtimestamp(millis / 1000, UTC)
        return lease[0]

    def _own(self, token: int | None) -> int:
        token = self.token if token is None else token
        if token is None:
            raise InvalidArgument(f"the lock {self.name!r} was not acquired")
        return token
