"""Translates a Python function into the text of a PSDB lambda and the values of its parameters.

    function ─ source ─► syntax tree ─ outside ─┬─► code that collects the outside values
                                                └─► the rest ─ writer ─► text

The first two steps run once for a code object. The writer runs once for each combination of a
model and of the shapes of the outside values. Every call collects the values again.

Invariant: no outside value is kept, and none becomes text. The text depends only on their types,
and on the truth of those that decide an `and`, an `or` or an `if`.
"""

from __future__ import annotations

import operator
from collections.abc import Callable, Container
from types import FunctionType, MethodType
from typing import Any

from .._errors import InvalidQuery
from .translation import Translation
from .writer import Purpose

_MAX_TRANSLATIONS = 4096

# By the id of the code object, which the translation keeps alive. It is negative for a method.
_translations: dict[int, Translation] = {}


def translate(
    function: Callable[..., object] | str,
    model: type | None = None,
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
    owner: tuple[object, ...] = ()
    if type(function) is FunctionType:
        key = id(function.__code__)
    elif isinstance(function, str):
        return function, {}
    elif isinstance(function, MethodType) and isinstance(function.__func__, FunctionType):
        owner, function = (function.__self__,), function.__func__
        key = -id(function.__code__)
    else:
        return translate(_as_lambda(function), model, taken, purpose, lasting)

    translation = _translations.get(key)
    if translation is None:
        if len(_translations) >= _MAX_TRANSLATIONS:
            _translations.clear()
        translation = _translations[key] = Translation(function, is_method=bool(owner))
    return translation.apply(function, owner, model, taken, purpose, lasting)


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
