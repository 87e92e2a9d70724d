"""The aggregates of `Pipeline.group` and `Pipeline.window`. Each takes a lambda, or a field.

    films.pipeline().group("director", films=aggregates.count(), first=aggregates.min("year"))

Missing values and None are left out. The functions from `row_number` on are only for windows.
`docs/pipelines.md` has the exact rules.
"""

from typing import Any, NamedTuple

from ._arguments import Lambda
from ._errors import InvalidQuery


class Descending(NamedTuple):
    """A sort key whose largest values come first. `psdb.descending` makes one."""

    key: Lambda[Any]


class Aggregate(NamedTuple):
    """What a group or a window computes from its results."""

    function: str
    value: Lambda[Any] | None
    number: float = 0
    by: tuple[Lambda[Any] | Descending, ...] = ()
    frame: tuple[int | None, int | None, bool] | None = None

    def running(self, *, with_ties: bool = False) -> "Aggregate":
        """In a window: from the first result of the partition up to each one, and its ties."""
        return self._replace(frame=(None, 0, with_ties))

    def moving(self, preceding: int | None, following: int | None = 0) -> "Aggregate":
        """In a window: of each result, with this many before and behind it. None means all."""
        before, behind = (None if it is None else _checked(it) for it in (preceding, following))
        return self._replace(frame=(before, behind, False))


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


def row_number() -> Aggregate:
    """The position in the partition, from 1."""
    return Aggregate("row_number", None)


def rank() -> Aggregate:
    """The position of the first result with the same keys: 1, 1, 3."""
    return Aggregate("rank", None)


def dense_rank() -> Aggregate:
    """The rank without gaps: 1, 1, 2."""
    return Aggregate("dense_rank", None)


def ntile(buckets: int) -> Aggregate:
    """The bucket, from 1, if the partition is cut into this many."""
    return Aggregate("ntile", None, _checked(buckets))


def lag(value: Lambda[Any], rows: int = 1) -> Aggregate:
    """The value of an earlier result, or None."""
    return Aggregate("lag", value, _checked(rows))


def lead(value: Lambda[Any], rows: int = 1) -> Aggregate:
    """The value of a later result, or None."""
    return Aggregate("lead", value, _checked(rows))


def first(value: Lambda[Any]) -> Aggregate:
    """The value of the first result of the frame."""
    return Aggregate("first", value)


def last(value: Lambda[Any]) -> Aggregate:
    """The value of the last result of the frame."""
    return Aggregate("last", value)


def _checked(results: int) -> int:
    if results < 0 or results % 1:
        raise InvalidQuery(f"a number of results is whole and not negative, unlike {results!r}")
    return results
