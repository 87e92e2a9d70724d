"""The runner of `asyncio`: calls run on the threads of PSDB, and wake the loop when they end."""

import asyncio
import itertools
from collections.abc import Callable
from typing import Any, TypeVar
from weakref import WeakKeyDictionary

from ._native import Bell, Call
from ._runner import same

R = TypeVar("R")


class _Calls:
    """The calls of one event loop."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.bell = Bell()
        self.waiting: dict[int, asyncio.Future[Any]] = {}
        try:
            loop.add_reader(self.bell.fileno(), self._answer)
        except NotImplementedError:
            raise RuntimeError("psdb.aio needs a loop such as asyncio.SelectorEventLoop") from None

    def _answer(self) -> None:
        for number, has_succeeded, result in self.bell.ended():
            future = self.waiting.get(number)
            if future is None or future.done():
                continue
            if has_succeeded:
                future.set_result(result)
            else:
                future.set_exception(result)


_calls: WeakKeyDictionary[asyncio.AbstractEventLoop, _Calls] = WeakKeyDictionary()
_numbers = itertools.count()


async def finish(call: Call, decode: Callable[[Any], R] = same, /) -> R:
    """Runs a call. Cancelling this coroutine stops it."""
    loop = asyncio.get_running_loop()
    calls = _calls.get(loop) or _calls.setdefault(loop, _Calls(loop))
    number = next(_numbers)
    calls.bell.start(number, call)
    # A variable would let the traceback of a cancellation keep the result, such as a lock.
    calls.waiting[number] = loop.create_future()
    try:
        return decode(await calls.waiting[number])
    finally:
        del calls.waiting[number]
        calls.bell.cancel(number)
