"""What a model makes of the values of a write. That is stored, so that lambdas see what `get` does.

Only given values are converted. No default is added, and fields that the model lacks stay.
"""

from __future__ import annotations

from collections.abc import Callable, Set
from datetime import datetime
from typing import Any

from ._errors import InvalidValue
from ._models import fields, is_model, read_field
from ._native import stored
from ._values import OWN_FIELDS

Fields = dict[str, Any]

_SCALARS = (str, int, float, bool, type(None))


def converted(
    model: type,
    given: Fields,
    read: Callable[[Fields], Any],
    has_key: bool,
    is_object: bool = False,
) -> Fields:
    """Returns the fields to store. `read` returns an object of the model, or its values.

    Validators that never come to rest have run once for an object, so it is stored as it is.
    """

    def convert(values: Fields) -> Any:
        return _as_read(values, read(values), False)

    def is_readable(values: Fields) -> bool:
        try:
            return read(values) is not None
        except InvalidValue:
            return False

    first: Fields = convert(given)
    if first == given:
        return first

    # A field such as `Json[T]` does not accept its own result.
    kept = first
    if not is_readable(first):
        kept = {n: it if is_readable(given | {n: it}) else given[n] for n, it in first.items()}
    if name := _differing(first, convert(kept)):
        if is_object:
            return given
        raise unstable(model, name)
    if has_key and (name := _differing(first, convert(given))):
        raise refusal(
            f"{model.__name__} makes another value of {name!r} each time, so a retry would be "
            "another write; validate it before, and give the result with the idempotency key"
        )
    return kept


def check_unconverted(model: type, given: Fields, read: Any) -> None:
    """Refuses values that are stored as they are, if the model has `read` them as others."""
    values = _as_read(given, read, True)
    if name := _differing(given, values):
        raise refusal(
            f"{model.__name__} would read the value {given[name]!r:.60} of {name!r} as "
            f"{values[name]!r:.60}; give or compute that value, or if it comes from an old field, "
            "first store the document in the present form with replace(id, get(id))"
        )


def read_patch(model: type, patch: Fields) -> Fields:
    """Reads each field of a patch by itself."""
    names = {it.stored_name: name for name, it in fields(model).items()}
    return {n: read_field(model, names[n], it) if n in names else it for n, it in patch.items()}


def refusal(reason: object) -> InvalidValue:
    """The error of a write that a check has refused."""
    return InvalidValue(f"nothing is stored: {reason}")


def unstable(model: type, name: str) -> InvalidValue:
    """The refusal of a field that no stored value would keep."""
    return refusal(
        f"the field {name!r} would be read as another value, because {model.__name__} changes it "
        "at each reading; let its validator keep a value that it has made, or compute the value "
        "in a default_factory or before the write"
    )


def _differing(one: Fields, other: Fields) -> str | None:
    return next((name for name, it in one.items() if other.get(name) != it), None)


def _as_read(given: Any, read: Any, keeps_spelling: bool) -> Any:
    """The stored form of the parts of `read` that were given."""
    if type(read) in _SCALARS:
        return read if read == read else given

    cls: Any = type(read)
    parts: Any = None
    if type(given) is dict and is_model(cls):
        parts = {}
        for name, it in fields(cls).items():
            source = next((p for p in it.places if p[0] in given), (it.stored_name,))
            if len(source) == 1:
                parts[source[0]] = getattr(read, name, None)
    elif type(given) is dict and isinstance(read, dict):
        parts = read if read.keys() - OWN_FIELDS <= given.keys() else None
    if parts is not None:
        return {
            n: _as_read(it, parts[n], keeps_spelling) if n in parts and n not in OWN_FIELDS else it
            for n, it in given.items()
        }
    if type(given) is list and isinstance(read, list | tuple) and len(given) == len(read):
        if given == read and type(given[0] if given else 0) in _SCALARS:
            return given
        return [
            _as_read(one, other, keeps_spelling) for one, other in zip(given, read, strict=True)
        ]

    try:
        form = stored(read)
        if keeps_spelling and isinstance(read, datetime) and type(given) is str:
            return given if datetime.fromisoformat(given) == read else form
    except ValueError:
        return given  # Such as a `Path`, which has no stored form of its own.
    if keeps_spelling and isinstance(read, Set) and type(given) is list:
        return given if len(given) == len(form) and all(it in form for it in given) else form
    return form
