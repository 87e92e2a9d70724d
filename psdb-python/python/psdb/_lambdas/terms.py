"""Translated expressions, and the conversions between the stored and the live form of a value.

A value stays in its stored form as long as possible, because that is what indexes have. It becomes
live for an operation that needs it, such as `.year`, and is stored again in a patch.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from enum import ReprEnum
from typing import Any, NamedTuple

from .._models import Field, is_model, is_typed_dict
from .._values import Real
from .refusal import Refusal
from .shapes import (
    COLLECTIONS,
    MOMENT,
    MOMENTS,
    NONE,
    UNKNOWN,
    Computed,
    Mixed,
    Moment,
    Shape,
    Unknown,
    has_live,
    has_models,
    has_spelled,
    has_times,
    is_coded,
    is_decimal,
    is_enum,
    is_of_numpy,
    is_uuid,
    item_of,
    join,
)

Encode = Callable[[Any], object]

#: The names of PSDB. No variable and no parameter may hide one.
RESERVED = frozenset(
    """len min max sum any all abs round sorted reversed isinstance enumerate zip map filter range
    str int float bool list dict set tuple type math re datetime date timedelta timezone
    now ZoneInfo relativedelta search""".split()
)

#: The kinds whose live form is not their stored form.
CONVERTED = (Moment, Computed, *COLLECTIONS)

# The rule of `_values` for a time that PSDB has computed.
_STORE_MOMENT = """(lambda t: t and (t.isoformat() if type(t) is date
    else t.isoformat(timespec='microseconds') if t.tzinfo is None
    else t.astimezone(timezone.utc).isoformat(timespec='microseconds')[:-6] + 'Z'))"""


# Whether a text has that form already.
_IS_STORED = "len(t) == 27 and t[7:11:3] == '-T' and t[19] == '.' and t[26] == 'Z'"


class Parameter(NamedTuple):
    """How the value of a parameter is made from an outside value."""

    label: str
    #: The position of the outside value. None if `encode` returns a constant of the model.
    slot: int | None
    encode: Encode | None


class Term(NamedTuple):
    """An expression of PSDB. Its text can be an operand without further brackets."""

    text: str
    shape: Shape
    #: For an outside value: returns the text of a parameter that has it in another encoding.
    encoded: Callable[[Encode], str] | None = None
    #: For a list, tuple or set that is written out: its elements.
    elements: tuple[Term, ...] | None = None
    #: Whether this is `_created_at` or `_updated_at`, which have three digits fewer.
    is_own_time: bool = False
    #: Whether a comparison takes it as it is spelled, also beside a time.
    is_plain_text: bool = False
    #: For `set(...)`: the text of its argument, whose order is defined.
    source: str | None = None
    #: The field of a model that it reads, while plain classes in it may still have aliases.
    field: Field | None = None


def stored(term: Term) -> Term:
    """Returns a value in its stored form, with all that is inside it."""
    text, shape = term.text, term.shape
    if term.is_own_time and shape.kind is Real.TIME:
        return Term(f"({text}[:-1] + '000Z')", shape)
    if shape.is_spelled:
        return _respelled(term)
    if not has_live(shape, CONVERTED) and not has_spelled(shape):
        return term
    if shape.kind is Computed:
        return Term(f"(lambda x: list(x) if type(x) is tuple else x)({text})", UNKNOWN)
    if shape.kind is Mixed:
        raise _mixed()
    if shape.kind is Moment:
        return Term(f"{_STORE_MOMENT}({text})", shape._replace(is_stored=True, detail="fixed"))

    parts: tuple[Shape, ...]
    if shape.kind is dict:
        key, value = stored(Term("k", shape.parts[0])), stored(Term("v", shape.parts[1]))
        made = f"{{{key.text}: {value.text} for k, v in {text}.items()}}"
        parts = (key.shape, value.shape)
    elif term.elements is not None or len(shape.parts) > 1:
        indexed = (Term(f"{text}[{at}]", part) for at, part in enumerate(shape.parts))
        elements = [stored(it) for it in (indexed if term.elements is None else term.elements)]
        made = f"[{', '.join(it.text for it in elements)}]"
        parts = tuple(stored(Term("x", part)).shape for part in shape.parts)
    else:
        item = stored(Term("x", shape.parts[0]))
        made = f"[{item.text} for x in {text}]"
        if item.text == "x":
            made = text if shape.kind is set else f"list({text})"
        parts = (item.shape,)

    made = f"sorted({made})" if shape.kind is set else made
    kind = list if shape.kind is Iterator else shape.kind
    return Term(_unless_none(term, made), Shape(kind, parts, may_be_none=shape.may_be_none))


def returned(term: Term) -> Term:
    """Returns a value as a field of a result has it. PSDB stores tuples by itself."""
    differs = term.is_own_time or has_spelled(term.shape) or has_live(term.shape, (Moment, set))
    return stored(term) if differs else term


def like_time(text: str) -> str:
    """Returns the condition that a value of any type looks like the text of a `datetime`."""
    return f"type({text}) is str and len({text}) > 10 and {text}[:4].isdigit()"


def beside(term: Term, other: Shape) -> Term:
    """Returns a value without a model, which counts as a time where `other` has one."""
    shape = _beside(term.shape, other)
    is_computed_set = term.shape.kind is set and not term.shape.is_stored  # It has no order.
    stays = shape == term.shape or term.encoded or term.is_plain_text or is_computed_set
    return term if stays else Term(term.text, shape)


def live(term: Term, keeps_none: bool = False) -> Term:
    """Returns a value on which PSDB's operations are Python's. What is inside it stays as it is.

    Without `keeps_none`, the conversion of None raises, as the operation would.
    """
    text, shape = term.text, term.shape
    if shape.kind is Mixed:
        raise _mixed()
    if is_coded(shape):
        raise _no_operations(shape)
    if not shape.is_stored or shape.kind not in (*MOMENTS, tuple, set):
        return term

    if shape.kind is Real.TIME:
        # An outside time keeps its offset.
        text = term.encoded(Real.TIME.isoformat) if term.encoded else text
        made = Term(f"datetime.fromisoformat({text})", MOMENT)
    elif shape.kind is Real.DATE:
        made = Term(f"date.fromisoformat({text})", MOMENT)
    elif shape.kind is Moment:
        made = moment(Term(text, UNKNOWN))
    else:
        item = hashable(Term("x", item_of(shape))) if shape.kind is set else None
        if item and item.text != "x":
            text, shape = f"[{item.text} for x in {text}]", shape._replace(parts=(item.shape,))
        made = Term(f"{shape.kind.__name__}({text})", shape._replace(is_stored=False))

    if keeps_none:
        return Term(
            _unless_none(term, made.text), made.shape._replace(may_be_none=shape.may_be_none)
        )
    return made


def moment(term: Term) -> Term:
    """Returns the live form of a value that has to be a time, also without a model."""
    if term.shape.kind is not Unknown:
        return live(term)
    text = term.text
    read = f"date.fromisoformat({text}) if len({text}) == 10 else datetime.fromisoformat({text})"
    return Term(f"({read})", MOMENT)


def hashable(term: Term) -> Term:
    """Returns a value as an element of a set or a key of a dict."""
    if has_models(term.shape):
        raise Refusal(
            "PSDB has no objects in sets and as keys; use one of their fields, or a list and `in`"
        )
    if term.shape.kind is not tuple:
        return term if term.shape.kind is Computed else stored(term)
    return live(stored(term) if has_live(term.shape, MOMENTS) or has_spelled(term.shape) else term)


def as_text(term: Term) -> Term:
    """Returns a value whose `str` and `format` are those of Python."""
    shape = term.shape
    check_no_array(shape)
    if is_uuid(shape) or issubclass(shape.kind, ReprEnum):
        return term
    if is_enum(shape):
        raise _no_operations(shape)
    if not all(map(_prints_the_same, shape.parts)):
        raise Refusal(
            f"PSDB cannot convert this {shape.kind.__name__} to a text; convert its items"
        )
    check_zone(term)
    return live(term, keeps_none=True)


def truth(term: Term) -> Term:
    """Returns a value that is true if Python's value is."""
    check_no_array(term.shape)
    kind: Any = term.shape.kind
    if is_enum(term.shape) and any(bool(it) != bool(it.value) for it in kind):
        return Term(f"({term.text} is not None)", Shape(bool))
    return term


def check_no_array(*operands: Shape) -> None:
    """Refuses an operation that has another meaning for an array of NumPy than for a list."""
    if any(map(is_of_numpy, operands)):
        raise Refusal(
            "PSDB has an array of NumPy as a list, on which this has another result; use the "
            "functions of psdb.search, or the array's tolist()"
        )


def check_zone(term: Term) -> None:
    """Refuses to read the parts of a time whose stored form has lost its zone."""
    if _has_lost_zone(term):
        raise Refusal(
            "PSDB does not know the time zone of this time; convert it with astimezone(UTC) "
            "before the query"
        )


def check_order(shape: Shape) -> None:
    """Refuses to order values that Python cannot order, or orders otherwise than PSDB."""
    if is_coded(shape) and (is_enum(shape) or is_model(shape.kind)):
        raise Refusal(f"PSDB cannot order values of {shape.kind.__name__}; compare an attribute")
    for part in shape.parts:
        check_order(part)


def unified(terms: Iterable[Term]) -> tuple[list[Term], Shape]:
    """Brings values of which any may be the result into one form. Returns it with their shape."""
    given = list(terms)
    shapes = [it.shape for it in given if it.shape != NONE]
    kinds = {Moment if it.kind in MOMENTS else it.kind for it in shapes}
    has_zone = any(it.detail == "fixed" for it in shapes)
    is_live = len(kinds) == 1 and (has_zone or not all(it.is_stored for it in shapes))

    if is_live and not any(map(_has_lost_zone, given)):
        given = [live(it, keeps_none=True) for it in given]
    if has_live(join(it.shape for it in given), ()) or any(it.is_own_time for it in given):
        given = [stored(it) for it in given]
    return given, shape_of_any(given)


def shape_of_any(terms: list[Term]) -> Shape:
    """The shape of a value that is one of these. `d.lines or []` still has the items of a model."""
    others = [it.shape for it in terms if it.text not in ("[]", "()", "{}")]
    has_items = any(it.kind in (*COLLECTIONS, dict) or is_typed_dict(it.kind) for it in others)
    is_known = has_items and any(map(has_models, others))
    return join(others if is_known else (it.shape for it in terms))


def _respelled(term: Term) -> Term:
    """The stored form of a time that another writer may have spelled."""
    shape = term.shape._replace(is_spelled=False)
    if shape.kind is Real.TIME:
        stays, shape = f"t is None or {_IS_STORED}", shape._replace(detail="fixed")
    else:
        stays = f"not ({like_time('t')})"
    again = f"{_STORE_MOMENT}(datetime.fromisoformat(t))"
    return Term(f"(lambda t: t if {stays} else {again})({term.text})", shape)


def _beside(shape: Shape, other: Shape) -> Shape:
    if not has_times(other):
        return shape
    if shape.kind is Unknown and other.kind in (list, tuple):
        return Shape(list, (_beside(UNKNOWN, item_of(other)),), may_be_none=True)
    if shape.kind is Unknown:
        return shape._replace(is_spelled=other.kind in MOMENTS or other.detail == "times")
    if shape.kind not in COLLECTIONS or other.kind not in COLLECTIONS:
        return shape
    is_row = len(shape.parts) == len(other.parts)
    others = other.parts if is_row else [item_of(other)] * len(shape.parts)
    return shape._replace(parts=tuple(map(_beside, shape.parts, others)))


def _has_lost_zone(term: Term) -> bool:
    zone = term.shape.detail if term.shape.kind in MOMENTS else ""
    return zone in ("named", "mixed") or (zone == "fixed" and not term.encoded)


def _unless_none(term: Term, text: str) -> str:
    return f"(None if {term.text} is None else {text})" if term.shape.may_be_none else text


def _prints_the_same(shape: Shape) -> bool:
    differs = shape.is_stored and shape.kind in (*MOMENTS, tuple, set)
    return not (differs or is_enum(shape) or is_coded(shape)) and all(
        map(_prints_the_same, shape.parts)
    )


def _mixed() -> Refusal:
    return Refusal(
        "PSDB cannot tell whether this value is a time; keep times and other values apart"
    )


def _no_operations(shape: Shape) -> Refusal:
    if is_decimal(shape):
        advice = "it would compute with floats; write float(...) for that, or store integers"
    elif is_enum(shape):
        advice = "use its .value or .name"
    else:
        advice = "compare it, or use one of its fields"
    return Refusal(f"PSDB cannot compute with a value of {shape.kind.__name__}: {advice}")
