"""Makes the parameters for outside values that have no stored form of their own."""

from __future__ import annotations

from collections.abc import ItemsView, KeysView, Mapping, ValuesView
from datetime import timedelta, timezone
from typing import Any

from .._errors import InvalidQuery

_VIEWS = (KeysView, ValuesView, ItemsView)


def microseconds(value: timedelta) -> int:
    """A duration as a whole number."""
    return value // timedelta.resolution


def months(distance: Any) -> int:
    """The years and months of a `relativedelta`."""
    return int(12 * distance.years + distance.months)


def days(distance: Any) -> int:
    """Its days. It may have nothing else."""
    if distance != type(distance)(months=months(distance), days=int(distance.days)):
        raise InvalidQuery(f"PSDB has only years, months and whole days of {distance!r}")
    return int(distance.days)


def zone_name(zone: Any) -> str:
    """The name of a `ZoneInfo`."""
    if zone.key is None:
        raise InvalidQuery("PSDB knows a time zone by its name, and this one has none")
    return str(zone.key)


def offset(zone: timezone) -> int:
    """The offset of a fixed zone, in microseconds."""
    return microseconds(zone.utcoffset(None))


def bounds(value: range) -> list[int]:
    """The arguments of a range."""
    return [value.start, value.stop, value.step]


def pairs(value: Mapping[object, object]) -> list[object]:
    """The entries of a dict whose keys are not texts."""
    return list(value.items())


def listed(value: Any) -> object:
    """The views of a dict have an order, which a stored set would lose."""
    return value if type(value) is list or not isinstance(value, _VIEWS) else list(value)
