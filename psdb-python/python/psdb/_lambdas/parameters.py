"""Keeps the caller's `parameters` from hiding a built-in name in a translated lambda.

All lambdas of a request share them. So one that has such a name gets another, also in the texts.
"""

from collections.abc import Container, Mapping
from typing import TypeVar, cast

from .._native import renamed_text
from .terms import RESERVED

P = TypeVar("P")


def _sent_name(name: str, names: Container[str]) -> str:
    """No parameter of a translated lambda ends with an underscore, so the new name is free."""
    sent = name
    while name in RESERVED and sent in names:
        sent += "_"
    return sent


def sent_parameters(parameters: P) -> P:
    """The parameters of a request, with the names that `sent_text` uses."""
    if not isinstance(parameters, Mapping) or RESERVED.isdisjoint(parameters):
        return parameters
    return cast("P", {_sent_name(name, parameters): it for name, it in parameters.items()})


def sent_text(text: str, names: Container[str]) -> str:
    """A lambda that the caller has written as a text. `names` are those of its parameters."""
    if isinstance(names, Mapping):
        for name in RESERVED.intersection(names):
            text = renamed_text(text, name, _sent_name(name, names))
    return text
