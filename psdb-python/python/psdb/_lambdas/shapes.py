"""What the translation knows about a value: its type in Python, and its form in PSDB.

A value is in its *stored* form (a time is a text, a set is a list), or *live*: PSDB has it as the
same type as Python. Shapes come from the annotations of a model, and from outside values.
"""

from __future__ import annotations

import builtins
import contextlib
import datetime as datetime_module
import functools
import math
import re
import types
import typing
from collections.abc import Iterable, Iterator, Mapping, Set, ValuesView
from datetime import UTC, datetime, time, timedelta, timezone
from enum import Enum
from typing import Any, NamedTuple

from .. import search
from .._models import is_model, parts_of
from .._values import Real, is_a, is_array, plain
from .refusal import Refusal


class Shape(NamedTuple):
    """The type of a value, and its form."""

    #: A class of Python, or one of the classes below.
    kind: type
    #: The items of a collection, each item of a tuple, or the keys and the values of a dict.
    parts: tuple[Shape, ...] = ()
    is_stored: bool = True
    may_be_none: bool = False
    #: For a time its zone: naive, utc, fixed, named or mixed. For `Named` its text. For a named
    #: tuple its fields. "defaults" for a dict that has a value for every key. "times" for outside
    #: values of several types, of which some are times. "array" for a list that is of NumPy.
    detail: str = ""
    #: Whether it may be the text of a time in any spelling, as a document has it.
    is_spelled: bool = False
    #: The names of the added fields of a `Row`.
    names: tuple[str, ...] = ()
    #: For a model, the owner of the field that it is in.
    owner: Any = None
    #: For a generic model, its type arguments.
    arguments: tuple[Any, ...] = ()


class Unknown:
    """Stored data without a model. It may be the stored form of anything."""


class Computed:
    """A result that is the same in PSDB and in Python, and has no time."""


class Moment:
    """A `date` or a `datetime`."""


class Row:
    """A dict in a pipeline. It has the fields of the model in `parts[0]`, and added ones."""


class Either:
    """An instance of one of the models in `parts`."""


class Named:
    """What PSDB has a name for: a function, a type, a module, or a constant that is not JSON."""


class Mixed:
    """A live time or something else. It cannot be used."""


class Foreign:
    """An object that has no stored form."""


class Helper(NamedTuple):
    """A function of the user among the outside values. Its own follow from `offset` on."""

    #: Its `Translation`.
    translation: Any
    offset: int


class Helpers(tuple[Helper, ...]):
    """A collection of such functions."""


class Raised:
    """The exception of an outside expression."""

    def __init__(self, error: Exception) -> None:
        self.error = error


UNKNOWN = Shape(Unknown)
COMPUTED = Shape(Computed)
#: A text or a tuple of texts, as the groups of a match are.
GROUPS = Shape(Computed, is_stored=False)
NONE = Shape(types.NoneType)
STR = Shape(str)
#: The keys of an empty dict.
NO_KEYS = Shape(str, detail="none")
#: A key that a model reads as an integer. It is stored as a text.
NUMBER_KEY = Shape(str, detail="number")
MOMENT = Shape(Moment, is_stored=False)
DURATION = Shape(timedelta)
#: A `relativedelta`.
MONTHS = Shape(timedelta, detail="months")
#: A `ZoneInfo`.
NAMED_ZONE = Shape(timezone, detail="named")
# The truth of an outside value.
TRUE = Shape(bool, detail="true")
FALSE = Shape(bool, detail="false")

SCALARS = frozenset({types.NoneType, bool, int, float, str})
MOMENTS = (Real.DATE, Real.TIME, Moment)
COLLECTIONS = (list, tuple, set, Iterator)

_BUILTINS = """len min max sum any all abs round sorted reversed isinstance enumerate zip map filter
    range str int float bool list dict set tuple type""".split()
_NAMES: dict[int, str] = {
    **{id(getattr(builtins, name)): name for name in _BUILTINS},
    **{id(it): f"math.{name}" for name, it in vars(math).items() if type(it) is type(len)},
    **{
        id(it): f"re.{it.__name__}"
        for it in (re.search, re.match, re.fullmatch, re.findall, re.sub)
    },
    **{
        id(it): it.__name__
        for it in (math, re, datetime_module, Real.TIME, Real.DATE, timedelta, timezone)
    },
    **{id(getattr(search, name)): f"search.{name}" for name in search.__all__},
    id(search): "search",
    id(frozenset): "set",
    id(types.NoneType): "type(None)",
    id(UTC): "timezone.utc",
}
_NAMED = {key: Shape(Named, detail=name) for key, name in _NAMES.items()}
_SIMPLE = SCALARS - {float}
_FLAT = (list, set, frozenset)
_TIMES = {zone: Shape(Real.TIME, detail=zone) for zone in ("naive", "utc", "fixed", "named")}


def is_relativedelta(cls: object) -> bool:
    """Whether it is that class of the package dateutil."""
    return is_a(cls, "dateutil.relativedelta", "relativedelta")


def name_in_psdb(value: Any) -> str | None:
    """Returns how PSDB writes a function, a type or a module, if it has it."""
    if name := _NAMES.get(id(value)):
        return name
    if is_relativedelta(value) and value.__name__ == "relativedelta":
        return "relativedelta"
    if is_a(value, "zoneinfo", "ZoneInfo") and value.__name__ == "ZoneInfo":
        return "ZoneInfo"
    if isinstance(value, type) and issubclass(value, Real.DATE) and type(value) is not type:
        # A stand-in of freezegun takes the values of the real class as its own.
        real = Real.TIME if issubclass(value, Real.TIME) else Real.DATE
        return real.__name__ if isinstance(real.min, value) else None
    if isinstance(value, types.BuiltinMethodType | types.MethodDescriptorType):
        owner = getattr(value, "__objclass__", None) or getattr(value, "__self__", None)
        is_method = isinstance(value, types.MethodDescriptorType)
        changes = is_method and owner in (list, dict, set) and value.__name__ != "get"
        if isinstance(owner, type) and id(owner) in _NAMES and not changes:
            return f"{_NAMES[id(owner)]}.{value.__name__}"
    return None


def key_of(value: Any) -> object:
    """Returns a key that is equal only for values with the same shape, faster than `of_value`."""
    cls = type(value)
    if cls in _SIMPLE or (cls is float and value - value == 0):
        return cls
    if cls is Helper or cls is Helpers:
        return cls, value
    if cls in _FLAT and (classes := frozenset(map(type, value))) <= SCALARS:
        return cls, classes
    if is_array(cls) and value.dtype.kind in "biuf":
        return cls, value.dtype.kind, value.ndim
    return _NAMED.get(id(value)) or (of_value(value), own_comparer(value))


def own_comparer(value: Any) -> type | None:
    """Returns the class of a text or number, also among items, that the user's methods compare."""
    items = value if isinstance(value, list | tuple | Set | Mapping) else (value,)
    return next(filter(_has_own_comparison, set(map(type, items))), None)


def _has_own_comparison(cls: type) -> bool:
    if cls in SCALARS or not issubclass(cls, str | int | float):
        return False
    is_known = issubclass(cls, Enum) or is_a(cls, "numpy", "generic")
    names = ("__eq__", "__ne__", "__lt__", "__le__", "__gt__", "__ge__", "__contains__")
    return not is_known and is_own_method(cls, *names)


def of_value(value: Any) -> Shape:
    """Returns the shape of an outside value."""
    cls = type(value)
    if cls is list:
        return Shape(list, (_of_items(value),))
    if isinstance(value, datetime):
        return _TIMES[_zone(value)]
    if cls is Shape:
        return typing.cast(Shape, value)
    if cls is Helper or cls is Helpers:
        return Shape(Foreign)
    if cls is Raised:
        is_final = isinstance(value.error, Refusal | NameError)
        return Shape(Raised, detail="final" if is_final else "")
    if isinstance(value, float) and not math.isfinite(value):
        return Shape(
            Named, detail=str(float(value)).replace("inf", "math.inf").replace("nan", "math.nan")
        )
    if isinstance(value, Enum):
        return Shape(cls)
    if cls in SCALARS or isinstance(value, str | int | float):
        return Shape(next(base for base in cls.__mro__ if base in SCALARS))
    if name := name_in_psdb(value) or _of_types(value):
        return Shape(Named, detail=name)

    if isinstance(value, tuple):
        names = _field_names(cls)
        is_row = names or 1 < len(value) <= 8
        parts = tuple(map(_of_item, value)) if is_row else (_of_items(value),)
        return Shape(tuple, parts, detail=names)
    if isinstance(value, Set | Mapping) and is_own_method(cls, "__contains__", "__getitem__"):
        return Shape(Foreign, detail=cls.__name__)  # It may ignore letter case, for example.
    if isinstance(value, Set):
        return Shape(set, (_of_items(value),))
    if isinstance(value, list | ValuesView):
        return Shape(list, (_of_items(value),))
    if isinstance(value, Mapping):
        parts = (_of_items(value) if value else NO_KEYS, _of_items(value.values()))
        return Shape(dict, parts, detail="defaults" if hasattr(cls, "__missing__") else "")

    if is_relativedelta(cls):
        return MONTHS
    if is_a(cls, "zoneinfo", "ZoneInfo"):
        return NAMED_ZONE
    for base in (timedelta, timezone, range, re.Pattern):
        if isinstance(value, base):
            return Shape(base)
    if is_a(cls, "numpy", "number") or is_a(cls, "numpy", "bool_"):
        return of_value(plain(value))
    if is_array(cls):
        return _of_array(value)
    return _of_class(cls) or Shape(Foreign, detail=cls.__name__)


def of_annotation(annotation: Any, depth: int = 0) -> Shape:
    """Returns the shape of a stored value that has this annotation."""
    cls, arguments = parts_of(annotation)
    if depth > 8:
        return UNKNOWN  # An alias that contains itself.
    if cls is typing.Literal:
        return join(map(of_value, arguments))

    parts = tuple(of_annotation(it, depth + 1) for it in arguments if it is not ...)
    if cls is typing.Union:
        return join(parts)
    if not isinstance(cls, type):
        return UNKNOWN
    if cls in SCALARS:
        return Shape(cls)
    if cls is dict:
        key, value = parts if len(parts) == 2 else (STR, UNKNOWN)
        return Shape(dict, (NUMBER_KEY if key == Shape(int) else key, value))
    for base, kind in ((list, list), (tuple, tuple), (Set, set)):
        if issubclass(cls, base):
            return Shape(kind, parts or (UNKNOWN,), detail=_field_names(cls))
    shape = _of_class(cls) or UNKNOWN
    if is_model(cls) and arguments:
        with contextlib.suppress(TypeError):  # `Annotated` may have metadata without a hash.
            hash(arguments)
            shape = shape._replace(arguments=arguments)
    return shape._replace(is_spelled=shape.kind is Real.TIME)


def join(shapes: Iterable[Shape]) -> Shape:
    """Returns the shape of a value that has one of these shapes."""
    given = list(shapes)
    may_be_none = any(it.may_be_none or it == NONE for it in given)
    others = {it._replace(may_be_none=False) for it in given if it != NONE}
    if not others:
        return NONE if given else UNKNOWN
    shape = _join(others) if len(others) > 1 else others.pop()
    return shape._replace(may_be_none=may_be_none)


def item_of(shape: Shape) -> Shape:
    """Returns the shape of what iterating over a value yields."""
    if shape.kind is dict or (shape.kind is Unknown and shape.parts):
        return shape.parts[0]
    if shape.kind in COLLECTIONS:
        return join(shape.parts)
    return UNKNOWN if shape.kind is Unknown else COMPUTED


def is_enum(shape: Shape) -> bool:
    """Whether a value is a member of an enum."""
    return issubclass(shape.kind, Enum)


def is_decimal(shape: Shape) -> bool:
    """Whether a value is a `Decimal`."""
    return is_a(shape.kind, "decimal", "Decimal")


def is_uuid(shape: Shape) -> bool:
    """Whether a value is a `UUID`."""
    return is_a(shape.kind, "uuid", "UUID")


def is_of_numpy(shape: Shape) -> bool:
    """Whether a value is an array, whose operators work on each element."""
    return shape.kind is list and shape.detail == "array"


def is_coded(shape: Shape) -> bool:
    """Whether a value behaves unlike its stored form, and PSDB does not have its type."""
    if is_enum(shape):
        return not issubclass(shape.kind, str | int | float)
    is_object = is_model(shape.kind) and not issubclass(shape.kind, dict)
    return shape.kind is time or is_object or is_decimal(shape) or is_uuid(shape)


def is_own_method(cls: type, *names: str) -> bool:
    """Whether one of these methods is the user's own, and not that of a type that PSDB knows."""
    owners = (next((it for it in cls.__mro__ if name in vars(it)), object) for name in names)
    known = ("builtins", "collections", "collections.abc", "datetime", "re")
    return any(owner.__module__ not in known for owner in owners)


def has_live(shape: Shape, kinds: tuple[type, ...]) -> bool:
    """Whether a value is, or contains, a live value of one of these kinds."""
    is_live = not shape.is_stored and shape.kind in (*kinds, Mixed)
    return is_live or any(has_live(part, kinds) for part in shape.parts)


def has_models(shape: Shape) -> bool:
    """Whether a value is, or contains, an object of a model."""
    return is_model(shape.kind) or any(map(has_models, shape.parts))


def has_spelled(shape: Shape) -> bool:
    """Whether a value is, or contains, the text of a time in any spelling."""
    return shape.is_spelled or (
        shape.kind in (*COLLECTIONS, dict) and any(map(has_spelled, shape.parts))
    )


def has_times(shape: Shape) -> bool:
    """Whether a value is, or contains, a time that has hours."""
    inside = shape.parts if shape.kind in (*COLLECTIONS, dict) else ()
    is_time = shape.kind in (Real.TIME, Moment) or shape.detail == "times"
    return is_time or any(map(has_times, inside))


def as_indexed(shape: Shape) -> Shape:
    """The same shape for an index, which has texts as they are spelled."""
    return shape._replace(is_spelled=False, parts=tuple(map(as_indexed, shape.parts)))


def within(shape: Shape, owner: Any) -> Shape:
    """The same shape in a field that has this owner."""
    parts = tuple(within(it, owner) for it in shape.parts)
    return shape._replace(parts=parts, owner=owner if is_model(shape.kind) else None)


def as_row(shape: Shape) -> Shape:
    """What a later step of a pipeline knows about a result: only the models in it."""
    if is_model(shape.kind):
        return Shape(Row, (shape._replace(may_be_none=False),))
    if shape.kind in COLLECTIONS and (item := as_row(item_of(shape))) != UNKNOWN:
        return Shape(Unknown, (item,))
    return shape if shape.kind is Row or (shape.kind is Unknown and shape.parts) else UNKNOWN


def _join(shapes: set[Shape]) -> Shape:
    return _join_kinds(shapes)._replace(is_spelled=any(it.is_spelled for it in shapes))


def _join_kinds(shapes: set[Shape]) -> Shape:
    if any(it.kind in (Row, Either) for it in shapes):
        return UNKNOWN
    first = next(iter(shapes))
    if len({(it.kind, it.is_stored) for it in shapes}) == 1 and first.kind is not Named:
        if len({len(it.parts) for it in shapes}) > 1:
            return first._replace(parts=(join(part for it in shapes for part in it.parts),))
        parts = tuple(map(join, zip(*(it.parts for it in shapes), strict=True)))
        details = {it.detail for it in shapes}
        # The stored form of a time has lost any zone but UTC.
        detail = "fixed" if details & {"fixed", "named"} else "defaults" * ("defaults" in details)
        detail = "array" if first.kind is list and "array" in details else detail
        detail = "mixed" if details & {"naive", "mixed"} and details - {"naive", ""} else detail
        # Only the entry of `get(key, default)` still has an owner here.
        owner = next((it.owner for it in shapes if it.owner), None)
        arguments = {it.arguments for it in shapes} - {()}
        first = first._replace(arguments=arguments.pop() if len(arguments) == 1 else ())
        return first._replace(parts=parts, detail=detail, owner=owner)

    if any(has_live(it, MOMENTS) for it in shapes):
        return Shape(Mixed, is_stored=False)
    if all(it.kind in MOMENTS for it in shapes):
        is_lost = any(it.detail in ("fixed", "named", "mixed") for it in shapes)
        return Shape(Moment, detail="fixed" if is_lost else "")
    if decimal := next(filter(is_decimal, shapes), None):
        return decimal
    if all(is_model(it.kind) and not issubclass(it.kind, dict) for it in shapes):
        return Shape(Either, tuple(sorted(shapes, key=lambda it: it.kind.__name__)))
    return COMPUTED if all(it.kind in (*SCALARS, Computed, Named) for it in shapes) else UNKNOWN


def _field_names(cls: type) -> str:
    return " ".join(getattr(cls, "_fields", ()))


def _of_class(cls: type) -> Shape | None:
    for base in (Real.TIME, Real.DATE, time):
        if issubclass(cls, base):
            return Shape(base)
    shape = Shape(cls)
    return shape if is_enum(shape) or is_coded(shape) or is_model(cls) else None


def _of_array(value: Any) -> Shape:
    if value.ndim == 0:
        return of_value(plain(value))
    number = {"b": bool, "i": int, "u": int, "f": float}.get(value.dtype.kind)
    shape = Shape(number) if number else _of_items(typing.cast(Any, plain(value.ravel())))
    for _ in range(value.ndim):
        shape = Shape(list, (shape,), detail="array")
    return shape


def _of_item(value: object) -> Shape:
    """Inside a collection, everything is in its stored form."""
    shape = of_value(value)
    is_live = shape.kind in (Named, timedelta, timezone, range, re.Pattern)
    return UNKNOWN if is_live else shape


def _of_items(values: Iterable[object]) -> Shape:
    classes = frozenset(map(type, values))
    if classes <= SCALARS:
        return _of_scalars(classes)
    each = set(map(_of_item, values))
    shape = join(each)
    # Beside texts of times, a field has to keep its spelling.
    is_lost = any(map(has_times, each)) and not has_times(shape)
    return _with_times(shape) if is_lost and not any(map(_has_text_of_time, values)) else shape


def _with_times(shape: Shape) -> Shape:
    if shape.kind is Unknown:
        return shape._replace(detail="times")
    return shape._replace(parts=tuple(map(_with_times, shape.parts)))


def _has_text_of_time(value: object) -> bool:
    if isinstance(value, list | tuple | Set):
        return any(map(_has_text_of_time, value))
    return isinstance(value, str) and len(value) > 10 and value[:4].isdigit()


@functools.cache
def _of_scalars(classes: frozenset[type]) -> Shape:
    return join(map(Shape, classes))


def _of_types(value: object) -> str | None:
    """The text of `(int, float)` or `int | float`."""
    items = typing.get_args(value) if isinstance(value, types.UnionType) else value
    if not isinstance(items, tuple) or not items:
        return None
    if all(isinstance(it, type) and id(it) in _NAMES for it in items):
        return f"({''.join(f'{_NAMES[id(it)]}, ' for it in items)})"
    return None


def _zone(value: datetime) -> str:
    if value.tzinfo is UTC:
        return "utc"
    if value.utcoffset() is None:
        return "naive"
    offset = value.tzinfo.utcoffset(None) if value.tzinfo else None
    return "named" if offset is None else "fixed" if offset else "utc"
