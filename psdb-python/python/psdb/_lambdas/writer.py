"""Writes the text of a lambda whose outside values have known shapes.

It visits the tree once, and returns a `Term` for each expression. The text is a draft: everything
is in brackets, and each parameter has a mark instead of a name.

Invariant: the result is Python's on the objects that were stored, or the lambda is refused.
docs/python-lambdas.md lists the exceptions.
"""

from __future__ import annotations

import ast
import contextlib
import re
import typing
from collections.abc import Callable, Iterator, Sequence
from datetime import time, timedelta, timezone, tzinfo
from enum import Flag
from typing import Any, Literal

from .._guards import UNREAD
from .._models import Field, is_model, is_typed_dict, parts_of
from .._names import alias_table, renamed_attributes
from .._pydantic import is_root
from .._values import OWN_FIELDS, Real
from . import calls, encoders, patches, shapes
from .calls import Argument, Function, Spread, iterated
from .comparisons import check_comparable, compare
from .equality import ObjectComparer
from .fields import FieldReader, added_field, added_name, field_of, key_of_path, model_of
from .outside import Comprehension, Outside, Split, label
from .refusal import Refusal, foreign_call
from .shapes import (
    COMPUTED,
    DURATION,
    MOMENT,
    MOMENTS,
    NONE,
    SCALARS,
    STR,
    UNKNOWN,
    Either,
    Foreign,
    Helper,
    Helpers,
    Moment,
    Named,
    Raised,
    Row,
    Shape,
    Unknown,
    as_indexed,
    as_row,
    is_coded,
    is_decimal,
    is_enum,
    is_own_method,
    item_of,
    join,
)
from .terms import (
    RESERVED,
    Encode,
    Term,
    as_text,
    beside,
    check_no_array,
    check_zone,
    hashable,
    live,
    moment,
    returned,
    shape_of_any,
    stored,
    truth,
    unified,
)

#: What becomes of the result: it is used as it is, it goes to the caller with times as they are
#: spelled, only its truth counts, it sets fields, results are sorted by it, or an index has it. A
#: rule reads only stored names, and an index compares the texts of times.
Purpose = Literal["value", "result", "condition", "rule", "patch", "order", "index"]

_SYMBOLS: dict[type, str] = {
    **{ast.Add: "+", ast.Sub: "-", ast.Mult: "*", ast.Div: "/", ast.FloorDiv: "//", ast.Mod: "%"},
    **{ast.Pow: "**", ast.LShift: "<<", ast.RShift: ">>", ast.MatMult: "@"},
    **{ast.BitAnd: "&", ast.BitOr: "|", ast.BitXor: "^"},
    **{ast.UAdd: "+", ast.USub: "-", ast.Invert: "~", ast.And: "and", ast.Or: "or"},
    **{ast.Eq: "==", ast.NotEq: "!=", ast.Lt: "<", ast.LtE: "<=", ast.Gt: ">", ast.GtE: ">="},
    **{ast.Is: "is", ast.IsNot: "is not", ast.In: "in", ast.NotIn: "not in"},
}
_TIME_PARTS = {"hour": "0:2", "minute": "3:5", "second": "6:8", "microsecond": "9:"}
#: In place of a key: a loop reads each item, or only the length or the presence of a value counts.
_EACH, _NO_ENTRY = ast.Constant(...), ast.Constant(...)
_DICT_METHODS = ("get", "keys", "values", "items")


class Writer(ObjectComparer):
    """Translates one function for the shapes of these outside values."""

    def __init__(self, function: Split, values: tuple[object, ...], has_types: bool = True) -> None:
        super().__init__(has_types)
        self._function = function
        self._values = values
        #: Where the values of the function begin whose expression is being written.
        self._offset = 0
        self._variables: dict[str, Term | Helper] = {}
        #: The names of all variables so far, and of those in the lambda itself.
        self._names = set(function.names)
        #: Whether Python reaches the current expression for some documents only.
        self._is_conditional = False
        self._required = set(_required(function.body))
        #: The expressions whose values go to the caller, and those that are iterators.
        self._results: set[ast.expr] = set()
        self._iterators: set[ast.expr] = set()

    def document_lambda(self, model: type | Shape | None, purpose: Purpose) -> tuple[str, Shape]:
        """Returns the draft of the whole lambda, and what a further step knows of its result."""
        self._document = self._declare(self._function.variables[0], argument_shape(model))
        self._is_for_index = purpose == "index"
        head, node = f"lambda {self._document.text}", self._function.body
        if purpose in ("patch", "rule"):
            # Python checks what a patch computes, and a rule is about stored documents.
            self._has_guards = False
        elif purpose == "index" and attribute_path(node) is not None:
            self._reads_spare_names = self._has_guards = False
        if purpose not in ("rule", "index"):
            self._text_error = patches.STORED_AS_TEXT if purpose == "patch" else UNREAD + "{}"
        if purpose == "result":
            self._results = set(_passed_on(node))
        if purpose in ("condition", "rule"):
            self._preconditions = {}
            condition = self._condition(node).text
            return f"{head}: {' and '.join([*self._preconditions, condition])}", UNKNOWN
        if purpose != "patch" or not isinstance(model, type) or not is_model(model):
            return _finished(head, self._term(node, is_owner=True), purpose)

        renamed = patches.with_stored_keys(node, model)
        text = returned(self._term(renamed or node)).text
        if renamed is None:
            text = patches.renaming(text, self._constant("names", alias_table(model)))
        return f"{head}: {text}", UNKNOWN

    def _term(
        self,
        node: ast.expr,
        may_be_pattern: bool = False,
        is_owner: bool = False,
        key: ast.expr | None = None,
    ) -> Term:
        """Translates an expression. Only an owner of fields keeps what is known of its fields.

        `key` is that of the one entry which the caller reads.
        """
        try:
            term = self._translate(node)
            if term.field and not _finds_aliases(term, key):
                term = self._without_aliases(term)
            if self._is_for_index:
                term = term._replace(is_plain_text=True)
            if node in self._results:
                term = _as_spelled(term)
            if term.shape.kind is Iterator:
                self._iterators.add(node)
            if term.shape.kind is re.Pattern and not may_be_pattern:
                raise Refusal("a pattern is not a value; call its search, match or fullmatch")
            if term.shape.kind in (Row, Either) and not is_owner:
                return term._replace(shape=UNKNOWN)
            return term
        except Refusal as refusal:
            # The innermost expression that has a refused part names the place.
            if not isinstance(refusal, _Placed):
                raise _Placed(f"{label(node)}: {refusal}") from refusal.__cause__
            raise

    def _condition(self, node: ast.expr) -> Term:
        """Returns a value that is true if Python's is. It may be another one."""
        if isinstance(node, ast.BoolOp):
            operands = self._operands(node, self._condition)
            text = f" {_SYMBOLS[type(node.op)]} ".join(it.text for it in operands)
            return Term(f"({text})", COMPUTED)
        inlined = self._inlined(node, self._condition) if isinstance(node, ast.Call) else None
        return inlined or truth(self._term(node, key=_NO_ENTRY))

    def _translate(self, node: ast.expr) -> Term:
        match node:
            case Outside():
                return self._outside(node)
            case ast.Constant(value=value):
                text = ast.unparse(ast.Constant(value))
                kind = type(value) if type(value) in SCALARS else COMPUTED.kind
                return Term(f"({text})", Shape(kind))
            case ast.Name():
                variable = self._variables[node.id]
                if isinstance(variable, Helper):
                    raise Refusal("a function is not a value; call it")
                return variable
            case ast.Attribute():
                owner = self._term(node.value, is_owner=True, key=ast.Constant(node.attr))
                if owner.shape.kind is Unknown and not self._is_declared(node.value):
                    self._check_not_renamed(node.attr)
                return self._attribute(owner, node.attr)
            case ast.Subscript():
                return self._subscript(node)
            case ast.Call():
                inlined = self._inlined(node, lambda body: self._term(body, is_owner=True))
                return inlined or self._unrolled(node) or self._call(node)
            case ast.Compare():
                return self._compare(node)
            case ast.BoolOp():
                return self._boolean(node)
            case ast.IfExp():
                return self._choice(node)
            case ast.BinOp():
                return _binary(
                    self._term(node.left), _SYMBOLS[type(node.op)], self._term(node.right)
                )
            case ast.UnaryOp(op=ast.Not()):
                return Term(f"(not {self._condition(node.operand).text})", Shape(bool))
            case ast.UnaryOp():
                operand = self._term(node.operand)
                keeps_shape = is_decimal(operand.shape) or operand.shape.kind in (
                    timedelta,
                    float,
                    int,
                )
                text = operand.text if keeps_shape else live(operand).text
                return Term(
                    f"({_SYMBOLS[type(node.op)]}{text})", operand.shape if keeps_shape else COMPUTED
                )
            case ast.List() | ast.Tuple() | ast.Set():
                return self._display(node)
            case ast.Dict():
                return self._dict(node)
            case ast.ListComp() | ast.SetComp() | ast.DictComp() | ast.GeneratorExp():
                return self._comprehension(node)
            case ast.JoinedStr():
                # The f-strings of Python 3.12 may contain what those of PSDB may not.
                arguments: list[str] = []
                template = self._template(node, arguments)
                return Term(f"{template!r}.format({', '.join(arguments)})", STR)
            case ast.Lambda():
                return calls.as_term(self._argument(node))
        raise Refusal("PSDB does not have this kind of expression")

    def _value(self, node: Outside, later: int = 0) -> Any:
        return self._values[self._offset + node.slot + later]

    def _outside(self, node: Outside) -> Term:
        value, slot = self._value(node), self._offset + node.slot
        shape = shapes.of_value(value)

        def encoded(encode: Encode | None) -> str:
            return self._parameter(node.label, slot, encode)

        if shape.kind is Raised:
            return self._raised(node, value.error)
        if shape.kind is Foreign:
            raise _foreign_value(node.label, value)
        if shape.kind is Named:
            return Term(f"({shape.detail})", shape)
        if shape == shapes.MONTHS:
            months, days = encoded(encoders.months), encoded(encoders.days)
            return Term(f"relativedelta(months={months}, days={days})", DURATION)
        if shape == shapes.NAMED_ZONE:
            return Term(f"ZoneInfo({encoded(encoders.zone_name)})", COMPUTED)
        if shape.kind is timedelta:
            return Term(f"timedelta(microseconds={encoded(encoders.microseconds)})", shape)
        if shape.kind is timezone:
            return Term(f"timezone(timedelta(microseconds={encoded(encoders.offset)}))", COMPUTED)
        if shape.kind is range:
            return Term(f"range(*{encoded(encoders.bounds)})", COMPUTED)
        if shape.kind is dict and not issubclass(shape.parts[0].kind, str):
            key = hashable(Term("k", shape.parts[0]))
            text = f"{{{key.text}: v for k, v in {encoded(encoders.pairs)}}}"
            return Term(text, shape._replace(parts=(key.shape, shape.parts[1])), encoded)
        return Term(encoded(encoders.listed if shape.kind in (list, set) else None), shape, encoded)

    def _raised(self, node: Outside, error: Exception) -> Term:
        """Raises now what Python would raise for every document. Otherwise PSDB raises later."""
        if isinstance(error, Refusal):
            raise _Placed(str(error))
        if isinstance(error, NameError) or not self._is_conditional:
            raise _Placed(f"{node.label} raised {type(error).__name__}: {error}") from error

        def message(raised: Raised) -> str:
            return f"{node.label} raised {type(raised.error).__name__}: {raised.error!s:.200}"

        # Unlike a guard, it does not count if another part of a condition decides.
        key = self._parameter("error", self._offset + node.slot, message)
        return Term(f"{{0: 0}}[{key}]", UNKNOWN)

    def _decision(self, node: ast.expr) -> bool | None:
        """The truth of an outside value. Without the branch that it excludes, indexes can serve."""
        if isinstance(node, Outside) and node.has_truth:
            decision = self._value(node, 1)
            if isinstance(decision, Shape):
                return decision is shapes.TRUE
        return None

    @contextlib.contextmanager
    def _scope(self) -> Iterator[None]:
        """What is declared inside, and that it is conditional, ends with it."""
        before = (dict(self._variables), self._is_conditional)
        try:
            yield
        finally:
            self._variables, self._is_conditional = before

    def _declare(self, name: str, shape: Shape) -> Term:
        text = name
        # The variable of a called function must not hide one that its arguments have.
        taken = self._names if self._offset else self._function.names
        while self._is_reserved(text) or ((text != name or self._offset) and text in taken):
            text += "_"
        self._names.add(text)
        term = self._variables[name] = Term(text, shape)
        return term

    def _is_reserved(self, name: str) -> bool:
        if name != "search":
            return name in RESERVED
        # Indexes and rules of release 0.1 may have such a variable, and are known by their texts.
        return any((shapes.name_in_psdb(it) or "").startswith("search") for it in self._values)

    def _helper(self, node: ast.expr) -> Helper | None:
        """The function of the user that an expression stands for."""
        value: object = self._variables.get(node.id) if isinstance(node, ast.Name) else None
        if (
            isinstance(node, ast.Attribute)
            and isinstance(node.value, Outside)
            and node.value.method
        ):
            node = node.value
        value = self._value(node) if isinstance(node, Outside) else value
        return value if isinstance(value, Helper) else None

    def _inlined(self, node: ast.Call, translate: Callable[[ast.expr], Term]) -> Term | None:
        """Writes the expression of a function of the user in place of its call."""
        helper = self._helper(node.func)
        if helper is None:
            return None
        arguments = [*node.args, *(it.value for it in node.keywords)]
        given = [self._helper(it) or self._term(it, is_owner=True) for it in arguments]
        names = helper.translation.split.variables
        if len(names) != len(given) or names[len(node.args) :] != [it.arg for it in node.keywords]:
            raise _Placed(f"{label(node)}: a function that is passed on takes one argument")
        if any(self._iterators.intersection(_passed_on(it)) for it in arguments):
            raise Refusal("a function could use an iterator only once; pass it a list")
        body = self._inside(helper, given, translate, node in self._required)

        # Python computes the arguments first, and they may raise.
        terms = (it for it in given if isinstance(it, Term) and not it.encoded)
        texts = [it.text for it in terms if not re.fullmatch(r"\(?\w+\)?", it.text)]
        if not texts or (len(texts) == 1 and body.text.lstrip("(").startswith(texts[0])):
            return body
        return Term(
            f"([{', '.join(texts)}] and {body.text})", body.shape, is_own_time=body.is_own_time
        )

    def _inside(
        self,
        helper: Helper,
        given: list[Term | Helper],
        translate: Callable[[ast.expr], Term],
        is_required: bool = False,
    ) -> Term:
        """Translates the expression of a function of the user for these arguments."""
        function: Split = helper.translation.split
        before = (self._offset, self._required)
        with self._scope():
            self._offset, self._required = (
                helper.offset,
                set(_required(function.body) if is_required else ()),
            )
            self._variables = dict(zip(function.variables, given, strict=True))
            try:
                return translate(function.body)
            finally:
                self._offset, self._required = before

    def _unrolled(self, node: ast.Call) -> Term | None:
        """Writes `all(test(d) for test in tests)`, and the same with `any`, with `and` or `or`."""
        match node:
            case ast.Call(
                Outside() as callee,
                [ast.GeneratorExp(test, [loop]) | ast.ListComp(test, [loop])],
                [],
            ) if (
                isinstance(loop.iter, Outside)
                and isinstance(loop.target, ast.Name)
                and not loop.ifs
            ):
                function, helpers = self._value(callee), self._value(loop.iter)
                if not isinstance(helpers, Helpers) or not (function is any or function is all):
                    return None
                operands = []
                with self._scope():
                    for self._variables[loop.target.id] in helpers:
                        operands.append(self._condition(test).text)
                        self._is_conditional = True
                if isinstance(node.args[0], ast.ListComp):
                    return Term(f"{function.__name__}([{', '.join(operands)}])", Shape(bool))
                text = (" and " if function is all else " or ").join(operands)
                # Unlike `bool`, `not` leaves it a condition with three values.
                text = f"({text})" if node in self._required else f"(not not ({text}))"
                return Term(text, Shape(bool))
        return None

    def _is_declared(self, node: ast.expr) -> bool:
        """Whether an expression is a path in the document, so that its type is the model's."""
        while isinstance(node, ast.Attribute | ast.Subscript):
            node = node.value
        return isinstance(node, ast.Name) and self._variables[node.id] is self._document

    def _check_not_renamed(self, name: str) -> None:
        """Refuses an attribute of a value of no known class, if some class has an alias for it."""
        model = model_of(self._document.shape)
        if stored := model and renamed_attributes(model).get(name):
            raise Refusal(
                f"PSDB does not know the class of this value, and one stores {name!r} as "
                f"{stored!r}; read the attribute before values of several types are mixed"
            )

    def _attribute(self, owner: Term, name: str) -> Term:
        text, shape = owner.text, owner.shape
        kind: Any = shape.kind
        name = added_name(shape, name)
        if field := field_of(shape, name, by_attribute=True):
            return self._field(owner, name, field)
        if owner.field and (root := _root_of(owner, name)):
            field = owner.field._replace(annotation=root)
            return Term(text, self._shape_of(field, False), field=field)
        if kind in (Row, Either):
            added = added_field(shape, name)
            read = f"{text}[{name!r}]" if added else f"{text}.{name}"
            return Term(read, added or UNKNOWN, is_own_time=self._is_own_time(owner, name))
        if is_model(kind):
            if name not in OWN_FIELDS and not is_typed_dict(kind):
                raise Refusal(
                    f"{kind.__name__} has no stored field {name!r}; PSDB cannot compute a "
                    "property, so write its expression into the lambda"
                )
            return Term(f"{text}.{name}", UNKNOWN, is_own_time=self._is_own_time(owner, name))

        if kind is tuple and name in shape.detail.split():
            at = shape.detail.split().index(name)
            return Term(f"{text}[{at}]", shape.parts[at])
        if is_enum(shape) and name == "value":
            if shape.may_be_none:
                text = f"({text}.value if {text} is None else {text})"
            return Term(text, join(shapes.of_value(member.value) for member in kind))
        if is_enum(shape) and name == "name" and not issubclass(kind, Flag):
            pairs = self._constant("names", [(member, member.name) for member in kind])
            return Term(f"dict({pairs})[{text}]", STR)
        if shapes.is_uuid(shape) and name == "hex":
            return Term(f"{text}.replace('-', '')", STR)
        if kind is time and name in _TIME_PARTS:
            return Term(f"int({text}[{_TIME_PARTS[name]}])", Shape(int))
        if is_enum(shape) or is_coded(shape):
            raise Refusal(f"PSDB does not have the attribute {name!r} of {kind.__name__}")

        check_zone(owner)
        result = shape.parts[1] if kind is dict else UNKNOWN if kind is Unknown else COMPUTED
        return Term(
            f"{live(owner).text}.{name}", result, is_own_time=self._is_own_time(owner, name)
        )

    def _entry(self, owner: Term, node: ast.expr) -> tuple[Term, Term]:
        """For `owner[node]`: the key, and a term with all that is known about the result."""
        key, shape = self._term(node), owner.shape
        name = node.value if isinstance(node, ast.Constant) else None
        if model_of(shape) or shape.kind in (Row, Either):
            if isinstance(name, str) and (stored := added_name(shape, name)) != name:
                key, name = key._replace(text=repr(stored)), stored
            field = field_of(shape, name) if isinstance(name, str) else None
            result = added_field(shape, name) or UNKNOWN
            if field and field.stored_name == name:
                result = self._shape_of(field, self._is_own_time(owner, name))
                if shape.kind is Row:
                    # This reads the dict that the step returns, so a time is its text.
                    result = as_row(result)
        elif shape.kind is dict:
            check_comparable(key.shape, shape.parts[0])
            key = beside(key, shape.parts[0])
            result = shape.parts[1]
        elif shape.kind is tuple and isinstance(name, int) and name < len(shape.parts):
            result = shape.parts[name]
        else:
            result = item_of(shape)
        return hashable(key), Term("", result, is_own_time=self._is_own_time(owner, name))

    def _subscript(self, node: ast.Subscript) -> Term:
        owner = self._term(node.value, is_owner=True, key=node.slice)
        shape = owner.shape
        if shape.kind in MOMENTS:
            raise Refusal("a time has no items; use its attributes, or its isoformat()")
        if shape.kind is dict and shape.detail == "defaults":
            raise Refusal("PSDB does not know the default of this dict; write .get(key, default)")
        if shape.kind is not tuple and not is_model(shape.kind):
            owner = owner if shape.kind is Unknown else live(owner)

        if isinstance(node.slice, ast.Slice):
            bounds = (node.slice.lower, node.slice.upper, node.slice.step)
            texts = [live(self._term(it)).text if it else "" for it in bounds]
            if shape.kind is tuple:
                shape = shape._replace(parts=(item_of(shape),), detail="")
            return Term(f"{owner.text}[{':'.join(texts)}]", COMPUTED if is_enum(shape) else shape)
        key, result = self._entry(owner, node.slice)
        text = f"{owner.text}[{key.text}]"
        return self._or_alias(owner, node.slice, result._replace(text=text))

    def _or_alias(self, owner: Term, key: ast.expr, entry: Term) -> Term:
        """Lets a term that reads an entry of a TypedDict find it under its alias too."""
        name = key.value if isinstance(key, ast.Constant) and owner.shape.owner else None
        field = field_of(owner.shape, name) if isinstance(name, str) else None
        text = self._first_of(owner, field, entry.text) if field and field.spares else entry.text
        return entry._replace(text=text, field=field)

    def _argument(self, node: ast.expr, key: ast.expr | None = None) -> Argument:
        if isinstance(node, ast.Starred):
            return Spread(self._term(node.value))
        if isinstance(node, ast.Lambda):
            return Function(lambda given: self._lambda(node, given))
        if helper := self._helper(node):
            return Function(lambda given: self._passed(helper, given))
        return self._term(node, key=key)

    def _passed(self, helper: Helper, given: list[Shape]) -> tuple[str, Term]:
        """As `_lambda`, for a function of the user that is an argument."""
        with self._scope():
            self._is_conditional = True
            name = "value"
            while name in self._names:
                name += "_"
            variable = self._declare(name, given[0] if given else UNKNOWN)
            return f"lambda {variable.text}", self._inside(helper, [variable], self._term)

    def _lambda(self, node: ast.Lambda, given: list[Shape]) -> tuple[str, Term]:
        """Returns `lambda a, b` and the body, for arguments with these shapes."""
        arguments = node.args
        if arguments.vararg or arguments.kwarg or arguments.kwonlyargs:
            raise Refusal("a lambda inside a lambda cannot have * or ** among its arguments")
        names = [it.arg for it in arguments.posonlyargs + arguments.args]
        defaults = [returned(self._term(it)) for it in arguments.defaults]
        padded = [None] * (len(names) - len(defaults)) + defaults

        with self._scope():
            self._is_conditional = True
            texts = []
            for at, (name, default) in enumerate(zip(names, padded, strict=True)):
                shape = given[at] if at < len(given) else default.shape if default else UNKNOWN
                text = self._declare(name, shape).text
                texts.append(f"{text}={default.text}" if default else text)
            return f"lambda {', '.join(texts)}", self._term(node.body)

    def _call(self, node: ast.Call) -> Term:
        callee = node.func
        method = callee.attr if isinstance(callee, ast.Attribute) else None
        target = callee.value if isinstance(callee, ast.Attribute) else callee
        if isinstance(target, Outside):
            value = self._value(target)
            kind = shapes.of_value(value).kind
            is_own = method and kind is not Named and is_own_method(type(value), method)
            if kind is Foreign or is_own or (not method and kind not in (Named, Raised)):
                raise _Placed(str(foreign_call(label(callee))))
        key = node.args[0] if method == "get" and node.args else None
        owner = (
            self._term(target, may_be_pattern=True, is_owner=method == "get", key=key)
            if method or not isinstance(target, ast.Lambda)
            else None
        )

        if any(it.arg is None for it in node.keywords):
            raise Refusal("PSDB does not have ** in calls; name each argument")
        module = owner.shape.detail.split(".")[0] if owner and owner.shape.kind is Named else None
        given = [
            self._term(it, may_be_pattern=True)
            if module == "re" and at == 0 and isinstance(it, Outside)
            else self._stored_path(it)
            if module == "search" and attribute_path(it) is not None
            else self._argument(it, _NO_ENTRY if module == "len" else None)
            for at, it in enumerate(node.args)
        ]
        named = {str(it.arg): self._argument(it.value) for it in node.keywords}

        if isinstance(target, ast.Lambda) and owner is None:
            is_simple = not named and all(isinstance(it, Term) for it in given)
            if is_simple:
                terms = [calls.as_term(it) for it in given]
                head, body = self._lambda(target, [it.shape for it in terms])
                return Term(
                    f"({head}: {body.text})({', '.join(it.text for it in terms)})", body.shape
                )
        owner = owner or self._term(target)
        if owner.shape.kind is Named:
            name = owner.shape.detail
            name = f"{name}.{method}" if method else name
            result = calls.call_function(name, given, named)
            is_on_path = (
                name == "search.matches" and node.args and attribute_path(node.args[0]) is not None
            )
            return self._if_stored(node.args[0], result) if is_on_path else result
        if not method:
            return Term(calls.call(owner.text, given, named, returned), UNKNOWN)

        kind = owner.shape.kind
        if is_model(kind) and (method not in _DICT_METHODS or is_own_method(kind, method)):
            raise foreign_call(label(callee))
        if is_enum(owner.shape) and is_own_method(kind, method):
            raise foreign_call(label(callee))
        if method == "get" and 1 <= len(given) <= 2 and not isinstance(given[0], Spread):
            return self._get(owner, node.args[0], [calls.as_term(it) for it in given[1:]])
        if method in ("index", "count") and given and isinstance(given[0], Term):
            given[0], owner = self._by_fields(given[0], ast.In(), owner)
        return calls.call_method(owner, method, given, named)

    def _if_stored(self, path: ast.expr, test: Term) -> Term:
        """A test of a stored path, which raises where the model reads another value."""
        read, kept = self._term(path).text, self._stored_path(path).text
        if read == kept or not isinstance(path, ast.Attribute):
            return test
        owner = self._term(path.value, is_owner=True)
        field = field_of(owner.shape, path.attr, by_attribute=True)
        name = field.stored_name if field else path.attr
        is_kept = f"({name!r} in {owner.text} or not {read})"
        return Term(f"(({is_kept} or {{}}[{UNREAD + name!r}]) and {test.text})", test.shape)

    def _stored_path(self, node: ast.expr) -> Term:
        """Reads a path as a search index on it does."""
        before = self._reads_spare_names, self._has_guards, self._text_error
        self._reads_spare_names, self._has_guards, self._text_error = False, False, None
        try:
            return self._term(node)
        finally:
            self._reads_spare_names, self._has_guards, self._text_error = before

    def _get(self, owner: Term, key_node: ast.expr, defaults: list[Term]) -> Term:
        if not all(it.is_stored for it in owner.shape.parts[1:]):
            defaults = [it if it.shape == NONE else live(it) for it in defaults]
        else:
            defaults = [stored(it) if it.shape.kind in (Moment, tuple) else it for it in defaults]
        key, result = self._entry(owner, key_node)
        text = f"{owner.text}.get({', '.join(it.text for it in (key, *defaults))})"
        shape = shape_of_any([result, defaults[0] if defaults else Term("None", NONE)])
        return self._or_alias(owner, key_node, Term(text, shape, is_own_time=result.is_own_time))

    def _compare(self, node: ast.Compare) -> Term:
        conditions: list[str] = []
        with self._scope():
            is_identity = all(isinstance(it, ast.Is | ast.IsNot) for it in node.ops)
            left = self._compared(node.left, _NO_ENTRY if is_identity else None)
            for operator, operand in zip(node.ops, node.comparators, strict=True):
                right = self._compared(operand)
                one, other = self._by_fields(left, operator, right)
                conditions += compare(one, _SYMBOLS[type(operator)], other, node in self._required)
                left, self._is_conditional = right, True
        return Term(f"({' and '.join(dict.fromkeys(conditions))})", Shape(bool))

    def _compared(self, node: ast.expr, key: ast.expr | None = None) -> Term:
        if isinstance(node, Outside) and (cls := shapes.own_comparer(self._value(node))):
            advice = "convert it to a plain str, int or float before the query"
            raise _Placed(f"{node.label}: {cls.__name__} has its own comparison; {advice}")
        return self._term(node, key=key)

    def _operands(self, node: ast.BoolOp, translate: Callable[[ast.expr], Term]) -> list[Term]:
        """The operands of `and` or `or`, without those that outside values exclude."""
        ends_at = isinstance(node.op, ast.Or)
        operands = []
        with self._scope():
            for operand in node.values:
                decision = self._decision(operand)
                if decision is None or decision == ends_at:
                    operands.append(translate(operand))
                    self._is_conditional = True
                if decision == ends_at:
                    break
        return operands

    def _boolean(self, node: ast.BoolOp) -> Term:
        ends_at = isinstance(node.op, ast.Or)
        operands, shape = unified(self._operands(node, self._term))
        if len(operands) == 1:
            return operands[0]
        text = operands[-1].text
        for it in reversed(operands[:-1]):
            test = truth(it).text
            if test == it.text:
                text = f"{it.text} {_SYMBOLS[type(node.op)]} {text}"
            elif ends_at:
                text = f"({it.text} if {test} else ({text}))"
            else:
                text = f"(({text}) if {test} else None)"
        return Term(f"({text})", shape)

    def _choice(self, node: ast.IfExp) -> Term:
        decision = self._decision(node.test)
        if decision is not None:
            return self._term(node.body if decision else node.orelse)

        test = self._condition(node.test)
        with self._scope():
            self._is_conditional = True
            (then, otherwise), shape = unified([self._term(node.body), self._term(node.orelse)])
        return Term(f"({then.text} if {test.text} else {otherwise.text})", shape)

    def _display(self, node: ast.List | ast.Tuple | ast.Set) -> Term:
        kind = {ast.List: list, ast.Tuple: tuple, ast.Set: set}[type(node)]
        spread = [isinstance(it, ast.Starred) for it in node.elts]
        terms = [self._term(it.value if isinstance(it, ast.Starred) else it) for it in node.elts]
        parts: tuple[Shape, ...]
        if any(spread):
            texts, items = [], []
            for term, is_spread in zip(terms, spread, strict=True):
                term = returned(term) if is_spread or kind is not set else hashable(term)
                text, item = iterated(term) if is_spread else (term.text, term.shape)
                texts.append(f"*{text}" if is_spread else text)
                items.append(item)
            parts, elements = (join(items),), None
        else:
            if kind is set:
                terms = [hashable(it) for it in terms]
            elif kind is list:
                terms = unified(terms)[0]
            terms = [stored(it) if it.is_own_time else it for it in terms]
            texts, elements = [it.text for it in terms], tuple(terms)
            each = tuple(it.shape for it in terms)
            parts = each if kind is tuple and each else (join(each),)

        opening, closing = {list: ("[", "]"), tuple: ("(", ")"), set: ("{", "}")}[kind]
        text = f"{opening}{''.join(f'{it}, ' for it in texts)}{closing}"
        return Term(text, Shape(kind, parts, kind is list), elements=elements)

    def _dict(self, node: ast.Dict) -> Term:
        texts, keys, values = [], [], []
        for key_node, value_node in zip(node.keys, node.values, strict=True):
            value = returned(self._term(value_node))
            if key_node is None:
                texts.append(f"**{value.text}")
                key, item = value.shape.parts if value.shape.kind is dict else (STR, UNKNOWN)
            else:
                term = hashable(self._term(key_node))
                texts.append(f"{term.text}: {value.text}")
                key, item = term.shape, value.shape
            keys.append(key)
            values.append(item)
        return Term(f"{{{', '.join(texts)}}}", Shape(dict, (join(keys), join(values))))

    def _comprehension(self, node: Comprehension) -> Term:
        with self._scope():
            clauses = ""
            for index, clause in enumerate(node.generators):
                items = self._term(clause.iter, key=_EACH)
                source, item = iterated(items)
                if index == 0:
                    # As in Python, the variables of all clauses hide other ones from here on.
                    for it in node.generators:
                        self._target(it.target, UNKNOWN)
                self._is_conditional = True
                clauses += f" for {self._target(clause.target, item, items.field)} in {source}"
                clauses += "".join(f" if {self._condition(it).text}" for it in clause.ifs)

            if isinstance(node, ast.DictComp):
                key, value = hashable(self._term(node.key)), returned(self._term(node.value))
                shape = Shape(dict, (key.shape, value.shape))
                return Term(f"{{{key.text}: {value.text}{clauses}}}", shape)
            element = self._term(node.elt)

        if isinstance(node, ast.SetComp):
            element = hashable(element)
            return Term(f"{{{element.text}{clauses}}}", Shape(set, (element.shape,), False))
        if isinstance(node, ast.ListComp):
            return Term(f"[{element.text}{clauses}]", Shape(list, (element.shape,)))
        return Term(f"({element.text}{clauses})", Shape(Iterator, (element.shape,), False))

    def _target(self, node: ast.expr, shape: Shape, field: Field | None = None) -> str:
        """Declares the variables of a loop. `field` is the one whose items it reads."""
        if isinstance(node, ast.Name):
            variable = self._declare(node.id, shape)
            self._variables[node.id] = variable._replace(
                field=field if is_model(shape.kind) else None
            )
            return variable.text
        if not isinstance(node, ast.Tuple | ast.List):
            raise Refusal("PSDB has only names, and tuples of them, after for")
        is_row = shape.kind is tuple and len(shape.parts) == len(node.elts)
        parts = shape.parts if is_row else [item_of(shape)] * len(node.elts)
        texts = (self._target(it, part) for it, part in zip(node.elts, parts, strict=True))
        return f"({''.join(f'{text}, ' for text in texts)})"

    def _template(self, node: ast.expr, arguments: list[str]) -> str:
        """Returns an f-string as a template of `str.format`, and adds its `arguments`."""
        if isinstance(node, ast.Constant):
            return str(node.value).replace("{", "{{").replace("}", "}}")
        if isinstance(node, ast.JoinedStr):
            return "".join(self._template(it, arguments) for it in node.values)
        if not isinstance(node, ast.FormattedValue):
            node = ast.FormattedValue(node, -1, None)

        value = self._term(node.value)
        conversion = f"!{chr(node.conversion)}" if node.conversion > 0 else ""
        if conversion in ("!r", "!a") and (is_enum(value.shape) or is_coded(value.shape)):
            raise Refusal(f"PSDB does not have the repr of {value.shape.kind.__name__}")
        arguments.append(as_text(value).text)
        spec = f":{self._template(node.format_spec, arguments)}" if node.format_spec else ""
        return f"{{{conversion}{spec}}}"


class _Placed(Refusal):
    """A refusal that names its expression."""


def _required(node: ast.expr) -> Iterator[ast.expr]:
    """The conditions that all have to be true."""
    if isinstance(node, ast.BoolOp) and isinstance(node.op, ast.And):
        for operand in node.values:
            yield from _required(operand)
    else:
        yield node


def _passed_on(node: ast.expr) -> Iterator[ast.expr]:
    """An expression, and those inside it whose value can be a part of its own."""
    parts: Sequence[ast.expr] = ()
    match node:
        case ast.IfExp():
            parts = (node.body, node.orelse)
        case ast.BoolOp() | ast.Dict():
            parts = node.values
        case ast.List() | ast.Tuple():
            parts = node.elts
        case ast.ListComp():
            parts = (node.elt,)
        case ast.DictComp() | ast.Subscript(ast.List() | ast.Tuple() | ast.Dict()):
            parts = (node.value,)
        case ast.Call(func=ast.Attribute(attr="get")):
            parts = node.args[1:]
        case ast.Call():
            parts = [it.value for it in node.keywords if it.arg == "default"]
    yield node
    for part in parts:
        yield from _passed_on(part)


def _as_spelled(term: Term) -> Term:
    """A value whose times keep the spelling that the document has."""
    return term._replace(shape=as_indexed(term.shape))


def argument_shape(model: type | Shape | None) -> Shape:
    """The shape of what a lambda gets: an instance of a model, or the result of a step."""
    if isinstance(model, Shape):
        return model if model.kind is Row else UNKNOWN
    return Shape(model) if model and is_model(model) else UNKNOWN


class PathWriter(FieldReader):
    """Writes the lambda that reads one path, or a dict of several."""

    def document_lambda(
        self, paths: list[list[str]], is_dict: bool, shape: Shape, purpose: Purpose
    ) -> tuple[str, Shape]:
        """As `Writer.document_lambda`."""
        self._document = Term("d", shape)
        self._reads_spare_names = self._has_guards = purpose != "index"
        terms = [self.path(names) for names in paths]
        if purpose == "result":
            terms = list(map(_as_spelled, terms))
        if not is_dict:
            return _finished("lambda d", terms[0], purpose)
        pairs = zip(map(key_of_path, paths), map(returned, terms), strict=True)
        return f"lambda d: {{{', '.join(f'{key!r}: {it.text}' for key, it in pairs)}}}", UNKNOWN


def attribute_path(node: ast.expr) -> list[str] | None:
    """The names in an expression that only reads attributes. Its index is one on a stored path."""
    names: list[str] = []
    while isinstance(node, ast.Attribute):
        names.insert(0, node.attr)
        node = node.value
    return names if isinstance(node, ast.Name) else None


def _finds_aliases(owner: Term, key: ast.expr | None) -> bool:
    """Whether a read of this key needs no stored names in its owner."""
    if key is _EACH:
        return owner.shape.kind in (list, tuple, set) and is_model(item_of(owner.shape).kind)
    name = key.value if isinstance(key, ast.Constant) else None
    if not isinstance(name, str):
        return key is _NO_ENTRY
    return _root_of(owner, name) is not None or field_of(owner.shape, name) is not None


def _root_of(owner: Term, name: str) -> Any:
    """The annotation of the one value of a `RootModel`, if that is what `name` reads."""
    if name != "root" or not owner.field or owner.shape.kind is not Unknown:
        return None
    cls, arguments = parts_of(owner.field.annotation)
    options = [parts_of(it)[0] for it in arguments] if cls is typing.Union else [cls]
    roots = [it for it in options if it is not type(None)]
    return roots[0].model_fields[name].annotation if len(roots) == 1 and is_root(roots[0]) else None


def _finished(head: str, body: Term, purpose: Purpose) -> tuple[str, Shape]:
    """The draft of a lambda with this body, and what a further step knows of its result."""
    result = as_row(body.shape)
    if body.shape.is_spelled and body.shape.kind is Real.TIME and purpose == "order":
        body = live(body, keeps_none=True)  # An index on the field serves this form.
    # A time or a set that is the whole result is a key or a condition, and is not stored.
    elif body.shape.is_spelled or body.shape.kind not in (*MOMENTS, set):
        body = returned(body)
    return f"{head}: {body.text}", result


def _binary(left: Term, symbol: str, right: Term) -> Term:
    check_no_array(left.shape, right.shape)
    kinds = {left.shape.kind, right.shape.kind}
    if symbol in "+-" and kinds & {*MOMENTS, timedelta}:
        # What is added to a time is a duration. A field is never one, so it is a time.
        if timedelta in kinds:
            check_zone(left)
            check_zone(right)
        left, right = moment(left), moment(right)
        moments = sum(it.shape.kind is Moment for it in (left, right))
        return Term(f"({left.text} {symbol} {right.text})", MOMENT if moments == 1 else DURATION)

    left, right = live(left), live(right)
    if kinds & {list, tuple, set, dict}:
        if symbol != "*":
            if set in kinds:
                check_comparable(left.shape, right.shape)
            left, right = (_with_stored_items(it) for it in (left, right))
        collections = [it.shape for it in (left, right) if it.shape.parts]
        shape = collections[0]._replace(detail="")
        items = join(item_of(it.shape) for it in ((left, right) if symbol != "*" else ()))
        if shape.kind is dict:
            shape = join(it.shape for it in (left, right))
        else:
            shape = shape._replace(parts=(item_of(shape) if symbol == "*" else items,))
    elif timedelta in kinds:
        is_ratio = symbol in ("/", "//") and right.shape.kind is timedelta
        shape = COMPUTED if is_ratio else DURATION
    elif float in kinds or symbol == "/":
        shape = Shape(float)
    elif kinds == {int} and symbol != "**":
        shape = Shape(int)
    else:
        shape = UNKNOWN if Unknown in kinds and symbol in "+|*" else COMPUTED
    return Term(f"({left.text} {symbol} {right.text})", shape)


def _with_stored_items(term: Term) -> Term:
    return live(stored(term)) if shapes.has_live(term.shape, MOMENTS) else term


def _foreign_value(name: str, value: object) -> Refusal:
    if isinstance(value, Helper | Helpers):
        return _Placed(f"{name} is a function, or has some; call it, or pass it as a key")
    if callable(value):
        return _Placed(str(foreign_call(name)))
    if isinstance(value, tzinfo):
        advice = 'use UTC, timezone(timedelta(hours=-5)) or ZoneInfo("Europe/Paris")'
    elif isinstance(value, Iterator) or hasattr(value, "__len__"):
        advice = "make it a list, a set or a dict before the query"
    else:
        advice = "use one of its attributes, or convert it before the query"
    return _Placed(f"{name} is of the type {type(value).__name__}, which PSDB lacks; {advice}")
