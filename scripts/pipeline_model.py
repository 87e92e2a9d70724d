"""What docs/pipelines.md says that a pipeline returns, in plain Python.

A step is a pair of its kind and its arguments, such as `("limit", [3])`. Each method of `Model` is
one kind. Lambdas are texts, which `lambda_model` evaluates. It counts the results that raise, as
`skip_errors` does. Without that option, a pipeline fails if there is one.

Not modelled: `sample`, `into`, files, limits, times, and the order of objects with several fields.
"""

import copy
import functools
import itertools
import statistics
from collections.abc import Callable, Iterable, Iterator
from fractions import Fraction
from typing import Any

import lambda_model

Step = tuple[str, list[Any]]
# A lambda, and whether its largest value comes first.
SortKey = tuple[str, bool]


# The values of `let`, which lambdas see as global names.
NAMES: dict[str, Any] = {}


@functools.cache
def parsed(source: str) -> Callable[[Any], Any]:
    return lambda_model.of_text(source, NAMES)


def value_of(source: str, result: Any) -> Any:
    return lambda_model.value(parsed(source), lambda_model.stored(result))


def comparable(value: Any, field: str) -> Any:
    """A whole number is joined with the `_id` that has its digits."""
    is_whole = type(value) is int or type(value) is float and value.is_integer()
    return str(int(value)) if field == "_id" and is_whole else value


def is_key(value: Any, field: str, other: dict[str, Any]) -> bool:
    """Whether the key of a join equals a field of the other document."""
    return bool(other.get(field) == comparable(value, field))


def kinds(values: Iterable[Any], field: str) -> set[int]:
    """The kinds of values that a join on `field` can find equal."""
    return {order(comparable(it, field))[0] for it in values if it is not None}


def order(value: Any) -> tuple[Any, ...]:
    """The place of a value: null, numbers, strings, arrays, objects. Equal values have equal ones."""
    if value is None:
        return (0,)
    if isinstance(value, (bool, int, float)):
        return (1, value)
    if isinstance(value, str):
        return (2, value)
    if isinstance(value, list):
        return (3, [order(element) for element in value])
    return (4, sorted((name, order(inner)) for name, inner in value.items()))


def in_order(pairs: list[tuple[list[Any], Any]], keys: list[SortKey]) -> list[Any]:
    """Sorts pairs of the values of the keys and a result, and returns the results."""
    for position, (_, descending) in reversed(list(enumerate(keys))):
        pairs = sorted(pairs, key=lambda pair: order(pair[0][position]), reverse=descending)
    return [result for _, result in pairs]


def about(number: float) -> dict[str, float]:
    """Marks a number whose last digits depend on how it is computed."""
    return {"about": number}


def exact_sum(numbers: list[Any]) -> int | float:
    total = sum(map(Fraction, numbers))
    return float(total) if any(isinstance(number, float) for number in numbers) else int(total)


def percentile(numbers: list[Any], percent: float) -> float:
    ordered = sorted(map(Fraction, numbers))
    below, share = divmod(Fraction(percent) / 100 * (len(ordered) - 1), 1)
    above = min(below + 1, len(ordered) - 1)
    return float(ordered[below] + (ordered[above] - ordered[below]) * share)


# What each aggregate makes of the values of a group, and of its further arguments.
AGGREGATES: dict[str, Callable[..., Any]] = {
    "count_values": len,
    "count_distinct": lambda values: len(list(itertools.groupby(sorted(map(order, values))))),
    "sum": exact_sum,
    "avg": lambda values: float(exact_sum(values)) / len(values) if values else None,
    "min": lambda values: min(values, key=order, default=None),
    "max": lambda values: max(values, key=order, default=None),
    "percentile": lambda values, percent: about(percentile(values, percent)) if values else None,
    "stddev": lambda values: about(statistics.stdev(values)) if values[1:] else None,
    "collect": list,
}
NUMERIC = {"sum", "avg", "percentile", "stddev"}
# The functions that only a window has.
NUMBERING = ["row_number", "rank", "dense_rank", "ntile"]
PICKING = ["lag", "lead", "first", "last"]


class NeverEqual(Exception):
    """The keys of a join have other types than its field. That ends a pipeline."""


class Model:
    """The results of a pipeline, step by step."""

    def __init__(self, databases: dict[str, list[Any]], source: str) -> None:
        self.databases = {name: sorted(them, key=lambda d: d["_id"]) for name, them in databases.items()}
        self.results = self.databases[source]
        self.skipped = 0

    def run(self, step: Step) -> None:
        kind, arguments = step
        self.results = getattr(self, kind)(*arguments)

    def each(self, turn: Callable[[Any], list[Any]]) -> list[Any]:
        """Turns each result into any number of new ones. An exception skips it."""
        turned = []
        for result in self.results:
            try:
                turned += turn(result)
            except Exception:
                self.skipped += 1
        return turned

    def where(self, condition: str) -> list[Any]:
        return self.each(lambda result: [result] * lambda_model.passes(parsed(condition), lambda_model.stored(result)))

    def select(self, value: str) -> list[Any]:
        return self.each(lambda result: [value_of(value, result)])

    def set(self, name: str, value: str) -> list[Any]:
        return self.each(lambda result: [{**result, name: value_of(value, result)}])

    def unnest(self, source: str, name: str | None) -> list[Any]:
        def turn(result: Any) -> list[Any]:
            elements = value_of(source, result)
            if elements is None:
                return []
            if not isinstance(elements, list):
                raise TypeError("it is no list")
            if name is not None and not isinstance(result, dict):
                raise TypeError("it is no object")
            return [element if name is None else {**result, name: element} for element in elements]

        return self.each(turn)

    def check_join(self, database: str, source: str, field: str) -> None:
        keys = kinds(copy.copy(self).select(source), field)
        if keys and keys.isdisjoint(kinds((other.get(field) for other in self.databases[database]), field)):
            raise NeverEqual

    def join(self, database: str, source: str, field: str, name: str, is_left: bool) -> list[Any]:
        self.check_join(database, source, field)

        def turn(result: Any) -> list[Any]:
            if not isinstance(result, dict):
                raise TypeError("it is no object")
            key = value_of(source, result)
            matches = [other for other in self.databases[database] if key is not None and is_key(key, field, other)]
            return [{**result, name: other} for other in matches or [None] * is_left]

        return self.each(turn)

    def join_on(self, database: str, keys: list[tuple[str, str]], name: str, kind: str) -> list[Any]:
        """A join of the kind inner, left, semi or anti, with a lambda and a field for each key."""
        for source, field in keys:
            self.check_join(database, source, field)

        def turn(result: Any) -> list[Any]:
            wanted = [value_of(source, result) for source, _ in keys]
            others = self.databases[database] if None not in wanted else []
            matches = [other for other in others if all(is_key(it, field, other) for it, (_, field) in zip(wanted, keys))]
            if kind in ("semi", "anti"):
                return [result] if bool(matches) == (kind == "semi") else []
            if not isinstance(result, dict):
                raise TypeError("it is no object")
            return [{**result, name: other} for other in matches or [None] * (kind == "left")]

        return self.each(turn)

    def inner(self, database: str, steps: list[Step]) -> list[Any]:
        """The results of a pipeline within a step."""
        model = copy.copy(self)
        model.results = self.databases[database]
        for step in steps:
            model.run(step)
        self.skipped = model.skipped
        return model.results

    def union(self, database: str, steps: list[Step]) -> list[Any]:
        return self.results + self.inner(database, steps)

    def let(self, name: str, database: str, steps: list[Step]) -> list[Any]:
        (value,) = self.inner(database, steps) or [None]
        is_field = value and steps[-1][0] == "group" and len(value) == 1
        NAMES[name] = next(iter(value.values())) if value and is_field else value
        return self.results

    def values(self, values: list[Any]) -> list[Any]:
        return values

    def range(self, start: int, end: int, step: int, name: str | None) -> list[Any]:
        return [number if name is None else {name: number} for number in range(start, end, step)]

    def window(self, partition: list[str], keys: list[SortKey], functions: list[list[Any]]) -> list[Any]:
        """Each function is its name, its frame, its kind and its arguments."""
        all_keys = [*((key, False) for key in partition), *keys]

        def keyed(result: Any) -> list[Any]:
            if not isinstance(result, dict):
                raise TypeError("it is no object")
            values = [value_of(key, result) for key, _ in all_keys]
            return [(values, (list(map(order, values)), result))]

        made = []
        for _, group in itertools.groupby(in_order(self.each(keyed), all_keys), lambda it: it[0][: len(partition)]):
            rows = Partition(list(group))
            for at, result in enumerate(rows.results):
                made.append({**result, **{name: rows.value(at, *arguments) for name, *arguments in functions}})
            # A value raises also if no frame has it.
            for _, _, kind, *arguments in functions:
                rows.aggregate(*(("collect", arguments[0]) if kind in PICKING else (kind, *arguments)))
            self.skipped += len(rows.raised)
        return made

    def sort(self, keys: list[SortKey]) -> list[Any]:
        return in_order(self.each(lambda result: [([value_of(key, result) for key, _ in keys], result)]), keys)

    def skip(self, count: int) -> list[Any]:
        return self.results[count:]

    def limit(self, count: int) -> list[Any]:
        return self.results[:count]

    def group(self, keys: list[tuple[str, str]], aggregates: list[list[Any]]) -> list[Any]:
        keyed = self.each(lambda result: [({name: value_of(key, result) for name, key in keys}, result)])

        def place(pair: tuple[dict[str, Any], Any]) -> tuple[Any, ...]:
            return order(list(pair[0].values()))

        groups = [list(pairs) for _, pairs in itertools.groupby(sorted(keyed, key=place), key=place)]
        summaries = []
        for pairs in groups if keys else [keyed]:
            members = Members([result for _, result in pairs])
            computed = {name: members.aggregate(*arguments) for name, *arguments in aggregates}
            summaries.append({**(pairs[0][0] if keys else {}), **computed})
            self.skipped += len(members.raised)
        return summaries


class Members:
    """The results in one group."""

    def __init__(self, results: list[Any]) -> None:
        self.results = results
        # The positions of those on which any aggregate has raised.
        self.raised: set[int] = set()

    def aggregate(self, kind: str, *arguments: Any) -> Any:
        if kind == "count" or kind in NUMBERING:
            return len(self.results)
        if kind == "top":
            return self.top(*arguments)
        source, *others = arguments

        def number_of(result: Any) -> Any:
            value = value_of(source, result)
            if kind in NUMERIC and not isinstance(value, int | float | None):
                raise TypeError("it is no number")
            return value

        return AGGREGATES[kind](list(self.values(number_of)), *others)

    def top(self, size: int, keys: list[SortKey], of: str | None) -> list[Any]:
        def pair_of(result: Any) -> Any:
            if value_of(keys[0][0], result) is None:
                return None
            values = [value_of(key, result) for key, _ in keys]
            listed = result if of is None else value_of(of, result)
            return None if of is not None and listed is None else (values, listed)

        return in_order(list(self.values(pair_of)), keys)[:size]

    def values(self, read: Callable[[Any], Any]) -> Iterator[Any]:
        """The values that are not null."""
        for position, result in enumerate(self.results):
            try:
                if (value := read(result)) is not None:
                    yield value
            except Exception:
                self.raised.add(position)


class Partition(Members):
    """The results in one partition of a window, in its order."""

    def __init__(self, rows: list[tuple[Any, Any]]) -> None:
        super().__init__([result for _, result in rows])
        self.keys = [keys for keys, _ in rows]

    def value(self, at: int, frame: list[Any], kind: str, *arguments: Any) -> Any:
        """A frame has how many results precede and follow, null for all, and whether ties count."""
        count, (preceding, following, with_ties) = len(self.results), frame
        ties = [position for position, keys in enumerate(self.keys) if keys == self.keys[at]]
        first = 0 if preceding is None else max(at - preceding, 0)
        last = count - 1 if following is None else min(at + following, count - 1)
        last = max(last, ties[-1]) if with_ties else last
        match kind:
            case "row_number":
                return at + 1
            case "rank":
                return ties[0] + 1
            case "dense_rank":
                return len(list(itertools.groupby(self.keys[: at + 1])))
            case "ntile":
                return sorted(position % arguments[0] + 1 for position in range(count))[at]
            case "lag" | "lead":
                first = last = at + arguments[1] * (1 if kind == "lead" else -1)
            case "first":
                last = first
            case "last":
                first = last
            case _:
                return Members(self.results[first : last + 1]).aggregate(kind, *arguments)
        picked = Members(self.results[first : last + 1] if first >= 0 else [])
        return next(iter(picked.aggregate("collect", arguments[0])), None)
