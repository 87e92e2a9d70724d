"""The stored form of the Python values that JSON does not have.

The native module converts None, bool, int, float, str, list, tuple and dict itself, and calls
`plain` for any other object. docs/python-lambdas.md has the rule as a table.

Invariant: two stored values of one type are equal if the values are equal. For times, UUIDs and
decimals, their order is that of the values too. So an index on the stored form serves them.
"""

from __future__ import annotations

import dataclasses
import functools
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence, Set
from datetime import UTC, date, datetime, time, timedelta
from enum import Enum
from typing import Any, Protocol, TypeAlias

from ._errors import InvalidValue

#: The times that PSDB adds to a document. They are exact to the millisecond.
OWN_TIMES = ("_created_at", "_updated_at")
#: All fields that PSDB adds to a document.
OWN_FIELDS = frozenset({"_id", "_version", *OWN_TIMES})


class Array(Protocol):
    """An array of NumPy, which this package does not import."""

    def __array__(self) -> Any: ...


Vector: TypeAlias = Sequence[float] | Array


def _original(cls: type, name: str) -> Any:
    return next(it for it in cls.__mro__ if (it.__module__, it.__name__) == ("datetime", name))


class Real:
    """Python's own classes. freezegun replaces them in all modules, but not inside a class."""

    TIME: type[datetime] = _original(datetime, "datetime")
    DATE: type[date] = _original(date, "date")


def plain(value: object) -> object:
    """Returns what is stored for `value`. What is inside the result may need another call.

    Raises `InvalidValue` if the value has no stored form.
    """
    cls: type = type(value)
    return _rule(cls)(value)


def is_a(cls: object, module: str, name: str) -> bool:
    """Whether `cls` is a subclass of `module.name`. It does not import the module."""
    base = getattr(sys.modules.get(module), name, None)
    return base is not None and isinstance(cls, type) and issubclass(cls, base)


def is_array(cls: object) -> bool:
    """Whether `cls` is the array of NumPy."""
    return is_a(cls, "numpy", "ndarray")


def is_pydantic(cls: object) -> bool:
    """Whether `cls` is a model of pydantic 2."""
    return is_a(cls, "pydantic.main", "BaseModel") and hasattr(cls, "model_fields")


def is_dataclass(cls: object) -> bool:
    """Whether `cls` is a dataclass."""
    return isinstance(cls, type) and hasattr(cls, "__dataclass_fields__")


def stored_names(cls: Any) -> dict[str, str]:
    """Returns the stored name of each attribute that a dataclass or pydantic model stores."""
    if is_pydantic(cls):
        fields = cls.model_fields.items()
        return {name: it.serialization_alias or name for name, it in fields}

    return {field.name: field.name for field in dataclasses.fields(cls)}


def time_text(value: datetime) -> str:
    """Returns `2024-02-29T12:30:15.250000Z`, or the same without `Z` for a naive time."""
    # pandas has subclasses of datetime with more digits, and for a missing time.
    if type(value) is not datetime and (value != value or _nanoseconds(value)):
        raise InvalidValue(
            f"the time {value} cannot be stored; round it to microseconds, or use None if it is "
            "missing"
        )
    if value.utcoffset() is None:
        return datetime.isoformat(value, "T", "microseconds")
    try:
        return datetime.isoformat(value.astimezone(UTC), "T", "microseconds")[:-6] + "Z"
    except OverflowError:
        raise InvalidValue(f"the time {value} is not in the years 1 to 9999 in UTC") from None


def own_time_text(value: datetime) -> str:
    """Returns an aware time as `_created_at` has it: `2024-02-29T12:30:15.250Z`.

    Further digits follow the `Z`, so such a text is between those of two milliseconds.
    """
    text = time_text(value)
    return text[:23] + "Z" + text[23:26].rstrip("0")


@functools.lru_cache(maxsize=1024)
def _rule(cls: type) -> Callable[[Any], object]:
    if issubclass(cls, Enum):
        return lambda member: member.value
    if issubclass(cls, datetime):
        return time_text
    if issubclass(cls, date):
        return date.isoformat
    if issubclass(cls, time):
        return _time_of_day
    if is_a(cls, "uuid", "UUID") or _is_url(cls):
        return str
    if is_a(cls, "decimal", "Decimal"):
        return _decimal
    if is_a(cls, "pydantic.root_model", "RootModel"):
        return lambda model: model.root
    if is_pydantic(cls) or is_dataclass(cls):
        return functools.partial(_fields, stored_names(cls))
    if issubclass(cls, Mapping):
        return _mapping
    if issubclass(cls, Set):
        return _sorted
    if is_a(cls, "numpy", "generic"):
        return _numpy_scalar
    if is_array(cls):
        return _array
    return _refuse


def _nanoseconds(value: datetime) -> object:
    return getattr(value, "nanosecond", 0)


def _is_url(cls: type) -> bool:
    bases = (base for base in cls.__mro__ if base.__module__.startswith("pydantic"))
    return any(base.__name__.endswith("Url") for base in bases)


def _time_of_day(value: time) -> str:
    if value.tzinfo is not None:
        raise InvalidValue(
            f"the time of day {value} has a time zone and cannot be stored; store a datetime, or "
            "a time without tzinfo"
        )
    return value.isoformat("microseconds")


def _decimal(value: Any) -> int | float:
    if value.is_finite():
        if -(2**63) <= value < 2**63 and value == int(value):
            return int(value)
        if type(value)(repr(float(value))) == value:
            return float(value)
    raise InvalidValue(
        f"the Decimal {value!s:.60} cannot be stored as a number without loss; round it to 15 "
        "digits, or store str(value) or an integer of the smallest unit"
    )


def _fields(names: dict[str, str], record: object) -> dict[str, object]:
    fields = {stored: getattr(record, name) for name, stored in names.items()}
    fields.update(getattr(record, "__pydantic_extra__", None) or ())

    for name in OWN_FIELDS.intersection(fields):
        value = fields[name]
        if value is None:
            del fields[name]
        elif name in OWN_TIMES and isinstance(value, datetime) and value.tzinfo:
            fields[name] = own_time_text(value)
    return fields


def _mapping(value: Mapping[object, object]) -> dict[object, object]:
    for key in value:
        if not isinstance(key, str):
            raise InvalidValue(
                f"a key of the type {_name(type(key))} cannot be stored; the names of fields are "
                "strings, so use str(key)"
            )
    return dict(value)


def _sorted(value: Set[object]) -> list[Any]:
    """Sorts a set, so that equal sets are equal arrays in every process."""
    items = [_element(item) for item in value]
    try:
        return sorted(items)
    except TypeError:
        return sorted(items, key=repr)


def _element(value: object) -> Any:
    if value is None or isinstance(value, str | int | float):
        return value
    if isinstance(value, tuple | list):
        return [_element(item) for item in value]
    if isinstance(value, dict):
        return {name: _element(item) for name, item in value.items()}
    return _element(plain(value))


def _numpy_scalar(value: Any) -> object:
    item = value.item()
    # `item` returns an integer for some times, and a long double unchanged.
    if value.dtype.kind in "biuf" and isinstance(item, int | float):
        return item
    return _refuse(value)


def _array(value: Any) -> object:
    # `tolist` returns integers for some times.
    if value.dtype.kind not in "biufUTO":
        raise InvalidValue(
            f"an array of {value.dtype} cannot be stored; convert it to numbers or texts"
        )
    return value.tolist()


def _refuse(value: object) -> object:
    if isinstance(value, bytes | bytearray | memoryview):
        advice = "store a text, such as value.hex() or base64.b64encode(value).decode()"
    elif hasattr(value, "get_secret_value"):
        advice = "to store its plain text, annotate the field as str with Field(repr=False)"
    elif isinstance(value, timedelta):
        advice = "store value.total_seconds()"
    elif is_a(type(value), "numpy", "generic"):
        advice = "convert it to a float, a str or a datetime"
    elif hasattr(value, "tolist"):
        advice = "store value.tolist()"
    elif isinstance(value, Iterator | range) or hasattr(value, "__len__"):
        advice = "convert it to a list or a dict"
    else:
        advice = "convert it to a str, a number, a list or a dict, or make its class a dataclass"
    raise InvalidValue(f"a value of the type {_name(type(value))} cannot be stored; {advice}")


def _name(cls: type) -> str:
    return f"{cls.__module__}.{cls.__name__}".removeprefix("builtins.")
