"""Turns the names that a model has in Python into the stored ones, in paths and in patches.

A name that is already the stored one of a field stays. One that the model lacks stays too, with a
`FieldWarning`.
"""

from __future__ import annotations

import difflib
import functools
import typing
from collections.abc import Iterator, Mapping, Set
from typing import Any, NamedTuple

from ._errors import FieldWarning
from ._models import fields, is_model, parts_of
from ._native import path_names, path_texts
from ._values import OWN_FIELDS, is_pydantic
from ._warnings import warn

#: For each layout: by name its stored name and the number of its layout, and the number for others.
Table = list[tuple[dict[str, tuple[str, int | None]], int | None]]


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
            meant = difflib.get_close_matches(name, self.known, 1)
            hint = f"; did you mean {meant[0]!r}?" if meant else ""
            warn(f"{self.closed} has no field {name!r}{hint}", FieldWarning)
        return name, self.others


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


def with_stored_names(value: Any, annotation: Any, warns: bool = True) -> Any:
    """Returns a value whose dicts have the stored names, at any depth."""
    inside = layout(annotation) if isinstance(value, Mapping | list | tuple) else None
    if inside is None:
        return value
    if not isinstance(value, Mapping):
        return [with_stored_names(item, annotation, warns) for item in value]

    found = {}
    for name, item in value.items():
        name, inner = inside.field(name, warns) if isinstance(name, str) else (name, None)
        found[name] = with_stored_names(item, inner, warns)
    return found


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


def _layout(annotation: Any) -> Layout | None:
    known: dict[str, tuple[str, Any]] = {}
    models: list[str] = []
    others, is_open = None, False
    for cls, arguments in _objects(annotation, 0):
        if is_model(cls):
            own = fields(cls).items()
            known = {name: (it.stored_name, it.annotation) for name, it in own} | known
            known |= {it.stored_name: (it.stored_name, it.annotation) for _, it in own}
            models.append(cls.__name__)
            is_open |= is_pydantic(cls) and cls.model_config.get("extra") == "allow"
        else:
            others, is_open = arguments[1] if len(arguments) == 2 else others, True
    if not models and others is None:
        return None
    return Layout(known, others, None if is_open else " | ".join(models))


_cached_layout = functools.lru_cache(maxsize=1024)(_layout)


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
