"""Separates what a lambda computes without its document, and lets Python compute it.

    lambda f: f["at"] > self.start + timedelta(days=n) and len(f["tags"]) > 1
                        └───────── slot 0 ───────────┘     └┬┘
                                                          slot 1

Each largest expression that has names, but no variable of the lambda, is an outside value. The
collector is code that sees the function's globals, closure and defaults, and returns these values.
An exception becomes a value too, because Python may never reach that expression.

Invariant: the collector calls only functions whose result is the same for every document. One of
the user counts as such if PSDB could translate it.
"""

from __future__ import annotations

import ast
import builtins
import copy
import re
from collections.abc import Callable, Iterator, Mapping
from datetime import date, datetime, time, timedelta, tzinfo
from enum import Enum
from types import CodeType
from typing import Any, NamedTuple

from .._values import is_a, is_array
from .refusal import Refusal
from .shapes import FALSE, TRUE, Raised, name_in_psdb
from .source import Function, compile_inside

Comprehension = ast.ListComp | ast.SetComp | ast.DictComp | ast.GeneratorExp

_CHECKS = "_psdb_checks"
_PURE_BUILTINS = "ascii bin chr divmod format getattr hasattr hex oct ord pow repr".split()
_PURE = (*(getattr(builtins, name) for name in _PURE_BUILTINS), re.compile, re.escape, time)
_IMMUTABLE = (str, int, float, tuple, datetime, date, time, timedelta, tzinfo, re.Pattern, re.Match)
_IMMUTABLE_ELSEWHERE = (("decimal", "Decimal"), ("uuid", "UUID"), ("zoneinfo", "ZoneInfo"))
_READING_METHODS = {*dir(frozenset), "get", "keys", "values", "items", "index", "count"}


class Signature(NamedTuple):
    """Which arguments of a call depend on the document."""

    positional: int = 1
    keywords: tuple[str, ...] = ()


class Outside(ast.expr):
    """Stands for an outside value in the tree of a lambda."""

    #: Its position among the collected values.
    slot: int
    #: Whether the next position has its truth.
    has_truth: bool
    expression: ast.expr
    label: str
    #: How it is called, if it may be a function. Where it is only passed on, with one argument.
    signature: Signature | None = None
    #: The name of its method that is called.
    method: str | None = None


class Split(NamedTuple):
    """A function whose outside values are separated."""

    arguments: ast.arguments
    #: The arguments that depend on the document, in the order of the signature.
    variables: list[str]
    body: ast.expr
    outside: list[Outside]
    #: All names in the function.
    names: set[str]
    has_keywords: bool


def split(function: Function, is_method: bool, signature: Signature) -> Split:
    """Separates the outside values of a function that is called with these arguments."""
    arguments = function.args
    positional = [it.arg for it in (arguments.posonlyargs + arguments.args)[is_method:]]
    variables = [*positional[: signature.positional], *signature.keywords]
    keywords = zip(arguments.kwonlyargs, arguments.kw_defaults, strict=True)
    required = positional[: max(len(positional) - len(arguments.defaults), 0)]
    required += [it.arg for it, default in keywords if default is None]
    fits = len(positional) >= signature.positional and (
        not variables or {*required} <= {*variables}
    )
    if not fits or arguments.vararg or arguments.kwarg:
        takes = "one argument, the document" if signature == Signature() else "these arguments"
        raise Refusal(
            f"the function must take {takes}; further ones need defaults, and *args and **kwargs "
            "cannot be used"
        )

    body = _result(function)
    for node in ast.walk(body):
        if isinstance(node, ast.NamedExpr | ast.Yield | ast.YieldFrom | ast.Await):
            raise Refusal(f"a lambda cannot have :=, yield or await: {label(node)}")
    names = {node.id for node in ast.walk(body) if isinstance(node, ast.Name)}

    found: list[Outside] = []
    body = _separate(body, {*variables}, found)
    return Split(arguments, variables, body, found, names, bool(arguments.kwonlyargs))


def collector(function: Split, code: CodeType) -> CodeType:
    """Compiles the collector. It takes `Checks`, and then the function's arguments."""
    # It has to name all free variables, to fit the function's closure.
    lines = ["def _psdb_collect():", f" if False: [{', '.join(code.co_freevars)}]"]
    slots: list[str] = []
    for it in function.outside:
        own = [f"_psdb_{it.slot + n}" for n in range(1 + it.has_truth)]
        lines += [" try:", f"  {own[0]} = ..."]
        if it.has_truth:
            lines.append(f"  {own[1]} = {_CHECKS}.true if {own[0]} else {_CHECKS}.false")
        lines.append(f" except {_CHECKS}.error as _psdb_error:")
        lines.append(f"  {' = '.join(own)} = {_CHECKS}.raised(_psdb_error)")
        slots += own
    lines.append(f" return ({''.join(f'{slot}, ' for slot in slots)})")

    node: Any = ast.parse("\n".join(lines)).body[0]
    for statement, it in zip(node.body[1:-1], function.outside, strict=True):
        statement.body[0].value = _checked(it.expression)
    node.args = copy.deepcopy(function.arguments)
    node.args.posonlyargs.insert(0, ast.arg(_CHECKS))
    for part in ast.walk(node):
        if hasattr(part, "lineno"):
            line = code.co_firstlineno
            vars(part).update(lineno=line, end_lineno=line, col_offset=0, end_col_offset=0)
    return compile_inside(node, code)


def label(node: ast.AST) -> str:
    """The source of an expression, for a message."""

    class Restore(ast.NodeTransformer):
        def visit_Outside(self, node: Outside) -> ast.expr:
            return node.expression

    return ast.unparse(Restore().visit(copy.deepcopy(node)))[:120]


class Checks:
    """What a collector calls. It cannot import anything, because its globals are the user's."""

    error = Exception
    raised = Raised
    true = TRUE
    false = FALSE

    def __init__(self, allows_clock: bool, checked: Callable[[Checks, Any, str], object]) -> None:
        self._allows_clock = allows_clock
        self._checked = checked

    def callee(self, function: object, name: str) -> object:
        """Returns a function that may be called once for all documents."""
        if not _is_pure(function):
            return self._checked(self, function, name)
        is_clock = getattr(function, "__name__", "") in ("now", "utcnow", "today")
        if is_clock and not self._allows_clock:
            raise Refusal(
                f"an index or a rule cannot call {name!r}, because it would keep the time of its "
                "creation; compare with the present time in the query"
            )
        return function

    def operand(self, value: object, name: str) -> object:
        """Returns a value that may be passed to a function, or iterated."""
        if isinstance(value, Iterator):
            raise Refusal(f"{name!r} is an iterator, which can be read once; make it a list first")
        return (
            self.callee(value, name) if callable(value) and not isinstance(value, type) else value
        )

    def result(self, value: object) -> object:
        """Returns the result of a call. Python would make a new iterator for each document."""
        return list(value) if isinstance(value, Iterator) else value


def _result(function: Function) -> ast.expr:
    if isinstance(function, ast.Lambda):
        return function.body
    match function.body[ast.get_docstring(function) is not None :]:
        case [ast.Return(value=ast.expr() as value)]:
            return value
    raise Refusal(
        f"the function {function.name!r} must consist of one return with a value; compute other "
        "values before the query"
    )


def _parts(node: ast.AST) -> Iterator[tuple[ast.AST, set[str]]]:
    """The parts of an expression, each with the variables that the expression adds for it."""
    if isinstance(node, ast.Lambda):
        yield node.args, set()
        given = node.args
        arguments = [*given.posonlyargs, *given.args, *given.kwonlyargs, given.vararg, given.kwarg]
        yield node.body, {it.arg for it in arguments if it}
    elif isinstance(node, Comprehension):
        targets = (it for clause in node.generators for it in ast.walk(clause.target))
        names = {it.id for it in targets if isinstance(it, ast.Name)}
        for index, clause in enumerate(node.generators):
            # Only the first source is outside of the new scope.
            yield clause.iter, names if index else set()
            yield from ((condition, names) for condition in clause.ifs)
        results = [node.key, node.value] if isinstance(node, ast.DictComp) else [node.elt]
        yield from ((result, names) for result in results)
    else:
        yield from ((child, set()) for child in ast.iter_child_nodes(node))


def _free_names(node: ast.AST) -> set[str]:
    if isinstance(node, ast.Name):
        return {node.id}
    return {name for part, own in _parts(node) for name in _free_names(part) - own}


def _separate(node: Any, variables: set[str], found: list[Outside], decides: bool = False) -> Any:
    """Returns `node` with its outside values replaced, and adds them to `found`."""
    names = _free_names(node)
    is_value = isinstance(node, ast.expr) and not isinstance(
        node, ast.Lambda | ast.Starred | ast.Slice
    )
    if is_value and names and not names & variables:
        is_field = isinstance(node, ast.FormattedValue)
        it = Outside()
        it.slot = found[-1].slot + 1 + found[-1].has_truth if found else 0
        it.has_truth = decides
        it.expression = ast.JoinedStr([node]) if is_field else node
        it.label = label(it.expression)
        found.append(it)
        return ast.FormattedValue(it, -1, None) if is_field else it

    if isinstance(node, ast.Call) and isinstance(node.func, ast.Attribute):
        # PSDB calls the method, so the value is its owner.
        node.func.value = _separate(node.func.value, variables, found)
        for arguments in (node.args, node.keywords):
            arguments[:] = [_separate(it, variables, found) for it in arguments]
        _note_functions(node)
        return node

    deciding = node.values[:-1] if isinstance(node, ast.BoolOp) else [getattr(node, "test", None)]
    new = {
        id(part): _separate(part, variables | own, found, part in deciding)
        for part, own in list(_parts(node))
    }
    for parent in [node, *getattr(node, "generators", [])]:
        for field, old in ast.iter_fields(parent):
            is_list = isinstance(old, list)
            setattr(
                parent,
                field,
                [new.get(id(it), it) for it in old] if is_list else new.get(id(old), old),
            )
    _note_functions(node)
    return node


def _note_functions(node: ast.AST) -> None:
    """Gives a signature to the outside values in `node` that may be functions."""
    passed = [clause.iter for clause in getattr(node, "generators", [])]
    if isinstance(node, ast.Call):
        passed = [*node.args, *(it.value for it in node.keywords)]
        callee = node.func.value if isinstance(node.func, ast.Attribute) else node.func
        method = node.func.attr if isinstance(node.func, ast.Attribute) else None
        names = tuple(it.arg for it in node.keywords if it.arg)
        is_spread = len(names) < len(node.keywords) or ast.Starred in map(type, node.args)
        if isinstance(callee, Outside) and not is_spread:
            callee.signature, callee.method = Signature(len(node.args), names), method
    for it in passed:
        if isinstance(it, Outside):
            it.signature = Signature()


def _checked(expression: ast.expr) -> ast.expr:
    """Returns a copy of an outside expression that passes what it calls through `Checks`."""

    def check(method: str, *arguments: ast.expr) -> ast.expr:
        function = ast.Attribute(ast.Name(_CHECKS, ast.Load()), method, ast.Load())
        return ast.Call(function, list(arguments), [])

    def operand(node: ast.expr) -> ast.expr:
        if isinstance(node, ast.Name | ast.Attribute | ast.Subscript):
            name = ast.Constant(label(node))
            return check("operand", Insert().visit(node), name)
        visited: ast.expr = Insert().visit(node)
        return visited

    class Insert(ast.NodeTransformer):
        def visit_Call(self, node: ast.Call) -> ast.expr:
            name = ast.Constant(label(node.func))
            keywords = [ast.keyword(it.arg, operand(it.value)) for it in node.keywords]
            function = check("callee", self.visit(node.func), name)
            return ast.Call(function, [operand(it) for it in node.args], keywords)

        def visit_Starred(self, node: ast.Starred) -> ast.expr:
            return (
                ast.Starred(operand(node.value), node.ctx) if type(node.ctx) is ast.Load else node
            )

        def visit_Compare(self, node: ast.Compare) -> ast.expr:
            pairs = zip(node.ops, node.comparators, strict=True)
            rest = [
                operand(it) if isinstance(op, ast.In | ast.NotIn) else self.visit(it)
                for op, it in pairs
            ]
            return ast.Compare(self.visit(node.left), node.ops, rest)

        def visit_comprehension(self, node: ast.comprehension) -> ast.comprehension:
            conditions = [self.visit(it) for it in node.ifs]
            return ast.comprehension(node.target, operand(node.iter), conditions, node.is_async)

    checked: ast.expr = Insert().visit(copy.deepcopy(expression))
    is_new = isinstance(expression, ast.Call | ast.GeneratorExp)
    return check("result", checked) if is_new else checked


def _is_pure(function: object) -> bool:
    if name_in_psdb(function) or any(function is it for it in _PURE):
        return True
    if isinstance(function, type):
        return issubclass(function, Enum) or any(is_a(function, *it) for it in _IMMUTABLE_ELSEWHERE)

    owner, name = getattr(function, "__self__", None), getattr(function, "__name__", "")
    if isinstance(owner, Mapping | list | set | frozenset):
        return name in _READING_METHODS
    if is_array(type(owner)):
        return name == "tolist"

    # A method that a subclass adds is the user's own function.
    cls = owner if isinstance(owner, type) else type(owner)
    bases: list[type] = [base for base in _IMMUTABLE if issubclass(cls, base)]
    bases += [
        base for base in cls.__mro__ if (base.__module__, base.__name__) in _IMMUTABLE_ELSEWHERE
    ]
    return any(hasattr(base, name) for base in bases)
