"""Turns the names that a model has in Python into the stored ones, in paths and in patches.

A name that is already the stored one of a field stays. One that the model lacks stays too: the
path of a query then has a `FieldWarning`, and `check_names` refuses a patch.
"""

from __future__ import annotations

import difflib
import functools
import typing
from collections.abc import Iterator, Mapping, Set
from typing import Any, NamedTuple

from ._errors import FieldWarning, InvalidValue
from ._models import NO_DEFAULT, Field, fields, is_model, is_typed_dict, parts_of
from ._native import path_names, path_texts
from ._native import stored as stored_form
from ._pydantic import Place, extra, is_validated, sees_document
from ._values import OWN_FIELDS
from ._warnings import warn

#: For each layout: by name its stored name and the number of its layout, and the number for others.
Table = list[tuple[dict[str, tuple[str, int | None]], int | None]]

#: For each layout: the name, the places and the layout of each field; all names that these read;
#: and the layout of the values under other names.
SpareTable = list[tuple[list[tuple[str, list[Place], int | None]], list[str], int | None]]

#: Stands for all values.
ANY_VALUE = object()


class Layout(NamedTuple):
    """The names in an object that has some annotation, or in the objects of such a list."""

    #: The stored name and the annotation of each field, by both its names.
    known: dict[str, tuple[str, Any]]
    #: The annotation of the values under other names.
    others: Any
    #: The name of the model, unless other names are allowed.
    closed: str | None

    def field(self, name: str, warns: bool = True) -> tuple[str, Any]:
        """The stored name of a field, and its annotation."""
        if found := self.known.get(name):
            return found
        if warns and self.closed and name not in OWN_FIELDS:
            warn(self.lacks(name), FieldWarning)
        return name, self.others

    def lacks(self, name: str) -> str:
        """The message for a name that it does not have."""
        meant = difflib.get_close_matches(name, self.known, 1)
        hint = f"; did you mean {self.known[meant[0]][0]!r}?" if meant else ""
        return f"{self.closed} has no field {name!r}{hint}"


def layout(annotation: Any) -> Layout | None:
    """Returns the names inside a value; `None` if no model has a say in them."""
    try:
        return _cached_layout(annotation)
    except TypeError:
        return _layout(annotation)  # `Annotated` may have metadata without a hash.


def stored_names(model: Any, names: list[str], warns: bool = True) -> list[str]:
    """Returns the stored names for the names of a path."""
    found = []
    for name in names:
        inside = layout(model)
        # A layout also describes the items of a list, so a position keeps it.
        if not (inside and inside.closed and name.isdigit()):
            name, model = inside.field(name, warns) if inside else (name, None)
        found.append(name)
    return found


def stored_path(model: Any, path: str, warns: bool = True) -> str:
    """Returns a path with stored names. It stays as it is written if it has them."""
    if model is None:
        return path
    names = path_names(path)
    found = stored_names(model, names, warns)
    return path if found == names else path_texts(found)[0]


def with_stored_names(value: Any, annotation: Any) -> Any:
    """Returns a value whose dicts have the stored names, at any depth."""
    inside = layout(annotation) if isinstance(value, Mapping | list | tuple) else None
    if inside is None:
        return value
    if not isinstance(value, Mapping):
        return [with_stored_names(item, annotation) for item in value]

    found = {}
    for name, item in value.items():
        name, inner = inside.field(name, False) if isinstance(name, str) else (name, None)
        found[name] = with_stored_names(item, inner)
    return found


def check_names(value: Any, annotation: Any, old: Any = None) -> None:
    """Refuses a name that is not a stored one of the model, at any depth, unless `old` has it."""
    inside = layout(annotation) if isinstance(value, Mapping | list | tuple) else None
    if inside is None:
        return
    if not isinstance(value, Mapping):
        # An item may have moved.
        before = [it for it in old if isinstance(it, dict)] if isinstance(old, list) else []
        merged = {name: it for item in before for name, it in item.items()}
        for item in value:
            if item not in before:
                check_names(item, annotation, merged)
        return

    old = old if isinstance(old, dict) else {}
    for name, item in value.items():
        kept, inner = inside.known.get(name, (None, inside.others))
        is_kept = name in old and old[name] == item
        if kept != name and inside.closed and name not in OWN_FIELDS and not is_kept:
            raise InvalidValue(inside.lacks(str(name)))
        check_names(item, inner, old.get(name))


def unseen_values(annotation: Any, names: list[str]) -> list[object]:
    """What a model may read at a path of stored names in a document that has nothing there."""
    found: list[object] = []
    for _, field in _fields_at(annotation, names, None):
        value = None if field.default is NO_DEFAULT else stored_form(field.default)
        for name in names[1:]:
            value = value.get(name) if isinstance(value, dict) else None
        found += [ANY_VALUE] * bool(field.places) + [value] * (value is not None)
        found += unseen_values(field.annotation, names[1:]) if names[1:] else []
    return found


class Spelling(NamedTuple):
    """Another name under which a model reads a field."""

    #: The stored names that lead to the field.
    path: list[str]
    name: str
    #: Whether it is read in place of the stored name, if an object has both.
    is_preferred: bool


def spare_names(
    annotation: Any, names: list[str], owner: Any = None, outer: tuple[type, ...] = ()
) -> Iterator[Spelling]:
    """The other names of the fields along a path, or in its value.

    `outer` are the models around this one in that value, since a model may contain itself.
    """
    for model, it in _fields_at(annotation, names, owner):
        if model in outer:
            continue
        # An index on a field with several places reads them all. One on the object around does not.
        for place in (*it.spares, *(() if names else it.places)):
            if place[0] != it.stored_name:
                yield Spelling([it.stored_name], str(place[0]), place[:1] in it.preferred)
        around = () if names else (*outer, model)
        for inner in spare_names(it.annotation, names[1:], it.owner, around):
            yield inner._replace(path=[it.stored_name, *inner.path])


def spellings(annotation: Any, names: list[str], owner: Any = None) -> list[list[str]]:
    """A path of stored names, and the others from which a model would read the same field."""
    if not names:
        return [[]]
    found = [names]
    for model, it in _fields_at(annotation, names, owner):
        taken = OWN_FIELDS | {other.stored_name for _, other in _fields_at(model, [], None)}
        places = (at for at in it.places + it.spares if at[0] not in taken)
        others = [list(map(str, at)) for at in places if all(type(step) is str for step in at)]
        inner = spellings(it.annotation, names[1:], it.owner)
        found += [first + rest for first in [names[:1], *others] for rest in inner]
    return list(map(list, dict.fromkeys(map(tuple, found))))


def may_be_elsewhere(annotation: Any, names: list[str], owner: Any = None) -> bool:
    """Whether a model may read a path of stored names from a spare name, or by a validator."""
    return bool(names) and any(
        it.spares or sees_document(model) or may_be_elsewhere(it.annotation, names[1:], it.owner)
        for model, it in _fields_at(annotation, names, owner)
    )


def stored_instead(annotation: Any, names: list[str], owner: Any = None) -> str | None:
    """The stored name of a field that a path names by an alias which is only read."""
    own = [it for _, it in _fields_at(annotation, names, owner)] if names else []
    if own:
        inner = (stored_instead(it.annotation, names[1:], it.owner) for it in own)
        return next(filter(None, inner), None)
    every = (it for _, it in _fields_at(annotation, [], owner))
    return next((it.stored_name for it in every if tuple(names[:1]) in it.places + it.spares), None)


def _fields_at(annotation: Any, names: list[str], owner: Any) -> Iterator[tuple[Any, Field]]:
    """The fields with which a path begins, each with its class. An empty path has all of them."""
    for cls, arguments in _objects(annotation, 0):
        if is_model(cls):
            for it in fields(cls, owner, arguments).values():
                if names[:1] in ([], [it.stored_name]) and it.stored_name not in OWN_FIELDS:
                    yield cls, it
        elif names and len(arguments) == 2:
            yield cls, Field(names[0], arguments[1], False, owner=owner)


@functools.lru_cache(maxsize=1024)
def blind_reads(model: type) -> frozenset[str]:
    """The texts in a filter that read a field of which a validator may make another value."""
    blind = (it for cls in _models_from(model) if sees_document(cls) for it in fields(cls).values())
    return frozenset(repr(it.stored_name) for it in blind if it.stored_name not in OWN_FIELDS)


@functools.lru_cache(maxsize=1024)
def renamed_attributes(model: type) -> dict[str, str]:
    """The stored names that differ from those in Python, in a model and in all inside it."""
    every = (it for cls in _models_from(model) for it in fields(cls).items())
    return {name: it.stored_name for name, it in every if it.stored_name != name}


def keeps_others(cls: type, outermost: type | None) -> bool:
    """Whether an object has the stored fields that its class lacks, somewhere in a model."""
    if not is_typed_dict(cls):
        return extra(cls) == "allow"
    # Without a setting of its own, it has that of the pydantic model around it.
    if (own := getattr(cls, "__pydantic_config__", None)) is not None:
        return bool(own.get("extra") == "allow")
    models = _models_from(outermost) if outermost else []
    return any(extra(it) == "allow" and cls in _models_from(it) for it in models)


def _models_from(model: type) -> list[type]:
    """A model, and those in its fields at any depth."""
    models = [model]
    for cls in models:  # It grows meanwhile.
        for it in fields(cls).values():
            inside = layout(it.annotation)
            inner = _models_in(it.annotation) + _models_in(inside and inside.others)
            models += [other for other in inner if other not in models]
    return models


@functools.lru_cache(maxsize=1024)
def alias_table(model: type) -> Table:
    """The layouts of a model, its own first, for a lambda that renames. Empty without aliases."""
    layouts: list[Layout] = []

    def number(annotation: Any) -> int | None:
        inside = layout(annotation)
        if inside and inside not in layouts:
            layouts.append(inside)
        return layouts.index(inside) if inside else None

    number(model)
    table: Table = [
        (
            {name: (stored, number(it)) for name, (stored, it) in inside.known.items()},
            number(inside.others),
        )
        for inside in layouts  # It grows meanwhile.
    ]
    has_aliases = any(name != stored for known, _ in table for name, (stored, _) in known.items())
    return table if has_aliases else []


def spare_table(annotation: Any, owner: Any) -> SpareTable:
    """As `alias_table`, for the plain classes in a field that has this owner."""
    layouts: list[list[tuple[Any, tuple[Any, ...]]]] = []

    def number(annotation: Any) -> int | None:
        plain = [it for it in _objects(annotation, 0) if not is_validated(it[0])]
        if plain and plain not in layouts:
            layouts.append(plain)
        return layouts.index(plain) if plain else None

    number(annotation)
    table: SpareTable = []
    for options in layouts:  # It grows meanwhile.
        own = [it for cls, of in options if is_model(cls) for it in fields(cls, owner, of).values()]
        known = [
            (it.stored_name, [(it.stored_name,), *it.spares], number(it.annotation)) for it in own
        ]
        items = [it[1] for cls, it in options if cls is dict and len(it) == 2]
        read = sorted({str(place[0]) for _, places, _ in known for place in places})
        table.append((known, read, number(items[0]) if items else None))
    has_aliases = any(places[1:] for known, _, _ in table for _, places, _ in known)
    return table if has_aliases else []


def _layout(annotation: Any) -> Layout | None:
    known: dict[str, tuple[str, Any]] = {}
    models: list[str] = []
    others, is_open = None, False
    for cls, arguments in _objects(annotation, 0):
        if is_model(cls):
            own = fields(cls, None, arguments).items()
            known = {name: (it.stored_name, it.annotation) for name, it in own} | known
            known |= {it.stored_name: (it.stored_name, it.annotation) for _, it in own}
            models.append(cls.__name__)
            is_open |= extra(cls) == "allow"
        else:
            others, is_open = arguments[1] if len(arguments) == 2 else others, True
    if not models and others is None:
        return None
    return Layout(known, others, None if is_open else " | ".join(models))


_cached_layout = functools.lru_cache(maxsize=1024)(_layout)


def _models_in(annotation: Any) -> list[Any]:
    return [cls for cls, _ in _objects(annotation, 0) if is_model(cls)]


def _objects(annotation: Any, depth: int) -> Iterator[tuple[Any, tuple[Any, ...]]]:
    """The models and dicts that an annotation allows, also as the items of collections."""
    cls, arguments = parts_of(annotation)
    if is_model(cls) or cls is dict:
        yield cls, arguments
    elif depth < 8 and (
        cls is typing.Union or isinstance(cls, type) and issubclass(cls, list | tuple | Set)
    ):
        for argument in arguments:
            yield from _objects(argument, depth + 1)
