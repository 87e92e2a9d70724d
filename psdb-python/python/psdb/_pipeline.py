"""`Pipeline`: steps that filter, compute, join, group and sort the documents of a database."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Mapping, Sequence
from os import PathLike, fspath, stat
from pathlib import PurePath
from typing import TYPE_CHECKING, Any, Generic, TypeVar

from . import _native
from ._arguments import (
    Document,
    Lambda,
    Parameters,
    Path,
    Text,
    condition,
    is_lambda,
    selection,
    several,
    value,
)
from ._errors import InvalidQuery
from ._files import ExportFormat, ImportOptions, exported, import_options, import_paths
from ._lambdas import Argument, Purpose, item_in, row_of, stored_field, unstored, with_field
from ._lambdas.parameters import sent_parameters
from ._lambdas.terms import RESERVED
from ._models import reader
from ._names import stored_path
from ._reports import Plan
from ._results import Results
from ._runner import Runner, same, wait
from ._warnings import counted, warn_of_files
from .aggregates import Aggregate, Descending

if TYPE_CHECKING:
    from ._database import Database

T = TypeVar("T")

# The paths and the options of each file, by the name that stands for it.
Files = Mapping[str, tuple[list[Path], dict[str, Any]]]


def descending(key: Lambda[Any]) -> Descending:
    """A key of `Pipeline.sort` or `aggregates.top` whose largest values come first."""
    return Descending(key)


def file_source(path: Path | Iterable[Path], options: ImportOptions) -> tuple[str, Files]:
    """The name that stands for some files in a pipeline, which no database has, and these files."""
    paths = import_paths(path)
    for each in paths:
        stat(each)
    names = [path] if isinstance(path, str) else paths
    name = ", ".join(fspath(it).encode(errors="replace").decode() for it in names)
    name = name if "." in name else f"./{name}"
    return name, {name: (paths, import_options(options))}


class Pipeline(Generic[T]):
    """Steps in any order. Each method returns a longer pipeline; iterating runs it.

    Where a step computes a value, it takes a lambda or the path of a field, such as "made.country".
    """

    def __init__(
        self,
        run: Runner,
        source: tuple[_native.Client, str, bool, Parameters],
        model: Argument,
        steps: tuple[tuple[Any, ...], ...] = (),
        files: Files | None = None,
    ) -> None:
        self._run = run
        self._source = source
        self._client, self._name, strict, self._parameters = source
        self._model = model
        self._steps = steps
        self._files = files or {}
        listed = [(name, *file) for name, file in self._files.items()]
        self._spec = (steps, strict, sent_parameters(self._parameters), listed)

    def filter(self, function: Lambda[T]) -> Pipeline[T]:
        """Keeps the results for which the lambda is true."""
        return self._keeping("filter", condition(function, self._model, self._parameters))

    def select(self, result: Lambda[T], *more: str) -> Pipeline[Any]:
        """Replaces each result with a value, or with a dict of several fields."""
        fields: Any = (result, *more) if more else result
        text, known = selection(fields, self._model, self._parameters, "value")
        return self._then(known, "select", text)

    def set(self, **fields: Lambda[T]) -> Pipeline[Document]:
        """Adds fields to each result, one after the other."""
        longer: Pipeline[Any] = self
        for name, field in fields.items():
            text, known = value(field, longer._model, self._parameters)
            longer = longer._adding("set", name, text, known)
        return longer

    def unnest(self, items: Lambda[T], name: str | None = None) -> Pipeline[Any]:
        """Returns each element of a list: by itself, or in the field `name` of its result."""
        text, known = value(items, self._model, self._parameters)
        if name is None:
            return self._then(item_in(known), "unnest", text, name)
        return self._adding("unnest", name, text, item_in(known))

    def join(
        self,
        database: str | PathLike[str] | Database[Any] | Pipeline[Any],
        on: Lambda[T] | Sequence[Lambda[T]],
        *,
        field: str | Sequence[str] = "_id",
        name: str | None = None,
        left: bool = False,
        exists: bool | None = None,
    ) -> Pipeline[Document]:
        """Adds each document of `database` whose `field` equals `on`, as the field `name`.

        A file is a `pathlib.Path`, or what `from_file` returns. The name is that of the database or
        the file by default. `on` and `field` can be lists of the same length. `left` keeps results
        without a match. With `exists`, it only keeps the results that have a match, or have none.
        """
        other = self._other(database)
        if other._steps:
            raise InvalidQuery("a join takes a database or a file; insert these results first")
        keys, fields = [self._value(key) for key in several(on)], several(field)
        if not keys or len(keys) != len(fields):
            raise InvalidQuery("a join needs one field for each key")
        name = name or (PurePath(other._name).name.split(".")[0] if other._files else other._name)
        longer = self._with(other)
        if isinstance(other._model, type):
            if tests := [it for path in fields if (it := unstored(path, other._model))]:
                check = (("filter", (f"lambda d: {' or '.join(tests)}", None)),)
                longer = longer._keeping("let", other._name, check, f"unstored_{len(self._steps)}")
            fields = [stored_path(other._model, it) for it in fields]

        first, *more = zip(keys, fields, strict=True)
        known = with_field(self._model, name, row_of(other._model))
        known = known if exists is None else self._model
        return longer._then(known, "join", other._name, *first, name, left, exists, more)

    def union(self, other: str | PathLike[str] | Database[Any] | Pipeline[Any]) -> Pipeline[Any]:
        """Returns its own results, and then those of a database, a file or another pipeline."""
        inner = self._other(other)
        known = self._model if inner._model is self._model else None
        return self._with(inner)._then(known, "union", inner._name, inner._steps)

    def let(self, **values: Pipeline[Any]) -> Pipeline[T]:
        """Makes the only result of each pipeline a parameter of later lambdas that are texts.

        Without a result it is None. After a group with one field, it is that field.
        """
        longer = self
        for name, inner in values.items():
            # As in a text, a value named `search` hides that module.
            if name in RESERVED and name != "search":
                raise InvalidQuery(f"{name!r} is a name of PSDB; choose another one")
            longer = longer._with(inner)._keeping("let", inner._name, inner._steps, name)
        return longer

    def window(
        self,
        *,
        partition: Lambda[T] | Sequence[Lambda[T]] = (),
        order: Lambda[T] | Descending | Sequence[Lambda[T] | Descending] = (),
        **functions: Aggregate,
    ) -> Pipeline[Document]:
        """Adds fields that depend on the other results of a partition, from `psdb.aggregates`.

        An aggregate is that of the whole partition, unless it has `.running()` or `.moving(n)`.
        """
        keys = [self._value(key) for key in several(partition)]
        by = self._by((order,) if isinstance(order, Descending) else tuple(several(order)))
        known = self._model
        for name, function in functions.items():
            if not isinstance(function, Aggregate):
                raise InvalidQuery(f"{name} is not from psdb.aggregates; use set() for it")
            known = with_field(known, name, None)
        computed = [self._aggregate(*it) for it in functions.items()]
        return self._then(known, "window", keys, by, computed)

    def group(self, *fields: str, **computed: Lambda[T] | Aggregate) -> Pipeline[Document]:
        """Returns one result for each group, with its keys and its aggregates.

        The keys are `fields`, and the keywords that have a lambda or a field. The other keywords
        have one of `psdb.aggregates`. Without a key there is one group.
        """
        if not all(isinstance(field, str) and not is_lambda(field) for field in fields):
            raise InvalidQuery("a computed key or an aggregate needs a name: group(name=...)")
        keys = [(field, self._value(field)) for field in fields]
        aggregates = []
        for name, item in computed.items():
            if isinstance(item, Aggregate):
                aggregates.append(self._aggregate(name, item))
            else:
                keys.append((name, self._value(item)))
        return self._then(None, "group", keys, aggregates)

    def sort(self, *keys: Lambda[T] | Descending) -> Pipeline[T]:
        """Sorts by the first key, then by the next. `psdb.descending(key)` reverses one."""
        return self._keeping("sort", self._by(keys))

    def skip(self, count: int) -> Pipeline[T]:
        """Drops the first results."""
        return self._keeping("skip", count)

    def limit(self, count: int) -> Pipeline[T]:
        """Keeps the first results."""
        return self._keeping("limit", count)

    def sample(self, count: int, *, seed: int | None = None) -> Pipeline[T]:
        """Keeps results at random. The same seed chooses the same ones from the same documents."""
        return self._keeping("sample", count, seed)

    def results(self) -> Results[T]:
        """Runs the pipeline."""
        read: Callable[[Any], Any] = reader(self._model) if isinstance(self._model, type) else same
        return Results(self._run, self._documents().pipeline(self._spec), read)

    def to_list(self) -> list[T]:
        """Runs the pipeline, and returns all results."""
        return self.results().to_list()

    def to_pandas(self) -> Any:
        """Runs the pipeline, and returns all results as a `pandas.DataFrame`."""
        return self.results().to_pandas()

    def to_arrow(self) -> Any:
        """Runs the pipeline, and returns all results as a `pyarrow.Table`."""
        return self.results().to_arrow()

    def to_polars(self) -> Any:
        """Runs the pipeline, and returns all results as a `polars.DataFrame`."""
        return self.results().to_polars()

    def insert_into(self, database: str) -> int:
        """Inserts the results into another database, in batches. Returns how many there were."""
        call = self._documents().pipeline(self._then(None, "into", database)._spec)
        return self._run(call, _inserted)

    def export(
        self, path: Path, *, format: ExportFormat | None = None, for_spreadsheets: bool = False
    ) -> int:
        """Writes the results to a file, as `Database.export` does. Returns how many there were."""
        files = _native.Files(self._client)
        call = files.export(self._name, self._spec, path, format, for_spreadsheets)
        return self._run(call, exported)

    def explain(self, *, analyze: bool = False) -> Plan:
        """Shows which step runs where. With `analyze` the pipeline runs, and is measured."""
        return self._run(self._documents().explain_pipeline(self._spec, analyze), Plan)

    def __iter__(self) -> Iterator[T]:
        return iter(self.results())

    def __aiter__(self) -> AsyncIterator[T]:
        return aiter(self.results())

    def _repr_html_(self) -> str | None:
        return self.results()._repr_html_() if self._run is wait else None

    def _documents(self) -> _native.Documents:
        return _native.Documents(self._client, self._name)

    def _value(self, key: Lambda[T], purpose: Purpose = "value") -> Text:
        return value(key, self._model, self._parameters, purpose)[0]

    def _by(self, keys: tuple[Lambda[T] | Descending, ...]) -> list[tuple[Text, bool]]:
        return [
            (self._value(key.key, "order"), True)
            if isinstance(key, Descending)
            else (self._value(key, "order"), False)
            for key in keys
        ]

    def _aggregate(self, name: str, item: Aggregate) -> tuple[object, ...]:
        argument = None if item.value is None else self._value(item.value)
        return name, item.function, argument, item.number, self._by(item.by), item.frame

    def _other(self, source: str | PathLike[str] | Database[Any] | Pipeline[Any]) -> Pipeline[Any]:
        """A `str` is never a file, because it may be a name that a user has typed."""
        if isinstance(source, Pipeline):
            return source
        if not isinstance(source, str | PathLike):
            return source.pipeline()
        name, files = file_source(source, {}) if isinstance(source, PathLike) else (source, None)
        return Pipeline(self._run, (self._client, name, False, None), None, files=files)

    def _with(self, inner: Pipeline[Any]) -> Pipeline[T]:
        """Takes over the parameters and the files of a pipeline that becomes a part of a step."""
        if inner._reads_databases() and not self._client.includes(inner._client):
            raise InvalidQuery("that pipeline belongs to another client, transaction or snapshot")
        parameters = _merged("values", self._parameters or {}, inner._parameters or {})
        files = _merged("options", self._files, inner._files)
        source = (*self._source[:3], parameters or None)
        return Pipeline(self._run, source, self._model, self._steps, files)

    def _reads_databases(self) -> bool:
        def sources(name: str, steps: tuple[tuple[Any, ...], ...]) -> Iterator[str]:
            yield name
            for kind, *parts in steps:
                if kind in ("join", "union", "let"):
                    yield from sources(parts[0], () if kind == "join" else parts[1])

        return any(name and name not in self._files for name in sources(self._name, self._steps))

    def _adding(self, kind: str, name: str, text: Text, known: Argument) -> Pipeline[Any]:
        """Appends a step that adds a field under its stored name. Lambdas know both names."""
        stored, renaming = stored_field(self._model, name)
        row = with_field(with_field(self._model, name, known), stored, known)
        longer = self._then(row, kind, *((stored, text) if kind == "set" else (text, stored)))
        if renaming is None:
            return longer
        renamed, shape = renaming
        return longer._then(with_field(row, stored, shape), "set", stored, (renamed, None))

    def _keeping(self, *step: object) -> Pipeline[T]:
        return self._then(self._model, *step)

    def _then(self, known: Argument, *step: object) -> Pipeline[Any]:
        return Pipeline(self._run, self._source, known, (*self._steps, step), self._files)


def _merged(what: str, own: Mapping[str, T], other: Mapping[str, T]) -> dict[str, T]:
    for name in own.keys() & other.keys():
        if own[name] != other[name]:
            raise InvalidQuery(f"two parts of the pipeline have different {what} for {name!r}")
    return {**own, **other}


def _inserted(reply: Any) -> int:
    rows, _, skipped, notes = reply
    warn_of_files(notes)
    return counted((rows[0]["inserted"], skipped))
