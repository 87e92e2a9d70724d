"""The types of arguments, and how lambdas, fields, queries and changes reach the native module."""

import json
from collections.abc import Callable, Container, Iterable, Mapping
from datetime import datetime, timedelta
from os import PathLike
from typing import Any, Literal, TypeAlias, TypeVar
from uuid import UUID

from ._errors import InvalidQuery
from ._lambdas import translate
from ._values import own_time_text

T = TypeVar("T")

Document: TypeAlias = dict[str, Any]
Id: TypeAlias = str | UUID
Seconds: TypeAlias = float | timedelta
Path: TypeAlias = str | PathLike[str]
Parameters: TypeAlias = Mapping[str, object] | None
Returning: TypeAlias = Literal["old", "new"] | None
# A real lambda, or its text. Where a value is computed, a text can also name a field.
Lambda: TypeAlias = Callable[[T], object] | str
# The fields that a change sets, or a lambda that returns them.
Patch: TypeAlias = Mapping[str, object] | Callable[[T], Mapping[str, object]] | str
# One field or lambda, or several for a compound index.
IndexKey: TypeAlias = Lambda[T] | tuple[Lambda[T], ...] | list[str]
# The text of a lambda with the values of its parameters.
Text: TypeAlias = tuple[str, dict[str, object] | None]


def text(function: Lambda[Any], model: type | None, taken: Container[str] | None = None) -> Text:
    """Translates a lambda. `taken` has the names of the parameters of the whole request."""
    if isinstance(function, str):
        return function, None
    if not callable(function):
        example = 'lambda d: d["year"] == 1979'
        raise InvalidQuery(f"a {type(function).__name__} is no lambda; write one like {example}")
    return translate(function, model, taken or ())


def value(key: Lambda[Any], model: type | None, taken: Container[str] | None = None) -> Text:
    """Translates a lambda, or the path of a field, which is None where it is missing."""
    if not isinstance(key, str) or is_lambda(key):
        return text(key, model, taken)
    *parents, last = (json.dumps(name, ensure_ascii=False) for name in key.split("."))
    return "lambda d: d" + "".join(
        f".get({name}, {{}})" for name in parents
    ) + f".get({last})", None


def is_lambda(key: str) -> bool:
    """Whether a text is a lambda, and not the path of a field."""
    return key.lstrip().startswith("lambda ") and ":" in key


def index_fields(key: IndexKey[Any], model: type | None) -> list[Text]:
    """The fields of one index."""
    return [lasting(field, model) for field in (key if isinstance(key, tuple | list) else [key])]


def lasting(function: Lambda[Any], model: type | None) -> Text:
    """Translates the lambda of an index or a rule, which keeps the values that it has now."""
    return translate(function, model, lasting=True)


def several(items: object) -> list[Any]:
    """The items of an argument, where a single text or lambda stands for itself."""
    return list(items) if isinstance(items, Iterable) and not isinstance(items, str) else [items]


def query(
    model: type | None,
    filter: Lambda[Any] | None,
    parameters: Parameters,
    sort: Lambda[Any] | None = None,
    descending: bool = False,
    skip: int = 0,
    limit: int | None = None,
    select: Lambda[Any] | None = None,
    strict: bool = False,
    taken: Container[str] | None = None,
) -> tuple[Any, ...]:
    """A query as the native module reads it."""
    taken = taken or parameters
    return (
        None if filter is None else text(filter, model, taken),
        None if sort is None else value(sort, model, taken),
        descending,
        skip,
        limit,
        None if select is None else value(select, model, taken),
        strict,
        parameters,
    )


def change(
    model: type | None,
    kind: Literal["update", "replace", "delete"],
    patch: object = None,
    parameters: Parameters = None,
    unset: Iterable[str] = (),
    upsert: bool = False,
    if_version: int | None = None,
    if_created_at: object = None,
    returning: Returning = None,
) -> tuple[tuple[Any, ...], Parameters]:
    """A change as the native module reads it, and its parameters with those of its lambda."""
    function = None
    if isinstance(patch, str) or callable(patch):
        function, values = text(patch, model, parameters)
        patch, parameters = None, {**(parameters or {}), **(values or {})}
    if isinstance(if_created_at, datetime):
        if_created_at = own_time_text(if_created_at)
    conditions = (upsert, if_version, if_created_at)
    return (kind, patch, function, parameters, several(unset), *conditions, returning), parameters
