"""The names in a patch that a lambda computes, where a model has other names for its fields."""

from __future__ import annotations

import ast
from collections.abc import Mapping
from typing import Any

from .._guards import GUARD
from .._names import alias_table, layout
from .outside import Outside

STORED_AS_TEXT = GUARD + (
    "the field {} is stored as a text that only its model can read; first store the document in "
    "the present form with replace(id, get(id))"
)

# Takes itself, an `alias_table`, a value, and the number of its layout.
_RENAME = """lambda f, t, v, m: v if m is None
    else [f(f, t, x, m) for x in v] if type(v) in (list, tuple)
    else {t[m][0].get(k, [k])[0]: f(f, t, x, t[m][0].get(k, t[m])[1]) for k, x in v.items()}
    if type(v) is dict else v"""


def with_stored_keys(node: ast.expr, model: type) -> ast.expr | None:
    """Returns a patch with stored names; `None` if some are known only while it runs."""
    if not alias_table(model):
        return node
    if isinstance(node, ast.IfExp):
        then, otherwise = (with_stored_keys(it, model) for it in (node.body, node.orelse))
        return ast.IfExp(node.test, then, otherwise) if then and otherwise else None

    inside = layout(model)
    if not inside or not isinstance(node, ast.Dict):
        return None
    keys: list[ast.expr | None] = []
    for key in node.keys:
        if not isinstance(key, ast.Constant) or not isinstance(key.value, str):
            return None
        name, annotation = inside.field(key.value, warns=False)
        if layout(annotation):
            return None
        keys.append(ast.Constant(name))
    return ast.Dict(keys, node.values)


def renaming(patch: str, table: str) -> str:
    """Returns the text that gives stored names to the value of `patch`."""
    return f"(lambda f, t, v: f(f, t, v, 0))({_RENAME}, {table}, {patch})"


def guarded(patch: str, conditions: Mapping[str, str]) -> str:
    """Returns a patch that raises unless the conditions hold. Each has its message.

    They read the document as `_psdb_d`, and the result of the patch as `_psdb_p`.
    """
    tests = "".join(
        f"{{}}[{GUARD + said!r}] if not ({it}) else " for it, said in conditions.items()
    )
    return f"lambda _psdb_d: (lambda _psdb_p: {tests}_psdb_p)(({patch}\n)(_psdb_d))"


def skeleton(node: ast.expr, values: tuple[Any, ...]) -> Any:
    """Returns the dicts and lists that an expression makes, as far as that is known before."""
    parts: list[tuple[object, ast.expr]] = []
    match node:
        case Outside():
            return values[node.slot]
        case ast.Constant():
            return node.value
        case ast.List() | ast.Tuple():
            return [skeleton(it, values) for it in node.elts]
        case ast.Dict():
            pairs = zip(node.keys, node.values, strict=True)
            parts = [(... if key is None else skeleton(key, values), it) for key, it in pairs]
        case ast.Call(func=Outside() as callee) if values[callee.slot] is dict:
            parts = [(..., it) for it in node.args] + [
                (it.arg or ..., it.value) for it in node.keywords
            ]
        case ast.BinOp(op=ast.BitOr()):
            parts = [(..., node.left), (..., node.right)]
        case ast.IfExp():
            parts = [(..., node.body), (..., node.orelse)]

    found: dict[object, object] = {}
    for name, part in parts:
        inner = skeleton(part, values)
        if isinstance(name, str):
            found[name] = inner
        elif name is ... and isinstance(inner, Mapping):
            found.update(inner)
    return found or None
