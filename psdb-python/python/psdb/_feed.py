"""`Feed`: an iterator over the changes of a database.

Events stay in the native reader until the last step before they are returned. So a wait that is
interrupted loses none.
"""

from __future__ import annotations

import sys
import time
from collections.abc import AsyncIterator, Callable, Iterator
from datetime import timedelta
from typing import Any, Generic, Self, TypeVar

from ._arguments import Seconds
from ._errors import Closed
from ._events import Batch, Event
from ._native import Call, FeedReader
from ._runner import Runner, need_async, need_blocking, wait
from ._warnings import warn_of_skipped

T = TypeVar("T")
R = TypeVar("R")


class Feed(Generic[T]):
    """The events of `watch` or `live`. A loop over it ends when it or its client is closed.

    After a timeout, Ctrl-C or a cancellation while it waits, it continues with the next event. It
    also continues after an error that is `retryable`, except during a snapshot.
    """

    def __init__(self, run: Runner, read: Callable[[Any], T], reader: FeedReader) -> None:
        self._run = run
        self._read = read
        self._reader = reader
        self._has_warned = False

    @property
    def token(self) -> str | None:
        """The place after the last write or transaction whose events were all returned.

        Pass it as `after` to continue there. It is None until a snapshot is complete.
        """
        return self._reader.token()

    @property
    def skipped(self) -> int:
        """On how many documents the filter has raised an exception so far."""
        skipped = self._reader.skipped()
        return skipped[0] if skipped else 0

    def next(self, timeout: Seconds | None = None) -> Event[T] | None:
        """Returns the next event, or None after `timeout`. A closed feed raises `Closed`."""
        return self._finish(self._take_event, timeout)

    def next_batch(self, timeout: Seconds | None = None) -> Batch[T] | None:
        """As `next`, but returns all remaining events of the next write or transaction."""
        return self._finish(self._take_batch, timeout)

    def batches(self) -> Iterator[Batch[T]]:
        """Returns an iterator over whole writes and transactions, each with its token."""
        return _Loop(self, self.next_batch)

    def close(self) -> None:
        """Stops the feed, also while another thread or task waits for it. `token` stays valid."""
        self._reader.close()

    def __iter__(self) -> Iterator[Event[T]]:
        return iter(_Loop(self, self.next))

    def __next__(self) -> Event[T]:
        return next(_Loop(self, self.next))

    def __aiter__(self) -> AsyncIterator[Event[T]]:
        return aiter(_Loop(self, self.next))

    async def __anext__(self) -> Event[T]:
        return await anext(_Loop(self, self.next))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exception: object) -> None:
        self.close()

    def _take_event(self) -> Event[T] | None:
        while batch := self._take_batch(1):
            if batch.events:
                return batch.events[0]
        return None

    def _take_batch(self, limit: int = sys.maxsize) -> Batch[T] | None:
        if not self._has_warned and (skipped := self._reader.skipped()):
            self._has_warned = True
            warn_of_skipped(skipped)

        while first := self._reader.peek(limit):
            position, events, token = first
            batch = Batch([Event(self._read, fields) for fields in events], token)
            if self._reader.advance(position, len(events)):
                return batch
        return None

    def _fills(self, timeout: Seconds | None) -> Iterator[Call]:
        """The calls that wait for batches until the timeout; at least one."""
        while timeout is None:
            yield self._reader.fill(None)
        seconds = timeout.total_seconds() if isinstance(timeout, timedelta) else timeout
        deadline = time.monotonic() + seconds
        yield self._reader.fill(seconds)
        while (left := deadline - time.monotonic()) > 0:
            yield self._reader.fill(left)

    def _finish(self, take: Callable[[], R | None], timeout: Seconds | None) -> R | None:
        fills = self._fills(timeout)
        if self._run is not wait:
            return self._finish_later(self._run, take, fills)  # type: ignore[return-value]
        while (taken := take()) is None and (call := next(fills, None)):
            call.wait()
        return taken

    async def _finish_later(
        self, run: Any, take: Callable[[], R | None], fills: Iterator[Call]
    ) -> R | None:
        while (taken := take()) is None and (call := next(fills, None)):
            await run(call)
        return taken


class _Loop(Generic[R]):
    """Calls `read` until the feed is closed. Unlike a generator, it survives an exception."""

    def __init__(self, feed: Feed[Any], read: Callable[[], R | None]) -> None:
        self._feed = feed
        self._read: Callable[[], Any] = read

    def __iter__(self) -> Self:
        need_blocking(self._feed._run, "async for")
        return self

    def __next__(self) -> R:
        need_blocking(self._feed._run, "await anext(...)")
        try:
            item: R = self._read()
        except Closed:
            if self._feed._reader.is_closed():
                raise StopIteration from None
            raise
        return item

    def __aiter__(self) -> Self:
        need_async(self._feed._run, "for")
        return self

    async def __anext__(self) -> R:
        need_async(self._feed._run, "next(...)")
        try:
            item: R = await self._read()
        except Closed:
            if self._feed._reader.is_closed():
                raise StopAsyncIteration from None
            raise
        return item
