"""Lets `==` and `in` compare nested objects as their models read them.

Equal objects can be stored differently: without a default, under an alias, with a field that the
model drops, or with another spelling of a time. So both sides become dicts of one form first.
"""

from __future__ import annotations

import ast
from collections.abc import Iterable

from .._models import fields, is_model, is_typed_dict
from .._names import keeps_others
from .._pydantic import is_validated
from .._values import OWN_FIELDS
from .fields import FieldReader, model_of
from .refusal import Refusal
from .shapes import NUMBER_KEY, UNKNOWN, Shape, has_spelled, item_of
from .terms import Term, stored


class ObjectComparer(FieldReader):
    """Writes the operands of comparisons that have objects of models."""

    def _by_fields(self, left: Term, operator: ast.cmpop, right: Term) -> tuple[Term, Term]:
        """The operands of a comparison. Objects of one model are compared as it reads them."""
        is_member = isinstance(operator, ast.In | ast.NotIn)
        other = item_of(right.shape) if is_member else right.shape
        is_equality = is_member or isinstance(operator, ast.Eq | ast.NotEq)
        is_nested = self._document not in (left, right)
        if not (is_equality and is_nested and self._reads_spare_names):
            return left, right
        if not _are_alike(left.shape, other):
            return left, right

        def read(term: Term) -> str:
            term = stored(term)
            return self._as_read(term.text, term.shape)

        text = read(Term("member_", other) if is_member else right)
        text = f"[{text} for member_ in {right.text}]" if is_member else text
        return Term(read(left), UNKNOWN), Term(text, UNKNOWN)

    def _as_read(self, text: str, shape: Shape, outer: tuple[Shape, ...] = ()) -> str:
        """A value whose objects have just the fields of their models, so that `==` is Python's.

        `outer` are the shapes around it. A model that contains itself calls its own reader.
        """
        name, around = f"value_{len(outer)}", (*outer, shape._replace(may_be_none=False))
        if shape.kind in (list, tuple, dict) and shape.is_stored and shape.parts:
            return self._items_as_read(text, shape, around)
        if shape.kind is set and shape.is_stored and item_of(shape).kind in (int, float, str):
            return f"({text} and sorted(set({text})))"
        if not is_model(shape.kind):
            return text
        own = f"read_{around.index(around[-1])}"
        if around[-1] in outer:
            return f"{own}({own}, {text})"

        body = f"None if {name} is None else {self._object_as_read(Term(name, shape), around)}"
        if f"{own}({own}, " in body:
            return f"(lambda f, v: f(f, v))(lambda {own}, {name}: {body}, {text})"
        return f"(lambda {name}: {body})({text})"

    def _object_as_read(self, value: Term, around: tuple[Shape, ...]) -> str:
        """The dict that stands for an object."""
        model, name = value.shape.kind, value.text
        known = fields(model, value.shape.owner, value.shape.arguments)
        entries, optional = [], []
        for attribute in _compared_fields(model, known):
            field = known[attribute]
            key = field.stored_name
            read = self._field(value, attribute, field)
            if key in OWN_FIELDS and not is_typed_dict(model):
                read = read._replace(text=f"{name}.get({key!r})")  # `None` is not stored.
            # A plain class has got the stored names for all that is inside it.
            read = self._without_aliases(read) if is_validated(model) else read
            read = stored(read) if has_spelled(read.shape) else read

            entry = f"{key!r}: {self._as_read(read.text, read.shape, around)}"
            if is_typed_dict(model) and not field.is_required:
                optional.append(f"({{{entry}}} if {key!r} in {name} else {{}})")
            else:
                entries.append(entry)

        if keeps_others(model, model_of(self._document.shape)):
            places = (((it.stored_name,), *it.places, *it.spares) for it in known.values())
            taken = sorted({str(place[0]) for each in places for place in each})
            optional.append(f"{{key_: {name}[key_] for key_ in {name} if key_ not in {taken}}}")
        return " | ".join([f"{{{', '.join(entries)}}}", *optional])

    def _items_as_read(self, text: str, shape: Shape, around: tuple[Shape, ...]) -> str:
        name = f"value_{len(around) - 1}"
        if shape.kind is tuple and len(shape.parts) > 1:
            given = [f"{text}[{at}]" for at in range(len(shape.parts))]
            items = [self._as_read(*it, around) for it in zip(given, shape.parts, strict=True)]
            made = f"[{', '.join(items)}]"
        else:
            given, items = [name], [self._as_read(name, shape.parts[-1], around)]
            made = f"[{items[0]} for {name} in {text}]"
            if shape.kind is dict:
                made = f"{{key_: {items[0]} for key_, {name} in {text}.items()}}"
        if items == given:
            return text
        return f"(None if {text} is None else {made})" if shape.may_be_none else made


def _compared_fields(model: type, names: Iterable[str]) -> list[str]:
    """The fields that `==` of a model looks at."""
    code = getattr(model.__eq__, "__code__", None)
    # The module `dataclasses` makes its methods inside a function of this name.
    is_written = code and not code.co_qualname.startswith("__create_fn__.")
    if is_written and model.__eq__.__module__ != "pydantic.main":
        raise Refusal(f"{model.__name__} has its own __eq__; compare its fields")
    declared = getattr(model, "__dataclass_fields__", {})
    return [name for name in names if name not in declared or declared[name].compare]


def _are_alike(a: Shape, b: Shape) -> bool:
    """Whether two values have objects of the same models in the same places."""
    if is_model(a.kind) or is_model(b.kind):
        return a.kind is b.kind or (issubclass(a.kind, dict) and issubclass(b.kind, dict))
    if a.kind is not b.kind or a.kind not in (list, tuple, dict) or _has_other_keys(a, b):
        return False
    pairs = zip(a.parts, b.parts, strict=True) if len(a.parts) == len(b.parts) else ()
    return any(_are_alike(*it) for it in pairs or [(item_of(a), item_of(b))])


def _has_other_keys(a: Shape, b: Shape) -> bool:
    return NUMBER_KEY in (a.parts[0], b.parts[0]) and a.parts[0].kind is not b.parts[0].kind
