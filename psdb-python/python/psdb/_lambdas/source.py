"""Finds the syntax tree of a function in its source.

The positions in the code object only say which candidate to try first. A candidate is accepted if
it compiles to the function's own bytecode. So a file that was edited after its import never yields
another lambda, and no instruction of any version of Python has to be understood.
"""

from __future__ import annotations

import ast
import copy
import functools
import itertools
import linecache
import re
from collections.abc import Callable, Iterator
from types import CodeType, FunctionType
from typing import NamedTuple

from .refusal import Refusal

Function = ast.Lambda | ast.FunctionDef

_MAX_IMPORT_SETS = 256
_COROUTINE_FLAGS = 0x80 | 0x200
_STRING = r"""'(?:\\.|[^'\\])*'|"(?:\\.|[^"\\])*["]"""
_MAGIC_CODE = rf"(?m)_magic\('time(?:it)?', (?:'[^']*', )?({_STRING})\)$"
# A comment, a word, or a string with its prefix.
_TOKEN = re.compile(
    r"""#[^\n]*|(?P<prefix>\w*)(?P<quote>'''|\"\"\"|'|")(?:\\.|.)*?(?P=quote)|\w+""", re.DOTALL
)
_AS_TEXT = (
    "pass the lambda as a string, and its values as parameters: "
    """films.find('lambda f: f["year"] > since', parameters={"since": 1970})"""
)


class _File(NamedTuple):
    #: Each function, with the name of the class around it.
    functions: list[tuple[Function, str]]
    imported: set[str]


def find(function: FunctionType) -> Function:
    """Returns a copy of the function's tree, without decorators, annotations and defaults."""
    code = function.__code__
    if code.co_flags & _COROUTINE_FLAGS:
        raise Refusal("the function must not be async")

    has_source = False
    for text in filter(None, _sources(function)):
        has_source = True
        file = _parse(text)
        candidates = [
            it for it in file.functions if getattr(it[0], "name", "<lambda>") == code.co_name
        ]
        for node, class_name in sorted(candidates, key=_distance_from(code)):
            bare = _bare(node, class_name)
            if _compiles_to(bare, code, file.imported):
                return bare

    if has_source:
        raise Refusal(
            "the source of the function is not the code that runs; if the file has changed, "
            f"restart the program or reload the module. Otherwise {_AS_TEXT}"
        )
    raise Refusal(f"Python has no source of this function; {_AS_TEXT}")


def compile_inside(node: Function, code: CodeType, imported: tuple[str, ...] = ()) -> CodeType:
    """Compiles `node` in a place where it sees the same free variables as `code`."""
    imports = "".join(f"import {name}\n" for name in imported)
    module = ast.parse(f"{imports}def outer({', '.join(code.co_freevars)}): pass")
    outer = module.body[-1]
    assert isinstance(outer, ast.FunctionDef)
    outer.body = [ast.Expr(node) if isinstance(node, ast.Lambda) else node]
    name = getattr(node, "name", None)
    if name and name not in code.co_freevars:
        outer.body.insert(0, ast.Global([name]))

    made = compile(ast.fix_missing_locations(module), code.co_filename, "exec", 0, True)
    for _ in range(2):
        made = next(it for it in made.co_consts if isinstance(it, CodeType))
    return made


def _sources(function: FunctionType) -> Iterator[str]:
    code = function.__code__
    # Notebooks and doctest put their source here, and the globals lead to the loader of a zip file.
    yield "".join(linecache.getlines(code.co_filename, function.__globals__))

    # Python 3.13 and later keep what was typed, or passed with -c, for each code object.
    if of_code := getattr(linecache, "_getlines_from_code", None):
        yield "".join(of_code(code))

    # The cache may be older than a module that was reloaded.
    linecache.checkcache(code.co_filename)
    yield "".join(linecache.getlines(code.co_filename, function.__globals__))

    # The history of IPython has the code after %time and %timeit as strings.
    if code.co_filename.startswith(("<timed ", "<magic-timeit>")):
        for cell in reversed(function.__globals__.get("_ih", ())):
            for literal in re.findall(_MAGIC_CODE, cell):
                yield re.sub(r"^(-\w+( \d+)? +)+", "", ast.literal_eval(literal)).strip()


@functools.lru_cache(maxsize=8)
def _parse(text: str) -> _File:
    file = _File([], set())
    try:
        pending: list[tuple[ast.AST, str]] = [(ast.parse(_TOKEN.sub(_valid_escapes, text)), "")]
    except (SyntaxError, ValueError):
        return file

    while pending:
        node, class_name = pending.pop()
        if isinstance(node, Function):
            file.functions.append((node, class_name))
        elif isinstance(node, ast.alias) and node.name != "*":
            file.imported.add(node.asname or node.name.partition(".")[0])
        for child in ast.iter_child_nodes(node):
            is_member = isinstance(node, ast.ClassDef) and isinstance(child, ast.stmt)
            pending.append((child, getattr(node, "name", "") if is_member else class_name))
    return file


def _valid_escapes(token: re.Match[str]) -> str:
    """Doubles the backslash in `"\\d"`, of which Python has warned already.

    A filter for that warning would be one of the whole process, and of its other threads.
    """
    prefix = (token["prefix"] or "").lower()
    if not token["quote"] or prefix in ("r", "br", "rb", "fr", "rf", "tr", "rt"):
        return token[0]
    valid = "\n\r\\'\"abfnrtv01234567x" + ("" if prefix == "b" else "NuU")
    return re.sub(r"(?s)\\(.)", lambda it: it[0] if it[1] in valid else "\\" + it[0], token[0])


def _distance_from(code: CodeType) -> Callable[[tuple[Function, str]], tuple[int, bool]]:
    # There are no columns with `-X no_debug_ranges`.
    ends = {(line, column) for _, line, _, column in code.co_positions()}

    def distance(candidate: tuple[Function, str]) -> tuple[int, bool]:
        node = candidate[0]
        first = min(it.lineno for it in [node, *getattr(node, "decorator_list", [])])
        return abs(first - code.co_firstlineno), (node.end_lineno, node.end_col_offset) not in ends

    return distance


def _bare(original: Function, class_name: str) -> Function:
    """Copies what belongs to the function's own code, with the names that Python compiles."""
    node = copy.deepcopy(original)
    arguments = node.args
    # The values of the defaults are in the function object.
    arguments.defaults = [ast.Constant(None) for _ in arguments.defaults]
    arguments.kw_defaults = [it and ast.Constant(None) for it in arguments.kw_defaults]
    if isinstance(node, ast.FunctionDef):
        node.decorator_list, node.returns = [], None
        vars(node)["type_params"] = []

    prefix = class_name.lstrip("_")
    for part in ast.walk(node):
        if isinstance(part, ast.arg):
            part.annotation = None
        field = {ast.Name: "id", ast.Attribute: "attr", ast.arg: "arg"}.get(type(part))
        name = getattr(part, field) if field else ""
        if field and prefix and name.startswith("__") and not name.endswith("__"):
            setattr(part, field, f"_{prefix}{name}")
    return node


def _compiles_to(node: Function, code: CodeType, imported: set[str]) -> bool:
    # Python compiles `name.method()` differently if the module imports `name`. A notebook compiles
    # each statement as a module of its own, so any subset of the imports may have counted.
    owners = (it.value for it in ast.walk(node) if isinstance(it, ast.Attribute))
    names = sorted({it.id for it in owners if isinstance(it, ast.Name)} & imported)
    subsets = (itertools.combinations(names, size) for size in range(len(names), 0, -1))
    tries = [*itertools.islice(itertools.chain(*subsets), _MAX_IMPORT_SETS), ()]

    wanted = _meaning(code)
    try:
        return any(_meaning(compile_inside(node, code, it)) == wanted for it in tries)
    except SyntaxError:
        return False  # Another function of the file, which needs variables that this one lacks.


def _meaning(value: object) -> object:
    """All that decides what code or a constant does. 1, 1.0 and True are different here."""
    if isinstance(value, CodeType):
        names = (value.co_names, value.co_varnames, value.co_freevars, value.co_cellvars)
        counts = (value.co_argcount, value.co_kwonlyargcount)
        return value.co_code, names, counts, _meaning(value.co_consts)
    if isinstance(value, tuple | frozenset):
        return type(value)(map(_meaning, value))
    return value if type(value) is int else repr(value)
