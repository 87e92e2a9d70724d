"""How a method finishes its call: by waiting for it, or as a coroutine.

Each class exists once, and serves blocking code and `asyncio`. A method makes a native call and
ends with `return self._run(call, decode)`. The annotations are those of blocking code; for
`psdb.aio`, `scripts/regenerate-python-stub` writes them again with `async`.
"""

from collections.abc import Callable
from typing import Any, Protocol, TypeVar

from ._native import Call

R = TypeVar("R")


def same(result: Any) -> Any:
    """Decodes a result that needs no decoding."""
    return result


def nothing(result: None) -> None:
    """Decodes the result of a call that has none."""


class Runner(Protocol):
    """Runs a call, and decodes its result."""

    def __call__(self, call: Call, decode: Callable[[Any], R] = same, /) -> R: ...


def wait(call: Call, decode: Callable[[Any], R] = same, /) -> R:
    """The runner of blocking code."""
    return decode(call.wait())


def run_or_else(
    run: Runner,
    call: Call,
    error: type[Exception],
    other: Callable[[], Call],
    decode: Callable[[Any], R],
) -> R:
    """Runs a call, and after this error the other one."""

    async def later(run: Any) -> Any:
        try:
            return await run(call, decode)
        except error:
            pass
        return await run(other(), decode)

    if run is not wait:
        return later(run)  # type: ignore[return-value]
    try:
        return wait(call, decode)
    except error:
        pass
    return wait(other(), decode)


def need_blocking(run: Runner, instead: str) -> None:
    """Refuses a blocking form on an object of `psdb.aio`."""
    if run is not wait:
        raise TypeError(f"this object is of psdb.aio; write '{instead}'")


def need_async(run: Runner, instead: str) -> Any:
    """Refuses an async form on a blocking object. Returns the runner, whose results are awaited."""
    if run is wait:
        raise TypeError(f"this object blocks; write '{instead}', or open it with psdb.aio")
    return run
