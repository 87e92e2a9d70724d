"""Translates a Python function into the text of a PSDB lambda and the values of its parameters.

    function ─ source ─► syntax tree ─ outside ─┬─► code that collects the outside values
                                                └─► the rest ─ writer ─► text

The first two steps run once for a code object. The writer runs once for each combination of a
model and of the shapes of the outside values. Every call collects the values again. If they are
plain variables, the native module does that (`known_texts`).

Invariant: no outside value is kept, and none becomes text. The text depends only on their types,
and on the truth of those that decide an `and`, an `or` or an `if`.
"""

from __future__ import annotations

import ast
import functools
import operator
from collections.abc import Callable, Container
from types import FunctionType
from typing import Any, TypeAlias

from .._conversions import check_unconverted, read_patch
from .._errors import InvalidQuery
from .._guards import UNREAD
from .._model_checks import check_patch_alone, check_patch_names, traits
from .._names import (
    alias_table,
    layout,
    may_be_elsewhere,
    stored_path,
    unseen_values,
    with_stored_names,
)
from .._native import known_text, path_names, path_texts
from .fields import model_of, warn_of_unknown
from .parameters import sent_text
from .patch_values import known_values
from .patches import guarded, renaming, skeleton
from .refusal import Refusal
from .shapes import UNKNOWN, Row, Shape, Unknown, as_row, of_annotation
from .text import OfPath, Text, WithDefaults
from .translation import Translation, is_function
from .writer import PathWriter, Purpose, argument_shape, attribute_path

__all__ = [
    "Argument",
    "Purpose",
    "item_in",
    "keeping_defaults",
    "path_read_by",
    "read_path",
    "row_of",
    "stored_field",
    "translate",
    "translate_patch",
    "translate_step",
    "unstored",
    "with_field",
]

#: What a lambda gets: instances of a model, the results of a step, or any stored data.
Argument: TypeAlias = type | Shape | None
_Step: TypeAlias = tuple[tuple[str, dict[str, object] | None], Argument]


def translate(
    function: Callable[..., object] | str,
    model: Argument = None,
    taken: Container[str] = (),
    purpose: Purpose = "value",
    lasting: bool = False,
) -> tuple[str, dict[str, object]]:
    """Returns the text of a PSDB lambda, and the values of its parameters.

    `model` is the type of the function's argument. No parameter has a name in `taken`. `purpose`
    says what becomes of the result. `lasting` is for indexes and rules, which keep their values: it
    refuses the present time.

    Raises `InvalidQuery` if PSDB cannot compute what the function computes.
    """
    (text, parameters), _ = translate_step(function, model, taken, purpose, lasting)
    return text, parameters or {}


def translate_step(
    function: Any, model: Argument, taken: Container[str], purpose: Purpose, lasting: bool = False
) -> _Step:
    """As `translate`. Also returns what is known of the lambda's result."""
    if type(function) is not FunctionType:
        if isinstance(function, str):
            return (sent_text(function, taken) if taken else function, None), None
        function = function if is_function(function) else _as_lambda(function)
    elif not taken and (known := known_text(function, model, purpose)):
        return known.step()
    text, values = _applied(function, model, purpose, lasting)
    return text.bound(values, taken), text.result


def translate_patch(
    function: Any, model: type, taken: Container[str]
) -> tuple[str, dict[str, object], list[str] | None]:
    """As `translate`, for a patch. Refuses the names and known values that do not fit the model.

    Also returns the names that it sets, if none of its values needs a further check.
    """
    if not is_function(function):
        return *translate(function, model, taken, "patch"), None
    text, values = _applied(function, model, "patch", False)
    split = Translation.of(function).split
    check_patch_names(model, with_stored_names(skeleton(split.body, values), model))
    known = known_values(split, values, model)
    patch, parameters = text.bound(values, taken)
    if known is None:
        return patch, parameters, None

    given = check_patch_alone(model, known[0])
    if not traits(model).relates_fields:
        check_unconverted(model, given, read_patch(model, given))
    conditions = {
        it.format(f"_psdb_p[{name!r}]"): f"{model.__name__} requires {it.format(name)}"
        for name, bounds in known[1].items()
        for it in bounds
    }
    return guarded(patch, conditions) if conditions else patch, parameters, [*given, *known[1]]


def path_read_by(function: Any) -> str:
    """The path of a function that only reads attributes. That of any other is empty."""
    if not is_function(function):
        return ""
    return ".".join(attribute_path(Translation.of(function).split.body) or ())


def keeping_defaults(text: str) -> str:
    """The lambda of a unique index. One that only reads a field would lose its default."""
    if not isinstance(text, WithDefaults):
        return text
    head, body = text.split(": ", 1)
    node, has_default = ast.parse(body, mode="eval").body, False
    while isinstance(node, ast.Call | ast.Attribute | ast.Subscript):
        if isinstance(node, ast.Call):
            if getattr(node.func, "attr", None) != "get":
                return text
            has_default |= any(ast.unparse(it) != "None" for it in node.args[1:])
        node = node.func if isinstance(node, ast.Call) else node.value
    return f"{head}: [{body}][0]" if has_default and isinstance(node, ast.Name) else text


def _applied(
    function: Any, model: Argument, purpose: Purpose, lasting: bool
) -> tuple[Text, tuple[object, ...]]:
    try:
        return Translation.of(function).apply(function, model, purpose, lasting)
    except (Refusal, RecursionError) as cause:
        is_deep = isinstance(cause, RecursionError)
        reason = "the lambda or a value is nested too deeply, or has a cycle" if is_deep else cause
        code = function.__code__
        place = f"{code.co_filename}, line {code.co_firstlineno}"
        raise InvalidQuery(f"{reason} ({place})") from cause.__cause__


def read_path(
    paths: tuple[str, ...], is_dict: bool, model: Argument, taken: Container[str], purpose: Purpose
) -> _Step:
    """As `translate_step`, for the lambda that reads a path, or a dict of several."""
    if model is None and not is_dict:
        return (OfPath(path_texts(path_names(paths[0]))[1]), None), None
    for path in paths:
        warn_of_unknown(argument_shape(model), path_names(path))
    try:
        text = _path_text(paths, is_dict, model, purpose)
    except Refusal as cause:
        raise InvalidQuery(str(cause)) from None
    return text.bound((), taken), text.result


def unstored(path: str, model: Argument) -> str | None:
    """A condition that is false, or raises if a model reads a value where nothing is stored.

    It is for a join, which takes a stored path. `None` if the model reads only that.
    """
    model = model_of(argument_shape(model))
    names = path_names(stored_path(model, path, warns=False))
    if not model or not (may_be_elsewhere(model, names) or unseen_values(model, names)):
        return None
    own = "d"
    for at, name in enumerate(names):
        own = f"({own} or {{}}).get({name!r})" if at else f"{own}.get({name!r})"
    read = _path_text((path,), False, model, "value")
    is_read = "True" if read.parameters else f"({read.text})(d) is not None"
    return f"{own} is None and {is_read} and {{}}[{UNREAD + '.'.join(names)!r}]"


def with_field(row: Argument, name: str, value: Argument) -> Argument:
    """What is known of results to which a step has added a field."""
    shape = as_row(argument_shape(row))
    if shape.kind is not Row:
        if not isinstance(value, Shape) or value.kind is not Row:
            return None
        shape = Shape(Row, (UNKNOWN,))
    added = dict(zip(shape.names, shape.parts[1:], strict=True))
    added[name] = as_row(value) if isinstance(value, Shape) else UNKNOWN
    return Shape(Row, (shape.parts[0], *added.values()), names=tuple(added))


def stored_field(row: Argument, name: str) -> tuple[str, tuple[str, Argument] | None]:
    """The name under which a step stores the field `name`.

    If the field has models inside, also the lambda that gives them stored names, and its shape.
    """
    model = model_of(argument_shape(row))
    inside = layout(model)
    if not inside or not alias_table(model):
        return name, None
    stored, annotation = inside.field(name, warns=False)
    if not layout(annotation):
        return stored, None
    renamed = renaming(f"{{{name!r}: d[{stored!r}]}}", repr(alias_table(model)))
    return stored, (f"lambda d: {renamed}[{stored!r}]", of_annotation(annotation))


def row_of(model: Argument) -> Shape:
    """What is known of a document that has become a part of a result."""
    return as_row(argument_shape(model))


def item_in(items: Argument) -> Argument:
    """What is known of the elements of a list that a lambda has returned."""
    return items.parts[0] if isinstance(items, Shape) and items.kind is Unknown else None


@functools.lru_cache(maxsize=1024)
def _path_text(paths: tuple[str, ...], is_dict: bool, model: Argument, purpose: Purpose) -> Text:
    writer = PathWriter(has_types=True)
    names = list(map(path_names, paths))
    draft = writer.document_lambda(names, is_dict, argument_shape(model), purpose)
    return Text(*draft, writer, ())


def _as_lambda(function: Any) -> Callable[[Any], object]:
    if type(function) is not operator.itemgetter:
        name = getattr(function, "__name__", None)
        what = repr(name) if name else f"a value of the type {type(function).__name__}"
        raise InvalidQuery(
            f'{what} cannot be used as a lambda; write one such as lambda d: d["year"] > 1970'
        )

    keys: Any = function.__reduce__()[1]
    if len(keys) > 1:
        return lambda d: [d[key] for key in keys]
    field = keys[0]
    return lambda d: d[field]
