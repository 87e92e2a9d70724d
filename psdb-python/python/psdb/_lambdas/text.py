"""`Text`: turns the draft of the writer into the lambda that is sent."""

from __future__ import annotations

import ast
import keyword
import re
from collections.abc import Container

from .fields import FieldReader
from .refusal import Refusal
from .shapes import UNKNOWN, Shape
from .terms import RESERVED


class WithDefaults(str):
    """The text of a lambda whose model expects missing fields. None of them is misspelt."""

    is_path = False


class OfPath(str):
    """The text of the lambda for a path. Its `get` does not say that the field may be missing."""

    is_path = True


class Text:
    """A finished lambda: its parameters have names, and its needless brackets are removed."""

    __slots__ = ("_draft", "_renamed", "parameters", "result", "text")

    def __init__(
        self, draft: str, result: Shape, writer: FieldReader, taken: Container[str]
    ) -> None:
        self._draft = (draft, result, writer.finished())
        parameters = writer.parameters
        #: What a further step knows about its result, if anything.
        self.result = None if result == UNKNOWN else result
        self._renamed: Text | None = None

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

        self.text = (WithDefaults if writer.has_defaults else str)(ast.unparse(tree))
        self.parameters = [
            (name, parameters[mark].slot, parameters[mark].encode) for mark, name in names.items()
        ]

    def bound(
        self, values: tuple[object, ...], taken: Container[str]
    ) -> tuple[str, dict[str, object]]:
        """Returns the text, and the values of its parameters. None has a name in `taken`."""
        text = self._without(taken) if taken else self
        parameters = {}
        for name, index, encode in text.parameters:
            value = None if index is None else values[index]
            parameters[name] = value if encode is None else encode(value)
        return text.text, parameters

    def _without(self, taken: Container[str]) -> Text:
        """Returns the same lambda with no parameter whose name is in `taken`."""
        for text in (self, self._renamed):
            if text and not any(name in taken for name, _, _ in text.parameters):
                return text
        renamed = self._renamed = Text(*self._draft, taken)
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
