"""`Results`: an iterator over the results of a query, and `Page`: some of them."""

from __future__ import annotations

import importlib
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Any, Generic, Self, TypeVar

from ._errors import Closed
from ._frames import arrow_table, polars_frame
from ._native import Call, Rows
from ._runner import Runner, Steps, need_async, need_blocking, run_steps, same, wait
from ._table import ROWS, table
from ._warnings import Skipped, warn_of_files, warn_of_skipped

T = TypeVar("T")
R = TypeVar("R")


class Results(Generic[T]):
    """The results of a query, in order. They are fetched while you iterate, and only once.

    The query stops after its last result, at `close`, at the end of a `with` block, and when this
    object is dropped.
    """

    __slots__ = ("_check", "_first", "_is_fetching", "_read", "_ready", "_rest", "_run", "_skipped")

    def __init__(
        self, run: Runner, first: Call, read: Callable[[Any], T], check: Steps[None] | None = None
    ) -> None:
        self._run = run
        #: The requests that precede the first one, and may refuse the query.
        self._check = check
        self._read = read
        self._first: Call | None = first
        self._rest: Rows | None = None
        self._ready: deque[Any] = deque()
        self._skipped: Skipped = None
        self._is_fetching = False
        if run is wait:
            if check:
                run_steps(run, check, same)
            self._take(first.wait())

    @property
    def skipped(self) -> int:
        """On how many documents a lambda has raised an exception so far."""
        return self._skipped[0] if self._skipped else 0

    def to_list(self) -> list[T]:
        """Returns the remaining results."""
        return self._finish(lambda rows: list(map(self._read, rows)))

    def to_pandas(self) -> Any:
        """Returns the remaining results as a `pandas.DataFrame`, as they are stored."""
        return self._finish(importlib.import_module("pandas").DataFrame)

    def to_arrow(self) -> Any:
        """Returns the remaining results as a `pyarrow.Table`. A mixed column is JSON text."""
        return self._finish(partial(arrow_table, importlib.import_module("pyarrow")))

    def to_polars(self) -> Any:
        """Returns the remaining results as a `polars.DataFrame`. A mixed column is JSON text."""
        return self._finish(partial(polars_frame, importlib.import_module("polars")))

    def close(self) -> None:
        """Stops the query, and drops the remaining results."""
        self._first = self._rest = None
        self._ready.clear()

    def __bool__(self) -> bool:
        raise TypeError("results are not known before they are read; use find_one or to_list")

    def __iter__(self) -> Self:
        need_blocking(self._run, "async for")
        return self

    def __next__(self) -> T:
        while not self._ready:
            need_blocking(self._run, "await anext(...)")
            if (call := self._next_call()) is None:
                raise StopIteration
            self._take(call.wait())
        return self._read(self._ready.popleft())

    def __aiter__(self) -> Self:
        need_async(self._run, "for")
        return self

    async def __anext__(self) -> T:
        while not self._ready:
            run = need_async(self._run, "next(...)")
            if (call := self._next_call()) is None:
                raise StopAsyncIteration
            await self._fetch(run, call)
        return self._read(self._ready.popleft())

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exception: object) -> None:
        self.close()

    def _repr_html_(self) -> str | None:
        if self._run is not wait:
            return None
        while len(self._ready) <= ROWS and (call := self._next_call()):
            self._take(call.wait())
        return table(list(self._ready), self._rest is not None)

    def _next_call(self) -> Call | None:
        call = self._first or (self._rest.fetch() if self._rest else None)
        # A fetch that was cancelled may have taken results, so going on could leave a gap.
        if call and self._is_fetching:
            raise Closed("another read of these results has not succeeded; run the query again")
        self._is_fetching = call is not None
        return call

    async def _fetch(self, run: Any, call: Call) -> None:
        if self._check:
            checked: Any = run_steps(run, self._check, same)
            self._check = await checked
        await run(call, self._take)

    def _take(self, reply: tuple[list[Any], Any, Skipped, list[str]]) -> None:
        rows, more, self._skipped, notes = reply
        self._ready.extend(rows)
        self._is_fetching = False
        if self._first:
            self._first, self._rest = None, more
        if not more:
            self._rest = None
            warn_of_skipped(self._skipped)
            warn_of_files(notes)

    def _finish(self, decode: Callable[[list[Any]], R]) -> R:
        if self._run is not wait:
            return self._finish_later(self._run, decode)  # type: ignore[return-value]
        while call := self._next_call():
            self._take(call.wait())
        return self._emptied(decode)

    async def _finish_later(self, run: Any, decode: Callable[[list[Any]], R]) -> R:
        while call := self._next_call():
            await self._fetch(run, call)
        return self._emptied(decode)

    def _emptied(self, decode: Callable[[list[Any]], R]) -> R:
        rows = list(self._ready)
        self._ready.clear()
        return decode(rows)


class Page(list[T]):
    """Some results of a query. `next` is the token of the following page, or None at the end."""

    next: str | None = None
