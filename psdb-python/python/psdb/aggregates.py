"""The aggregates of `Pipeline.group`. Each takes a lambda, or the path of a field.

    films.pipeline().group("director", films=aggregates.count(), first=aggregates.min("year"))

Missing values and None are left out. `docs/pipelines.md` has the exact rules.
"""

from typing import Any, NamedTuple

from ._arguments import Lambda


class Descending(NamedTuple):
    """A sort key whose largest values come first. `psdb.descending` makes one."""

    key: Lambda[Any]


class Aggregate(NamedTuple):
    """What a group computes from its results."""

    function: str
    value: Lambda[Any] | None
    number: float = 0
    by: tuple[Lambda[Any] | Descending, ...] = ()


def count(value: Lambda[Any] | None = None) -> Aggregate:
    """How many results the group has, or how many of them have this value."""
    return Aggregate("count", value)


def count_distinct(value: Lambda[Any]) -> Aggregate:
    """How many different values there are."""
    return Aggregate("count_distinct", value)


def sum(value: Lambda[Any]) -> Aggregate:
    """The exact sum, rounded once."""
    return Aggregate("sum", value)


def average(value: Lambda[Any]) -> Aggregate:
    """The mean."""
    return Aggregate("average", value)


def min(value: Lambda[Any]) -> Aggregate:
    """The smallest value."""
    return Aggregate("min", value)


def max(value: Lambda[Any]) -> Aggregate:
    """The largest value."""
    return Aggregate("max", value)


def median(value: Lambda[Any]) -> Aggregate:
    """The middle value, or the mean of the two in the middle."""
    return percentile(50, value)


def percentile(percent: float, value: Lambda[Any]) -> Aggregate:
    """A percentile from 0 to 100, interpolated between the two nearest values."""
    return Aggregate("percentile", value, percent)


def stddev(value: Lambda[Any]) -> Aggregate:
    """The standard deviation of a sample."""
    return Aggregate("stddev", value)


def collect(value: Lambda[Any]) -> Aggregate:
    """A list of the values."""
    return Aggregate("collect", value)


def top(size: int, *by: Lambda[Any] | Descending, of: Lambda[Any] | None = None) -> Aggregate:
    """A list of the first results in the order of the keys, or of their values of `of`."""
    return Aggregate("top", of, size, by)
