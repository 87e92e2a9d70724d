"""Turns results into a table of pyarrow or a frame of polars.

Both libraries take the type of a column from its first values, and then fail or drop fields. So the
types are found here, from all values. A column whose values have no common type is JSON text.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from types import ModuleType
from typing import Any, TypeAlias

# The name of a type of polars, the type of the items of a list, or those of the fields of a dict.
_Type: TypeAlias = "str | list[_Type] | dict[str, _Type]"

_PLAIN: dict[type, str] = {str: "String", bool: "Boolean", float: "Float64"}
# Up to here, a float can be each integer.
_MAX_EXACT = 2**53


class _Mixed(Exception):
    """Some values have no common type."""


def arrow_table(pyarrow: ModuleType, results: list[Any]) -> Any:
    """A `pyarrow.Table` with a column for each field of any result."""

    def native(kind: _Type) -> Any:
        if isinstance(kind, list):
            return pyarrow.list_(native(kind[0]))
        if isinstance(kind, dict):
            return pyarrow.struct({name: native(it) for name, it in kind.items()})
        return pyarrow.type_for_alias("bool" if kind == "Boolean" else kind.lower())

    columns = _columns(results)
    return pyarrow.table({name: pyarrow.array(it, native(kind)) for name, it, kind in columns})


def polars_frame(polars: ModuleType, results: list[Any]) -> Any:
    """A `polars.DataFrame` with a column for each field of any result."""

    def native(kind: _Type) -> Any:
        if isinstance(kind, list):
            return polars.List(native(kind[0]))
        if isinstance(kind, dict):
            return polars.Struct({name: native(it) for name, it in kind.items()})
        return getattr(polars, kind)

    columns = _columns(results)
    return polars.DataFrame(
        {name: polars.Series(it, dtype=native(kind)) for name, it, kind in columns}
    )


def _columns(results: list[Any]) -> Iterator[tuple[str, list[Any], _Type]]:
    rows = [row if isinstance(row, dict) else {"value": row} for row in results]
    for name, values in _by_field(rows):
        try:
            yield name, values, _type_of(values)
        except _Mixed:
            texts = [None if it is None else json.dumps(it, ensure_ascii=False) for it in values]
            yield name, texts, "String"


def _by_field(rows: list[dict[str, Any]]) -> Iterator[tuple[str, list[Any]]]:
    for name in dict.fromkeys(name for row in rows for name in row):
        yield name, [row.get(name) for row in rows]


def _type_of(values: list[Any]) -> _Type:
    values = [value for value in values if value is not None]
    classes = set(map(type, values))
    if not classes:
        return "Null"
    if classes == {list}:
        return [_type_of([item for value in values for item in value])]
    if classes == {dict} and any(values):
        return {name: _type_of(inner) for name, inner in _by_field(values)}
    if classes == {int}:
        low, high = min(values), max(values)
        if low >= -(2**63) and high < 2**63:
            return "Int64"
        if low >= 0 and high < 2**64:
            return "UInt64"
    if classes == {int, float} and all(type(it) is float or abs(it) <= _MAX_EXACT for it in values):
        return "Float64"
    if len(classes) == 1 and (name := _PLAIN.get(classes.pop())):
        return name
    raise _Mixed
