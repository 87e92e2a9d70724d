"""What is cached for one code object: how to collect its outside values, and its texts."""

from __future__ import annotations

import ast
import keyword
import re
from collections.abc import Container
from types import FunctionType

from .._errors import InvalidQuery
from . import outside, source
from .refusal import Refusal
from .shapes import key_of
from .terms import RESERVED, Parameter
from .writer import Purpose, Writer

_MAX_TEXTS = 64


class Translation:
    """The translation of all functions that have one code object."""

    __slots__ = ("_code", "_collector", "_split", "_texts")

    def __init__(self, function: FunctionType, is_method: bool) -> None:
        self._code = function.__code__
        self._texts: dict[tuple[object, ...], _Text] = {}
        try:
            self._split = outside.split(source.find(function), is_method)
            self._collector = outside.collector(self._split, self._code)
        except (Refusal, RecursionError) as cause:
            raise self._error(cause) from None

    def apply(
        self,
        function: FunctionType,
        owner: tuple[object, ...],
        model: type | None,
        taken: Container[str],
        purpose: Purpose,
        lasting: bool,
    ) -> tuple[str, dict[str, object]]:
        """Returns the text and the parameters for the values that `function` sees now."""
        collect = FunctionType(
            self._collector, function.__globals__, None, function.__defaults__, function.__closure__
        )
        if self._split.has_keywords:
            collect.__kwdefaults__ = function.__kwdefaults__
        checks = outside.LASTING_CHECKS if lasting else outside.CHECKS
        values = collect(owner[0], checks) if owner else collect(checks)

        try:
            shapes = key_of(values[0]) if len(values) == 1 else tuple(map(key_of, values))
            key = (model, purpose, shapes)
            text = self._texts.get(key) or self._write(key, values)
        except (Refusal, RecursionError) as cause:
            raise self._error(cause) from cause.__cause__
        if taken:
            text = text.without(taken)

        parameters = {}
        for name, index, encode in text.parameters:
            value = None if index is None else values[index]
            parameters[name] = value if encode is None else encode(value)
        return text.text, parameters

    def _write(self, key: tuple[type | None, Purpose, object], values: tuple[object, ...]) -> _Text:
        writer = Writer(self._split, values)
        text = _Text(writer.document_lambda(*key[:2]), writer.parameters, ())
        if len(self._texts) >= _MAX_TEXTS:
            self._texts.clear()
        self._texts[key] = text
        return text

    def _error(self, cause: Exception) -> InvalidQuery:
        is_deep = isinstance(cause, RecursionError)
        reason = "the lambda or a value is nested too deeply, or has a cycle" if is_deep else cause
        code = self._code
        return InvalidQuery(f"{reason} ({code.co_filename}, line {code.co_firstlineno})")


class _Text:
    """A finished lambda: its parameters have names, and its needless brackets are removed."""

    __slots__ = ("_draft", "_renamed", "parameters", "text")

    def __init__(self, draft: str, parameters: dict[str, Parameter], taken: Container[str]) -> None:
        self._draft = (draft, parameters)
        self._renamed: _Text | None = None

        try:
            tree = ast.parse(draft, mode="eval")
        except SyntaxError as error:
            raise Refusal(f"the lambda cannot be translated: {error.msg}") from None
        nodes = [node for node in ast.walk(tree) if isinstance(node, ast.Name)]
        used = {node.id for node in nodes} | RESERVED
        used |= {node.arg for node in ast.walk(tree) if isinstance(node, ast.arg)}

        # PSDB refuses a parameter that the text does not use.
        names: dict[str, str] = {}
        for node in nodes:
            if node.id in parameters:
                if node.id not in names:
                    names[node.id] = _free_name(parameters[node.id].label, used, taken)
                    used.add(names[node.id])
                node.id = names[node.id]

        self.text = ast.unparse(tree)
        self.parameters = [
            (name, parameters[mark].slot, parameters[mark].encode) for mark, name in names.items()
        ]

    def without(self, taken: Container[str]) -> _Text:
        """Returns the same lambda with no parameter whose name is in `taken`."""
        for text in (self, self._renamed):
            if text and not any(name in taken for name, _, _ in text.parameters):
                return text
        renamed = self._renamed = _Text(*self._draft, taken)
        return renamed


def _free_name(label: str, used: Container[str], taken: Container[str]) -> str:
    """A name that reminds of the expression `label`, for plans and messages."""
    is_path = re.fullmatch(r"[A-Za-z0-9_.]{1,40}", label)
    stem = label.replace(".", "_").strip("_") if is_path else "value"
    if not stem.isidentifier() or keyword.iskeyword(stem):
        stem = "value"

    name, number = stem, 1
    while name in used or name in taken:
        number += 1
        name = f"{stem}_{number}"
    return name
