"""Translates calls of PSDB's functions and methods: the form of each argument, and the result.

A function that is not named here takes live values, and returns no time. PSDB itself refuses the
functions and methods that it does not have.
"""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Iterator
from datetime import timedelta
from typing import NamedTuple

from .._models import is_model
from .._values import Real
from .comparisons import check_comparable
from .refusal import Refusal
from .shapes import (
    COLLECTIONS,
    COMPUTED,
    DURATION,
    GROUPS,
    MOMENT,
    MOMENTS,
    NONE,
    STR,
    UNKNOWN,
    Named,
    Shape,
    Unknown,
    as_indexed,
    has_spelled,
    is_decimal,
    is_enum,
    item_of,
    join,
)
from .terms import (
    Term,
    as_text,
    beside,
    check_order,
    check_zone,
    hashable,
    live,
    moment,
    returned,
    stored,
    truth,
    unified,
)

_TIME_METHODS = """date weekday isoweekday isocalendar toordinal isoformat strftime timestamp
    astimezone utcoffset""".split()
_SET_METHODS = "union intersection difference symmetric_difference".split()
_SET_TESTS = "issubset issuperset isdisjoint".split()
# The results of functions and methods, where more is known than that they have no time.
_RESULTS = {
    **dict.fromkeys(["len", "int", "floor", "ceil", "trunc"], Shape(int)),
    **dict.fromkeys(["timedelta", "relativedelta", "utcoffset"], DURATION),
    **dict.fromkeys(["partition", "groups", "isocalendar"], Shape(tuple, (COMPUTED,), False)),
    "float": Shape(float),
    "group": GROUPS,
    "findall": Shape(list, (GROUPS,)),
}
_SEARCH_RESULTS = {
    "matches": Shape(bool),
    "spans": Shape(list, (Shape(list, (Shape(int),)),)),
    "words": Shape(list, (STR,)),
}
_LOCAL_TIME = "uses the local time zone in Python, and UTC in PSDB; pass a zone, such as UTC"


class Function(NamedTuple):
    """An argument that is a lambda. It is translated when the shapes of its arguments are known."""

    translate: Callable[[list[Shape]], tuple[str, Term]]


class Spread(NamedTuple):
    """An argument after `*`."""

    term: Term


Argument = Term | Function | Spread


def iterated(term: Term) -> tuple[str, Shape]:
    """Returns the text to iterate over a value, and the shape of its items."""
    text = term.text if term.shape.kind in (*COLLECTIONS, dict) else live(term).text
    return text, item_of(term.shape)


def as_term(argument: Argument) -> Term:
    """Returns an argument of which nothing more is known."""
    if isinstance(argument, Function):
        head, body = argument.translate([])
        return Term(f"({head}: {returned(body).text})", COMPUTED)
    if isinstance(argument, Spread):
        text, item = iterated(argument.term)
        converted = live(Term("x", item)).text
        return Term(f"*{text}" if converted == "x" else f"*[{converted} for x in {text}]", UNKNOWN)
    return argument


def call(
    function: str,
    given: list[Argument],
    named: dict[str, Argument],
    convert: Callable[[Term], Term] = live,
) -> str:
    """Returns the text of a call whose arguments all get one conversion."""
    texts = [convert(as_term(it)).text for it in given]
    texts += [f"{name}={convert(as_term(it)).text}" for name, it in named.items()]
    return f"{function}({', '.join(texts)})"


def call_function(name: str, given: list[Argument], named: dict[str, Argument]) -> Term:
    """Translates a call of what PSDB knows as `name`."""
    name = re.sub(r"^datetime\.(?=(datetime|date|timedelta|timezone)\b)", "", name)
    owner, _, member = name.partition(".")
    terms = [it for it in given if isinstance(it, Term)]
    is_simple = bool(given) and len(terms) == len(given)

    if owner in ("datetime", "date"):
        if member == "fromtimestamp" and len(given) + len(named) < 2:
            raise Refusal(f"{name} {_LOCAL_TIME}, to datetime.fromtimestamp")
        if member in ("fromisoformat", "strptime") and terms and terms[0].shape.kind in MOMENTS:
            raise Refusal(f"{name} takes a text, and this is a time already")
        if member in _TIME_METHODS and terms:
            return call_method(terms[0], member, given[1:], named)
        return Term(call(name, given, named), MOMENT)
    if owner == "search":
        return Term(call(name, given, named, _searched), _SEARCH_RESULTS.get(member, Shape(float)))
    if owner == "re" and terms and terms[0].shape.kind is re.Pattern:
        return call_method(terms[0], member, given[1:], named)

    if name in ("map", "filter") and len(given) > 1:
        sources = [iterated(as_term(it)) for it in given[1:]]
        convert = truth if name == "filter" else _unchanged
        function, result = _applied(given[0], [item for _, item in sources], convert)
        text = f"{name}({function}, {', '.join(text for text, _ in sources)})"
        return Term(text, _iterator(result if name == "map" else sources[0][1]))
    if is_simple and (term := _of_collection(name, terms, named) or _of_value(name, terms, named)):
        return term

    if name == "dict":
        return Term(call(name, given, named, returned), UNKNOWN)
    if name in ("min", "max", "zip"):
        shape = _iterator(Shape(tuple, (UNKNOWN,), False)) if name == "zip" else UNKNOWN
        return Term(call(name, given, named, stored), shape)
    return Term(call(name, given, named), _RESULTS.get(member or name, COMPUTED))


def call_method(owner: Term, name: str, given: list[Argument], named: dict[str, Argument]) -> Term:
    """Translates a call of a method."""
    shape = owner.shape
    if shape.kind is re.Pattern:
        return _of_pattern(owner, name, given, named)

    # Only a time has these methods, and only its `replace` takes names.
    is_of_time = name in _TIME_METHODS or (name == "replace" and bool(named) and not given)
    if shape.kind in MOMENTS or (shape.kind is Unknown and is_of_time):
        zones = [as_term(it).shape for it in (*given, *named.values())]
        if name == "astimezone" and zones in ([], [NONE]):
            raise Refusal(f"astimezone() {_LOCAL_TIME}")
        if name not in ("astimezone", "timestamp"):
            check_zone(owner)
        elif owner.shape.detail not in ("utc", "fixed", "named") and (
            time.timezone or time.daylight
        ):
            owner = _with_zone(owner)
        if not is_of_time and name != "replace":
            raise Refusal(f"PSDB has no method {name!r} of a time")
        result = MOMENT if name in ("date", "replace", "astimezone") else _RESULTS.get(name)
        return Term(call(f"{moment(owner).text}.{name}", given, named), result or COMPUTED)

    if name in ("keys", "values", "items"):
        key, value = shape.parts if shape.kind is dict else (STR, UNKNOWN)
        item = {"keys": key, "values": value, "items": Shape(tuple, (key, value), False)}[name]
        return Term(call(f"{owner.text}.{name}", given, named), _iterator(item))
    if name in ("index", "count") and shape.kind in (list, tuple, Unknown) and given:
        check_comparable(as_term(given[0]).shape, item_of(shape))
        wanted = beside(as_term(given[0]), item_of(shape))
        owner, given = beside(owner, Shape(list, (wanted.shape,))), [wanted, *given[1:]]
        return Term(call(f"{stored(owner).text}.{name}", given, named, stored), Shape(int))
    if name in (*_SET_METHODS, *_SET_TESTS):
        others = [_as_set(as_term(it)) if isinstance(it, Term) else it for it in given]
        items = [item_of(as_term(it).shape) for it in (owner, *others)]
        for item in items[1:]:
            check_comparable(items[0], item)
        result = Shape(set, (join(items),), False) if name in _SET_METHODS else Shape(bool)
        return Term(call(f"{live(owner).text}.{name}", others, named), result)

    if name == "join" and len(given) == 1 and isinstance(given[0], Term):
        text, item = iterated(given[0])
        if item.kind in MOMENTS:
            raise Refusal("join takes strings; convert the times with isoformat() or str()")
        live(Term("x", item))
        return Term(f"{live(owner).text}.join({text})", STR)
    convert = as_text if name == "format" else live
    return Term(
        call(f"{live(owner).text}.{name}", given, named, convert), _RESULTS.get(name, COMPUTED)
    )


def _of_collection(name: str, terms: list[Term], named: dict[str, Argument]) -> Term | None:
    """A call of a function that iterates over its first argument, or None for another one."""
    if name in ("min", "max") and len(terms) > 1:
        known = next((it.shape for it in terms if it.shape.kind is Real.TIME), UNKNOWN)
        choices, item = unified(beside(it, known) for it in terms)
        for choice in choices[1:]:
            check_comparable(choices[0].shape, choice.shape)
        return Term(_ordering(name, [it.text for it in choices], item, named), item)
    if name == "zip":
        sources = [iterated(it) for it in terms]
        row = Shape(tuple, tuple(item for _, item in sources), False)
        arguments: list[Argument] = [Term(text, COMPUTED) for text, _ in sources]
        return Term(call(name, arguments, named), _iterator(row))
    if name == "set" and len(terms) == 1:
        return _as_set(terms[0])
    if name not in "min max sorted list tuple reversed enumerate sum any all".split():
        return None

    text, item = iterated(terms[0])
    if name in ("min", "max", "sorted"):
        result = Shape(list, (item,)) if name == "sorted" else item
        if isinstance(default := named.get("default"), Term):
            source = Term(text, Shape(list, (item,)))
            if not (item.is_stored and default.shape.is_stored) and default.shape != NONE:
                source, default = stored(source), stored(default)
            text, item = source.text, item_of(source.shape)
            named, result = {**named, "default": default}, join([item, default.shape])
        return Term(_ordering(name, [text, *(it.text for it in terms[1:])], item, named), result)

    if name == "sum":
        live(Term("x", item))
    if name in ("any", "all") and (test := truth(Term("x", item)).text) != "x":
        text = f"[{test} for x in {text}]"
    results = {
        "list": Shape(list, (item,)),
        "tuple": Shape(tuple, (item,), False),
        "reversed": _iterator(item),
        "enumerate": _iterator(Shape(tuple, (Shape(int), item), False)),
        "sum": item if item.kind in (timedelta, list, Unknown) else COMPUTED,
    }
    return Term(
        call(name, [Term(text, COMPUTED), *terms[1:]], named), results.get(name, Shape(bool))
    )


def _of_value(name: str, terms: list[Term], named: dict[str, Argument]) -> Term | None:
    """A call of a function that takes more than live values, or None for another one."""
    first, shape = terms[0], terms[0].shape
    if name == "isinstance" and len(terms) == 2:
        kinds = terms[1].shape.detail if terms[1].shape.kind is Named else ""
        if shape.kind is Unknown and re.search(r"\b(date|datetime|set|tuple)\b", kinds):
            if not (re.search(r"\blist\b", kinds) and "date" not in kinds):
                raise Refusal(
                    "a stored time is a str, and a stored set or tuple is a list; test for "
                    "these types, or use a model"
                )
        return Term(
            f"isinstance({live(first, keeps_none=True).text}, {terms[1].text})", Shape(bool)
        )
    if len(terms) > 1 or named:
        return None

    if name == "str":
        return Term(f"str({as_text(first).text})", STR)
    if name == "bool":
        return Term(f"bool({truth(first).text})", Shape(bool))
    if name == "len" and shape.kind in COLLECTIONS:
        return Term(f"len({first.text})", Shape(int))
    if name in ("int", "float") and is_decimal(shape):
        return Term(f"{name}({first.text})", Shape(int if name == "int" else float))
    if name == "abs" and (shape.kind is timedelta or is_decimal(shape)):
        return Term(f"abs({first.text})", shape)
    if name == "type":
        if is_enum(shape):
            raise Refusal(f"PSDB does not have the type {shape.kind.__name__}")
        return Term(f"type({live(first, keeps_none=True).text})", COMPUTED)
    if name == "dict" and is_model(shape.kind):
        return Term(f"dict({first.text})", UNKNOWN)
    return None


def _ordering(name: str, texts: list[str], item: Shape, named: dict[str, Argument]) -> str:
    if "key" not in named and has_spelled(item):
        named = {**named, "key": Term("None", NONE)}
    key, order = _applied(named["key"], [item], _ordered) if "key" in named else ("None", item)
    check_order(order)
    options = {**named, "key": Term(key, COMPUTED)} if "key" in named else named
    return call(name, [Term(text, COMPUTED) for text in texts], options, _unchanged)


def _ordered(term: Term) -> Term:
    if term.shape.kind is set or (term.shape.is_spelled and term.shape.kind is not Unknown):
        return live(term)
    return stored(term) if has_spelled(term.shape) else term


def _with_zone(term: Term) -> Term:
    """Returns a time, which raises if it has no zone. Python would take that of this machine."""
    advice = "'a time without a zone is in the local zone of Python; give it one with replace()'"
    return Term(f"(lambda t: t if t.tzinfo else {{0: 0}}[{advice}])({moment(term).text})", MOMENT)


def _applied(
    function: Argument, items: list[Shape], convert: Callable[[Term], Term]
) -> tuple[str, Shape]:
    """Returns the text of a function that is called with these items, and its result's shape."""
    if isinstance(function, Function):
        head, body = function.translate(items)
    elif isinstance(function, Term) and function.shape.kind is Named:
        arguments: list[Argument] = [Term(f"x{at}", item) for at, item in enumerate(items)]
        head = f"lambda {', '.join(f'x{at}' for at in range(len(items)))}"
        body = call_function(function.shape.detail, arguments, {})
    elif as_term(function).shape == NONE:
        head, body = "lambda x", Term("x", items[0])
    else:
        return as_term(function).text, UNKNOWN
    body = convert(body)
    return f"({head}: {body.text})", body.shape


def _as_set(term: Term) -> Term:
    if term.shape.kind is set:
        return live(term)
    text, shape = iterated(term)
    item = hashable(Term("x", shape))
    made = f"set({text})" if item.text == "x" else f"{{{item.text} for x in {text}}}"
    return Term(made, Shape(set, (item.shape,), False), source=text)


def _of_pattern(owner: Term, name: str, given: list[Argument], named: dict[str, Argument]) -> Term:
    """A method of a compiled pattern is the function of `re` with the pattern's text and flags."""
    assert owner.encoded, "a pattern is always an outside value"
    if len(given) + len(named) > (3 if name == "sub" else 1):
        raise Refusal("PSDB has no pos and endpos of a pattern; search in a slice of the text")
    pattern = Term(owner.encoded(_pattern_text), STR)
    flags = Term(owner.encoded(_pattern_flags), Shape(int))
    return Term(
        call(f"re.{name}", [pattern, *given], {**named, "flags": flags}),
        _RESULTS.get(name, COMPUTED),
    )


def _searched(term: Term) -> Term:
    """Returns a value as an index has it, also one of a model."""
    return returned(Term(term.text, as_indexed(term.shape), elements=term.elements))


def _pattern_text(pattern: re.Pattern[str]) -> str:
    return pattern.pattern


def _pattern_flags(pattern: re.Pattern[str]) -> int:
    return pattern.flags & ~re.UNICODE.value


def _iterator(item: Shape) -> Shape:
    return Shape(Iterator, (item,), False)


def _unchanged(term: Term) -> Term:
    return term
