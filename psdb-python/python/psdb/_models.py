"""Builds dataclasses, TypedDicts and pydantic models from stored documents.

Each annotation becomes a function that checks a stored value and undoes the rule of `_values`.
A pydantic model validates the document as it is stored. Only if it refuses that, as a strict one
does, it gets the results of these functions.

**See also:** `_lambdas.shapes`, which reads the same annotations to translate lambdas.
"""

from __future__ import annotations

import contextlib
import dataclasses
import functools
import sys
import types
import typing
from collections import abc
from collections.abc import Callable, Collection
from datetime import date, datetime, time
from enum import Enum
from typing import Any, NamedTuple, TypeVar

from . import _pydantic
from ._errors import InvalidValue
from ._native import stored as stored_form
from ._pydantic import Place, is_field_info, is_root, is_validated
from ._values import OWN_FIELDS, is_a, is_array, is_dataclass, is_pydantic, plain, stored_names

T = TypeVar("T")
Read = Callable[[Any], Any]

#: The default of a field that has none, or whose default is computed.
NO_DEFAULT: Any = object()

_CLASSES: dict[object, object] = {
    types.UnionType: typing.Union,
    None: types.NoneType,
    abc.Sequence: list,
    abc.MutableSequence: list,
    abc.Collection: list,
    abc.Iterable: list,
    abc.Set: set,
    abc.MutableSet: set,
    abc.Mapping: dict,
    abc.MutableMapping: dict,
}
_QUALIFIERS = ("Annotated", "Required", "NotRequired", "ReadOnly", "Final")


class Field(NamedTuple):
    """A field of a model."""

    stored_name: str
    annotation: Any
    is_required: bool
    default: Any = NO_DEFAULT
    #: Where it is read from, in that order, if its aliases name more than the stored name.
    places: tuple[Place, ...] = ()
    #: Where it is read from after all other places: its name in Python, or in a plain class its
    #: aliases. An index has only the stored name.
    spares: tuple[Place, ...] = ()
    #: The spares that pydantic prefers to the stored name. A document may not disagree with them.
    preferred: tuple[Place, ...] = ()
    #: The pydantic model around it, if that gives aliases to plain classes.
    owner: Any = None
    #: Whether a validator may make its value of a stored one that has another type.
    is_parsed: bool = False


class _Mismatch(Exception):
    """A stored value does not fit its annotation. `path` leads to it."""

    def __init__(self, problem: str, *path: object) -> None:
        self.problem = problem
        self.path = path

    def __str__(self) -> str:
        path = ".".join(map(str, self.path))
        return f"the field {path!r} {self.problem}" if path else f"it {self.problem}"


class _Conflict(_Mismatch):
    """A field has different values under two names. No validator or other option may hide that."""


def reader(model: type[T]) -> Callable[[dict[str, Any]], T]:
    """Returns the function that builds a `model` from a stored document.

    Both raise `InvalidValue`: this one if `model` is not a model, the other if a document does not
    fit.
    """
    if not (is_model(model) or model is dict):
        raise InvalidValue(
            f"{model!r} is not a model; use a dataclass, a TypedDict or a model of pydantic 2"
        )
    cls: type = model
    return _document_reader(cls)


def check_values(model: Any, document: dict[str, Any], names: Collection[str]) -> None:
    """Raises `InvalidValue` if a model cannot read these fields. Other fields do not count."""
    try:
        if is_validated(model):
            _validation(model).check(document, names)
        else:
            for name, _, item in _field_readers(model):
                if name in names:
                    _at(name, item, document[name])
    except _Mismatch as mismatch:
        raise InvalidValue(str(mismatch)) from mismatch.__cause__


def read_field(model: Any, name: str, value: Any) -> Any:
    """Reads the stored value of one field. It stays as it is if that needs the other fields."""
    field = fields(model)[name]
    typed = _reader(field.annotation)
    validate = _pydantic.field_validator(model, name) if is_validated(model) else typed
    for prepare in (_copy, typed):
        with contextlib.suppress(Exception):
            return validate(_passed(field, prepare, value))
    return value


def is_model(cls: object) -> bool:
    """Whether the instances of `cls` are stored as objects with known fields."""
    return is_dataclass(cls) or is_typed_dict(cls) or (is_pydantic(cls) and not is_root(cls))


def is_typed_dict(cls: object) -> bool:
    """Whether `cls` is a TypedDict, also one of `typing_extensions`."""
    return isinstance(cls, type) and issubclass(cls, dict) and hasattr(cls, "__required_keys__")


def fields(model: Any, owner: Any = None, arguments: tuple[Any, ...] = ()) -> dict[str, Field]:
    """Returns the stored fields of a model by the names that they have in Python.

    `owner` is that of the field in which the model is. `arguments` are those of a generic class.
    """
    try:
        return _cached_fields(model, owner, arguments)
    except TypeError:
        return _fields(model, owner, arguments)  # `Annotated` may have metadata without a hash.


def _fields(model: Any, owner: Any, arguments: tuple[Any, ...]) -> dict[str, Field]:
    if owner and not is_validated(model):
        aliases = _pydantic.inner_aliases(owner)
        return {
            name: _with_spares(it._replace(owner=owner), aliases.get((model, name), ()))
            for name, it in fields(model, None, arguments).items()
        }

    if is_validated(model):
        if is_pydantic(model) and not model.__pydantic_complete__:
            model.model_rebuild(raise_errors=False)
        hints = {} if is_pydantic(model) else _hints(model)
        found, owner = {}, model if _pydantic.inner_aliases(model) else None
        for name, stored in stored_names(model).items():
            it = _pydantic.field_info(model, name)
            default: Any = _default_of(it)
            annotation, places = hints.get(name, it.annotation), _places(model, name, stored)
            is_spare = (name,) not in (*places, (stored,)) and name not in stored_names(
                model
            ).values()
            is_spare = is_spare and name in _pydantic.input_names(model, name)
            field = Field(stored, annotation, it.is_required(), default, places, owner=owner)
            spares, is_parsed = ((name,),) if is_spare else (), _pydantic.parses_field(model, name)
            found[name] = field._replace(spares=spares, is_parsed=is_parsed)
        return found

    hints = _hints_for(model, arguments)
    if is_typed_dict(model):
        return {name: Field(name, it, _is_required(model, name, it)) for name, it in hints.items()}

    found = {}
    for it in dataclasses.fields(model):
        has_value = it.default is not dataclasses.MISSING
        is_required = it.init and not has_value and it.default_factory is dataclasses.MISSING
        default = it.default if has_value else _empty(it.default_factory)
        if is_field_info(default):
            is_required, default = default.is_required(), _default_of(default)
        found[it.name] = Field(it.name, hints[it.name], is_required, default)
    return found


_cached_fields = functools.lru_cache(maxsize=1024)(_fields)


def parts_of(annotation: Any) -> tuple[Any, tuple[Any, ...]]:
    """Returns the class or form that an annotation names, and its arguments."""
    origin = typing.get_origin(annotation) or annotation
    arguments = typing.get_args(annotation)
    if _form_name(origin) in _QUALIFIERS and arguments:
        return parts_of(arguments[0])
    if isinstance(origin, typing.NewType):
        return parts_of(origin.__supertype__)
    if type(origin).__name__ == "TypeAliasType":
        return parts_of(origin.__value__)
    if getattr(origin, "__module__", "") == "pydantic.types":
        # These only add a check to a class of the standard library.
        for name, cls in (("Datetime", datetime), ("Date", date)):
            if getattr(origin, "__name__", "").endswith(name):
                return cls, ()
    if isinstance(origin, type) and issubclass(origin, tuple) and hasattr(origin, "_fields"):
        hints = _hints(origin)
        return origin, tuple(hints.get(name, Any) for name in origin._fields)
    return _CLASSES.get(origin, origin), arguments


def _form_name(form: object) -> str:
    is_form = getattr(form, "__module__", "") in ("typing", "typing_extensions")
    return getattr(form, "__name__", "") if is_form else ""


def _hints(cls: type) -> dict[str, Any]:
    try:
        # The name of a class in a function is not among the globals.
        return typing.get_type_hints(cls, localns={cls.__name__: cls}, include_extras=True)
    except NameError as error:
        raise InvalidValue(
            f"the annotations of {cls.__name__} cannot be read: {error}; define or import that "
            "name at the top level of the module"
        ) from None


def _hints_for(cls: type, arguments: tuple[Any, ...]) -> dict[str, Any]:
    """The annotations of a plain class, with these arguments in place of its type variables."""
    given = dict(zip(getattr(cls, "__parameters__", ()), arguments, strict=False))

    def filled(hint: Any) -> Any:
        if isinstance(hint, TypeVar):
            return given.get(hint, hint)
        variables = getattr(hint, "__parameters__", ()) if typing.get_origin(hint) else ()
        is_open = any(it in given for it in variables)
        return hint[tuple(given.get(it, it) for it in variables)] if is_open else hint

    return {name: filled(it) for name, it in _hints(cls).items()}


def _is_required(model: Any, name: str, annotation: Any) -> bool:
    # `__required_keys__` does not see the qualifiers in an annotation that is a string.
    while (form := _form_name(typing.get_origin(annotation))) in _QUALIFIERS:
        if form.endswith("Required"):
            return form == "Required"
        annotation = typing.get_args(annotation)[0]
    return name in model.__required_keys__


def _places(model: Any, name: str, stored: str) -> tuple[Place, ...]:
    places = _pydantic.aliases(model, name)
    if (stored,) not in places:
        # What the model does not look for is passed in place of its first name.
        named = [at for at, place in enumerate(places) if len(place) == 1]
        is_by_name = stored == name and (not named or name in _pydantic.input_names(model, name))
        places.insert(len(places) if is_by_name or not named else named[0], (stored,))
    return tuple(places) if len(places) > 1 else ()


def _with_spares(field: Field, places: tuple[Place, ...]) -> Field:
    own = (field.stored_name,)
    preferred = places[: places.index(own)] if own in places else places
    return field._replace(spares=tuple(it for it in places if it != own), preferred=preferred)


def _default_of(info: Any) -> Any:
    is_computed = info.is_required() or info.default_factory
    return _empty(info.default_factory) if is_computed else info.default


def _empty(factory: Any) -> Any:
    return factory() if factory in (list, dict, set, tuple, frozenset) else NO_DEFAULT


@functools.lru_cache(maxsize=1024)
def _document_reader(model: type) -> Read:
    build = _reader(model)
    if model is not dict:
        fields(model)  # An annotation that cannot be read is reported before the first document.

    def read(document: dict[str, Any]) -> Any:
        try:
            return build(document)
        except _Mismatch as mismatch:
            raise InvalidValue(
                f"the document {document.get('_id')!r} cannot be read as {model.__name__}: "
                f"{mismatch}"
            ) from mismatch.__cause__

    return read


def _reader(annotation: Any) -> Read:
    cls, arguments = parts_of(annotation)
    if cls is typing.Union:
        return _union(
            [_later(it) for it in arguments if it is not types.NoneType],
            types.NoneType in arguments,
        )
    if cls is typing.Literal:
        return _literal(arguments)
    if not isinstance(cls, type) or cls is Any:
        return _unchanged

    if is_model(cls):
        return _validation(cls).read if is_validated(cls) else _record(cls, arguments)
    if issubclass(cls, Enum):
        return _literal(tuple(cls), otherwise=cls)
    if cls in (str, int, bool, types.NoneType):
        return _checked(cls, (cls,))
    if cls is float:
        return _checked(cls, (float, int))
    if issubclass(cls, date | time):
        return _converted(cls, (str,), cls.fromisoformat)
    if is_a(cls, "uuid", "UUID"):
        return _converted(cls, (str,), cls)
    if is_a(cls, "decimal", "Decimal"):
        decimal: Any = cls
        return _converted(cls, (int, float), lambda number: decimal(repr(number)))
    if is_array(cls):
        return _converted(cls, (list,), sys.modules["numpy"].array)
    if issubclass(cls, tuple) and arguments and arguments[-1] is not ...:
        return _row(cls, [_later(argument) for argument in arguments])
    if cls in (list, tuple, set, frozenset):
        return _array(cls, _later(arguments[0]) if arguments else _unchanged)
    if cls is dict and len(arguments) == 2:
        return _object(_later(arguments[0]), _later(arguments[1]))
    return _checked(cls, (dict,)) if cls is dict else _unchanged


def _later(annotation: Any) -> Read:
    """As `_reader`, but at the first call, because an annotation may contain itself."""
    made = functools.cache(lambda: _reader(annotation))
    return lambda value: made()(value)


def _unchanged(value: Any) -> Any:
    return value


def _wrong(value: object, expected: str) -> _Mismatch:
    return _Mismatch(f"is {value!r:.60}, but the model has {expected}")


def _at(step: object, read: Read, value: Any) -> Any:
    try:
        return read(value)
    except _Mismatch as mismatch:
        mismatch.path = (step, *mismatch.path)
        raise


def _checked(cls: type, stored: tuple[type, ...]) -> Read:
    def read(value: Any) -> Any:
        # A bool is an int for type checkers too.
        if isinstance(value, stored):
            return value
        raise _wrong(value, cls.__name__)

    return read


def _converted(cls: type, stored: tuple[type, ...], convert: Read) -> Read:
    def read(value: Any) -> Any:
        try:
            if type(value) in stored:
                return convert(value)
        except (ValueError, TypeError):
            pass
        raise _wrong(value, cls.__name__)

    return read


def _literal(options: tuple[Any, ...], otherwise: type | None = None) -> Read:
    """Reads one of the `options`. An enum may have further values, such as several flags."""
    stored = [(_as_stored(option), option) for option in options]

    def read(value: Any) -> Any:
        for form, option in stored:
            if form == value:
                return option
        if otherwise is None:
            raise _wrong(value, f"one of {options!r:.200}")
        return _converted(otherwise, (type(value),), otherwise)(value)

    return read


def _as_stored(value: object) -> object:
    if isinstance(value, tuple | list):
        return [_as_stored(item) for item in value]
    is_json = value is None or isinstance(value, str | int | float | dict)
    return value if is_json else _as_stored(plain(value))


def _union(options: list[Read], is_optional: bool) -> Read:
    """Reads the first type that would store the same again, or else the one that loses least."""

    def read(value: Any) -> Any:
        if value is None and is_optional:
            return None
        mismatches, fitting = [], []
        for option in options:
            try:
                result = option(value)
            except _Conflict:
                raise
            except _Mismatch as mismatch:
                mismatches.append(mismatch)
                continue
            if len(options) == 1 or result is value:
                return result
            change = _change(value, _stored_again(result))
            if not any(change):
                return result
            fitting.append((change, result))
        if fitting:
            return min(fitting, key=lambda pair: pair[0])[1]
        # The option that fitted longest is probably the one that was meant.
        raise max(mismatches, key=lambda mismatch: len(mismatch.path))

    return read


def _stored_again(value: object) -> object:
    try:
        return stored_form(value)
    except InvalidValue:
        return None


def _change(before: Any, after: Any) -> tuple[int, int]:
    """How many fields of `before` are lost in `after`, and how many values are new or differ."""
    if isinstance(before, dict) and isinstance(after, dict):
        changes = [_change(it, after[name]) for name, it in before.items() if name in after]
        changes.append((len(before.keys() - after.keys()), len(after.keys() - before.keys())))
    elif isinstance(before, list) and isinstance(after, list):
        changes = [*map(_change, before, after), (0, abs(len(before) - len(after)))]
    else:
        return 0, before != after
    return sum(lost for lost, _ in changes), sum(other for _, other in changes)


def _array(cls: type, item: Read) -> Read:
    def read(value: Any) -> Any:
        if not isinstance(value, list):
            raise _wrong(value, cls.__name__)
        items = [_at(index, item, it) for index, it in enumerate(value)]
        return items if cls is list else _converted(cls, (list,), cls)(items)

    return read


def _row(cls: Any, items: list[Read]) -> Read:
    def read(value: Any) -> Any:
        if not isinstance(value, list) or len(value) != len(items):
            raise _wrong(value, f"a tuple of {len(items)}")
        row = (_at(index, item, value[index]) for index, item in enumerate(items))
        return getattr(cls, "_make", cls)(row)

    return read


def _object(key: Read, item: Read) -> Read:
    def read(value: Any) -> Any:
        if not isinstance(value, dict):
            raise _wrong(value, "dict")
        return {_at(name, key, name): _at(name, item, it) for name, it in value.items()}

    return read


def _readers_of(known: dict[str, Field]) -> list[tuple[str, bool, Read]]:
    return [(name, it.is_required, _reader(it.annotation)) for name, it in known.items()]


@functools.lru_cache(maxsize=1024)
def _field_readers(model: Any) -> list[tuple[str, bool, Read]]:
    return _readers_of(fields(model))


def _record(model: Any, arguments: tuple[Any, ...]) -> Read:
    """Reads a dataclass or a TypedDict."""
    # A field may contain the class itself, so its reader is made at the first call.
    readers = functools.cache(lambda: _readers_of(fields(model, None, arguments)))
    declared = getattr(model, "__dataclass_fields__", {})
    set_later = [name for name, field in declared.items() if not field.init]
    infos = {name: it.default for name, it in declared.items() if is_field_info(it.default)}

    def read(value: Any) -> Any:
        if not isinstance(value, dict):
            raise _wrong(value, model.__name__)

        found = {}
        for name, is_required, item in readers():
            if name in value:
                found[name] = _at(name, item, value[name])
            elif is_required and declared and name in OWN_FIELDS:
                found[name] = None  # A nested dataclass is stored without it.
            elif is_required:
                raise _Mismatch("is missing", name)
            elif name in infos:
                found[name] = infos[name].get_default(call_default_factory=True)

        later = [(name, found.pop(name)) for name in set_later if name in found]
        try:
            record = model(**found)
        except (TypeError, ValueError) as error:
            raise _Mismatch(f"is refused by {model.__name__}: {error}") from error
        for name, it in later:
            object.__setattr__(record, name, it)
        return record

    return read


class _Input(NamedTuple):
    """One way to pass a stored document to a pydantic model."""

    #: Fields of PSDB that the model does not get.
    hidden: frozenset[str]
    #: The fields that are converted first, by their stored names.
    converted: dict[str, Read]
    validate: Read


class _Validation:
    """Reads a pydantic model. It looks at the fields late, because one may contain the model."""

    def __init__(self, model: Any) -> None:
        self._model = model
        self._keeps_others = _pydantic.extra(model) == "allow"

    def read(self, value: Any) -> Any:
        if not isinstance(value, dict):
            raise _wrong(value, self._model.__name__)

        *first, last = self._inputs
        for way in first:
            try:
                return self._validated(value, way)
            except Exception:
                continue
        try:
            return self._validated(value, last)
        except InvalidValue:
            raise
        except ValueError as error:
            raise _invalid(typing.cast(Any, error).errors()[0]) from error

    def check(self, document: dict[str, Any], names: Collection[str]) -> None:
        """Raises if one of these fields is invalid in every way to pass the document."""
        given = {*names, *(self._renamed.get(name) for name in names)}
        mismatch = None
        for way in self._inputs:
            try:
                self._validated(document, way)
                return
            except (InvalidValue, _Conflict):
                raise
            except ValueError as error:
                errors = typing.cast(Any, error).errors()
                own = [it for it in errors if it["loc"] and it["loc"][0] in given]
                if not own:
                    return
                mismatch = _invalid(own[0])
            except Exception as error:
                mismatch = mismatch or _Mismatch(f"is refused by a validator: {error!r}")
        if mismatch:
            raise mismatch

    def _validated(self, document: dict[str, Any], way: _Input) -> Any:
        found = _copy(document) if self._may_change_input else document.copy()
        for name in way.hidden:
            found.pop(name, None)
        for name, convert in way.converted.items():
            try:
                if name in found:
                    found[name] = _at(name, convert, found[name])
            except _Conflict:
                raise
            except _Mismatch:
                pass  # A validator of the model may accept what does not fit.
        if self._renamed:
            found |= {to: found.pop(name) for name, to in self._renamed.items() if name in found}

        record = way.validate(found)
        if self._keeps_others:
            for name in OWN_FIELDS.intersection(record.__pydantic_extra__):
                del record.__pydantic_extra__[name]
                record.__pydantic_fields_set__.discard(name)
        return record

    @functools.cached_property
    def _may_change_input(self) -> bool:
        return _pydantic.may_change_input(self._model)

    @functools.cached_property
    def _renamed(self) -> dict[str, str]:
        return _renamed_fields(self._model)

    @functools.cached_property
    def _inputs(self) -> list[_Input]:
        model, known = self._model, fields(self._model).values()
        every: dict[str, Read] = {}
        needed: dict[str, Read] = {}
        for it in known:
            every[it.stored_name] = functools.partial(_passed, it, _reader(it.annotation))
            if _is_foreign(it, set()):
                needed[it.stored_name] = every[it.stored_name]
            elif it.owner:
                needed[it.stored_name] = functools.partial(_passed, it, _unchanged)
        if is_pydantic(model):
            validate = construct = model.model_validate
        else:
            validate = lambda found: model.__pydantic_validator__.validate_python(found)
            construct = lambda found: model(**found)

        # The fields of PSDB are no extra fields, but code of the model may use them.
        declared = {*every, *(place[0] for it in known for place in it.places)}
        is_ignored = _pydantic.config(model).get("extra") in (None, "ignore")
        hidden = frozenset() if is_ignored else OWN_FIELDS - declared
        inputs = [_Input(hidden, needed, validate), _Input(hidden, every, construct)]
        if hidden and _pydantic.sees_document(model):
            inputs.insert(0, _Input(frozenset(), needed, validate))
        return inputs


_validation = functools.lru_cache(maxsize=1024)(_Validation)


def _invalid(error: dict[str, Any]) -> _Mismatch:
    problem = "is missing" if error["type"] == "missing" else f"is invalid: {error['msg']}"
    return _Mismatch(problem, *error["loc"])


def _copy(value: Any) -> Any:
    if type(value) is dict:
        return {name: _copy(item) for name, item in value.items()}
    return list(map(_copy, value)) if type(value) is list else value


def _passed(field: Field, convert: Read, value: Any) -> Any:
    """Converts a stored value for pydantic, which may know plain classes only by their aliases."""
    if not field.owner:
        return convert(value)
    value = convert(_with_aliases(value, field.annotation, field.owner, True))
    keeps_names = _pydantic.extra(field.owner) != "forbid"
    return _with_aliases(value, field.annotation, field.owner, keeps_names)


def _with_aliases(value: Any, annotation: Any, owner: Any, keeps_names: bool) -> Any:
    cls, arguments = parts_of(annotation)
    inner = functools.partial(_with_aliases, owner=owner, keeps_names=keeps_names)
    if is_pydantic(cls) and not is_model(cls):
        return inner(value, cls.model_fields["root"].annotation)
    if type(value) not in (dict, list, tuple) or is_validated(cls):
        return value
    if cls is typing.Union:
        return functools.reduce(inner, arguments, value)
    if type(value) is not dict:
        return type(value)(functools.reduce(inner, arguments, item) for item in value)
    if not is_model(cls) and len(arguments) == 2:
        return {name: inner(item, arguments[1]) for name, item in value.items()}

    found, known = value.copy(), fields(cls, owner, arguments) if is_model(cls) else {}
    for name, it in known.items():
        place = _place_of(it, value)
        if place is None:
            continue
        if place[0] not in known:
            found.pop(place[0], None)
        found.pop(name, None)

        accepted = _pydantic.inner_aliases(owner).get((cls, name), [(name,)])
        alias = next(other[0] for other in accepted if len(other) == 1)
        found[alias] = inner(_pydantic.value_at(value, place)[0], it.annotation)
        if keeps_names:
            found[name] = found[alias]
    return found


def _place_of(field: Field, value: dict[str, Any]) -> Place | None:
    """Where an object of a plain class has a field. Lambdas and pydantic both read that value."""
    own = (field.stored_name,)
    there = [it for it in (*field.preferred, own, *field.spares) if _pydantic.value_at(value, it)]
    if own in there and _pydantic.value_at(value, there[0]) != [value[field.stored_name]]:
        names = f"{field.stored_name!r} and {'.'.join(map(str, there[0]))!r}"
        raise _Conflict(f"has different values as {names}; store only one of them")
    return there[0] if there else None


def _renamed_fields(model: Any) -> dict[str, str]:
    """The stored names that a pydantic model does not look for, each with one that it does."""
    accepted = {it.stored_name: _pydantic.input_names(model, n) for n, it in fields(model).items()}
    return {stored: names[0] for stored, names in accepted.items() if stored not in names}


def _is_foreign(field: Field, seen: set[object]) -> bool:
    """Whether a field has a model inside of which pydantic would miss stored fields."""
    waiting = [field.annotation]
    # The limit is for an alias that contains itself.
    for _ in range(1_000):
        if not waiting:
            break
        cls, arguments = parts_of(waiting.pop())
        waiting += () if cls is typing.Literal else arguments
        if not is_model(cls) or cls in seen:
            continue
        seen.add(cls)
        # Within its owner, a model may get the aliases of that for a plain class that both have.
        if is_validated(cls) and field.owner and _pydantic.has_plain_classes(cls):
            return True
        if is_validated(cls) and (_renamed_fields(cls) or _pydantic.inner_aliases(cls)):
            return True
        if is_dataclass(cls) and not all(it.init for it in dataclasses.fields(cls)):
            return True
        if any(_is_foreign(it, seen) for it in fields(cls).values()):
            return True
    return False
