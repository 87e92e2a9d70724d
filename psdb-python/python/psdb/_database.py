"""`Database`: a named set of documents, with its indexes and constraints."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from datetime import datetime
from functools import partial
from typing import TYPE_CHECKING, Any, Generic, Literal, TypeVar, Unpack, overload

from . import _arguments, _native
from ._arguments import (
    Change,
    Id,
    Lambda,
    Metric,
    Parameters,
    Patch,
    Path,
    Returning,
    Seconds,
    Time,
    change,
    feed_filter,
    fields_to_set,
    index_fields,
    index_name,
    moment,
    query,
    ranked,
    several,
)
from ._arrow_files import parquet_copies
from ._errors import AlreadyExists, InvalidArgument, InvalidValue
from ._events import Event, WriteKind
from ._feed import Feed
from ._files import ExportFormat, ImportOptions, exported, import_options, import_paths
from ._inserts import Stream, documents_in
from ._model_writes import ModelWrites
from ._models import reader
from ._names import stored_path
from ._pipeline import Pipeline
from ._reports import (
    Constraints,
    FeedInfo,
    FieldInfo,
    ImportReport,
    IndexInfo,
    Plan,
    Resharding,
    UndoReport,
)
from ._results import Page, Results
from ._runner import Runner, Steps, need_blocking, nothing, run_steps, same
from ._values import Vector, is_array, plain
from ._warnings import Skipped, counted, noted, warn_of_skipped

if TYPE_CHECKING:
    from ._transaction import Snapshot, Transaction

T = TypeVar("T")
V = TypeVar("V")


class Database(Generic[T]):
    """A named set of documents, which others call a collection. Threads can share it.

    Documents are dicts, or instances of its model. A lambda is a real one, or its text with
    `parameters`. Documents on which it raises are skipped with a `SkippedWarning`.
    """

    def __init__(self, run: Runner, client: _native.Client, name: str, model: type[T] | None):
        self.name = name
        self._run = run
        self._client = client
        self._model = model
        self._documents = _native.Documents(client, name)
        self._read: Callable[[Any], T] = same if model is None else reader(model)
        has_fields = model is not None and model is not dict
        self._writes = ModelWrites(client, name, model) if model and has_fields else None

    def __repr__(self) -> str:
        return f"<psdb.Database {self.name!r}>"

    def __bool__(self) -> bool:
        return True

    def __len__(self) -> int:
        need_blocking(self._run, "await database.count()")
        return self.count()

    def __contains__(self, id: object) -> bool:
        """Whether a document has this `_id`."""
        need_blocking(self._run, "await database.get(id) is not None")
        return self._run(self._documents.get(id)) is not None

    def __iter__(self) -> Iterator[T]:
        return iter(self.find())

    def __aiter__(self) -> AsyncIterator[T]:
        return aiter(self.find())

    # Writes

    def insert(self, document: T) -> str:
        """Inserts a document, and returns its `_id`. One without an `_id` gets a new one."""
        fields = _arguments.document(document, self._model, self._client.has_key())
        return self._run(self._documents.insert(fields), str)

    def insert_many(
        self, documents: Iterable[T], *, atomic: bool = False, drop_metadata: bool = False
    ) -> list[str]:
        """Inserts documents or the rows of a frame or an Arrow table, and returns their ids.

        Each succeeds or fails by itself; if some fail, `PartlyDone` has the result of each. With
        `atomic`, all are inserted or none. `drop_metadata` is for documents that were read: they
        keep their `_id`, and get a new version and new times.
        """
        checked = documents_in(documents, self._model, drop_metadata, self._client.has_key())
        call = self._documents.insert_many(checked, atomic)
        return self._run(call, list)

    def insert_stream(self, documents: Iterable[T], *, drop_metadata: bool = False) -> int:
        """As `insert_many`, in batches and in constant memory. Returns how many were inserted.

        It ends after the batch in which one fails. `PartlyDone` then has the results of that batch,
        and in `details["first"]` the position of its first document. If the iterable raises, the
        batch that it has begun is not inserted.
        """
        if self._client.has_key():
            raise InvalidArgument("a stream is many writes, so it takes no key; use insert_many")
        checked = documents_in(documents, self._model, drop_metadata, False)
        return Stream(self._documents, checked).run(self._run)

    @overload
    def update(
        self,
        id: Id,
        patch: Patch[T] | None = None,
        *,
        unset: Iterable[str] = (),
        upsert: bool = False,
        if_version: int | None = None,
        if_created_at: datetime | str | None = None,
        returning: None = None,
        parameters: Parameters = None,
    ) -> None: ...
    @overload
    def update(
        self,
        id: Id,
        patch: Patch[T] | None = None,
        *,
        unset: Iterable[str] = (),
        upsert: bool = False,
        if_version: int | None = None,
        if_created_at: datetime | str | None = None,
        returning: Literal["new"],
        parameters: Parameters = None,
    ) -> T: ...
    @overload
    def update(
        self,
        id: Id,
        patch: Patch[T] | None = None,
        *,
        unset: Iterable[str] = (),
        upsert: bool = False,
        if_version: int | None = None,
        if_created_at: datetime | str | None = None,
        returning: Literal["old"],
        parameters: Parameters = None,
    ) -> T | None: ...
    def update(
        self,
        id: Id,
        patch: Patch[T] | None = None,
        *,
        unset: Iterable[str] = (),
        upsert: bool = False,
        if_version: int | None = None,
        if_created_at: datetime | str | None = None,
        returning: Returning = None,
        parameters: Parameters = None,
    ) -> T | None:
        """Sets top-level fields, and removes those in `unset`.

        A lambda computes the fields from the stored document, atomically. `upsert` inserts a
        missing document. Returns the "old" or the "new" document if `returning` asks for it.
        """
        patch = {} if patch is None else patch
        model = self._model
        write, _ = change(
            model, "update", patch, parameters, unset, upsert, if_version, if_created_at, returning
        )
        decode = self._written if returning else nothing
        if self._writes:
            return run_steps(self._run, self._writes.update(id, write), decode)
        return self._run(self._documents.write_one(id, write), decode)

    @overload
    def replace(
        self,
        id: Id,
        document: T | Callable[[T], Mapping[str, object]] | str,
        *,
        upsert: bool = False,
        if_version: int | None = None,
        if_created_at: datetime | str | None = None,
        returning: None = None,
        parameters: Parameters = None,
    ) -> None: ...
    @overload
    def replace(
        self,
        id: Id,
        document: T | Callable[[T], Mapping[str, object]] | str,
        *,
        upsert: bool = False,
        if_version: int | None = None,
        if_created_at: datetime | str | None = None,
        returning: Literal["new"],
        parameters: Parameters = None,
    ) -> T: ...
    @overload
    def replace(
        self,
        id: Id,
        document: T | Callable[[T], Mapping[str, object]] | str,
        *,
        upsert: bool = False,
        if_version: int | None = None,
        if_created_at: datetime | str | None = None,
        returning: Literal["old"],
        parameters: Parameters = None,
    ) -> T | None: ...
    def replace(
        self,
        id: Id,
        document: T | Callable[[T], Mapping[str, object]] | str,
        *,
        upsert: bool = False,
        if_version: int | None = None,
        if_created_at: datetime | str | None = None,
        returning: Returning = None,
        parameters: Parameters = None,
    ) -> T | None:
        """Replaces all fields. A document that has its `_version` must not have changed since.

        With a model, the stored fields that it does not read stay.
        """
        options = (upsert, if_version, if_created_at, returning)
        write, _ = change(self._model, "replace", document, parameters, (), *options)
        if self._writes:
            return run_steps(self._run, self._writes.replace(id, document, write), self._written)
        return self._run(self._documents.write_one(id, write), self._written)

    @overload
    def delete(
        self,
        id: Id,
        *,
        if_version: int | None = None,
        if_created_at: datetime | str | None = None,
        returning: None = None,
    ) -> None: ...
    @overload
    def delete(
        self,
        id: Id,
        *,
        if_version: int | None = None,
        if_created_at: datetime | str | None = None,
        returning: Literal["old"],
    ) -> T: ...
    def delete(
        self,
        id: Id,
        *,
        if_version: int | None = None,
        if_created_at: datetime | str | None = None,
        returning: Returning = None,
    ) -> T | None:
        """Deletes a document. Raises `NotFound` if there is none."""
        options = (if_version, if_created_at, returning)
        write, _ = change(None, "delete", None, None, (), False, *options)
        return self._run(self._documents.write_one(id, write), self._written)

    def upsert_by(self, index: str, fields: T | Mapping[str, object]) -> str:
        """Updates or inserts the document with these values of a unique index. Returns its id."""
        patch = fields_to_set(fields, self._model)
        index = self._index(index)
        if self._writes:
            return run_steps(self._run, self._writes.upsert_by(index, fields, patch), str)
        return self._run(self._documents.upsert_by(index, patch), str)

    def find_and_update(
        self,
        filter: Lambda[T] | None,
        patch: Patch[T],
        *,
        sort: Lambda[T] | None = None,
        descending: bool = False,
        unset: Iterable[str] = (),
        returning: Returning = "new",
        parameters: Parameters = None,
    ) -> T | None:
        """Updates the first document that matches, and returns it. No two callers get the same."""
        write, taken = change(self._model, "update", patch, parameters, unset, returning=returning)
        first = query(self._model, filter, None, sort, descending, taken=taken)
        if self._writes:
            steps = self._writes.write_first(filter, first, write)
            return run_steps(self._run, steps, self._written)
        return self._run(self._documents.write_first(first, write), self._written)

    def find_and_delete(
        self,
        filter: Lambda[T] | None,
        *,
        sort: Lambda[T] | None = None,
        descending: bool = False,
        parameters: Parameters = None,
    ) -> T | None:
        """Deletes the first document that matches, and returns it."""
        first = query(self._model, filter, parameters, sort, descending)
        if self._writes:
            steps = self._writes.write_first(filter, first, Change("delete"))
            return run_steps(self._run, steps, self._written)
        write, _ = change(None, "delete")
        return self._run(self._documents.write_first(first, write), self._written)

    def update_many(
        self,
        filter: Lambda[T],
        patch: Patch[T] | None = None,
        *,
        unset: Iterable[str] = (),
        parameters: Parameters = None,
    ) -> int:
        """Updates all documents that match, one by one. Returns how many were changed."""
        patch = {} if patch is None else patch
        write, taken = change(self._model, "update", patch, parameters, unset)
        matching = query(self._model, _given(filter), None, taken=taken)
        if self._writes:
            steps = self._writes.write_all(filter, matching, write)
            return run_steps(self._run, steps, counted)
        return self._run(self._documents.write_all(matching, write), counted)

    def delete_many(self, filter: Lambda[T], *, parameters: Parameters = None) -> int:
        """Deletes all documents that match, one by one. Returns how many were deleted."""
        write, _ = change(None, "delete")
        matching = query(self._model, _given(filter), parameters)
        if self._writes:
            steps = self._writes.write_all(filter, matching, Change("delete"))
            return run_steps(self._run, steps, counted)
        return self._run(self._documents.write_all(matching, write), counted)

    def clear(self) -> int:
        """Deletes all documents, and keeps the indexes. Returns how many there were."""
        return self._run(self._definitions().clear(self.name))

    # Reads

    def get(self, id: Id) -> T | None:
        """Returns the document with this `_id`, or None."""
        return self._run(self._documents.get(id), self._one)

    def get_many(self, ids: Iterable[Id]) -> list[T | None]:
        """Returns a document or None for each id."""
        call = self._documents.get_many(several(ids))
        if self._model is None:
            return self._run(call)
        return self._run(call, lambda found: list(map(self._one, found)))

    def get_by(self, index: str, value: object) -> T | None:
        """Returns the document with this value of a unique index, or None."""
        if self._writes:
            return run_steps(self._run, self._writes.get_by(self._index(index), value), self._one)
        return self._run(self._documents.get_by(self._index(index), value), self._one)

    @overload
    def find(
        self,
        filter: Lambda[T] | None = None,
        *,
        sort: Lambda[T] | None = None,
        descending: bool = False,
        skip: int = 0,
        limit: int | None = None,
        select: None = None,
        strict: bool = False,
        parameters: Parameters = None,
    ) -> Results[T]: ...
    @overload
    def find(
        self,
        filter: Lambda[T] | None = None,
        *,
        sort: Lambda[T] | None = None,
        descending: bool = False,
        skip: int = 0,
        limit: int | None = None,
        select: Lambda[T] | Sequence[str],
        strict: bool = False,
        parameters: Parameters = None,
    ) -> Results[Any]: ...
    def find(
        self,
        filter: Lambda[T] | None = None,
        *,
        sort: Lambda[T] | None = None,
        descending: bool = False,
        skip: int = 0,
        limit: int | None = None,
        select: Lambda[T] | Sequence[str] | None = None,
        strict: bool = False,
        parameters: Parameters = None,
    ) -> Results[Any]:
        """Returns the documents that match, in the order of `sort` or else of their ids.

        `select` returns a value in place of each. Both take a lambda or the path of a field, and
        `select` also a list of paths. With `strict`, an exception in a lambda raises
        `LambdaRaised`.
        """
        spec = query(self._model, filter, parameters, sort, descending, skip, limit, select, strict)
        return Results(self._run, self._documents.find(spec), same if select else self._read)

    def find_one(
        self,
        filter: Lambda[T] | None = None,
        *,
        sort: Lambda[T] | None = None,
        descending: bool = False,
        strict: bool = False,
        parameters: Parameters = None,
    ) -> T | None:
        """Returns the first document that matches, or None."""
        spec = query(self._model, filter, parameters, sort, descending, 0, 1, None, strict)
        return self._run(self._documents.find_one(spec), self._first)

    @overload
    def search(
        self,
        words: str,
        filter: Lambda[T] | None = None,
        *,
        field: Lambda[T] | None = None,
        language: str | None = None,
        any_word: bool = False,
        skip: int = 0,
        limit: int | None = 10,
        select: None = None,
        with_score: Literal[False] = False,
        strict: bool = False,
        parameters: Parameters = None,
    ) -> Results[T]: ...
    @overload
    def search(
        self,
        words: str,
        filter: Lambda[T] | None = None,
        *,
        field: Lambda[T] | None = None,
        language: str | None = None,
        any_word: bool = False,
        skip: int = 0,
        limit: int | None = 10,
        select: None = None,
        with_score: Literal[True],
        strict: bool = False,
        parameters: Parameters = None,
    ) -> Results[tuple[T, float]]: ...
    @overload
    def search(
        self,
        words: str,
        filter: Lambda[T] | None = None,
        *,
        field: Lambda[T] | None = None,
        language: str | None = None,
        any_word: bool = False,
        skip: int = 0,
        limit: int | None = 10,
        select: Lambda[T] | Sequence[str] | None = None,
        with_score: bool = False,
        strict: bool = False,
        parameters: Parameters = None,
    ) -> Results[Any]: ...
    def search(
        self,
        words: str,
        filter: Lambda[T] | None = None,
        *,
        field: Lambda[T] | None = None,
        language: str | None = None,
        any_word: bool = False,
        skip: int = 0,
        limit: int | None = 10,
        select: Lambda[T] | Sequence[str] | None = None,
        with_score: bool = False,
        strict: bool = False,
        parameters: Parameters = None,
    ) -> Results[Any]:
        """Returns the documents that have all words, or any, and match the filter. Best first.

        The words know "a phrase", prefix*, -word and `or`. `field` and `language` are by default
        those of the only text index; without one, the whole document is searched. `with_score`
        makes each result a pair with its BM25. The other arguments are those of `find`.
        """
        model = self._model
        spec, scored = ranked(model, filter, parameters, skip, limit, select, with_score, strict)
        key = None if field is None else index_fields((field,), model)[0]
        call = self._documents.search(spec, scored, words, key, language, any_word)
        return self._ranking(call, field, select, with_score)

    @overload
    def nearest(
        self,
        field: Lambda[T],
        vector: Vector,
        filter: Lambda[T] | None = None,
        *,
        metric: Metric = "cosine",
        candidates: int | None = None,
        skip: int = 0,
        limit: int | None = 10,
        select: None = None,
        with_score: Literal[False] = False,
        strict: bool = False,
        parameters: Parameters = None,
    ) -> Results[T]: ...
    @overload
    def nearest(
        self,
        field: Lambda[T],
        vector: Vector,
        filter: Lambda[T] | None = None,
        *,
        metric: Metric = "cosine",
        candidates: int | None = None,
        skip: int = 0,
        limit: int | None = 10,
        select: None = None,
        with_score: Literal[True],
        strict: bool = False,
        parameters: Parameters = None,
    ) -> Results[tuple[T, float]]: ...
    @overload
    def nearest(
        self,
        field: Lambda[T],
        vector: Vector,
        filter: Lambda[T] | None = None,
        *,
        metric: Metric = "cosine",
        candidates: int | None = None,
        skip: int = 0,
        limit: int | None = 10,
        select: Lambda[T] | Sequence[str] | None = None,
        with_score: bool = False,
        strict: bool = False,
        parameters: Parameters = None,
    ) -> Results[Any]: ...
    def nearest(
        self,
        field: Lambda[T],
        vector: Vector,
        filter: Lambda[T] | None = None,
        *,
        metric: Metric = "cosine",
        candidates: int | None = None,
        skip: int = 0,
        limit: int | None = 10,
        select: Lambda[T] | Sequence[str] | None = None,
        with_score: bool = False,
        strict: bool = False,
        parameters: Parameters = None,
    ) -> Results[Any]:
        """Returns the documents that match the filter and have the nearest vectors. Nearest first.

        The result is exact, unless `candidates` says how many an index of signs shall propose.
        `with_score` makes each result a pair with the value of the metric. The other arguments are
        those of `find`.
        """
        model = self._model
        spec, scored = ranked(model, filter, parameters, skip, limit, select, with_score, strict)
        [key] = index_fields((field,), model)
        numbers = plain(vector) if is_array(type(vector)) else vector
        call = self._documents.nearest(spec, scored, key, numbers, metric, candidates)
        return self._ranking(call, field, select, with_score)

    def page(
        self,
        filter: Lambda[T] | None = None,
        *,
        size: int,
        after: str | None = None,
        sort: Lambda[T] | None = None,
        descending: bool = False,
        parameters: Parameters = None,
    ) -> Page[T]:
        """Returns up to `size` documents. Pass its `next` as `after` to get the following ones."""
        spec = query(self._model, filter, parameters, sort, descending)
        return self._run(self._documents.page(spec, size, after), self._page)

    def count(self, filter: Lambda[T] | None = None, *, parameters: Parameters = None) -> int:
        """Counts the documents that match, or all."""
        return self._run(self._documents.count(query(self._model, filter, parameters)), counted)

    def distinct(
        self, key: Lambda[T], filter: Lambda[T] | None = None, *, parameters: Parameters = None
    ) -> list[Any]:
        """Returns the different values of a field or a lambda, in order; `None` if missing."""
        matching = self.pipeline(parameters=parameters)
        matching = matching if filter is None else matching.filter(filter)
        return matching.group(value=key).select("value").to_list()

    def pipeline(self, *, strict: bool = False, parameters: Parameters = None) -> Pipeline[T]:
        """Begins a pipeline over all documents, for groups, joins and lists."""
        return Pipeline(self._run, (self._client, self.name, strict, parameters), self._model)

    def explain(
        self,
        filter: Lambda[T] | None = None,
        *,
        sort: Lambda[T] | None = None,
        descending: bool = False,
        limit: int | None = None,
        analyze: bool = False,
        parameters: Parameters = None,
    ) -> Plan:
        """Shows how a query would run. With `analyze` it runs, and is measured."""
        spec = query(self._model, filter, parameters, sort, descending, 0, limit)
        return self._run(self._documents.explain(spec, analyze), Plan)

    def describe(self, *, limit: int = 10_000, examples: int = 3) -> list[FieldInfo]:
        """Lists the fields of the first `limit` documents."""
        return self._run(self._documents.describe(limit, examples))

    # The same database with other options

    def within(self, scope: Transaction | Snapshot) -> Database[T]:
        """Returns this database inside a transaction or a snapshot. This object stays outside."""
        return self._with(self._client.within(scope._inside()))

    def with_model(self, model: type[V]) -> Database[V]:
        """Returns this database with a dataclass, `TypedDict` or pydantic model for documents."""
        return Database(self._run, self._client, self.name, model)

    def with_timeout(self, timeout: Seconds) -> Database[T]:
        """Returns this database with another time limit for each request than 30 seconds."""
        return self._with(self._client.with_timeout(timeout))

    def with_key(
        self, key: Id, *, retry: bool = False, first_sent_ago: Seconds | None = None
    ) -> Database[T]:
        """Returns this database for one write with an idempotency key, which is applied once.

        When you send it again, say so with `first_sent_ago`, or at least with `retry`. An
        inserted document without an `_id` gets the key as its id.
        """
        return self._with(self._client.with_key(str(key), retry, first_sent_ago))

    def stale_ok(self, max_age: Seconds) -> Database[T]:
        """Returns this database, whose reads any replica may answer with data up to this old."""
        return self._with(self._client.stale_ok(max_age))

    def at_one_moment(self) -> Database[T]:
        """Returns this database, whose queries read a consistent snapshot of all shards."""
        return self._with(self._client.at_one_moment())

    def skip_errors(self) -> Database[T]:
        """Returns this database, whose calls leave out the documents on which a lambda raises.

        A `SkippedWarning` counts them. Otherwise such a document raises `LambdaRaised`.
        """
        return self._with(self._client.skip_errors())

    # Indexes and constraints

    def create_index(
        self,
        *fields: Lambda[T],
        name: str | None = None,
        unique: bool = False,
        only_if: Lambda[T] | None = None,
        text: str | None = None,
        vector: int | None = None,
        signs: int | None = None,
        background: bool = False,
    ) -> IndexInfo:
        """Creates an index on fields or lambdas, and waits until it is ready unless `background`.

        A unique index with `only_if` covers the documents for which that lambda is true.

        An index for `search` has as `text` its language, or "none". One for `nearest` has as
        `vector` the number of dimensions, or as `signs` if it is for `candidates`.
        """
        kind = (text, vector, signs)
        steps = self._create_index(fields, name, unique, only_if, background, kind)
        return run_steps(self._run, steps, _created)

    def indexes(self) -> list[IndexInfo]:
        """Lists the indexes."""
        return self._run(self._definitions().indexes(self.name))

    def drop_index(self, name: str) -> None:
        """Deletes an index."""
        if self._writes:
            self._writes.searchable.clear()
        return self._run(self._definitions().drop_index(self.name, name), nothing)

    def set_rule(self, name: str, rule: Lambda[T]) -> None:
        """Refuses documents for which the lambda is not true. Its outside values are fixed now."""
        return self._run(
            self._definitions().set_rule(self.name, name, _arguments.rule(rule, self._model)),
            nothing,
        )

    def drop_rule(self, name: str) -> None:
        """Deletes a rule."""
        return self._run(self._definitions().drop_rule(self.name, name), nothing)

    def set_expiry(
        self,
        field: str,
        *,
        after: Seconds | None = None,
        unit: Literal["auto", "milliseconds", "seconds"] | None = None,
    ) -> None:
        """Deletes each document at the time in its `field`, or this long after that time.

        The field has a time with a zone, a number since 1970, or `None` or 0 for never. Other
        values are refused. Without a `unit`, seconds and milliseconds are told apart by size.
        """
        path = stored_path(self._model, field)
        call = self._definitions().set_expiry(self.name, path, after, unit)

        def steps() -> Steps[None]:
            if self._writes:
                yield from self._writes.prepare_index([path])
            yield call

        return run_steps(self._run, steps(), nothing)

    def drop_expiry(self) -> None:
        """Stops the expiry of documents."""
        return self._run(self._definitions().drop_expiry(self.name), nothing)

    def constraints(self) -> Constraints:
        """Lists the unique indexes, the rules and the expiry."""
        return self._run(self._definitions().constraints(self.name))

    def deny_full_scan(self, deny: bool = True) -> None:
        """Refuses queries that no index can answer, or allows them again."""
        return self._run(self._definitions().deny_full_scan(self.name, deny), nothing)

    # Shards

    def reshard(self, shards: int, *, wait: bool = True) -> None:
        """Moves the database to this many shards while it is in use. The cluster does the work."""
        return self._run(self._definitions().reshard(self.name, shards, wait), nothing)

    def resharding(self) -> Resharding:
        """Returns the state of the last resharding."""
        return self._run(self._definitions().resharding(self.name, False))

    def abort_resharding(self) -> Resharding:
        """Aborts a resharding that has not switched yet, and returns the state afterwards."""
        return self._run(self._definitions().resharding(self.name, True))

    def resharding_space(self, shards: int) -> int:
        """Estimates the bytes that a resharding needs for each replica, before compression."""
        return self._run(self._definitions().resharding_space(self.name, shards))

    # The feed

    def enable_feed(self, *, age: Seconds | None = None, bytes: int | None = None) -> None:
        """Keeps the changes from now on, up to this age and size: by default 24 hours and 1 GiB.

        If the feed is on already, this changes the given limits, and tokens stay valid.
        """
        return self._run(self._feeds().enable(age, bytes), nothing)

    def disable_feed(self) -> None:
        """Switches the feed off, and deletes its events."""
        return self._run(self._feeds().disable(), nothing)

    def feed_info(self) -> FeedInfo | None:
        """Returns what the feed keeps, or None if it is off."""
        return self._run(self._feeds().info())

    def feed_token(self) -> str:
        """Returns the token of now. Take it before a risky step, for `plan_undo` or `copy_at`."""
        return self._run(self._feeds().token())

    def watch(
        self,
        filter: Lambda[T] | None = None,
        *,
        after: str | None = None,
        since: Time | None = None,
        snapshot: bool = False,
        strict: bool = False,
        parameters: Parameters = None,
    ) -> Feed[T]:
        """Returns the changes from now on, `after` a token, `since` a time, or after a `snapshot`.

        An event passes the filter if its document matches before or after the change.
        """
        if filter is None and parameters:
            raise InvalidArgument("there are parameters, but no filter that uses them")
        text = None if filter is None else feed_filter(filter, self._model, parameters)
        start = None if since is None else moment(since)
        call = self._feeds().watch(text, False, after, start, snapshot, strict)
        return self._run(call, partial(Feed, self._run, self._read))

    def live(
        self,
        filter: Lambda[T],
        *,
        after: str | None = None,
        strict: bool = False,
        parameters: Parameters = None,
    ) -> Feed[T]:
        """Returns the documents that match, and then those that "enter", "change" and "leave".

        With the token `after`, it continues there without a snapshot.
        """
        text = feed_filter(_given(filter), self._model, parameters)
        call = self._feeds().watch(text, True, after, None, False, strict)
        return self._run(call, partial(Feed, self._run, self._read))

    def history(self, id: Id) -> Results[Event[T]]:
        """Returns the events of a document that the feed still has, the oldest first."""
        return Results(self._run, self._feeds().history(id), partial(Event, self._read))

    def plan_undo(
        self,
        change: str | None = None,
        *,
        since: Time | None = None,
        until: Time | None = None,
        id: Id | None = None,
        kind: WriteKind | None = None,
    ) -> UndoReport:
        """Shows how to undo the `change` of an event, or all changes `since` a token or a time.

        `until`, `id` and `kind` select among them. Nothing is written before `apply_undo`.
        A change in the same millisecond as the reading of a clock is a conflict.
        """
        start, end = (None if time is None else moment(time) for time in (since, until))
        return self._run(self._feeds().plan_undo(change, start, end, id, kind))

    def apply_undo(self, plan: UndoReport | str) -> UndoReport:
        """Applies the result of `plan_undo`, or its "plan". It overwrites no later change.

        After `PartlyDone` or an interruption, the same call continues.
        """
        text = plan["plan"] if isinstance(plan, Mapping) else plan
        return self._run(self._feeds().apply_undo(text))

    def copy_at(self, time: Time, name: str, *, constraints: bool = False) -> int:
        """Creates the database `name` with the documents of a token or a time.

        Returns their number. Raises `InvalidArgument` if the time is the reading of a clock, and
        the database has changed in the same millisecond. With `constraints`, the copy also gets
        the unique indexes and the rules.
        """
        return self._run(self._feeds().copy_at(moment(time), name, constraints))

    # Files

    def import_file(
        self, path: Path | Iterable[Path], **options: Unpack[ImportOptions]
    ) -> ImportReport:
        """Stores the documents of a JSON, NDJSON, CSV, Excel, Parquet, Arrow or BSON file.

        Several paths, or a string such as "*.csv", are one import, in which each column has one
        type. A refused document does not end the import, which then raises `PartlyDone`, or the
        first error if nothing was stored. `details["report"]` has the report.
        """
        native, paths = import_options(options), import_paths(path)
        files = _native.Files(self._client)
        return self._run(files.import_file(self.name, paths, native, parquet_copies(paths)))

    def export(
        self, path: Path, *, format: ExportFormat | None = None, for_spreadsheets: bool = False
    ) -> int:
        """Writes all documents to a file, in the format of its extension. Returns their number.

        `for_spreadsheets` keeps texts in a CSV file from being read as formulas.
        """
        call = _native.Files(self._client).export(self.name, None, path, format, for_spreadsheets)
        return self._run(call, exported)

    def _repr_html_(self) -> str | None:
        return self.pipeline().limit(100)._repr_html_()

    def _create_index(
        self,
        fields: Sequence[Lambda[T]],
        name: str | None,
        unique: bool,
        only_if: Lambda[T] | None = None,
        background: bool = False,
        kind: tuple[str | None, int | None, int | None] = (None, None, None),
    ) -> Steps[Any]:
        keys = index_fields(tuple(fields), self._model, unique)
        of_paths = index_name(tuple(fields), self._model) if unique else None

        if self._writes and (unique or any(kind)):
            yield from self._writes.prepare_index(fields)
        rule = None if only_if is None else _arguments.rule(only_if, self._model)
        options = (name or of_paths, unique, rule, background, kind)
        with advising_on_defaults([name or of_paths] if of_paths else []):
            return (yield self._definitions().create_index(self.name, keys, *options))

    def _index(self, name: str) -> str:
        # An index can have any name, but by default it has that of its field.
        return name if '"' in name else stored_path(self._model, name, warns=False)

    def _definitions(self) -> _native.Databases:
        return _native.Databases(self._client)

    def _feeds(self) -> _native.Feeds:
        return _native.Feeds(self._client, self.name)

    def _with(self, client: _native.Client) -> Database[T]:
        other = Database(self._run, client, self.name, self._model)
        if self._writes and other._writes:
            other._writes.indexes = self._writes.indexes
            other._writes.searchable = self._writes.searchable
        return other

    def _one(self, document: object) -> T | None:
        return None if document is None else self._read(document)

    def _ranking(
        self, call: _native.Call, field: object, select: object, with_score: bool
    ) -> Results[Any]:
        read = same if select else self._read
        decode = (lambda it: (read(it[0]), it[1])) if with_score else read
        check = self._writes.check_searched(field) if self._writes else None
        return Results(self._run, call, decode, check)

    def _written(self, document: object) -> T | None:
        try:
            return self._one(document)
        except InvalidValue as error:
            applied = InvalidValue(f"the write was applied, but {error}")
            applied.outcome, applied.details = "unknown", {"document": document}
            raise applied from error.__cause__

    def _first(self, document: T | list[Any] | None) -> T | None:
        if type(document) is list:
            document, skipped = document
            warn_of_skipped(skipped)
        if document is None or self._model is None:
            return document  # type: ignore[return-value]
        return self._read(document)

    def _page(self, reply: tuple[list[Any], str | None, Skipped]) -> Page[T]:
        page = Page(map(self._read, reply[0]))
        page.next = reply[1]
        warn_of_skipped(reply[2])
        return page


@contextmanager
def advising_on_defaults(indexes: list[str | None]) -> Iterator[None]:
    """Adds the cure to the error of one of these unique indexes, if it exists without defaults."""
    try:
        yield
    except AlreadyExists as error:
        if error.reason == "INDEX_EXISTS" and error.details["index"] in indexes:
            cure = f"call drop_index({error.details['index']!r}), and repeat this call"
            error.args = (f"{error}; for one that sees the defaults of the model, {cure}",)
        raise


def _created(reply: tuple[IndexInfo, str | None]) -> IndexInfo:
    noted(reply[1])
    return reply[0]


def _given(filter: Lambda[T] | None) -> Lambda[T]:
    """A filter that is None by mistake must not change all documents."""
    if filter is None:
        raise TypeError("the filter is None; for all documents write 'lambda d: True'")
    return filter
