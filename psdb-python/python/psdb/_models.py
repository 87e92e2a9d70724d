"""Builds dataclasses, TypedDicts and pydantic models from stored documents.

Each annotation becomes a function that checks a stored value and undoes the rule of `_values`.
A pydantic model then validates the result, and decides about values that do not fit the rule.

**See also:** `_lambdas.shapes`, which reads the same annotations to translate lambdas.
"""

from __future__ import annotations

import dataclasses
import functools
import sys
import types
import typing
from collections import abc
from collections.abc import Callable
from datetime import date, datetime, time
from enum import Enum
from typing import Any, NamedTuple, TypeVar

from ._errors import InvalidValue
from ._native import stored as stored_form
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


class _Mismatch(Exception):
    """A stored value does not fit its annotation. `path` leads to it."""

    def __init__(self, problem: str, *path: object) -> None:
        self.problem = problem
        self.path = path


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


def is_model(cls: object) -> bool:
    """Whether the instances of `cls` are stored as objects with known fields."""
    is_root = is_a(cls, "pydantic.root_model", "RootModel")
    return is_dataclass(cls) or is_typed_dict(cls) or (is_pydantic(cls) and not is_root)


def is_typed_dict(cls: object) -> bool:
    """Whether `cls` is a TypedDict, also one of `typing_extensions`."""
    return isinstance(cls, type) and issubclass(cls, dict) and hasattr(cls, "__required_keys__")


@functools.lru_cache(maxsize=1024)
def fields(model: Any) -> dict[str, Field]:
    """Returns the stored fields of a model by the names that they have in Python."""
    if is_pydantic(model):
        if not model.__pydantic_complete__:
            model.model_rebuild(raise_errors=False)
        found = {}
        for name, stored in stored_names(model).items():
            it = model.model_fields[name]
            is_computed = it.is_required() or it.default_factory
            default = _empty(it.default_factory) if is_computed else it.default
            found[name] = Field(stored, it.annotation, it.is_required(), default)
        return found

    hints = _hints(model)
    if is_typed_dict(model):
        return {name: Field(name, it, _is_required(model, name, it)) for name, it in hints.items()}

    found = {}
    for it in dataclasses.fields(model):
        has_value = it.default is not dataclasses.MISSING
        is_required = it.init and not has_value and it.default_factory is dataclasses.MISSING
        default = it.default if has_value else _empty(it.default_factory)
        found[it.name] = Field(it.name, hints[it.name], is_required, default)
    return found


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


def _is_required(model: Any, name: str, annotation: Any) -> bool:
    # `__required_keys__` does not see the qualifiers in an annotation that is a string.
    while (form := _form_name(typing.get_origin(annotation))) in _QUALIFIERS:
        if form.endswith("Required"):
            return form == "Required"
        annotation = typing.get_args(annotation)[0]
    return name in model.__required_keys__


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
            path = ".".join(map(str, mismatch.path))
            subject = f"the field {path!r}" if path else "it"
            raise InvalidValue(
                f"the document {document.get('_id')!r} cannot be read as {model.__name__}: "
                f"{subject} {mismatch.problem}"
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
        return _pydantic(cls) if is_pydantic(cls) else _record(cls)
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


def _record(model: Any) -> Read:
    """Reads a dataclass or a TypedDict."""
    declared = getattr(model, "__dataclass_fields__", {})
    set_later = [name for name, field in declared.items() if not field.init]

    @functools.cache
    def readers() -> list[tuple[str, bool, Read]]:
        return [(n, it.is_required, _reader(it.annotation)) for n, it in fields(model).items()]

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

        later = [(name, found.pop(name)) for name in set_later if name in found]
        try:
            record = model(**found)
        except (TypeError, ValueError) as error:
            raise _Mismatch(f"is refused by {model.__name__}: {error}") from error
        for name, it in later:
            object.__setattr__(record, name, it)
        return record

    return read


def _pydantic(model: Any) -> Read:
    keeps_others = model.model_config.get("extra") == "allow"

    @functools.cache
    def readers() -> dict[str, tuple[str, Read]]:
        return {
            it.stored_name: (_input_name(model, name), _reader(it.annotation))
            for name, it in fields(model).items()
        }

    def read(value: Any) -> Any:
        if not isinstance(value, dict):
            raise _wrong(value, model.__name__)

        known = readers()
        found = {}
        for stored_name, it in value.items():
            if stored_name in known:
                name, item = known[stored_name]
                try:
                    found[name] = item(it)
                except _Mismatch:
                    found[name] = it  # A validator of the model may accept it.
            elif keeps_others and stored_name not in OWN_FIELDS:
                found[stored_name] = it

        try:
            return model.model_validate(found)
        except ValueError as error:
            first = typing.cast(Any, error).errors()[0]
            problem = "is missing" if first["type"] == "missing" else f"is invalid: {first['msg']}"
            raise _Mismatch(problem, *first["loc"]) from error

    return read


def _input_name(model: Any, name: str) -> str:
    """The name under which a pydantic model expects a field."""
    alias = model.model_fields[name].validation_alias
    if model.model_config.get("validate_by_alias") is False:
        return name
    choices = getattr(alias, "choices", [alias])
    found = next((choice for choice in choices if isinstance(choice, str)), None)
    by_name = any(map(model.model_config.get, ("validate_by_name", "populate_by_name")))
    if found is None and alias is not None and not by_name:
        raise InvalidValue(
            f"the field {name!r} of {model.__name__} has only an AliasPath, so it could not be "
            "read again; set validate_by_name=True"
        )
    return found or name
