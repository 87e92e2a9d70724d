"""The writes of a database that has a model. None leaves a document that the model misreads.

    the arguments or a guard in the lambda decide ──────► the write
    otherwise ─► preview: read, compute, check in Python ─► the write, if the document is unchanged

One document is unchanged if it has the version of the preview. Several are read and written in a
transaction.

A replacement is sent as an update that sets all fields of the model and removes the ones that it
supersedes. So the others stay, also those that a concurrent write adds.

Invariant: with an idempotency key a request depends only on its arguments, so that a retry is the
same write. It therefore has no condition from its preview, and is refused if it needs one.
"""

from __future__ import annotations

import functools
import zlib
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Any, NamedTuple

from . import _model_checks as checks
from . import _native
from ._arguments import Change, Id, Text, indexed_names, is_lambda
from ._errors import (
    Error,
    InvalidArgument,
    InvalidValue,
    LambdaRaised,
    NotFound,
    PartlyDone,
    VersionConflict,
)
from ._guards import GUARD, INSERTED
from ._lambdas.patches import guarded
from ._model_checks import Fields, traits
from ._names import (
    ANY_VALUE,
    Spelling,
    blind_reads,
    may_be_elsewhere,
    spare_names,
    stored_path,
    unseen_values,
)
from ._native import path_names, path_texts, stored
from ._runner import Steps
from ._values import OWN_FIELDS

Query = tuple[Any, ...]

# How many checked documents one transaction writes.
_BATCH = 100
_RULE_NAME_BYTES = 64

# No translated lambda has these names, and no parameter that it brings.
_PAIR = "lambda _psdb_d: [_psdb_d, ({patch}\n)(_psdb_d)]"
_KEEPING = (
    "lambda _psdb_d: {{**{{_psdb_k: _psdb_v for _psdb_k, _psdb_v in _psdb_d.items()"
    " if _psdb_k not in {removed!r}}}, **({patch}\n)(_psdb_d)}}"
)
_BY_ID = "lambda _psdb_d: _psdb_d['_id'] == _psdb_id"
_AMONG = "lambda _psdb_d: _psdb_d['_id'] in _psdb_ids and ({filter}\n)(_psdb_d)"
_ONLY_NEW = {"'_version' not in _psdb_d": INSERTED}


class _Preview(NamedTuple):
    """A document, which has only its `_id` if it is not stored, and the fields that are set."""

    old: Fields
    fields: Fields


class ModelWrites:
    """Makes the requests of one database."""

    def __init__(self, client: _native.Client, name: str, model: type) -> None:
        self._client = client
        self._name = name
        self._model = model
        #: The fields of the unique indexes that were looked up.
        self.indexes: dict[str, list[str]] = {}
        #: The paths that are known to have a search index.
        self.searchable: set[str] = set()
        self._documents = _native.Documents(client, name)

    def update(self, id: Id, change: Change) -> Steps[Any]:
        """Updates one document."""
        return (yield from self._update(id, self._converted(change)))

    def replace(self, id: Id, given: object, change: Change) -> Steps[Any]:
        """Replaces the fields of one document that the model reads."""
        model, known = self._model, traits(self._model)
        change = _with_own_conditions(change)
        if isinstance(given, Mapping):
            checks.check_no_operators(model, change.fields)
        if isinstance(given, Mapping) and checks.is_readable(model, change.fields):
            fields = checks.converted_document(model, given, change.fields, self._client.has_key())
            change = change._replace(fields=fields)
        if change.function is None and not known.sees_others:
            checks.check_reads_back(model, given, change.fields, {"_id": stored(id)})
            return (yield self._documents.write_one(id, self._keeping(change, []).sent()))

        def checked(preview: _Preview) -> Change:
            old, new = preview
            if change.function is not None:
                new = {name: it for name, it in new.items() if name not in OWN_FIELDS}
            used = checks.fields_used(model, old) if known.sees_others else []
            removed = {*used, *self._superseded(change)}
            is_kept = known.sees_others or not known.keeps_others
            kept = {n: it for n, it in old.items() if n not in removed and (is_kept or n == "_id")}
            checks.check_reads_back(model, new if change.function else given, new, kept)

            needed = [name for name in used if name not in new]
            if needed and self._client.has_key():
                raise InvalidArgument(
                    f"the replacement would remove the fields {needed!r:.200}, so its retry would "
                    "be another write; replace this document once without an idempotency key"
                )
            return self._keeping(change, needed)

        unseen = self._keeping(change, [])
        return (yield from self._write_unchanged(id, change, checked, unseen))

    def write_first(self, filter: object, matching: Query, change: Change) -> Steps[Any]:
        """Updates or deletes the first document that matches."""
        change, test = self._converted(change), self._test(filter, matching)
        if not test and not self._needs_preview(change, False):
            return (yield self._documents.write_first(matching, change.sent()))
        if self._client.has_key():
            # Other callers may take the first ones meanwhile.
            yield from self._checked(self._reads(), test, matching, change)
            return (yield self._documents.write_first(matching, change.sent()))

        parameters = matching[7] or change.parameters
        whole = _using("lambda d: d", parameters), None
        first = (*matching[:3], 0, 1, whole, False, parameters)
        change = change._replace(
            function=change.function and _using(change.function, parameters),
            parameters=change.function and parameters,
            returning=change.returning or ("old" if change.kind == "delete" else "new"),
        )
        while True:
            rows, *_ = yield self._reads().find(first)
            if not rows:
                return None
            old = rows[0]
            if test:
                checks.check_matches(self._model, test, old)
            write = change._replace(if_version=old["_version"], if_created_at=old["_created_at"])
            with suppress(VersionConflict, NotFound):
                return (yield from self._update(old["_id"], write))

    def write_all(self, filter: object, matching: Query, change: Change) -> Steps[Any]:
        """Updates or deletes all documents that match. Returns their count and the skipped ones."""
        change, test = self._converted(change), self._test(filter, matching)
        seen = None
        if test or self._needs_preview(change, False):
            seen, skipped = yield from self._checked(self._reads(), test, matching, change)
        if seen is None or self._client.has_key() or self._is_in_transaction():
            count, skipped = yield self._documents.write_all(matching, change.sent())
        else:
            count = yield from self._write_batches(test, matching, change, seen)
        return count, skipped

    def upsert_by(self, index: str, given: object, fields: Fields) -> Steps[Any]:
        """Updates or inserts the document that has these values of a unique index."""
        model, known = self._model, traits(self._model)
        change, is_object = Change("update", fields), not isinstance(given, Mapping)
        if is_object:
            checks.check_reads_back(model, given, stored(given), {})
        else:
            change = self._converted(change)
            fields = change.fields
        needs_preview = known.may_hide if is_object else self._needs_preview(change, True)
        keys = (yield from self._keys(index)) if needs_preview or self._may_be_blind(index) else []
        self._check_sees(index, keys, [_value_at(fields, key) for key in keys])

        def write(client: _native.Client) -> Steps[Any]:
            defaults: Fields = {}
            texts = (key if is_lambda(key) else path_texts(path_names(key))[1] for key in keys)
            calls = ", ".join(f"({text}\n)(_psdb_d)" for text in texts)
            reads = _native.Documents(client.for_preview(), self._name)
            for values in (yield from self._computed(fields, f"lambda _psdb_d: [{calls}]", None)):
                old = yield reads.get_by(index, values if len(keys) > 1 else values[0])
                self._decide(lambda it: self._check(it, change), _Preview(old or {}, fields))
                defaults = {} if is_object else self._defaults(_Preview(old or {}, fields))
            given = fields | defaults if defaults else fields
            return (yield _native.Documents(client, self._name).upsert_by(index, given))

        if not (needs_preview and keys):
            return (yield self._documents.upsert_by(index, fields))
        is_partial = not is_object and self._is_partial(change)
        if self._client.has_key():
            self._check_key(change, is_partial)
        elif (is_partial or self._needs_condition(change)) and not self._is_in_transaction():
            return (yield from self._atomically(write))
        return (yield from write(self._client))

    def prepare_index(self, keys: Sequence[object]) -> Steps[None]:
        """Makes sure that a unique index, a search index or an expiry misses no value of its paths.

        Where the model also reads a field under its name in Python, a rule refuses documents that
        have only that name. Programs without the model could store them later.
        """
        yield from self.check_indexed(keys)
        definitions = _native.Databases(self._client.for_preview())
        paths = filter(None, (indexed_names(key, self._model) for key in keys))
        rules = dict(_spelling_rule(it) for path in paths for it in spare_names(self._model, path))
        known = (yield definitions.constraints(self._name))["rules"] if rules else []
        for name, rule in rules.items():
            # Setting it again would need the permission `admin`.
            if {"name": name, "rule": rule[0], "ready": True} not in known:
                yield definitions.set_rule(self._name, name, rule)

    def check_indexed(self, keys: Iterable[object]) -> Steps[None]:
        """Refuses an index that would miss a value which the model reads from another field."""
        for key in keys:
            names = indexed_names(key, self._model)
            if not names or not may_be_elsewhere(self._model, names):
                continue
            # With a range of ids, a database that denies full scans answers too.
            lacking = f"lambda _psdb_d: _psdb_d['_id'] >= '' and ({path_texts(names)[1]})(_psdb_d)"
            spec = ((lacking + " is None", None), None, False, 0, None, None, False, None)
            check = functools.partial(checks.check_stored_at, self._model, names=names)
            yield from _visit(self._reads().find(spec), check)

    def check_searched(self, key: object) -> Steps[None]:
        """As `check_indexed`, for a search. One with an index was checked when that was created."""
        if not isinstance(key, str) or is_lambda(key):
            return
        path = stored_path(self._model, key, warns=False)
        if path in self.searchable or not may_be_elsewhere(self._model, path_names(path)):
            return
        indexes = yield _native.Databases(self._client.for_preview()).indexes(self._name)
        self.searchable.update(it["fields"][0] for it in indexes if it["kind"] != "value")
        if path not in self.searchable:
            yield from self.check_indexed([key])

    def get_by(self, index: str, value: object) -> Steps[Any]:
        """Returns the document with this value of a unique index, or `None`."""
        found = yield self._documents.get_by(index, value)
        if found is None and self._may_be_blind(index):
            keys, values = (yield from self._keys(index)), stored(value)
            self._check_sees(index, keys, values if len(keys) > 1 else [values])
        return found

    def _converted(self, change: Change) -> Change:
        if not change.fields:
            return change
        fields = checks.converted_patch(self._model, change.fields, self._client.has_key())
        return change._replace(fields=fields)

    def _update(self, id: Id, change: Change) -> Steps[Any]:
        if not self._needs_preview(change, change.upsert):
            return (yield self._documents.write_one(id, change.sent()))

        def checked(preview: _Preview) -> Change:
            self._check(preview, change)
            return _adding(change, self._defaults(preview))

        return (yield from self._write_unchanged(id, change, checked))

    def _test(self, filter: object, matching: Query) -> object:
        """The function of a filter, if it can be false for the reading of a stored match."""
        blind = callable(filter) and blind_reads(self._model)
        return filter if blind and any(it in _filter(matching)[0] for it in blind) else None

    def _checked(
        self,
        reads: _native.Documents,
        test: object,
        matching: Query,
        change: Change,
        seen: Mapping[str, object] = {},
    ) -> Steps[tuple[dict[str, object], Any]]:
        """Checks the matches that are not as they were `seen`. Returns them and the skipped."""
        if self._client.has_key():
            self._check_key(change)
        select = None if change.function is None else _pair(change)
        spec = (matching[0], None, False, 0, None, select, False, matching[7] or change.parameters)
        needs_preview = self._needs_preview(change, False)

        def check(preview: _Preview) -> None:
            if test:
                checks.check_matches(self._model, test, preview.old)
            if needs_preview:
                self._check(preview, change)

        states: dict[str, object] = {}

        def visit(row: Any) -> None:
            old, fields = row if select else (row, change.fields or {})
            state = states[old["_id"]] = (old["_version"], old["_created_at"])
            if seen.get(old["_id"]) != state:
                self._decide(check, _Preview(old, fields))

        return states, (yield from _visit(reads.find(spec), visit))

    def _write_batches(
        self, test: object, matching: Query, change: Change, seen: dict[str, object]
    ) -> Steps[int]:
        """Writes the checked documents. Those that have changed since are checked again."""
        (text, values), ids, count = _filter(matching), list(seen), 0

        def write(client: _native.Client) -> Steps[Any]:
            documents = _native.Documents(client, self._name)
            yield from self._checked(documents, test, batch, change, seen)
            return (yield documents.write_all(batch, change.sent()))

        for start in range(0, len(ids), _BATCH):
            parameters = {**(values or {}), "_psdb_ids": ids[start : start + _BATCH]}
            batch = ((_AMONG.format(filter=text), parameters), *matching[1:])
            try:
                count += (yield from self._atomically(write))[0]
            except Error as error:
                if not count:
                    raise
                raise _partly(count, f"the next failed: {error}") from error
        return count

    def _atomically(self, write: Callable[[_native.Client], Steps[Any]]) -> Steps[Any]:
        """Runs a preview and its write as a transaction, and again after a conflict."""
        attempts = _native.Attempts(self._client)
        try:
            while True:
                try:
                    result = yield from write(attempts.transaction().client())
                except Error:
                    if (yield attempts.conclude(False)):
                        raise
                else:
                    if (yield attempts.conclude(True)):
                        return result
        finally:
            attempts.abort()

    def _is_in_transaction(self) -> bool:
        # A new transaction includes only a client that is outside of all.
        return not _native.Transaction(self._client).client().includes(self._client)

    def _needs_condition(self, change: Change) -> bool:
        """Whether a concurrent write could make the result of a checked one invalid."""
        if change.function is not None and change.checked is None:
            return True
        known, names = traits(self._model), change.checked or change.fields
        is_whole = change.kind != "update" or not names or known.names.keys() <= set(names)
        return known.relates_fields and not (is_whole and change.function is None)

    def _is_partial(self, change: Change) -> bool:
        """Whether a patch lacks a field that a new document needs."""
        names = change.fields if change.function is None else change.checked
        is_known = change.kind == "update" and names is not None
        return is_known and not traits(self._model).required.issubset(names)

    def _check_key(self, change: Change, may_be_partial: bool = False) -> None:
        if may_be_partial or (self._needs_condition(change) and change.if_version is None):
            raise InvalidArgument(
                f"{self._model.__name__} checks this write in Python, which is not atomic under an "
                "idempotency key; write by id with if_version, or without the key in "
                "client.with_key(key).run_transaction(...)"
            )

    def _needs_preview(self, change: Change, may_insert: bool) -> bool:
        known = traits(self._model)
        if change.checked is None and change.function is not None:
            return True
        names = change.fields if change.function is None else change.checked
        if may_insert and (change.function or not known.required.issubset(names)):
            return True
        return bool(names) and (known.relates_fields or known.may_hide)

    def _check(self, preview: _Preview, change: Change) -> None:
        removed = [names[0] for names in map(path_names, change.unset) if len(names) == 1]
        checks.check_patch(self._model, *preview, removed, change.function is not None)

    def _defaults(self, preview: _Preview) -> Fields:
        defaults = checks.computed_defaults(self._model, *preview)
        if defaults and self._client.has_key():
            raise InvalidArgument(
                f"{self._model.__name__} computes {sorted(defaults)} for a new document, so a "
                "retry would be another write; give these fields, or upsert without the key in "
                "client.with_key(key).run_transaction(...)"
            )
        return defaults

    def _decide(self, check: Callable[[_Preview], Any], preview: _Preview) -> Any:
        """Runs a check. The database itself refuses a lambda that returns no fields."""
        try:
            return check(preview) if isinstance(preview.fields, dict) else None
        except InvalidValue as error:
            if self._client.has_key():
                said = str(error).removeprefix("nothing is stored: ")
                error.args = (f"this attempt is refused, but an earlier one may be stored: {said}",)
                error.outcome = "unknown"
            raise

    def _write_unchanged(
        self,
        id: Id,
        change: Change,
        checked: Callable[[_Preview], Change],
        unseen: Change | None = None,
    ) -> Steps[Any]:
        """Writes what `checked` makes of a preview, and begins again after a conflict."""
        if self._client.has_key():
            self._check_key(change)
        last = None
        while True:
            preview = yield from self._preview(id, change)
            if preview and 0 < (change.if_version or 0) < preview.old.get("_version", 0):
                # The database has a conflict for it, or the result of an earlier attempt.
                return (yield self._documents.write_one(id, (unseen or change).sent()))

            write = (preview and self._decide(checked, preview)) or unseen or change
            is_new = not preview or "_version" not in preview.old
            is_conditional = self._needs_condition(change) or self._is_partial(change)
            if self._client.has_key() and self._is_partial(write):
                write = write._replace(upsert=False)  # The document may be deleted meanwhile.
            if self._client.has_key() or (is_new and not is_conditional):
                return (yield self._documents.write_one(id, write.sent()))
            if not preview or is_new:
                try:
                    return (yield self._documents.write_one(id, _only_new(write).sent()))
                except LambdaRaised as error:
                    if GUARD + INSERTED not in str(error):
                        raise
                    continue

            state = (preview.old["_version"], preview.old["_created_at"])
            write = write._replace(
                if_version=state[0] if write.if_version is None else write.if_version,
                if_created_at=write.if_created_at or state[1],
            )
            try:
                return (yield self._documents.write_one(id, write.sent()))
            except (VersionConflict, NotFound):
                # The condition that has failed is then one of the caller.
                if state == last or change.if_version not in (None, state[0]):
                    raise
                last = state

    def _preview(self, id: Id, change: Change) -> Steps[_Preview | None]:
        """`None` if the write is going to fail: there is no document, or the lambda raises."""
        new = {"_id": stored(id)}
        if change.function is None:
            old = yield self._reads().get(id)
            return _Preview(old or new, change.fields) if old or change.upsert else None

        filter = (_BY_ID, {"_psdb_id": new["_id"]})
        spec = (filter, None, False, 0, None, _pair(change), False, change.parameters)
        rows, _, skipped, _ = yield self._reads().find(spec)
        if not rows and not skipped and change.upsert:
            rows = yield from self._computed(new, _pair(change)[0], change.parameters)
        return _Preview(*rows[0]) if rows else None

    def _computed(self, value: Fields, text: str, parameters: object) -> Steps[list[Any]]:
        """The result of a lambda for one value in a list, which is empty if it raises."""
        steps = (("values", [value]), ("select", (text, None)))
        nowhere = _native.Documents(self._client.for_preview().skip_errors(), "")
        rows: list[Any] = (yield nowhere.pipeline((steps, False, parameters, [])))[0]
        return rows

    def _superseded(self, change: Change) -> list[str]:
        """The names that a replacement removes from any document, unless it sets them."""
        names = traits(self._model).names
        if change.function is not None:
            return list(names)
        return [it for name in names if name not in change.fields for it in names[name]]

    def _keeping(self, change: Change, used: list[str]) -> Change:
        """The request for a replacement that keeps all other fields."""
        known = traits(self._model)
        if known.keeps_others and not known.sees_others:
            return change
        removed = [*self._superseded(change), *used]
        if change.function is None:
            # An update does not add such names.
            if not any(name.startswith("$") or "." in name for name in change.fields):
                unset = [path_texts([it])[0] for it in removed if it not in change.fields]
                return change._replace(kind="update", unset=unset)
            change = _as_function(change)
        text = _KEEPING.format(removed=removed, patch=change.function)
        return change._replace(fields=None, function=text)

    def _may_be_blind(self, index: str) -> bool:
        """False if an index has the name of a field that every reading takes from the document."""
        is_field = index in traits(self._model).names
        return not is_field or bool(unseen_values(self._model, [index]))

    def _keys(self, index: str) -> Steps[list[str]]:
        """The paths and lambdas of a unique index. They are empty if there is no such index."""
        if index not in self.indexes:
            definitions = _native.Databases(self._client.for_preview())
            found = yield definitions.constraints(self._name)
            self.indexes.update((it["name"], it["fields"]) for it in found["unique"])
        return self.indexes.get(index, [])

    def _check_sees(self, index: str, keys: list[str], values: list[Any]) -> None:
        """Refuses to look for a value that the model reads where the index has none."""
        for key, value in zip(keys, values, strict=False):
            unseen = [] if is_lambda(key) else unseen_values(self._model, path_names(key))
            if value in unseen or ANY_VALUE in unseen:
                self.indexes.pop(index, None)
                raise InvalidArgument(
                    f"the unique index {index!r} does not see the documents that lack {key!r}, "
                    f"for which {self._model.__name__} has a default or an alias; drop the index, "
                    "and create it through the model"
                )

    def _reads(self) -> _native.Documents:
        """The reads of a preview. A retry may raise on what its first attempt has written."""
        client = self._client.for_preview()
        client = client.skip_errors() if self._client.has_key() else client
        return _native.Documents(client, self._name)


def _visit(find: _native.Call, visit: Callable[[Any], None]) -> Steps[Any]:
    """Passes each result of a query to a function. Returns the skipped documents."""
    rows, cursor, skipped, *_ = yield find
    more = cursor
    while True:
        for row in rows:
            visit(row)
        if not more:
            return skipped
        rows, more, skipped, *_ = yield cursor.fetch()


def _spelling_rule(spelling: Spelling) -> tuple[str, Text]:
    """The name and the lambda of a rule against another name in place of the stored one."""
    path, spare, is_preferred = spelling
    name = f"store {spare} as {'.'.join(path)}".encode()
    if len(name) > _RULE_NAME_BYTES:
        name = name[: _RULE_NAME_BYTES - 9] + b" %08x" % zlib.crc32(name)

    owner, tests = "d", []
    for step in path[:-1]:
        tests.append(f"type({owner}.get({step!r})) is not dict")
        owner += f"[{step!r}]"
    is_stored = f"{path[-1]!r} in {owner}"
    if is_preferred:
        is_stored += f" and {owner}[{path[-1]!r}] == {owner}.get({spare!r})"
    tests += [is_stored, f"{spare!r} not in {owner}"]
    return name.decode(errors="ignore"), (f"lambda d: {' or '.join(tests)}", None)


def _pair(change: Change) -> tuple[str, None]:
    """The lambda that returns a document with its patch."""
    return _PAIR.format(patch=change.function), None


def _as_function(change: Change) -> Change:
    if change.function is not None:
        return change
    parameters = {"_psdb_new": change.fields}
    return change._replace(fields=None, function="lambda d: _psdb_new", parameters=parameters)


def _adding(change: Change, fields: Fields) -> Change:
    """The same write with more fields."""
    if not fields:
        return change
    if change.function is None:
        return change._replace(fields=change.fields | fields)
    text = f"lambda _psdb_d: {{**_psdb_more, **({change.function}\n)(_psdb_d)}}"
    return change._replace(
        function=text, parameters={**(change.parameters or {}), "_psdb_more": fields}
    )


def _only_new(change: Change) -> Change:
    """The same write, which raises if its document is stored."""
    change = _as_function(change)
    return change._replace(function=guarded(str(change.function), _ONLY_NEW))


def _using(text: str, parameters: Iterable[str] | None) -> str:
    """The same lambda with all parameters of a call. The database refuses one that is not used."""
    return f"lambda _psdb_d: ({text}\n)(_psdb_d) if True else [{', '.join(parameters or ())}]"


def _filter(matching: Query) -> Text:
    filter = matching[0]
    return filter if isinstance(filter, tuple) else filter.step()[0]


def _partly(count: int, rest: str) -> PartlyDone:
    error = PartlyDone(f"{count} documents were changed, and {rest}")
    error.reason, error.outcome, error.details = "PARTLY_DONE", "unknown", {"changed": count}
    return error


def _value_at(value: Any, key: str) -> Any:
    for name in () if is_lambda(key) else path_names(key):
        value = value.get(name) if isinstance(value, dict) else None
    return value


def _with_own_conditions(change: Change) -> Change:
    """Makes conditions of the `_version` and the `_created_at` that a replacement has."""
    fields = change.fields
    if fields is None or type(version := fields.get("_version")) is not int:
        return change
    if change.if_version in (None, version):
        created_at = change.if_created_at or fields.get("_created_at")
        change = change._replace(if_version=version, if_created_at=created_at)
    body = {name: it for name, it in fields.items() if name == "_id" or name not in OWN_FIELDS}
    return change._replace(fields=body)
