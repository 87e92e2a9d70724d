"""Reads the fields of models: under their stored names, and with their defaults.

A path such as "home.zip_code" means the same as the attributes in a lambda, except that a null or
missing parent gives `None`.

A validator that gets the whole document may supply a field that the document lacks. PSDB cannot run
it, so the read of such a field raises, and the caller gets an error in place of a guess.
"""

from __future__ import annotations

import math
from typing import Any

from .._guards import UNREAD
from .._models import NO_DEFAULT, Field, fields, is_model
from .._names import layout, spare_table, stored_names
from .._native import path_texts
from .._pydantic import Place, sees_document
from .._values import OWN_FIELDS, OWN_TIMES
from . import shapes
from .refusal import Refusal
from .shapes import COLLECTIONS, UNKNOWN, Either, Named, Row, Shape, as_indexed, as_row
from .terms import Encode, Parameter, Term

# Takes itself, a value and a place. Returns the value there in a list, which may be empty.
_AT = """lambda g, v, p: [v] if not p else g(g, v[p[0]], p[1:]) if type(v) is dict and p[0] in v
    or type(v) is list and type(p[0]) is int and -len(v) <= p[0] < len(v) else []"""
# Takes itself, `_AT`, a `spare_table`, a value, and the number of its layout.
_STORED_NAMES = """lambda f, g, t, v, m: v if m is None or type(v) not in (list, dict)
    else [f(f, g, t, x, m) for x in v] if type(v) is list
    else {k: f(f, g, t, x, i) for k, x, i in
    [(k, x, i) for k, a, i in t[m][0] for x in [y for p in a for y in g(g, v, p)][:1]]
    + [(k, x, t[m][2]) for k, x in v.items() if k not in t[m][1]]}"""


class FieldReader:
    """Writes the reads of one lambda, and keeps its parameters."""

    def __init__(self, has_types: bool) -> None:
        #: By their marks. The finished text may not use all of them.
        self.parameters: dict[str, Parameter] = {}
        #: Whether it reads a field that its model allows to be missing.
        self.has_defaults = False
        self._document = Term("", UNKNOWN)
        #: Without types, a field has only its stored name and its default.
        self._has_types = has_types
        self._is_for_index = False
        #: Whether a field is read under its name in Python too.
        self._reads_spare_names = True
        #: Whether a missing field raises if a validator could supply it.
        self._has_guards = True
        #: The key that is missed for a collection that is stored as a text; `None` for no check.
        self._text_error: str | None = None
        #: What a filter checks first. Inside its reads, that would hide them from indexes.
        self._preconditions: dict[str, None] | None = None

    def finished(self) -> FieldReader:
        """Returns what a text needs, without the outside values that a writer has."""
        kept = FieldReader(self._has_types)
        kept.parameters, kept.has_defaults = self.parameters, self.has_defaults
        return kept

    def path(self, names: list[str]) -> Term:
        """Returns the value at a path in the document."""
        term, field = self._document, None
        for given in names:
            term = term if model_of(term.shape) else self._without_aliases(term)
            name = added_name(term.shape, given)
            field = field_of(term.shape, name)
            key = field.stored_name if field else name
            is_own = term is self._document and key in OWN_FIELDS
            default = field.default if field and not is_own else None
            if default is not None and default is not NO_DEFAULT:
                text = f"{term.text}.get({key!r}, {self._constant(name, default)})"
                if term is not self._document:
                    text = f"(None if {term.text} is None else {text})"
            else:
                parent = term.text if term is self._document else f"({term.text} or {{}})"
                text = f"{parent}.get({key!r})"
            if field and not is_own and self._has_choices(term, field):
                text = self._path_choices(term, name, field, default)
            shape = self._shape_of(field, is_own) if field else added_field(term.shape, name)
            term = Term(text, (shape or UNKNOWN)._replace(may_be_none=True), field=field)
        self.has_defaults |= bool(field and not field.is_required)
        return self._without_aliases(term)

    def _without_aliases(self, term: Term) -> Term:
        """The value of a field with stored names in its plain classes, for a use as a whole.

        A read of one field by its name finds the aliases by itself, in a form that an index serves.
        """
        field = term.field
        if not (field and field.owner and self._reads_spare_names):
            return term
        term = term._replace(field=None, shape=shapes.within(term.shape, None))

        table = spare_table(field.annotation, field.owner)
        if not table:
            return term
        self.has_defaults = True
        arguments = f"{_STORED_NAMES}, {_AT}, {self._constant('names', table)}, {term.text}"
        return term._replace(text=f"(lambda f, g, t, v: f(f, g, t, v, 0))({arguments})")

    def _path_choices(self, owner: Term, name: str, field: Field, default: object) -> str:
        is_given = default is not None and default is not NO_DEFAULT
        missing = self._constant(name, default if is_given else None)
        if owner is self._document:
            return self._first_of(owner, field, missing)
        if is_given or field.places or self._is_guarded(owner):
            return f"(None if {owner.text} is None else {self._first_of(owner, field, missing)})"
        # An index on the path serves this form.
        return self._first_of(owner._replace(text=f"({owner.text} or {{}})"), field, missing)

    def _parameter(self, name: str, slot: int | None, encode: Encode | None) -> str:
        parameter = Parameter(name, slot, encode)
        known = (mark for mark, other in self.parameters.items() if other == parameter)
        mark = next(known, f"_psdb_{len(self.parameters)}")
        self.parameters[mark] = parameter
        return mark

    def _constant(self, name: str, value: object) -> str:
        """The text of a value that belongs to the model."""
        is_number = type(value) is int or (type(value) is float and math.isfinite(value))
        if is_number or type(value) in (str, bool, type(None)):
            return repr(value)
        shape = shapes.of_value(value)
        return shape.detail if shape.kind is Named else self._parameter(name, None, lambda _: value)

    def _field(self, owner: Term, name: str, field: Field) -> Term:
        key = field.stored_name
        text = f"{owner.text}[{key!r}]"
        # A document without the field is read with the default. PSDB's own fields are always there.
        is_own = key in OWN_FIELDS and owner is self._document
        if field.default is not NO_DEFAULT and not is_own:
            self.has_defaults = True
            text = f"{owner.text}.get({key!r}, {self._constant(name, field.default)})"
        if field.places or (key not in OWN_FIELDS and self._has_choices(owner, field)):
            self.has_defaults = True
            has_default = field.default is not NO_DEFAULT
            missing = self._constant(name, field.default) if has_default else text
            text = self._first_of(owner, field, missing)
        shape = self._shape_of(field, is_own)
        text = self._unless_text(owner, field, text)
        return Term(text, shape, is_own_time=self._is_own_time(owner, key), field=field)

    def _unless_text(self, owner: Term, field: Field, text: str) -> str:
        """Lets the read of a collection raise if it is stored as a text that a validator parses.

        A lambda would otherwise take the characters for the items.
        """
        if not (field.is_parsed and self._text_error):
            return text
        if shapes.of_annotation(field.annotation).kind not in (*COLLECTIONS, dict):
            return text

        error = f"{{}}[{self._text_error.format(field.stored_name)!r}]"
        if self._preconditions is None or owner is not self._document:
            return f"({error} if type({text}) is str else {text})"
        value = self._first_of(owner, field, "None")
        self._preconditions[f"(type({value}) is not str or {error})"] = None
        return text

    def _has_choices(self, owner: Term, field: Field) -> bool:
        is_spare = bool(field.spares) and self._reads_spare_names
        return bool(field.places) or is_spare or self._is_guarded(owner)

    def _is_guarded(self, owner: Term) -> bool:
        shapes = owner.shape.parts if owner.shape.kind is Either else [owner.shape]
        return self._has_guards and any(sees_document(model_of(it)) for it in shapes)

    def _first_of(self, owner: Term, field: Field, missing: str) -> str:
        places = field.places or ((field.stored_name,),)
        if self._reads_spare_names:
            places += field.spares
        if self._is_guarded(owner):
            missing = f"{{}}[{UNREAD + field.stored_name!r}]"
        return _first_of(owner.text, places, missing)

    def _shape_of(self, field: Field, is_own: bool) -> Shape:
        shape = shapes.within(shapes.of_annotation(field.annotation), field.owner)
        if is_own or self._is_for_index:
            shape = as_indexed(shape)._replace(may_be_none=shape.may_be_none and not is_own)
        return shape if self._has_types else as_row(shape)

    def _is_own_time(self, owner: Term, name: object) -> bool:
        return owner is self._document and name in OWN_TIMES


def _first_of(owner: str, places: tuple[Place, ...], missing: str) -> str:
    """The text that reads a field from the first of its places that an object has."""
    choices = []
    for place in places:
        value, tests = owner, []
        for step in place:
            if isinstance(step, int):
                least = step + 1 if step >= 0 else -step
                tests.append(f"type({value}) is list and len({value}) >= {least}")
            else:
                tests += [f"type({value}) is dict"] * (value != owner) + [f"{step!r} in {value}"]
            value = f"{value}[{step!r}]"
        choices.append(f"{value} if {' and '.join(tests)} else ")
    return f"({''.join(choices)}{missing})"


def added_field(shape: Shape, name: object) -> Shape | None:
    """The shape of a field that a step has added."""
    return shape.parts[1 + shape.names.index(str(name))] if name in shape.names else None


def added_name(shape: Shape, name: str) -> str:
    """The stored name of a field that a step has added under its name in Python."""
    inside = layout(model_of(shape)) if name in shape.names else None
    stored = inside.field(name, warns=False)[0] if inside else name
    return stored if stored in shape.names else name


def model_of(shape: Shape) -> Any:
    """The model that has the fields of a value, if it has only one."""
    kind = shape.parts[0].kind if shape.kind is Row else shape.kind
    return kind if is_model(kind) else None


def field_of(shape: Shape, name: str, by_attribute: bool = False) -> Field | None:
    """The field with this stored name or this name in Python, or only with the latter."""
    if shape.kind is Either:
        found = [it for part in shape.parts if (it := field_of(part, name, by_attribute))]
        if len({(it.stored_name, it.places) for it in found}) > 1:
            raise Refusal(f"the models of this union store {name!r} under different names")
        annotation: Any = found[0].annotation if found else None
        if any(
            shapes.of_annotation(it.annotation) != shapes.of_annotation(annotation) for it in found
        ):
            annotation = Any
        # A missing field may be that of another model, which has no such attribute.
        is_everywhere = len(found) == len(shape.parts) and all(
            it.default == found[0].default for it in found
        )
        default = found[0].default if is_everywhere else NO_DEFAULT
        return found[0]._replace(annotation=annotation, default=default) if found else None

    model = None if name in shape.names else model_of(shape)
    own = shape.parts[0] if shape.kind is Row else shape
    known = fields(model, own.owner, own.arguments) if model else {}
    by_stored = (it for it in known.values() if it.stored_name == name and not by_attribute)
    return next(by_stored, known.get(name))


def warn_of_unknown(shape: Shape, names: list[str]) -> None:
    """Warns if a path has a name that its model lacks."""
    while names and (added := added_field(shape, names[0])):
        shape, names = added, names[1:]
    stored_names(model_of(shape), names)


def key_of_path(names: list[str]) -> str:
    """The key of a path in the dict that `select` makes of several."""
    return names[0] if len(names) == 1 else path_texts(names)[0]
