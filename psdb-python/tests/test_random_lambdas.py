"""Random real lambdas have CPython's results, or fail on both sides: as filters, sorts, patches
and pipelines.

`scripts/lambda_model.py` runs them on the objects that a model reads, or on the dicts that were
inserted. PSDB runs them with and without indexes, on one shard and on four, on times that are
spelled in several ways. A query that fails runs again with `skip_errors`, and has to return the
rest. PSDB_LAMBDAS and PSDB_SEED choose other lambdas.
"""

import collections
import dataclasses
import enum
import importlib.util
import os
import random
import warnings
from datetime import UTC, date, datetime
from decimal import Decimal
from uuid import UUID

import lambda_model
import psdb
import pytest
import random_lambdas
from psdb import aggregates

pydantic = pytest.importorskip("pydantic")

COUNT = int(os.environ.get("PSDB_LAMBDAS", 600))
SEED = int(os.environ.get("PSDB_SEED", 35))
INDEXES = ["year", "rating", "title", "tags", "at", "day", "price", "color", "owner", "made.city"]
RAISED = "raised"


def converted(value, name, leaf):
    """A value as dicts and lists, with other names and other leaves."""
    if dataclasses.is_dataclass(value) or isinstance(value, pydantic.BaseModel):
        value = vars(value)
    if isinstance(value, dict):
        return {name(key): converted(item, name, leaf) for key, item in value.items()}
    if isinstance(value, list):
        return [converted(item, name, leaf) for item in value]
    return leaf(value)


def comparable(value):
    """The same for a value and for its stored form."""
    if isinstance(value, str) and len(value) > 10 and value[:3] == "202":
        try:
            value = datetime.fromisoformat(value)
        except ValueError:
            return value
    if isinstance(value, datetime):
        return value.astimezone(UTC)
    if isinstance(value, date | UUID):
        return str(value)
    if isinstance(value, set | tuple):
        return sorted(value) if isinstance(value, set) else list(value)
    if isinstance(value, enum.Enum):
        return value.value
    return float(value) if isinstance(value, Decimal) else value


class Row:
    """A result with a further field, as the next step sees it."""

    has_fields = True

    def __init__(self, row, **added):
        self._row, self._added = row, added

    def __getattr__(self, name):
        return getattr(self._row, name)

    def __getitem__(self, name):
        return self._added[name] if name in self._added else self._row[name]

    def get(self, name):
        return self._added[name] if name in self._added else at_path(self._row, name)


def at_path(value, path):
    for name in path.split("."):
        name = "id" if name == "_id" and isinstance(value, pydantic.BaseModel) else name
        value = value.get(name) if isinstance(value, dict | Row) else getattr(value, name, None)
    return value


def results(evaluate, function, rows, raised):
    """Each row with its value. The rows on which the function raises are added to `raised`."""
    for row in rows:
        try:
            is_path = isinstance(function, str)
            yield row, at_path(row, function) if is_path else evaluate(function, row)
        except Exception:
            raised.append(row)


def rank(value):
    return (0, 0) if value is None else (1 + isinstance(value, str), value)


def step_in_python(name, function, rows, raised):
    evaluate = lambda_model.passes if name == "filter" else lambda_model.value
    pairs = list(results(evaluate, function, rows, raised))
    match name:
        case "filter":
            return [row for row, value in pairs if value]
        case "select":
            return [value for _, value in pairs]
        case "set":
            return [Row(row, new=value) for row, value in pairs]
        case "unnest":
            return [Row(row, new=item) for row, items in pairs for item in items or ()]
        case "join":
            return [Row(row) for row, key in pairs if key in random_lambdas.WORDS[:6]]
        case "sort" | "down":
            pairs.sort(key=lambda pair: rank(pair[1]), reverse=name == "down")
            return [row for row, _ in pairs]
    groups = {}
    for row, key in pairs:
        groups.setdefault(key, []).append(row["new"])
    ordered = [
        (key, len(values), sorted((it for it in values if it is not None), key=rank) or [None])
        for key, values in sorted(groups.items(), key=lambda pair: rank(pair[0]))
    ]
    return [{"key": key, "n": n, "least": it[0], "most": it[-1]} for key, n, it in ordered]


def step_in_psdb(name, function, pipeline):
    match name:
        case "set":
            return pipeline.set(new=function)
        case "unnest":
            return pipeline.unnest(function, "new")
        case "join":
            return pipeline.join("cities", function)
        case "down":
            return pipeline.sort(psdb.descending(function))
        case "group":
            ends = {"least": aggregates.min("new"), "most": aggregates.max("new")}
            return pipeline.group(key=function, n=aggregates.count(), **ends)
    return getattr(pipeline, name)(function)


class Films:
    """The same films in Python and in four databases."""

    def __init__(self, rng, db, number, films, model):
        self.rng, self.db, self.model = rng, db, model
        is_aliased = model and issubclass(model, pydantic.BaseModel)
        self.name = lambda name: name.upper() if is_aliased and name != "_id" else name

        def spelled(it):
            return random_lambdas.spelled(rng, it) if isinstance(it, datetime) else it

        documents = converted(films, self.name, spelled)
        self.databases = []
        for shards, index in [(1, []), (4, []), (1, INDEXES), (4, INDEXES)]:
            name = f"films{number}-{shards}-{len(index)}"
            self.databases.append(db.create(name, index=index, shards=shards, model=model))
            db[name].insert_many(documents)
        self.objects = list(self.databases[0]) if model else lambda_model.stored(films)

    def compared(self, steps, ask, databases):
        """The result of CPython, and then that of each database."""
        rows, raised = self.objects, []
        for name, function in steps:
            rows = step_in_python(name, function, rows, raised)
        yield (RAISED, len(raised)) if raised else (), converted(rows, same, comparable)

        for films in databases:
            try:
                yield (), converted(list(ask(films)), same, comparable)
            except psdb.LambdaRaised:
                with pytest.warns(psdb.SkippedWarning) as warned:
                    found = converted(list(ask(films.skip_errors())), same, comparable)
                yield (RAISED, int(str(warned[0].message).split()[0])), found

    def filter(self, _, functions, databases):
        steps = [("filter", *functions), ("select", "_id")]
        return self.compared(steps, lambda films: films.find(*functions, select="_id"), databases)

    def sort(self, source, functions, databases):
        (filter, key), is_down = functions, source.number % 2 == 0
        steps = [("filter", filter), ("down" if is_down else "sort", key), ("select", "_id")]
        ask = lambda films: films.find(filter, sort=key, descending=is_down, select="_id")
        return self.compared(steps, ask, databases)

    def patch(self, _, functions, databases):
        film = self.rng.choice(self.objects)
        changes = [it for _, it in results(lambda_model.patch, *functions, [film], [])]
        before = self.db[databases[0].name].get(at_path(film, "_id"))
        emptied = {name for change in changes for name, it in change.items() if it is None}
        lacks_time = any(None in change.get("shown", ()) for change in changes)
        if self.model and (lacks_time or emptied - {"end", "made", "minutes"}):
            yield RAISED  # The model could not read it.
        else:
            yield self.fields(before | converted(*changes, self.name, same)) if changes else RAISED
        for films in databases:
            with self.db.transaction() as tx:
                try:
                    films.within(tx).update(before["_id"], *functions)
                    after = self.fields(tx[films.name].get(before["_id"]))
                except (psdb.LambdaRaised, psdb.InvalidValue):
                    after = RAISED
                tx.abort()
            yield after

    def pipeline(self, source, functions, databases):
        steps = list(zip(source.steps, functions, strict=True))

        def ask(films):
            pipeline = films.pipeline()
            for name, function in steps:
                pipeline = step_in_psdb(name, function, pipeline)
            return pipeline

        return self.compared(steps, ask, databases)

    def fields(self, document):
        return converted({k: v for k, v in document.items() if k[0] != "_"}, same, comparable)


def agrees(source, answer, expected):
    """A time without a zone raises only beside times that are within days of it, or may match."""
    if "naive" in source.kinds and source.role != "patch":
        return answer[0] <= expected[0] and answer[1] == expected[1]
    return answer == expected


def has_raised(answer):
    return bool(answer[0]) if isinstance(answer, tuple) else answer == RAISED


def same(value):
    return value


def imported(path, sources):
    texts = [random_lambdas.HEADER, *(source.text for source in sources)]
    path.write_text("\n\n".join(texts), encoding="utf-8")
    spec = importlib.util.spec_from_file_location(path.stem, path)
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


def test_random_lambdas_have_the_results_of_cpython(tmp_path, psdb_client):
    rng = random.Random(SEED)
    roles = ["filter", "patch", "filter", "pipeline", "sort"]
    sources = [random_lambdas.Source(rng, n, n % 3 > 0, roles[n % 5]) for n in range(COUNT)]
    module = imported(tmp_path / "written.py", sources)

    tidy = [random_lambdas.film(rng, number, module) for number in range(200)]
    untidy = [random_lambdas.untidy(rng, film) for film in tidy]
    kinds = [(untidy, None), (tidy, module.plain().Film), (tidy, module.aliased().Film)]
    kinds = [Films(rng, psdb_client, number, *kind) for number, kind in enumerate(kinds)]
    psdb_client.create("cities").insert_many({"_id": it} for it in random_lambdas.WORDS[:6])

    wrong, counts = [], collections.Counter()
    for source in sources:
        films, outcome = kinds[source.number % 3], "equal"
        # The second time, the translation is cached and the values are different.
        for databases in (films.databases, films.databases[-1:]):
            given = [random_lambdas.value(rng, kind, module) for kind in source.kinds]
            functions = getattr(module, f"make_{source.number}")(given)
            answers = getattr(films, source.role)(source, functions, databases)
            expected = next(answers)
            with warnings.catch_warnings(record=True, action="always") as warned:
                try:
                    different = [it for it in answers if not agrees(source, it, expected)]
                except psdb.Error as error:
                    is_allowed = source.may_be_refused and isinstance(error, psdb.InvalidQuery)
                    different, outcome = [] if is_allowed else [error], "refused"
            if warned:
                outcome = "warned"
            elif outcome == "equal" and has_raised(expected):
                outcome = RAISED
            wrong += [
                f"{source.text}\n {given}\n {it!s:.300}\n {expected!s:.300}" for it in different
            ]

        counts[outcome] += 1
        if source.role == "filter" and outcome != "refused":
            counts["partial"] += 0 < len(expected[1]) < len(films.objects)
            counts["indexed"] += "scan of all" not in str(databases[0].explain(*functions))

    print(
        f"{COUNT} lambdas: {counts['equal']} equal, {counts[RAISED]} errors on both sides, "
        f"{counts['refused']} refused, {counts['warned']} with a warning; "
        f"{counts['indexed']} filters use an index"
    )
    assert not wrong, f"{len(wrong)} wrong answers:\n" + "\n".join(sorted(set(wrong), key=len)[:12])
    assert not counts["warned"]
    assert counts["equal"] > COUNT * 0.7
    assert counts["partial"] > COUNT * 0.4 * 0.7
    assert counts["indexed"] > COUNT * 0.4 * 0.1
