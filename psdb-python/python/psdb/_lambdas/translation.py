"""What is cached for one code object: how to collect its outside values, and its texts.

A function of the user that a lambda calls has a translation too. Its outside values follow those of
the lambda, and the writer puts its expression in place of the call.
"""

from __future__ import annotations

from collections.abc import Sequence
from types import FunctionType, MethodType
from typing import Any

from . import known_texts, outside, source
from .outside import Checks, Outside, Signature
from .refusal import Refusal, foreign_call
from .shapes import Helper, Helpers, Raised, Row, Shape, is_own_method, key_of, name_in_psdb
from .text import Text
from .writer import Purpose, Writer

_MAX_TEXTS = 64
_MAX_TRANSLATIONS = 4096
# How many functions of the user may be inside each other.
_MAX_DEPTH = 12
_PLAIN = frozenset({type(None), bool, int, float, str, dict, set, frozenset, type(len)})
_ONE_ARGUMENT = Signature()

# By the id of the code object, which the translation keeps alive, and by any unusual kind of call.
_translations: dict[object, Translation] = {}


class Translation:
    """The translation of all functions that have one code object, for one way to call them."""

    __slots__ = ("_callees", "_code", "_collector", "_has_keywords", "_texts", "split")

    def __init__(self, function: FunctionType, is_method: bool, signature: Signature) -> None:
        self._code = function.__code__
        self._texts: dict[tuple[object, ...], Text] = {}
        self.split = outside.split(source.find(function), is_method, signature)
        self._has_keywords = self.split.has_keywords
        self._collector = outside.collector(self.split, self._code)
        self._callees = [it for it in self.split.outside if it.signature]

    @staticmethod
    def of(function: Any, signature: Signature = _ONE_ARGUMENT) -> Translation:
        """Returns the translation of a function or a bound method."""
        is_usual = type(function) is FunctionType and signature is _ONE_ARGUMENT
        key = (
            id(function.__code__)
            if is_usual
            else (id(function.__code__), type(function), signature)
        )
        translation = _translations.get(key)
        if translation is None:
            is_method = type(function) is MethodType
            function = function.__func__ if is_method else function
            if len(_translations) >= _MAX_TRANSLATIONS:
                _translations.clear()
            translation = _translations[key] = Translation(function, is_method, signature)
        return translation

    def apply(
        self, function: Any, argument: type | Shape | None, purpose: Purpose, lasting: bool
    ) -> tuple[Text, tuple[object, ...]]:
        """Returns the text for the outside values that `function` sees now, and these values."""
        checks = _LASTING_CHECKS if lasting else _CHECKS
        values: Any = self._collect(function, checks, (None,)) if self.split.outside else ()
        if self._callees:
            values = tuple(self._with_helpers([*values], 0, checks, 0))

        shapes = key_of(values[0]) if len(values) == 1 else tuple(map(key_of, values))
        key = (argument, purpose, shapes)
        text = self._texts.get(key)
        if text is None:
            text = self._write(argument, purpose, values)
            if len(self._texts) >= _MAX_TEXTS:
                self._texts.clear()
            self._texts[key] = text
            if type(function) is FunctionType:
                known_texts.note(text, self._code, self.split, values, argument, purpose)
        return text, values

    def _collect(
        self, function: Any, checks: Checks, given: Sequence[Any], named: Any = None
    ) -> Any:
        """Returns the outside values for a call with these arguments."""
        if type(function) is MethodType:
            given, function = (function.__self__, *given), function.__func__
        collect = FunctionType(
            self._collector, function.__globals__, None, function.__defaults__, function.__closure__
        )
        if self._has_keywords:
            collect.__kwdefaults__ = function.__kwdefaults__
        if len(given) == 1 and not named:
            return collect(checks, given[0])
        return collect(checks, *given, **(named or {}))

    def _with_helpers(
        self, values: list[Any], offset: int, checks: Checks, depth: int
    ) -> list[Any]:
        """Replaces the user's functions among its values, which begin at `offset`."""
        for it in self._callees:
            value = values[offset + it.slot]
            if type(value) in _PLAIN:
                continue
            try:
                if function := _function_in(value, it.method):
                    values[offset + it.slot] = _helper(function, it, values, checks, depth)
                elif _are_functions(value) and not it.method:
                    helpers = (_helper(each, it, values, checks, depth) for each in value)
                    values[offset + it.slot] = Helpers(helpers)
            except Refusal as refusal:
                values[offset + it.slot] = Raised(refusal)
        return values

    def _write(self, argument: type | Shape | None, purpose: Purpose, values: Any) -> Text:
        writer = Writer(self.split, values)
        try:
            return Text(*writer.document_lambda(argument, purpose), writer, ())
        except Refusal:
            if not isinstance(argument, Shape) or argument.kind is not Row:
                raise
        # The results of a step are dicts, whose fields may also be used as they are stored.
        writer = Writer(self.split, values, has_types=False)
        return Text(*writer.document_lambda(argument, purpose), writer, ())


def is_function(value: object) -> bool:
    """Whether a value is a function or a bound method that is written in Python."""
    inner = value.__func__ if type(value) is MethodType else value
    return type(inner) is FunctionType


def _function_in(value: Any, method: str | None) -> object:
    """The function of the user that a value is, or that is its method."""
    if name_in_psdb(value):
        return None
    function = getattr(value, method, None) if method else value
    is_known = type(function) is MethodType and method and hasattr(type(value), method)
    if is_known and not is_own_method(type(value), str(method)):
        return None
    return function if is_function(function) else None


def _are_functions(value: object) -> bool:
    return type(value) in (list, tuple) and bool(value) and all(map(is_function, value))  # type: ignore[call-overload]


def _helper(function: Any, call: Outside, values: list[Any], checks: Checks, depth: int) -> Helper:
    """Translates a function that the lambda calls, and appends its outside values."""
    signature = call.signature or _ONE_ARGUMENT
    name = f"{call.label}.{call.method}" if call.method else call.label
    try:
        if depth == _MAX_DEPTH or len(values) > 10_000:
            raise Refusal("it calls itself, or too many other functions")
        translation = Translation.of(function, signature)
        given = [None] * signature.positional
        own = translation._collect(function, checks, given, dict.fromkeys(signature.keywords))
    except (Refusal, TypeError) as cause:
        raise foreign_call(name, cause) from None
    offset = len(values)
    values += own
    translation._with_helpers(values, offset, checks, depth + 1)
    return Helper(translation, offset)


def _checked(checks: Checks, function: Any, name: str) -> object:
    """Returns a function of the user for a call that does not depend on the document."""
    if not is_function(function):
        raise foreign_call(name)
    try:
        translation = Translation.of(function, Signature(0))
    except Refusal as cause:
        raise foreign_call(name, cause) from None

    def call(*given: Any, **named: Any) -> object:
        for value in translation._collect(function, checks, given, named):
            if isinstance(value, Raised) and isinstance(value.error, Refusal | RecursionError):
                raise value.error
        return function(*given, **named)

    return call


_CHECKS = Checks(True, _checked)
_LASTING_CHECKS = Checks(False, _checked)
