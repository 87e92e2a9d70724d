"""`Lock`: a lease with a fencing token, which the masters grant in order."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from typing import Any, Self, cast

from . import _native
from ._arguments import Seconds
from ._errors import Error, InvalidArgument
from ._runner import Runner, need_async, need_blocking, nothing


class Lock:
    """A lock with a name. A `with` block acquires and releases it. It is not reentrant.

    The lease ends by itself unless you renew it. Each holder needs its own `Lock` object.
    """

    def __init__(
        self,
        run: Runner,
        client: _native.Client,
        name: str,
        options: tuple[Seconds, Seconds, str | None],
    ) -> None:
        self.name = name
        # The token, the end of the lease in milliseconds, and the process that has got it.
        self._lease: tuple[int, int, int] | None = None
        self._run = run
        self._locks = _native.Locks(client)
        self._ttl, self._wait, self._holder = options

    @property
    def token(self) -> int:
        """The fencing token of the last grant. Each grant has a larger one."""
        return self._acquired()[0]

    @property
    def expires_at(self) -> datetime:
        """When the lease ends."""
        return datetime.fromtimestamp(self._acquired()[1] / 1000, UTC)

    def acquire(self) -> int:
        """Returns the fencing token. Raises `LockHeld` if another keeps the lock for too long."""
        call = self._locks.acquire(self.name, self._ttl, self._wait, self._holder)
        return self._run(call, lambda grant: self._granted(grant.keep()))

    def renew(self, token: int | None = None) -> int:
        """Extends the lease: that of this object, or the one with this token."""
        call = self._locks_for(token).renew(self.name, self._ttl, token or self.token)
        return self._run(call, self._granted)

    def release(self, token: int | None = None) -> None:
        """Ends the lease. Raises `FailedPrecondition` if it was lost before."""
        return self._run(self._locks_for(token).release(self.name, token or self.token), nothing)

    def __enter__(self) -> Self:
        need_blocking(self._run, "async with")
        self.acquire()
        return self

    def __exit__(self, kind: object, raised: BaseException | None, traceback: object) -> None:
        if self._acquired()[2] == os.getpid():
            with _behind(raised):
                self.release()

    async def __aenter__(self) -> Self:
        need_async(self._run, "with")
        await cast(Any, self.acquire())
        return self

    async def __aexit__(
        self, kind: object, raised: BaseException | None, traceback: object
    ) -> None:
        # Blocking programs do not pay for this import.
        from asyncio import shield

        with _behind(raised):
            await shield(cast(Any, self.release()))

    def _locks_for(self, token: int | None) -> _native.Locks:
        # If this object has acquired the lease, an idempotency key is that of the claim.
        return self._locks if token and not self._lease else self._locks.without_key()

    def _granted(self, lease: tuple[int, int]) -> int:
        self._lease = (lease[0], lease[1], os.getpid())
        return lease[0]

    def _acquired(self) -> tuple[int, int, int]:
        if self._lease is None:
            raise InvalidArgument(f"the lock {self.name!r} was not acquired")
        return self._lease


@contextmanager
def _behind(raised: BaseException | None) -> Iterator[None]:
    """A failed release becomes a note of the block's own exception, and does not hide it."""
    try:
        yield
    except Error as error:
        if raised is None:
            raise
        raised.add_note(f"Releasing the lock failed too: {error}")
