"""The documents of `insert_many` and `insert_stream`: from an iterable, a frame or a table."""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from . import _arguments
from ._errors import Error, InvalidValue, PartlyDone
from ._native import Call, Documents, stored
from ._runner import Runner, wait
from ._values import OWN_FIELDS, is_a, is_array

# How many rows of a pandas frame or an Arrow table are converted at once.
_FRAME_ROWS = 1_000
_ARROW_CLASSES = ("Table", "RecordBatch", "RecordBatchReader")
_METADATA = OWN_FIELDS - {"_id"}


def documents_in(
    given: Any, model: type | None, drop_metadata: bool, has_key: bool
) -> Iterator[object]:
    """Returns the documents to store, one by one."""
    if isinstance(given, Mapping):
        raise InvalidValue("this takes several documents; insert takes one")
    documents: Iterable[object] = given
    if is_a(type(given), "pandas", "DataFrame"):
        documents = _pandas_rows(given)
    elif is_a(type(given), "polars", "DataFrame"):
        documents = _polars_rows(given)
    elif any(is_a(type(given), "pyarrow", name) for name in _ARROW_CLASSES):
        documents = _arrow_rows(given)
    elif hasattr(given, "to_dict"):
        raise InvalidValue(f"a {type(given).__name__} has no rows; pass a DataFrame or dicts")
    if drop_metadata:
        documents = map(_without_metadata, documents)
    return (_arguments.document(it, model, has_key) for it in documents)


class Stream:
    """Inserts documents batch by batch, and counts them."""

    def __init__(self, target: Documents, documents: Iterator[object]):
        self._target = target
        self._documents = documents
        self._count = 0

    def run(self, run: Runner) -> int:
        """Inserts all, or returns a coroutine that does."""
        if run is not wait:
            return self._run_later(run)  # type: ignore[return-value]
        try:
            while call := self._next_call():
                wait(call, self._add)
        except Error as error:
            raise self._after_others(error) from error.__cause__
        return self._count

    async def _run_later(self, run: Any) -> int:
        try:
            while call := self._next_call():
                await run(call, self._add)
        except Error as error:
            raise self._after_others(error) from error.__cause__
        return self._count

    def _next_call(self) -> Call | None:
        try:
            return self._target.insert_next(self._documents, self._count)
        except Exception as error:
            error.add_note(f"{self._count} documents were inserted before")
            raise

    def _add(self, ids: list[str]) -> None:
        self._count += len(ids)

    def _after_others(self, error: Error) -> Error:
        if self._count == 0:
            error.details = {**error.details, "first": 0}
            return error
        changed = self._count + error.details.get("changed", 0)
        partly = PartlyDone(f"{self._count} documents were inserted. The next batch: {error}")
        partly.outcome, partly.__cause__ = "unknown", error
        partly.details = {**error.details, "changed": changed, "first": self._count}
        return partly


def _pandas_rows(frame: Any) -> Iterator[object]:
    if not frame.columns.is_unique:
        raise InvalidValue("two columns of the frame have the same name; rename one")
    index = frame.index
    repeated = [name for name in index.names if name in frame.columns]
    for name in repeated:
        if not index.get_level_values(name).equals(frame.set_index(name).index):
            raise InvalidValue(
                f"the index and a column of the frame are named {name!r}; rename one"
            )
    # An index is data, unless it has only the numbers of the rows.
    if any(index.names) or index.dtype.kind not in "iu":
        frame = frame.drop(columns=repeated).reset_index()
    for start in range(0, len(frame), _FRAME_ROWS):
        yield from map(_without_nan, frame.iloc[start : start + _FRAME_ROWS].to_dict("records"))


def _polars_rows(frame: Any) -> Iterator[object]:
    for column in frame.iter_columns():
        if _has_nanoseconds(column):
            raise InvalidValue(f"{column.name!r} has nanoseconds; round it to microseconds")
    return map(_without_nan, frame.iter_rows(named=True))


def _arrow_rows(table: Any) -> Iterator[object]:
    if len(set(table.schema.names)) < len(table.schema.names):
        raise InvalidValue("two columns of the table have the same name; rename one")
    for part in [table] if hasattr(table, "slice") else table:
        for start in range(0, len(part), _FRAME_ROWS):
            rows = part.slice(start, _FRAME_ROWS).to_pylist(maps_as_pydicts="strict")
            yield from map(_without_nan, rows)


def _has_nanoseconds(column: Any) -> bool:
    """Whether a column of polars has a time that Python would cut."""
    kind = column.dtype.base_type().__name__
    if kind == "Struct":
        return any(map(_has_nanoseconds, column.struct.unnest().iter_columns()))
    if kind in ("List", "Array"):
        return _has_nanoseconds(column.explode())
    is_fine = kind == "Time" or getattr(column.dtype, "time_unit", None) == "ns"
    return is_fine and bool((column.to_physical() % 1000 != 0).any())


def _without_nan(value: Any) -> object:
    if isinstance(value, float):
        return None if math.isnan(value) else value
    if value is None or isinstance(value, str | int):
        return value
    if isinstance(value, dict):
        return {name: _without_nan(item) for name, item in value.items()}
    if isinstance(value, list | tuple):
        return [_without_nan(item) for item in value]
    if is_array(type(value)) and value.dtype.kind not in "mM":
        return _without_nan(value.tolist())
    is_missing = type(value).__name__ in ("NaTType", "NAType")
    return (
        None if is_missing or (is_a(type(value), "numpy", "floating") and value != value) else value
    )


def _without_metadata(document: object) -> object:
    fields = document if isinstance(document, Mapping) else stored(document)
    if not isinstance(fields, Mapping):
        return document
    return {name: value for name, value in fields.items() if name not in _METADATA}
