"""What the definition of a pydantic model says: where it looks for fields, and what code it runs.

A model here is also a dataclass of pydantic. This module does not import pydantic.
"""

from __future__ import annotations

import dataclasses
import functools
import math
import sys
from collections.abc import Callable, Iterator, Mapping
from typing import Any, TypeAlias

from ._errors import InvalidValue
from ._values import is_a, is_dataclass, is_pydantic

#: The names and positions that lead to a value. The first is the name of a field.
Place: TypeAlias = tuple[str | int, ...]

_EARLY_FUNCTIONS = ("function-before", "function-wrap", "function-plain")
_BOUNDS = {
    "Ge": ("ge", "{} >= "),
    "Gt": ("gt", "{} > "),
    "Le": ("le", "{} <= "),
    "Lt": ("lt", "{} < "),
    "MinLen": ("min_length", "len({}) >= "),
    "MaxLen": ("max_length", "len({}) <= "),
}


def is_validated(cls: Any) -> bool:
    """Whether pydantic builds the instances of `cls`, with all their fields."""
    if is_dataclass(cls) and "__pydantic_fields__" in vars(cls):
        return all(it.init for it in dataclasses.fields(cls))
    return is_pydantic(cls)


def is_root(cls: object) -> bool:
    """Whether it is a `RootModel`, which is stored as its one value."""
    return is_a(cls, "pydantic.root_model", "RootModel")


def is_field_info(default: object) -> bool:
    """Whether the default of a plain dataclass is a `Field(...)`, which has the real one."""
    return is_a(type(default), "pydantic.fields", "FieldInfo")


def field_info(model: Any, name: str) -> Any:
    """The `FieldInfo` of a field."""
    return (model.model_fields if is_pydantic(model) else model.__pydantic_fields__)[name]


def config(model: Any) -> Mapping[str, Any]:
    """The configuration of a model. Other classes have an empty one."""
    found = model.model_config if is_pydantic(model) else getattr(model, "__pydantic_config__", {})
    return found if is_validated(model) else {}


def extra(model: Any) -> str:
    """What becomes of a field that a model lacks: "ignore", "allow" or "forbid"."""
    found: str = config(model).get("extra") or "ignore"
    # What a dataclass allows is not stored again.
    return "ignore" if found == "allow" and not is_pydantic(model) else found


def aliases(model: Any, name: str) -> list[Place]:
    """Where a model looks for a field before it tries its name, in that order."""
    alias = field_info(model, name).validation_alias
    if alias is None or config(model).get("validate_by_alias") is False:
        return []
    choices = getattr(alias, "choices", [alias])
    return [(it,) if isinstance(it, str) else tuple(it.path) for it in choices]


def input_names(model: Any, name: str) -> list[str]:
    """The names under which a model accepts a field, in the order in which it tries them."""
    places = aliases(model, name)
    names = [str(place[0]) for place in places if len(place) == 1]
    if not places or _is_by_name(config(model)):
        names.append(name)
    if not names:
        raise _only_path(model, name)
    return names


@functools.lru_cache(maxsize=1024)
def inner_aliases(model: Any) -> dict[tuple[type, str], tuple[Place, ...]]:
    """Where a model looks for the fields of the plain dataclasses and TypedDicts in it, in order.

    A field that it looks for only under its name is left out.
    """
    found: dict[tuple[type, str], tuple[Place, ...]] = {}
    if config(model).get("validate_by_alias") is False:
        return found
    for it in _plain_classes(model):
        cls, known = it["cls"], _fields_in(it)
        for name, field in known.items():
            places = _places_in(field.get("validation_alias") or name)
            if _is_by_name({**config(model), **it.get("config", {})}) and (name,) not in places:
                places.append((name,))

            names = [place[0] for place in places if len(place) == 1]
            if not names:
                raise _only_path(cls, name)
            if taken := [other for other in names if other != name and other in known]:
                raise InvalidValue(
                    f"the field {name!r} of {cls.__name__} has the alias {taken[0]!r}, under which "
                    "another of its fields is stored; make that class a model of pydantic"
                )
            before = found.get((cls, name), tuple(places))
            found[cls, name] = _merged(model, cls, name, before, tuple(places))
    return {key: places for key, places in found.items() if places != ((key[1],),)}


def has_plain_classes(model: Any) -> bool:
    """Whether a plain dataclass or a TypedDict is in a model, and not only in a nested one."""
    return any(_plain_classes(model))


def value_at(value: Any, place: Place) -> list[Any]:
    """Returns `[found]` for the value at a place, or `[]` if the place is missing."""
    for step in place:
        if isinstance(step, int):
            is_there = type(value) is list and -len(value) <= step < len(value)
        else:
            is_there = type(value) is dict and step in value
        if not is_there:
            return []
        value = value[step]
    return [value]


@functools.lru_cache(maxsize=1024)
def sees_document(model: Any) -> bool:
    """Whether code of a model gets the stored document, so that it can use any field."""
    if not is_validated(model):
        return False
    code = model.__pydantic_decorators__
    validators = [*code.model_validators.values(), *code.root_validators.values()]
    has_init = getattr(model, "__pydantic_custom_init__", False)
    return has_init or any(it.info.mode != "after" for it in validators)


def relates_fields(model: Any) -> bool:
    """Whether code of a model gets several fields, so that one may decide about another."""
    code = model.__pydantic_decorators__
    if code.model_validators or code.root_validators or code.validators or sees_document(model):
        return True
    if getattr(model, "__pydantic_post_init__", None):
        return True
    return any(
        it.get("type") == "with-info" and not _is_of_pydantic(it.get("function"))
        for it in _schemas(model.__pydantic_core_schema__)
    )


def may_change_input(model: Any) -> bool:
    """Whether a validator gets stored lists or dicts, at any depth."""
    schemas = _schemas(model.__pydantic_core_schema__)
    return any(it.get("type") in _EARLY_FUNCTIONS or it.get("custom_init") for it in schemas)


def bounds(model: Any, name: str) -> list[str] | None:
    """The constraints of a field as conditions on `{}`; `None` if only Python can check one."""
    validators = model.__pydantic_decorators__.field_validators.values()
    if any(name in it.info.fields or "*" in it.info.fields for it in validators):
        return None
    if any(option.startswith("str_") for option in config(model)):
        return None

    found = []
    for given in filter(None, field_info(model, name).metadata):
        is_group = hasattr(given, "__is_annotated_types_grouped_metadata__")
        for it in given if is_group else [given]:
            attribute, condition = _BOUNDS.get(type(it).__name__, ("", ""))
            limit: Any = getattr(it, attribute, None)
            if type(limit) not in (int, float) or not math.isfinite(limit):
                return None
            found.append(f"{condition}{limit!r}")
    return found


@functools.lru_cache(maxsize=4096)
def field_validator(model: Any, name: str) -> Callable[[Any], Any]:
    """The validation of one field without the others, which pydantic does not offer."""
    own = _own_schema(model)
    definitions = model.__pydantic_core_schema__.get("definitions", [])
    field = _fields_in(own)[name]["schema"]
    schema = {"type": "definitions", "schema": field, "definitions": definitions}
    validator: Any = sys.modules["pydantic_core"].SchemaValidator(schema, own.get("config"))
    return lambda value: validator.validate_python(value)


def parses_field(model: Any, name: str) -> bool:
    """Whether code of a model gets the stored value of a field, so that it may have any type."""
    field = _fields_in(_own_schema(model)).get(name)
    return field is not None and _parses(field["schema"])


def _parses(schema: dict[str, Any]) -> bool:
    if schema["type"] in ("default", "nullable", "function-after"):
        return _parses(schema["schema"])
    if schema["type"] == "union":
        return any(_parses(it[0] if isinstance(it, tuple) else it) for it in schema["choices"])
    function = schema.get("function", {}).get("function")
    return schema["type"] in (*_EARLY_FUNCTIONS, "json") and not _is_of_pydantic(function)


def _own_schema(model: Any) -> dict[str, Any]:
    """Empty for a model that makes its schema by itself."""
    schemas = _schemas(model.__pydantic_core_schema__)
    return next((it for it in schemas if it.get("cls") is model and "schema" in it), {})


def _plain_classes(model: Any) -> Iterator[dict[str, Any]]:
    """The schemas of the plain classes in a model. One in a nested model has other aliases."""
    whole = model.__pydantic_core_schema__
    unvisited = {it["ref"]: it for it in _schemas(whole) if isinstance(it.get("ref"), str)}
    waiting = [whole["schema"] if whole["type"] == "definitions" else whole]
    while waiting:
        part = waiting.pop()
        if isinstance(part, list | tuple):
            waiting += part
        if not isinstance(part, dict):
            continue

        kind, cls = part.get("type"), part.get("cls")
        if kind == "definition-ref":
            waiting.append(unvisited.pop(part["schema_ref"], None))
        elif cls is model or not is_validated(cls) or is_root(cls):
            waiting += part.values()
            if cls and kind in ("dataclass", "typed-dict") and not is_validated(cls):
                yield part


def _merged(model: Any, cls: type, name: str, *both: tuple[Place, ...]) -> tuple[Place, ...]:
    """The places of a field whose class is in a model twice, perhaps once without aliases."""
    own: Place = (name,)
    aliased = set(both) - {(own,)}
    if len(aliased) > 1 or (both[0] != both[1] and extra(model) == "forbid"):
        raise InvalidValue(
            f"{model.__name__} reads the field {name!r} of {cls.__name__} under different aliases "
            "in two places; make that class a model of pydantic"
        )
    return aliased.pop() if aliased else (own,)


def _places_in(alias: Any) -> list[Place]:
    """A schema has a name, a path, or a list of paths."""
    if isinstance(alias, str):
        return [(alias,)]
    return list(map(tuple, alias if isinstance(alias[0], list) else [alias]))


def _is_by_name(options: Mapping[str, Any]) -> bool:
    return any(map(options.get, ("validate_by_name", "populate_by_name")))


def _only_path(cls: type, name: str) -> InvalidValue:
    return InvalidValue(
        f"the field {name!r} of {cls.__name__} has only an AliasPath, so it could not be read "
        "again; set validate_by_name=True"
    )


def _fields_in(schema: dict[str, Any]) -> dict[str, Any]:
    kinds = ("model-fields", "dataclass-args", "typed-dict")
    known: Any = next((it["fields"] for it in _schemas(schema) if it.get("type") in kinds), {})
    return known if isinstance(known, dict) else {it["name"]: it for it in known}


def _is_of_pydantic(function: object) -> bool:
    return str(getattr(function, "__module__", "")).startswith("pydantic.")


def _schemas(part: object) -> Iterator[dict[str, Any]]:
    if isinstance(part, dict):
        yield part
        for inner in part.values():
            yield from _schemas(inner)
    elif isinstance(part, list | tuple):
        for inner in part:
            yield from _schemas(inner)
