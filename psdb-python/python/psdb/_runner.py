"""How a method finishes its call: by waiting for it, or as a coroutine.

Each class exists once, and serves blocking code and `asyncio`. A method makes a native call and
ends with `return self._run(call, decode)`. The annotations are those of blocking code; for
`psdb.aio`, `scripts/regenerate-python-stub` writes them again with `async`.
"""

from collections.abc import Callable, Generator
from typing import Any, Protocol, TypeAlias, TypeVar

from ._native import Call

R = TypeVar("R")
#: Work of several requests. It yields each call, and gets its result or its exception.
Steps: TypeAlias = Generator[Call, Any, R]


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


def run_steps(run: Runner, steps: Steps[Any], decode: Callable[[Any], R]) -> R:
    """Runs the calls of a generator one after the other, and decodes what it returns."""
    if run is not wait:
        return _run_steps_later(run, steps, decode)  # type: ignore[return-value]
    try:
        call = next(steps)
        while True:
            try:
                result = call.wait()
            except Exception as error:
                call = steps.throw(error)
            else:
                call = steps.send(result)
    except StopIteration as end:
        result = end.value
    return decode(result)


async def _run_steps_later(run: Any, steps: Steps[Any], decode: Callable[[Any], R]) -> R:
    try:
        call = next(steps)
        while True:
            try:
                result = await run(call)
            except Exception as error:
                call = steps.throw(error)
            else:
                call = steps.send(result)
    except StopIteration as end:
        result = end.value
    return decode(result)


def need_blocking(run: Runner, instead: str) -> None:
    """Refuses a blocking form on an object of `psdb.aio`."""
    if run is not wait:
        raise TypeError(f"this object is of psdb.aio; write '{instead}'")


def need_async(run: Runner, instead: str) -> Any:
    """Refuses an async form on a blocking object. Returns the runner, whose results are awaited."""
    if run is wait:
        raise TypeError(f"this object blocks; write '{instead}', or open it with psdb.aio")
    return run
