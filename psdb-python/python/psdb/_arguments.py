"""The types of arguments, and how lambdas, fields, queries and changes reach the native module."""

from collections.abc import Callable, Container, Iterable, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from os import PathLike
from types import FunctionType
from typing import Any, Literal, NamedTuple, TypeAlias, TypeVar, cast
from uuid import UUID

from ._errors import InvalidArgument, InvalidQuery, InvalidValue
from ._events import EVENT_ZONE
from ._lambdas import (
    Argument,
    Purpose,
    keeping_defaults,
    path_read_by,
    read_path,
    translate,
    translate_patch,
    translate_step,
)
from ._lambdas.parameters import sent_parameters
from ._model_checks import check_patch_alone, converted_document
from ._names import (
    ANY_VALUE,
    spellings,
    stored_instead,
    stored_names,
    stored_path,
    unseen_values,
    with_stored_names,
)
from ._native import known_text, path_names, path_texts, stored
from ._values import own_time_text

T = TypeVar("T")

Document: TypeAlias = dict[str, Any]
Id: TypeAlias = str | UUID
Seconds: TypeAlias = float | timedelta
# A time with its zone, how long ago it was, or a text such as "2026-03-01T12:00Z" or "10m ago".
# A token of the feed can stand for it.
Time: TypeAlias = datetime | timedelta | str
Path: TypeAlias = str | PathLike[str]
Parameters: TypeAlias = Mapping[str, object] | None
Returning: TypeAlias = Literal["old", "new"] | None
Metric: TypeAlias = Literal["cosine", "dot", "distance"]
# A real lambda, or its text. Where a value is computed, a text can also name a field.
Lambda: TypeAlias = Callable[[T], object] | str
# The fields that a change sets, or a lambda that returns them.
Patch: TypeAlias = Mapping[str, object] | Callable[[T], Mapping[str, object]] | str
# One field or lambda, or several for a compound index.
IndexKey: TypeAlias = Lambda[T] | tuple[Lambda[T], ...] | list[str]
# The text of a lambda with the values of its parameters.
Text: TypeAlias = tuple[str, dict[str, object] | None]


class Change(NamedTuple):
    """A write. It has `fields` or the text of a `function`, unless it deletes."""

    kind: Literal["update", "replace", "delete"]
    fields: Any = None
    function: str | None = None
    parameters: Any = None
    unset: Sequence[str] = ()
    upsert: bool = False
    if_version: int | None = None
    if_created_at: object = None
    returning: Returning = None
    #: The names that the function sets, if the model can read all that it may return for them.
    checked: Any = None

    def sent(self) -> tuple[Any, ...]:
        """The write as the native module reads it."""
        return self[:-1]


def condition(function: Lambda[Any], model: Argument, taken: Container[str] | None) -> Text:
    """Translates a filter. `taken` has the names of the parameters of the whole request."""
    if not callable(function) and not (isinstance(function, str) and "lambda" in function):
        what = repr(function[:40]) if isinstance(function, str) else f"a {type(function).__name__}"
        example = 'lambda d: d["year"] == 1979'
        raise InvalidQuery(f"{what} is no lambda; write one like {example}, or get(id) for an id")
    return translate_step(function, model, taken or (), "condition")[0]


def feed_filter(function: Lambda[Any], model: type | None, parameters: Parameters) -> Text:
    """Translates the filter of a feed, which is the only lambda of its request."""
    text, values = condition(function, model, parameters)
    return text, {**sent_parameters(parameters or {}), **(values or {})}


def value(
    key: Lambda[Any], model: Argument, taken: Container[str] | None, purpose: Purpose = "value"
) -> tuple[Text, Argument]:
    """Translates a lambda, or the path of a field. A missing field reads as `None`.

    Also returns what a further step knows about its result.
    """
    if isinstance(key, list | tuple):
        raise InvalidQuery("for several keys, write a lambda that returns a tuple, or a pipeline")
    if not isinstance(key, str) or is_lambda(key):
        return translate_step(key, model, taken or (), purpose)
    if key.startswith("-"):
        raise InvalidQuery(f"{key!r} is no field; write descending=True or psdb.descending(...)")
    return read_path((key,), False, model, taken or (), purpose)


def selection(
    fields: Lambda[Any] | Sequence[str],
    model: Argument,
    taken: Container[str] | None,
    purpose: Purpose,
) -> tuple[Text, Argument]:
    """As `value`. For a list of paths the result is a dict with these paths as keys."""
    if not isinstance(fields, list | tuple):
        return value(cast("Lambda[Any]", fields), model, taken, purpose)
    if not fields or not all(isinstance(it, str) and not is_lambda(it) for it in fields):
        raise InvalidQuery("select takes one lambda, or the paths of one or more fields")
    return read_path(tuple(fields), True, model, taken or (), purpose)


def is_lambda(key: str) -> bool:
    """Whether a text is a lambda, and not the path of a field."""
    return key.lstrip().startswith("lambda ") and ":" in key


def index_fields(key: IndexKey[Any], model: type | None, unique: bool = False) -> list[Text]:
    """The fields of one index. A lambda keeps the values that it has now."""
    keys = key if isinstance(key, tuple | list) else [key]
    return [_index_field(it, model, unique) for it in keys]


def index_name(key: IndexKey[Any], model: type | None) -> str | None:
    """The name that paths give to a unique index, if one has to become a lambda for its default."""
    keys = key if isinstance(key, tuple | list) else [key]
    paths = [
        stored_path(model, it, False) for it in keys if isinstance(it, str) and not is_lambda(it)
    ]
    if len(paths) < len(keys) or not any(unseen_values(model, path_names(it)) for it in paths):
        return None
    return ",".join(path_texts(path_names(it))[0] for it in paths)


def indexed_names(key: object, model: type) -> list[str]:
    """The stored names of the path that an index on `key` has. A lambda that computes has none."""
    path = key if isinstance(key, str) else path_read_by(key)
    return path_names(stored_path(model, path, warns=False)) if path and not is_lambda(path) else []


def _index_field(key: Lambda[Any], model: type | None, unique: bool) -> Text:
    if not isinstance(key, str) or is_lambda(key):
        text, values = translate(key, model, (), "index", lasting=True)
        return keeping_defaults(text) if unique else text, values

    # The error below says more than the warning of an unknown name.
    names = stored_names(model, path_names(key), warns=False)
    if unique and (meant := stored_instead(model, names)):
        raise InvalidValue(
            f"a unique index on {key!r} would hold for no object of the model, which stores that "
            f"field as {meant!r}; use that name"
        )

    # Only a lambda can read a default, or a field under several names.
    unseen = [] if model is None else unseen_values(model, names)
    if not (unseen if unique else ANY_VALUE in unseen):
        return stored_path(model, key), None
    text, defaults = read_path((key,), False, model, (), "index")[0]
    return keeping_defaults(text) if unique else text, defaults


def rule(function: Lambda[Any], model: type | None) -> Text:
    """Translates a rule, or the condition of an index. It keeps the values that it has now."""
    return translate(function, model, (), "rule", lasting=True)


def document(given: object, model: type | None, has_key: bool) -> object:
    """Returns a document to store, with the values that its model makes of the given ones."""
    fields = _stored_document(given, model)
    if model is None or model is dict or not isinstance(fields, dict):
        return fields
    return converted_document(model, given, fields, has_key)


def _stored_document(given: object, model: type | None) -> object:
    if isinstance(given, list | str | bytes):
        advice = "insert_many takes several, and json.loads reads a text"
        raise InvalidValue(f"a document is a dict or a model, not {type(given).__name__}; {advice}")
    return given if model is None else _object(stored(with_stored_names(given, model)), given)


def _object(fields: object, given: object) -> object:
    if not isinstance(fields, dict):
        raise InvalidValue(f"a document is a dict or a model, not {type(given).__name__}")
    return fields


def fields_to_set(given: object, model: type | None) -> Any:
    """Returns the fields of a patch under their stored names. Refuses what a model cannot read."""
    # The test for an abstract class is slow.
    if type(given) is not dict and not isinstance(given, Mapping):
        return document(given, model, False) if model else given
    if model is None or model is dict:
        return given
    return check_patch_alone(model, with_stored_names(given, model))


def moment(time: Time) -> str | timedelta:
    """A time as the native module reads it. An ambiguous one could undo hours too much."""
    if isinstance(time, datetime):
        if time.utcoffset() is None:
            raise InvalidArgument(f"{time} has no time zone; for local time, add .astimezone()")
        # pandas also has nanoseconds.
        is_whole = time.microsecond % 1000 == 0 and not getattr(time, "nanosecond", 0)
        if is_whole and time.tzinfo is EVENT_ZONE:
            return time.isoformat(timespec="milliseconds")
        utc = time.astimezone(UTC)
        return utc.isoformat(timespec="microseconds" if is_whole else "auto")
    if not isinstance(time, str | timedelta):
        raise InvalidValue(f"a time is a datetime, a timedelta or a str, not {type(time).__name__}")
    if isinstance(time, timedelta) and time < timedelta():
        raise InvalidArgument("a timedelta says how long ago, and cannot be negative")
    return time


def several(items: object) -> list[Any]:
    """The items of an argument, where a single text or lambda stands for itself."""
    if type(items) is list or (isinstance(items, Iterable) and not isinstance(items, str)):
        return list(items)
    return [items]


def query(
    model: type | None,
    filter: Lambda[Any] | None,
    parameters: Parameters,
    sort: Lambda[Any] | None = None,
    descending: bool = False,
    skip: int = 0,
    limit: int | None = None,
    select: Lambda[Any] | Sequence[str] | None = None,
    strict: bool = False,
    taken: Container[str] | None = None,
) -> tuple[Any, ...]:
    """A query as the native module reads it."""
    taken = taken or parameters
    known = type(filter) is FunctionType and not taken and known_text(filter, model, "condition")
    return (
        None if filter is None else known or condition(filter, model, taken),
        None if sort is None else value(sort, model, taken, "order")[0],
        descending,
        skip,
        limit,
        None if select is None else selection(select, model, taken, "result")[0],
        strict,
        parameters and sent_parameters(parameters),
    )


def ranked(
    model: type | None,
    filter: Lambda[Any] | None,
    parameters: Parameters,
    skip: int,
    limit: int | None,
    select: Lambda[Any] | Sequence[str] | None,
    with_score: bool,
    strict: bool,
) -> tuple[tuple[Any, ...], Text | None]:
    """A query that still lacks its order, and the lambda whose result is paired with the score."""
    if not with_score:
        return query(model, filter, parameters, None, False, skip, limit, select, strict), None
    scored = selection("lambda d: d" if select is None else select, model, parameters, "result")[0]
    return query(model, filter, parameters, None, False, skip, limit, None, strict), scored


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
) -> tuple[Any, Parameters]:
    """A change, and its parameters with those of its lambda.

    With a model it is a `Change`, and otherwise the tuple that the native module reads.
    """
    model = None if model is dict else model
    function = checked = None
    if isinstance(patch, str) or callable(patch):
        if model and kind == "update":
            function, values, checked = translate_patch(patch, model, parameters or ())
        else:
            function, values = translate(patch, model, parameters or (), "patch")
        patch, parameters = None, {**(parameters or {}), **values}
    elif kind != "delete":
        patch = (_stored_document if kind == "replace" else fields_to_set)(patch, model)
    has_paths = type(unset) is not tuple or unset
    paths = [it for path in several(unset) for it in _removed(path, model)] if has_paths else ()
    if if_created_at and isinstance(if_created_at, datetime):
        if_created_at = own_time_text(if_created_at)
    sent = parameters and sent_parameters(parameters)
    write = (kind, patch, function, sent, paths, upsert, if_version, if_created_at, returning)
    return write if model is None else Change(*write, checked), parameters


def _removed(path: str, model: type | None) -> list[str]:
    """The paths to remove for one. A field of a model would be read from its aliases otherwise."""
    path = stored_path(model, path, warns=False)
    others = spellings(model, path_names(path))[1:] if model else []
    return [path, *(path_texts(names)[0] for names in others)]
