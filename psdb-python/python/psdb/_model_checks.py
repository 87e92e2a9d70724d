"""Decides whether a model can read what a write would leave, and which fields the write removes.

Nothing here makes a request. A validator can use any stored field. To find those that it does use,
the document is read again without each of them.

**See also:** `_model_writes`, which fetches the documents for these checks.
"""

from __future__ import annotations

import contextlib
import functools
import re
from collections import Counter
from collections.abc import Collection, Iterator, Mapping
from typing import Any, NamedTuple
from uuid import UUID

from . import _pydantic
from ._conversions import Fields as Fields
from ._conversions import check_unconverted, converted, read_patch, refusal, unstable
from ._errors import InvalidArgument, InvalidValue
from ._models import NO_DEFAULT, check_values, fields, is_model, is_typed_dict, reader
from ._names import check_names, unseen_values
from ._native import stored
from ._pydantic import is_validated
from ._values import OWN_FIELDS, OWN_TIMES, plain

#: What a model may need of a document that is not stored yet.
NEW_DOCUMENT: Fields = {"_id": str(UUID(int=0)), "_version": 1} | dict.fromkeys(
    OWN_TIMES, "1970-01-01T00:00:00.000Z"
)
_ABSENT = object()


class Traits(NamedTuple):
    """What the checks of a write need to know about a model."""

    #: The stored name of each field but those of PSDB, with all names that it is read from.
    names: dict[str, list[str]]
    #: The fields that every document stores: those without a default, or with a computed one.
    required: frozenset[str]
    computed: frozenset[str]
    #: Whether a replacement needs the stored document, because other fields can count.
    sees_others: bool
    #: Whether a field that it lacks can hide one that is set.
    may_hide: bool
    #: Whether the value of one field can make another invalid.
    relates_fields: bool
    #: Whether its objects have all stored fields.
    keeps_others: bool


@functools.lru_cache(maxsize=1024)
def traits(model: Any) -> Traits:
    """Returns the traits of a model."""
    known = {name: it for name, it in fields(model).items() if it.stored_name not in OWN_FIELDS}
    names, taken = {}, OWN_FIELDS | {it.stored_name for it in known.values()}
    for name, it in known.items():
        accepted = _pydantic.input_names(model, name) if is_validated(model) else []
        names[it.stored_name] = [it.stored_name, *sorted(set(accepted) - taken)]

    has_code, extra = _pydantic.sees_document(model), _pydantic.extra(model)
    renamed = [it for it in known.values() if it.places]
    relates = is_validated(model) and _pydantic.relates_fields(model)
    optional = () if is_typed_dict(model) else (it for it in known.values() if not it.is_required)
    computed = frozenset(it.stored_name for it in optional if it.default is NO_DEFAULT)
    return Traits(
        names,
        computed | {it.stored_name for it in known.values() if it.is_required},
        computed,
        has_code or extra == "forbid" or (extra == "ignore" and bool(renamed)),
        has_code or any(it.places[0] != (it.stored_name,) for it in renamed),
        relates or hasattr(model, "__post_init__"),
        extra == "allow",
    )


def read_again(model: type, document: Fields, is_object: bool = False) -> Any:
    """Reads a document that is about to be stored. Raises `InvalidValue` if it does not fit."""
    try:
        return reader(model)(NEW_DOCUMENT | document)
    except InvalidValue as error:
        said = str(error).replace(f"the document {NEW_DOCUMENT['_id']!r}", "the document")
        errors: Any = getattr(error.__cause__, "errors", list)()
        if errors and errors[0]["type"] == "json_type":
            said += "; annotate the field as T in place of Json[T], or give its text in a dict"
        elif is_object:
            said += (
                "; a default and an assignment are not validated, so give the field a valid "
                "value, or let its annotation allow this one, as in `str | None`"
            )
        raise refusal(said) from error.__cause__


def is_readable(model: type, document: Fields) -> bool:
    """Whether a model reads a document."""
    try:
        return read_again(model, document) is not None
    except Exception:
        return False


def converted_document(model: type, given: object, document: Fields, has_key: bool) -> Fields:
    """Returns the fields to store for a whole document. Raises if it does not fit."""
    is_object = is_model(type(given))
    return converted(
        model, document, lambda it: read_again(model, it, is_object), has_key, is_object
    )


def converted_patch(model: type, patch: Fields, has_key: bool) -> Fields:
    """Returns the fields to store for a patch. A preview checks those that need the document."""

    def read(values: Fields) -> Fields:
        if values is not patch and not traits(model).relates_fields:
            _check_values(model, values, values)
        return read_patch(model, values)

    return patch if _pydantic.sees_document(model) else converted(model, patch, read, has_key)


def computed_defaults(model: type, old: Fields, patch: Fields) -> Fields:
    """The values of `default_factory` that an upsert stores. They differ at each reading."""
    names = () if "_version" in old else traits(model).computed - patch.keys()
    values: Fields = stored(read_again(model, old | patch)) if names else {}
    return {name: it for name, it in values.items() if name in names}


def check_matches(model: type, function: Any, document: Fields) -> None:
    """Refuses a document that matches a filter only as it is stored, and not as it is read."""
    with contextlib.suppress(Exception):
        if function(reader(model)(document)):
            return
    if any(document.get(name, _ABSENT) != it for name, it in _stable(model, document).items()):
        raise refusal(
            f"the document {document['_id']!r} matches the filter as it is stored, but not as "
            f"{model.__name__} reads it; first store it in the present form with "
            "replace(id, get(id))"
        )


def check_stored_at(model: type, document: Fields, names: list[str]) -> None:
    """Refuses an index on a path at which a document has nothing, and its reading has a value."""
    value: Any = _stable(model, document)
    for name in names:
        value = value.get(name) if isinstance(value, dict) else None
    if value is not None and value not in unseen_values(model, names):
        raise InvalidArgument(
            f"an index or a search on {'.'.join(names)!r} does not see documents such as "
            f"{document['_id']!r}, for which {model.__name__} reads it from another field; first "
            "store them in the present form with replace(id, get(id))"
        )


def check_patch_alone(model: type, patch: Mapping[str, object]) -> Fields:
    """Checks what needs no document in a patch with stored names. Returns its stored form."""
    check_patch_names(model, patch)
    values: Fields = stored(patch)
    if not traits(model).relates_fields:
        _check_values(model, values, values)
    return values


def check_patch_names(model: type, patch: object, old: Fields | None = None) -> None:
    """Refuses a patch with a name that the model lacks."""
    if isinstance(patch, Mapping):
        # The database refuses an operator such as `$inc`, and shows the lambda for it.
        own = traits(model).names
        patch = {n: it for n, it in patch.items() if n in own or not str(n).startswith("$")}
    try:
        check_names(patch, model, old)
    except InvalidValue as error:
        raise refusal(error) from None


def check_no_operators(model: type, replacement: Fields) -> None:
    """Refuses a name such as `$set`, unless the database sees the replacement as it is given."""
    known = traits(model)
    names = [name for name in replacement if name.startswith("$") and name not in known.names]
    if names and (known.sees_others or not known.keeps_others):
        raise refusal(
            f"{model.__name__} has no field {names[0]!r:.60}, and a replacement has no operators; "
            "use update with the new values or a lambda. A stored field of this name stays if you "
            "leave it out"
        )


def check_patch(
    model: type, old: Fields, patch: Fields, unset: Collection[str], is_computed: bool
) -> None:
    """Checks a patch for one document. A document that an upsert inserts has only its `_id`."""
    if is_computed:
        check_patch_names(model, patch, old)
        patch = {name: it for name, it in patch.items() if old.get(name, _ABSENT) != it}
    before = {name: it for name, it in old.items() if name not in unset}
    after = before | {name: it for name, it in patch.items() if name not in unset}
    try:
        record = read_again(model, after)
    except InvalidValue:
        # A document that does not fit can be repaired field by field.
        if "_version" not in old or _reading(model, before) is not None:
            raise
        return _check_values(model, after, patch.keys() - set(unset))

    if traits(model).may_hide:
        _check_not_hidden(model, after, patch)
    if is_computed and _pydantic.sees_document(model):
        # The lambda has not seen what a validator takes from other fields.
        aliases = {place[0] for it in fields(model).values() for place in it.places}
        for source, names in _sources(model, old).items():
            if source not in aliases and (missed := names & patch.keys()):
                raise _hidden(model, old, min(missed), source)
    check_unconverted(model, {name: it for name, it in patch.items() if name in after}, record)


def fields_used(model: type, old: Fields) -> list[str]:
    """The fields of a document that a model does not store, and whose values it has taken over.

    A validator can make one value of many. So its result needs all words and numbers of a field.
    """
    if _reading(model, old) is None:
        return []

    reading = _stable(model, old)

    def is_copied(source: str, names: set[str]) -> bool:
        values, words = [reading.get(name) for name in names], Counter(_words(old[source]))
        return words <= Counter(_words(values)) if words else old[source] in values

    used = {source for source, names in _sources(model, old).items() if is_copied(source, names)}
    for field in fields(model).values():
        # Of several aliases the first counts, also if the next one has the same value.
        first = next((place for place in field.places if place[0] in old), ())
        used |= {str(first[0])} if len(first) == 1 else set()
        used -= {str(place[0]) for place in field.places if len(place) > 1}
    return sorted(used - OWN_FIELDS - traits(model).names.keys())


def check_reads_back(model: type, given: object, new: Fields, kept: Fields) -> None:
    """Refuses a replacement unless the fields `new`, beside the `kept` ones, read as `given`."""
    own = {name: it for name, it in kept.items() if name in OWN_FIELDS}
    others = [name for name in kept if name not in own and name not in new]
    is_object = not isinstance(given, Mapping)
    # A validator may need one of the kept fields.
    needs_others = others and _reading(model, own | new) is None
    base = kept if needs_others and _reading(model, kept | new) is not None else own
    alone = read_again(model, base | new, is_object)
    if not is_object:
        # Given fields are converted already, unless they need the kept ones.
        if given is new or base is kept:
            check_unconverted(model, new, alone)
    elif (path := _difference(given, alone, False)) is not None:
        name = ".".join(map(str, path))
        again = _reading(model, base | stored(alone))
        if again != _reading(model, base | new):
            raise unstable(model, name)
        raise refusal(
            f"the field {name!r} would be read as another value; give it the value that "
            f"{model.__name__} makes of it, and tell the types of a union apart by a Literal field"
        )
    if not others or base is kept:
        return

    expected = _stable(model, own | new)

    def differs(names: list[str]) -> bool:
        found = _reading(model, own | {name: kept[name] for name in names} | new)
        if found is None or (found.keys() & traits(model).names.keys()) - _set(model, alone):
            return True
        return any(found.get(name, _ABSENT) != it for name, it in expected.items())

    if differs(others):
        names = [name for name in others if differs([name])] or others
        raise refusal(
            f"the document {kept.get('_id')!r} has the fields {names!r:.200}, with which "
            f"{model.__name__} would not read the replacement again; add them to the model, or "
            "remove them while you set the new values: update(id, values, unset=[...])"
        )


def _check_values(model: type, document: Fields, names: Collection[str]) -> None:
    try:
        check_values(model, document, names)
    except InvalidValue as error:
        raise refusal(f"{model.__name__} could not read the patch: {error}") from error.__cause__


def _check_not_hidden(model: type, after: Fields, patch: Fields) -> None:
    reading = _reading(model, after) or {}
    differing = {name for name, it in patch.items() if reading.get(name, _ABSENT) != it}
    for source, names in _sources(model, after).items() if differing else ():
        if source not in patch and (hidden := names & differing):
            raise _hidden(model, after, min(hidden), source)


def _hidden(model: type, document: Fields, name: str, source: str) -> InvalidValue:
    return refusal(
        f"{model.__name__} reads {name!r} of the document {document.get('_id')!r} from its field "
        f"{source!r}; first store it in the present form with replace(id, get(id)), and if that "
        "keeps this field, change it or remove it with update(id, values, unset=[...])"
    )


def _sources(model: type, document: Fields) -> dict[str, set[str]]:
    """The other fields on which a reading depends, each with the fields that it decides."""
    others = document.keys() - OWN_FIELDS - traits(model).names.keys()
    trials = {name: _reading(model, _without(document, name)) for name in sorted(others)}
    reading = _stable(model, document) if trials else {}

    found: dict[str, set[str]] = {}
    for source, trial in trials.items():
        if trial is None:
            # The model needs it, so it stands in for fields that are not stored.
            found[source] = reading.keys() - document.keys()
        elif names := {name for name, it in reading.items() if trial.get(name, _ABSENT) != it}:
            found[source] = names
    return found if reading else {}


def _stable(model: type, document: Fields) -> Fields:
    """A reading without the values that a validator makes again each time, such as a random id."""
    first, second = _reading(model, document) or {}, _reading(model, document) or {}
    return {name: it for name, it in first.items() if second.get(name, _ABSENT) == it}


def _reading(model: type, document: Fields) -> Fields | None:
    """The stored forms of the fields that a model takes from a document; `None` if it fails."""
    try:
        record: Any = reader(model)(NEW_DOCUMENT | document)
        values, names = stored(record), _set(model, record)
    except Exception:
        return None
    return {name: it for name, it in values.items() if name in names}


def _set(model: type, record: Any) -> set[str]:
    """The stored names of the fields of an object, without those that pydantic has defaulted."""
    known = fields(model)
    names = getattr(record, "__pydantic_fields_set__", known)
    return {known[name].stored_name if name in known else name for name in names} - OWN_FIELDS


def _without(value: Fields, name: str) -> Fields:
    return {other: it for other, it in value.items() if other != name}


def _words(value: Any) -> Iterator[str]:
    """The words and numbers in a stored value, with their signs, and without names of fields."""
    if isinstance(value, dict | list):
        for item in value.values() if isinstance(value, dict) else value:
            yield from _words(item)
    elif value is not None:
        yield from re.findall(r"[^\s,;]+", str(value))


def _unparametrized(record: object) -> type:
    origin = getattr(record, "__pydantic_generic_metadata__", {}).get("origin")
    return origin or type(record)


def _difference(given: Any, read: Any, is_nested: bool = True) -> tuple[object, ...] | None:
    """The path to a value that was read as another. Values with one stored form are equal."""
    if given is read or (type(given) in (str, int, float) and given == read):
        return None
    if is_model(type(given)):
        # A subclass stands for its model, but another member of a union does not.
        if is_nested and is_model(type(read)) and not isinstance(given, _unparametrized(read)):
            return ()
        given, read = plain(given), plain(read) if is_model(type(read)) else read
        if isinstance(read, dict):
            given = {n: it for n, it in given.items() if n in read and n not in OWN_FIELDS}
            read = {name: read[name] for name in given}

    pairs: Any
    if isinstance(given, dict) and isinstance(read, dict) and given.keys() == read.keys():
        pairs = ((name, it, read[name]) for name, it in given.items())
    elif isinstance(given, list | tuple) and isinstance(read, list | tuple):
        if len(given) != len(read):
            return ()
        pairs = zip(range(len(given)), given, read, strict=True)
    else:
        return None if stored(given) == stored(read) else ()
    for step, one, other in pairs:
        if (path := _difference(one, other)) is not None:
            return (step, *path)
    return None
