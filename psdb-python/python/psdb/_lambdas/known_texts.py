"""Tells the native module for which variables a text holds (`src/known_texts.rs`)."""

from __future__ import annotations

import ast
from types import CodeType
from typing import Any, NamedTuple

from .._native import note_text
from .outside import Split
from .shapes import SCALARS, key_of, name_in_psdb
from .text import Text


class _Variable(NamedTuple):
    name: str
    cell: int | None
    parameter: str | None
    expected: object


class _Known(NamedTuple):
    code: CodeType
    argument: object
    purpose: str
    text: str
    result: object
    variables: list[_Variable]


def note(
    text: Text, code: CodeType, split: Split, values: Any, argument: object, purpose: str
) -> None:
    """Notes a text, if each outside value is a variable with a scalar or a function of PSDB."""
    parameters = {slot: name for name, slot, encode in text.parameters if encode is None}
    own_names = {*code.co_varnames, *code.co_cellvars}
    variables = []
    for it in split.outside:
        name = it.expression.id if isinstance(it.expression, ast.Name) else None
        # Inside a class, Python renames a variable that begins with two underscores.
        if name is None or name in own_names or name.startswith("__") or it.has_truth:
            return

        cell = code.co_freevars.index(name) if name in code.co_freevars else None
        value = values[it.slot]
        if type(value) in SCALARS and key_of(value) is type(value) and it.slot in parameters:
            variables.append(_Variable(name, cell, parameters[it.slot], type(value)))
        elif name_in_psdb(value):
            variables.append(_Variable(name, cell, None, value))
        else:
            return

    if sum(it.parameter is not None for it in variables) == len(text.parameters):
        note_text(_Known(code, argument, purpose, text.text, text.result, variables))
