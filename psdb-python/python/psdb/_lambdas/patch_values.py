"""What is known of the values of a patch before it runs, so that most patches need no preview.

A value is known if it does not depend on the document. A computed one is safe if it has the plain
type of its field, as in `d.views + 1`, or adds known items to its list. The bounds of such
a field become conditions, which the database checks in the write.
"""

from __future__ import annotations

import ast
import types
import typing
from collections.abc import Mapping
from typing import Any

from .._errors import InvalidValue
from .._models import Field, fields
from .._names import with_stored_names
from .._native import stored
from .._pydantic import bounds, is_validated
from .outside import Outside, Split

_PLAIN = (bool, int, float, str)
_ARITHMETIC = (ast.Add, ast.Sub, ast.Mult, ast.FloorDiv, ast.Mod)


class _Unknown(Exception):
    """Only running the patch shows its values."""


def known_values(
    function: Split, values: tuple[Any, ...], model: type
) -> tuple[dict[str, Any], dict[str, list[str]]] | None:
    """The values of a patch that can be checked now, and the bounds of its safe ones.

    Returns `None` if it has others. All names are stored ones.
    """
    try:
        return _Patch(function, values, model).parts(function.body)
    except _Unknown:
        return None


class _Patch:
    def __init__(self, function: Split, values: tuple[Any, ...], model: type) -> None:
        self._document = function.variables[0]
        self._values = values
        self._model = model

    def parts(self, body: ast.expr) -> tuple[dict[str, Any], dict[str, list[str]]]:
        known: dict[str, Any] = {}
        safe = {}
        body = body if isinstance(body, ast.Dict) else ast.Dict([None], [body])
        for key, node in zip(body.keys, body.values, strict=True):
            if key is None:
                if not isinstance(spread := self._known(node), Mapping):
                    raise _Unknown
                known |= spread
                continue
            if not isinstance(name := self._known(key), str):
                raise _Unknown
            try:
                known[name] = self._known(node)
            except _Unknown:
                field, conditions = self._plain_field(name)
                safe[field.stored_name] = conditions
                if typing.get_origin(field.annotation) is list:
                    known[name] = self._added(node, field)
                    # The added items are checked as a list of their own.
                    least = (int(it.split()[-1]) for it in conditions if ">=" in it)
                    if len(known[name]) < max(least, default=0):
                        raise
                elif not self._fits(self._kind(node), field.annotation):
                    raise
        return with_stored_names(known, self._model), safe

    def _known(self, node: ast.expr) -> Any:
        if isinstance(node, ast.List):
            return list(map(self._known, node.elts))
        if not isinstance(node, Outside | ast.Constant):
            raise _Unknown
        value = self._values[node.slot] if isinstance(node, Outside) else node.value
        try:
            stored(value)
        except InvalidValue:
            raise _Unknown from None  # A lambda has more values than a document has.
        return value

    def _plain_field(self, name: str) -> tuple[Field, list[str]]:
        """A field that accepts every value of its annotation within its bounds, and these."""
        model, known = self._model, fields(self._model)
        name = next((own for own, it in known.items() if it.stored_name == name), name)
        if (
            name not in known
            or (found := bounds(model, name) if is_validated(model) else []) is None
        ):
            raise _Unknown
        return known[name], found

    def _read(self, node: ast.expr) -> Field | None:
        """The field of the document that an expression is."""
        match node:
            case ast.Attribute(value=ast.Name(id=self._document), attr=name):
                return fields(self._model).get(name)
            case ast.Subscript(value=ast.Name(id=self._document), slice=ast.Constant(str(name))):
                return fields(self._model).get(name)
        return None

    def _added(self, node: ast.expr, field: Field) -> list[Any]:
        """The items that an expression adds to the list in a field."""
        if self._read(node) is field:
            return []
        match node:
            case ast.BinOp(op=ast.Add()):
                return self._added(node.left, field) + self._added(node.right, field)
            case ast.List():
                parts = (
                    self._added(it.value, field)
                    if isinstance(it, ast.Starred)
                    else [self._known(it)]
                    for it in node.elts
                )
                return [item for part in parts for item in part]
        if type(items := self._known(node)) is not list:
            raise _Unknown
        return items

    def _kind(self, node: ast.expr) -> type:
        """The type of a value, if it is a plain one."""
        kind: object = None
        match node:
            case ast.BinOp():
                kinds = {self._kind(node.left), self._kind(node.right)}
                if kinds == {str} and isinstance(node.op, ast.Add):
                    kind = str
                elif kinds <= {int, float} and isinstance(node.op, (*_ARITHMETIC, ast.Div)):
                    kind = float if float in kinds or isinstance(node.op, ast.Div) else int
            case ast.Compare() | ast.UnaryOp(op=ast.Not()):
                kind = bool
            case ast.JoinedStr():
                kind = str
            case _:
                field = self._read(node)
                kind = field.annotation if field else type(self._known(node))
        if not isinstance(kind, type) or kind not in _PLAIN:
            raise _Unknown
        return kind

    def _fits(self, kind: type, annotation: Any) -> bool:
        is_union = typing.get_origin(annotation) in (typing.Union, types.UnionType)
        allowed = typing.get_args(annotation) if is_union else (annotation,)
        return kind in allowed or (kind is int and float in allowed)
