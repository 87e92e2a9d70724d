"""Translates comparisons, so that they have Python's result and an index can serve them.

A field is compared with the stored form of the other side. Where Python would raise and the stored
forms would not, a condition precedes the comparison that is true or raises. The planner ignores it.
Only a `datetime` has many spellings, so a field is read as one.
"""

from __future__ import annotations

from enum import Flag

from .._values import Real, own_time_text
from .refusal import Refusal
from .shapes import (
    COLLECTIONS,
    MOMENTS,
    NO_KEYS,
    NONE,
    NUMBER_KEY,
    SCALARS,
    Computed,
    Either,
    Moment,
    Named,
    Row,
    Shape,
    Unknown,
    has_live,
    has_spelled,
    is_coded,
    is_decimal,
    is_enum,
    item_of,
)
from .terms import (
    CONVERTED,
    Term,
    beside,
    check_no_array,
    check_order,
    hashable,
    like_time,
    live,
    moment,
    stored,
)


def compare(left: Term, operator: str, right: Term, is_required: bool) -> list[str]:
    """Returns conditions that together are `left operator right`.

    `is_required` says that the lambda is false if this is false.
    """
    if operator in ("is", "is not"):
        if NONE in (left.shape, right.shape) or not (is_enum(left.shape) or is_enum(right.shape)):
            return [f"{left.text} {operator} {right.text}"]
        if len({left.shape.kind, right.shape.kind} - {Unknown}) > 1:
            raise Refusal("a member of an enum is never another value; write ==")
        operator = "==" if operator == "is" else "!="
    if operator in ("in", "not in"):
        check_no_array(left.shape, item_of(right.shape))
        return _membership(left, operator, right, is_required)

    check_no_array(left.shape, right.shape)
    is_order = operator not in ("==", "!=")
    check_comparable(left.shape, right.shape)
    if is_order:
        if {left.shape.kind, right.shape.kind} == {Real.DATE, Real.TIME}:
            raise Refusal("Python does not order a date and a datetime; use .date() of the latter")
        check_order(left.shape)
        check_order(right.shape)

    for field, time in ((left, right), (right, left)):
        if _may_be_spelled(field) and time.shape.kind is Real.TIME and time.encoded:
            if is_order:
                return [f"{_read(left.text)} {operator} {_read(right.text)}"]
            return _equal_times(field, operator, time)

    checks: list[str] = []
    if _is_field(left) and _is_outside_time(right) and left.shape.kind is not Moment:
        checks, right = _time_for(left, right, is_order)
    elif _is_field(right) and _is_outside_time(left) and right.shape.kind is not Moment:
        checks, left = _time_for(right, left, is_order)
    else:
        left, right = _same_form(left, right, is_order)
    return [*checks, f"{left.text} {operator} {right.text}"]


def check_comparable(a: Shape, b: Shape) -> None:
    """Refuses values that are never equal in Python, though their stored forms may be."""
    if NO_KEYS in (a, b):
        return
    if a.parts and b.parts:
        is_row = len(a.parts) == len(b.parts)
        for pair in zip(a.parts, b.parts, strict=True) if is_row else [(item_of(a), item_of(b))]:
            check_comparable(*pair)

    for one, other in ((a, b), (b, a)):
        if one == NUMBER_KEY and other.kind in (int, float, Computed):
            raise Refusal("the keys of a stored dict are texts; write str(...) around the number")
        if other.kind in (one.kind, Unknown, NONE.kind):
            continue
        if is_decimal(one):
            fits = other.kind in (int, bool, Named)
        elif one.kind in (list, tuple, set):
            fits = other.kind not in (list, tuple, set)
        elif one.kind in MOMENTS:
            fits = other.kind in MOMENTS
        else:
            fits = not is_coded(one)
        if not fits and other.kind in (Either, Row):
            raise Refusal(
                f"PSDB stores no class, so it cannot tell whether a value is a "
                f"{one.kind.__name__}; compare their fields"
            )
        if not fits:
            names: dict[type, str] = {Moment: "datetime", Computed: "another type"}
            first, second = (names.get(it.kind, it.kind.__name__) for it in (one, other))
            raise Refusal(
                f"this compares {first} with {second}, which Python does not compare as their "
                f"stored forms; use {first} on both sides"
            )


def _is_field(term: Term) -> bool:
    is_text = term.shape.kind in (Unknown, *MOMENTS) and term.shape.is_stored
    return is_text and not term.encoded


def _may_be_spelled(term: Term) -> bool:
    has_one_spelling = term.is_own_time or term.is_plain_text
    return _is_field(term) and term.shape.kind in (Unknown, Real.TIME) and not has_one_spelling


def _read(text: str) -> str:
    return f"datetime.fromisoformat({text})"


def _equal_times(field: Term, operator: str, time: Term) -> list[str]:
    """The conditions of `==` or `!=`, which raise for no value of another type."""
    conditions = [f"{_read(field.text)} == {_read(time.text)}"]
    if field.shape.kind is Unknown:
        conditions.insert(0, like_time(field.text))
    elif field.shape.may_be_none:
        conditions.insert(0, f"{field.text} is not None")
    return conditions if operator == "==" else [f"not ({' and '.join(conditions)})"]


def _is_outside_time(term: Term) -> bool:
    return term.shape.kind in MOMENTS and term.encoded is not None


def _time_for(field: Term, time: Term, is_order: bool) -> tuple[list[str], Term]:
    """Returns the conditions for a field that is compared with a time, and the time's text."""
    is_aware = time.shape.kind is Real.TIME and time.shape.detail != "naive"
    if field.is_own_time and is_aware and time.encoded:
        return [], Term(time.encoded(own_time_text), time.shape)
    if not is_order:
        return [], time

    # Python does not order naive times, aware times and dates among each other.
    kind = "date" if time.shape.kind is Real.DATE else "datetime"
    least = f"{kind}.min.replace(tzinfo=timezone.utc)" if is_aware else f"{kind}.min"
    return [f"{kind}.fromisoformat({field.text}) >= {least}"], time


def _same_form(a: Term, b: Term, is_order: bool) -> tuple[Term, Term]:
    a, b = beside(a, b.shape), beside(b, a.shape)
    kinds = {a.shape.kind, b.shape.kind}
    if kinds & {*MOMENTS}:
        is_live = not (a.shape.is_stored and b.shape.is_stored) and Unknown not in kinds
        if is_order:
            return moment(a), moment(b)
        if is_live:
            return live(a, keeps_none=True), live(b, keeps_none=True)
        return stored(_as_time(a)), stored(_as_time(b))

    if set in kinds:
        if Unknown in kinds and not is_order:
            raise Refusal("a stored set is a list; write set(...) around the field")
        return live(a, keeps_none=True), live(b, keeps_none=True)
    if tuple in kinds and kinds & {Computed, *SCALARS}:
        return live(a, keeps_none=True), live(b, keeps_none=True)

    has_times = any(has_live(it, MOMENTS) or has_spelled(it) for it in (a.shape, b.shape))
    if _layout(a.shape) == _layout(b.shape) and not has_times:
        return a, b
    return stored(a), stored(b)


def _layout(shape: Shape) -> object:
    """Where a value has live tuples and sets."""
    parts = [_layout(part) for part in shape.parts]
    return shape.is_stored and all(it is True for it in parts) or (shape.is_stored, parts)


def _as_time(term: Term) -> Term:
    return term._replace(shape=Shape(Real.TIME)) if term.is_own_time else term


def _membership(item: Term, operator: str, container: Term, is_required: bool) -> list[str]:
    shape = container.shape
    if issubclass(shape.kind, Flag):
        check_comparable(item.shape, shape)
        equals = "==" if operator == "in" else "!="
        return [f"{item.text} & {container.text} {equals} {item.text}"]
    if shape.kind not in (*COLLECTIONS, dict, Unknown):
        return [f"{live(item).text} {operator} {live(container).text}"]

    inside = item_of(shape)
    check_comparable(item.shape, inside)
    if inside.kind in MOMENTS:
        item = _as_time(item)
    element = Term("element_", inside, is_plain_text=container.is_plain_text)
    is_computed_set = shape.kind is set and not shape.is_stored
    source = container.source if is_computed_set else container.text
    if item.shape.kind is Real.TIME and item.encoded and _may_be_spelled(element):
        if shape.kind is not dict and not container.encoded and source:
            test = " and ".join(_equal_times(element, "==", item))
            found = f"any({test} for element_ in {source})"
            return [found if operator == "in" else f"not {found}"]

    bounds = _bounds(item, container) if operator == "in" else []
    item, container = beside(item, inside), beside(container, Shape(list, (item.shape,)))
    inside = item_of(container.shape)

    checks = []
    is_hashed = shape.kind in (set, dict)
    if is_hashed and container.encoded:
        # An index serves a list. Only the keys of a dict matter.
        keys = container.encoded(set) if shape.kind is dict else container.text
        container = Term(keys, Shape(set, (inside,)))
    if container.shape.kind is set and container.shape.is_stored:
        # A set raises for a list or a dict. An array counts as a tuple if the set may have tuples.
        may_be_list = item.shape.kind in (list, dict) or (
            item.shape.kind is Unknown and inside.kind not in (tuple, Unknown)
        )
        if may_be_list and not (is_required and operator == "in"):
            checks.append(f"{{{item.text}}}")

    is_computed_set = container.shape.kind is set and not container.shape.is_stored
    if container.shape.kind is dict or (is_computed_set and container.elements is None):
        item = hashable(item)
    elif inside.kind in (Computed, *SCALARS) and item.shape.kind in (tuple, set):
        item = live(item)
    else:
        item = stored(item)
        if has_live(inside, CONVERTED) or has_spelled(inside):
            container = stored(container._replace(shape=Shape(list, (inside,), False)))
    return [*checks, f"{item.text} {operator} {container.text}", *bounds]


def _bounds(item: Term, times: Term) -> list[str]:
    """What an index serves of `item in times`, which has been found true."""
    inside = item_of(times.shape)
    are_ordered = inside.kind is Real.TIME and inside.detail != "mixed" and not inside.may_be_none
    if not (are_ordered and times.encoded and _may_be_spelled(item)):
        return []
    return [f"{_read(times.encoded(min))} <= {_read(item.text)} <= {_read(times.encoded(max))}"]
