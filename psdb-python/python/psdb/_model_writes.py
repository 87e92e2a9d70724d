"""The writes of a database that has a model. None leaves a document that the model misreads.

    the arguments decide ───────────────────────────────► the write
    otherwise ─► preview: read, compute, check in Python ─► the write, if the document is unchanged

A replacement is sent as an update that sets all fields of the model and removes the ones that it
supersedes. So the others stay, also those that a concurrent write adds.

Invariant: with an idempotency key a request depends only on its arguments, so that a retry is the
same write. It therefore has no condition from its preview.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from . import _model_checks as checks
from . import _native
from ._arguments import Change, Id, is_lambda
from ._errors import InvalidArgument, InvalidValue, NotFound, VersionConflict
from ._model_checks import Fields, traits
from ._names import ANY_VALUE, unseen_values
from ._native import path_names, path_texts, stored
from ._runner import Steps
from ._values import OWN_FIELDS

Query = tuple[Any, ...]

# No translated lambda has these names, and no parameter that it brings.
_PAIR = "lambda _psdb_d: [_psdb_d, ({patch}\n)(_psdb_d)]"
_KEEPING = (
    "lambda _psdb_d: {{**{{_psdb_k: _psdb_v for _psdb_k, _psdb_v in _psdb_d.items()"
    " if _psdb_k not in {removed!r}}}, **({patch}\n)(_psdb_d)}}"
)
_BY_ID = "lambda _psdb_d: _psdb_d['_id'] == _psdb_id"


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
        self._documents = _native.Documents(client, name)

    def update(self, id: Id, change: Change) -> Steps[Any]:
        """Updates one document."""
        if not self._needs_preview(change, change.upsert):
            return (yield self._documents.write_one(id, change.sent()))

        def checked(preview: _Preview) -> Change:
            self._check(preview, change)
            return change

        return (yield from self._write_unchanged(id, change, checked))

    def replace(self, id: Id, given: object, change: Change) -> Steps[Any]:
        """Replaces the fields of one document that the model reads."""
        model, known = self._model, traits(self._model)
        change = _with_own_conditions(change)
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

    def update_matching(self, matching: Query, change: Change, is_first: bool) -> Steps[Any]:
        """Updates the first document that matches, or all. A preview checks them before."""
        if self._needs_preview(change, False):
            filter, sort, descending = matching[:3]
            select = None if change.function is None else _pair(change)
            limit = 1 if is_first else None
            spec = (filter, sort, descending, 0, limit, select, False, change.parameters)
            call, rest = self._reads().find(spec), None
            while call:
                rows, more, *_ = yield call
                for row in rows:
                    preview = _Preview(*row) if select else _Preview(row, change.fields)
                    self._decide(lambda it: self._check(it, change), preview)
                rest = rest or more
                call = more and rest.fetch()

        write = self._documents.write_first if is_first else self._documents.write_all
        return (yield write(matching, change.sent()))

    def upsert_by(self, index: str, given: object, fields: Fields) -> Steps[Any]:
        """Updates or inserts the document that has these values of a unique index."""
        model, known = self._model, traits(self._model)
        change, is_object = Change("update", fields), not isinstance(given, Mapping)
        if is_object:
            checks.check_reads_back(model, given, fields, {})
        needs_preview = known.may_hide if is_object else self._needs_preview(change, True)
        keys = (yield from self._keys(index)) if needs_preview or self._may_be_blind(index) else []
        self._check_sees(index, keys, [_value_at(fields, key) for key in keys])

        if needs_preview and keys:
            texts = (key if is_lambda(key) else path_texts(path_names(key))[1] for key in keys)
            calls = ", ".join(f"({text}\n)(_psdb_d)" for text in texts)
            for values in (yield from self._computed(fields, f"lambda _psdb_d: [{calls}]", None)):
                old = yield self._reads().get_by(index, values if len(keys) > 1 else values[0])
                self._decide(lambda it: self._check(it, change), _Preview(old or {}, fields))
        return (yield self._documents.upsert_by(index, fields))

    def get_by(self, index: str, value: object) -> Steps[Any]:
        """Returns the document with this value of a unique index, or `None`."""
        found = yield self._documents.get_by(index, value)
        if found is None and self._may_be_blind(index):
            keys, values = (yield from self._keys(index)), stored(value)
            self._check_sees(index, keys, values if len(keys) > 1 else [values])
        return found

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

    def _decide(self, check: Callable[[_Preview], Any], preview: _Preview) -> Any:
        """Runs a check. The database itself refuses a lambda that returns no fields."""
        try:
            return check(preview) if isinstance(preview.fields, dict) else None
        except InvalidValue as error:
            if self._client.has_key():
                error.outcome = "unknown"
                error.add_note("an earlier attempt with this idempotency key may have been applied")
            raise

    def _write_unchanged(
        self,
        id: Id,
        change: Change,
        checked: Callable[[_Preview], Change],
        unseen: Change | None = None,
    ) -> Steps[Any]:
        """Writes what `checked` makes of a preview, and begins again after a conflict."""
        last = None
        while True:
            preview = yield from self._preview(id, change)
            write = (preview and self._decide(checked, preview)) or unseen or change
            if not preview or "_version" not in preview.old or self._client.has_key():
                return (yield self._documents.write_one(id, write.sent()))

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
        nowhere = _native.Documents(self._client.for_preview(), "")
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
            parameters = {"_psdb_new": change.fields}
            change = change._replace(function="lambda d: _psdb_new", parameters=parameters)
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
                    "and create it through the model with a lambda for this field"
                )

    def _reads(self) -> _native.Documents:
        return _native.Documents(self._client.for_preview(), self._name)


def _pair(change: Change) -> tuple[str, None]:
    """The lambda that returns a document with its patch."""
    return _PAIR.format(patch=change.function), None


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
