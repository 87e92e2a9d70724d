"""Proves that each operation on documents does in Python what the manual says."""

import pickle
import uuid
from datetime import datetime, timedelta

import pandas
import psdb
import pytest
from conftest import until
from psdb import aggregates


def ids(documents):
    return [document["_id"] for document in documents]


def test_values_come_back_as_they_were(films):
    fields = {
        "ints": [0, -1, 2**63 - 1, -(2**63), 2**64 - 1],
        "floats": [0.1, 1.0, -0.0, 1e300, 5e-324],
        "others": [None, True, False, "", 'é\0\n"\\😀', {"b": {}, "a": []}],
    }
    stored = films.get(films.insert(fields))
    assert repr({name: stored[name] for name in fields}) == repr(fields)
    assert stored["_version"] == 1


def test_reads_by_id_and_by_unique_value(films):
    own = uuid.uuid4()
    films.insert({"_id": own, "title": "Up"})
    assert films.get(own)["title"] == "Up"
    assert films.get("nothing") is None
    assert [it and it["year"] for it in films.get_many(["ran", "x", "alien"])] == [1985, None, 1979]
    assert films.get_by("title", "Ran")["_id"] == "ran"
    assert films.upsert_by("title", {"title": "Ran", "seen": True}) == "ran"
    assert films.get("ran")["seen"] is True


def test_queries_have_all_options(films):
    year = 1960
    assert ids(films.find(lambda f: f["year"] > year, sort="year", descending=True)) == [
        "ran",
        "alien",
    ]
    assert films.find(sort=lambda f: f["year"], skip=1, limit=1, select="title").to_list() == [
        "Alien"
    ]
    assert films.count('lambda f: f["year"] > y', parameters={"y": 1980}) == 1
    assert films.find_one(sort="year")["_id"] == "ikiru"
    assert films.find_one(lambda f: f["year"] > 3000) is None
    assert films.stale_ok(timedelta(seconds=5)).count() == films.at_one_moment().count() == 3
    assert "index" in str(films.explain(lambda f: f["year"] == year))
    assert {"name": "year", "documents": 3}.items() <= next(
        field for field in films.describe() if field["name"] == "year"
    ).items()


def test_each_lambda_of_a_request_has_its_own_values(films):
    def above(n):
        return lambda f: f["year"] > n

    def add(n):
        return lambda f: {"year": f["year"] + n}

    def away_from(n):
        return lambda f: abs(f["year"] - n)

    assert films.find_and_update(above(1960), add(1), sort=away_from(1990))["year"] == 1986
    assert films.update_many(above(1980), add(10)) == 1
    assert ids(films.find(above(1960), sort=away_from(2000))) == ["ran", "alien"]
    mixed = films.find(above(1960), select="lambda f: f['year'] - n", parameters={"n": 1900})
    assert mixed.to_list() == [79, 96]


def test_long_results_stream_and_pages_continue(psdb_client):
    numbers = psdb_client.create("numbers")
    numbers.insert_many({"n": n} for n in range(3000))
    assert list(numbers.find(sort="n", select="n")) == list(range(3000))

    with numbers.find(sort="n") as results:
        assert next(results)["n"] == 0
    assert list(results) == []

    first = numbers.page(size=2000, sort="n")
    second = numbers.page(size=2000, sort="n", after=first.next)
    assert [it["n"] for it in first + second] == list(range(3000))
    assert second.next is None


def test_changes(films):
    assert films.update("ran", lambda f: {"year": f["year"] + 1}) is None
    assert films.update("ran", unset="genres", returning="new").keys() >= {"title", "year"}
    assert "genres" not in films.get("ran")
    assert films.update("up", {"title": "Up"}, upsert=True, returning="new")["_version"] == 1
    assert films.delete("up", returning="old")["title"] == "Up"
    assert films.find_and_delete(lambda f: f["year"] < 1960)["_id"] == "ikiru"

    read = films.get("alien")
    created = datetime.fromisoformat(read["_created_at"])
    films.update("alien", {"seen": 1}, if_version=1, if_created_at=created)
    with pytest.raises(psdb.VersionConflict):
        films.replace("alien", read)
    films.replace("alien", {"title": "Aliens"})
    assert films.delete_many(lambda f: f["title"].startswith("A")) == 1
    assert films.clear() == 1


def test_a_filter_that_is_none_changes_nothing(films):
    for change in (lambda: films.delete_many(None), lambda: films.update_many(None, {"a": 1})):
        with pytest.raises(TypeError, match="the filter is None"):
            change()


def test_insert_many_says_what_became_of_each_document(films):
    documents = [{"_id": "up"}, {"_id": "ran"}, {"_id": "z", "title": "Alien"}]
    with pytest.raises(psdb.AlreadyExists):
        films.insert_many(documents, atomic=True)
    assert films.count() == 3

    with pytest.raises(psdb.PartlyDone) as raised:
        films.insert_many(documents)
    first, second, third = raised.value.details["results"]
    assert (first, type(second), type(third)) == ("up", psdb.AlreadyExists, psdb.UniqueViolation)
    assert raised.value.details["changed"] == 1


def test_a_write_with_a_key_is_applied_once(films):
    for retry in (False, True):
        films.with_key("k", retry=retry).update("ran", lambda f: {"year": f["year"] + 1})
    assert films.get("ran")["year"] == 1986


def test_errors_have_their_class_and_outcome_also_in_another_process(films):
    with pytest.raises(psdb.UniqueViolation) as raised:
        films.insert({"title": "Ran"})
    for error in (raised.value, pickle.loads(pickle.dumps(raised.value))):
        assert (error.reason, error.code) == ("UNIQUE_VIOLATION", "ALREADY_EXISTS")
        assert (error.outcome, error.retryable) == ("not_applied", False)
        assert error.details["id"] == "ran"
    with pytest.raises(LookupError):
        films.delete("nothing")


def test_skipped_documents_cause_a_warning_at_the_callers_line(films):
    films.insert_many([{"title": "No year"}, {"_id": "odd", "year": "1979"}])
    is_old = lambda f: f["year"] + 0 < 1980
    for ask in (lambda it: len(list(it.find(is_old))), lambda it: it.count(is_old)):
        with pytest.raises(psdb.LambdaRaised, match="on document 'odd'"):
            ask(films)
        with pytest.warns(psdb.SkippedWarning, match="1 document was .* TypeError") as caught:
            assert ask(films.skip_errors()) == 2
        assert caught[0].filename == __file__


def test_pipelines(psdb_client, films):
    psdb_client.create("genres").insert({"_id": "drama", "mood": "sad"})
    by_genre = (
        films.pipeline()
        .unnest("genres", "genre")
        .join("genres", on="genre", name="about", left=True)
        .group(
            "genre",
            known=lambda f: f["about"] is not None,
            films=aggregates.count(),
            middle=aggregates.median("year"),
            newest=aggregates.top(1, psdb.descending("year"), of="title"),
        )
        .sort(psdb.descending("films"), "genre")
    )
    assert by_genre.limit(1).to_list() == [
        {"genre": "drama", "known": True, "films": 2, "middle": 1968.5, "newest": ["Ran"]}
    ]
    assert list(by_genre.skip(2).select("genre")) == ["space", "war"]
    assert by_genre.explain(analyze=True).root["inputs"]

    psdb_client.create("copy")
    assert films.pipeline().set(age=lambda f: 2000 - f["year"]).insert_into("copy") == 3
    assert psdb_client["copy"].get("ran")["age"] == 15
    assert len(films.pipeline().filter(lambda f: f["year"] > 1960).sample(5).to_list()) == 2


def test_all_aggregates(films):
    names = ["sum", "average", "min", "max", "count", "count_distinct", "collect"]
    computed = {name: getattr(aggregates, name)("year") for name in names}
    computed |= {"p": aggregates.percentile(100, "year"), "s": aggregates.stddev("year")}
    [result] = films.pipeline().group(**computed)
    assert list(result.values()) == [
        *(5916, 1972, 1952, 1985, 3, 3, [1979, 1952, 1985], 1985),
        pytest.approx(17.578395831),
    ]


def test_indexes_and_constraints(psdb_client, films):
    letters = 2
    films.create_index(lambda f: f["title"][:letters], "year", name="start")
    assert "[:2]" in next(it for it in films.indexes() if it["name"] == "start")["fields"][0]
    films.drop_index("start")
    films.create_index("isan", unique=True, only_if=lambda f: f["year"] > 2000)

    first = 1888
    films.set_rule("year", lambda f: f["year"] >= first)
    with pytest.raises(psdb.RuleViolated):
        films.insert({"year": 1700})
    assert films.constraints()["rules"][0]["rule"].endswith(">= 1888")
    films.drop_rule("year")

    films.set_expiry("ends")
    assert films.constraints()["expiry"]["field"] == "ends"
    films.update("ran", {"ends": "2001-01-01T00:00:00Z"})
    until(lambda: films.get("ran") is None)
    films.drop_expiry()

    films.deny_full_scan()
    with pytest.raises(psdb.FailedPrecondition, match="deny_full_scan"):
        films.count(lambda f: f.get("seen"))
    assert [(it["name"], it["documents"]) for it in psdb_client.databases()] == [("films", 2)]
    psdb_client.delete_database("films")
    assert not psdb_client.exists("films")


def test_pandas_takes_results_in_one_call(films):
    for frame in (pandas.DataFrame(films.find()), films.pipeline().to_pandas()):
        assert frame["year"].tolist() == [1979, 1952, 1985]


def test_a_notebook_shows_a_table_and_takes_no_results(films):
    films.insert_many({"<b>": "<script>alert(1)</script>", "title": n} for n in range(300))
    results = films.find()
    html = results._repr_html_()
    assert "&lt;script&gt;" in html and "<script>" not in html and "<b>" not in html
    assert "the first 20 results" in html
    assert len(list(results)) == 303


def test_files(psdb_client, films, tmp_path):
    (tmp_path / "in.csv").write_text("_id;zip;price\nran;01;1,5\nup;02;2,5\n")
    with pytest.raises(psdb.PartlyDone, match="1 of 2 documents") as raised:
        films.import_file(tmp_path / "in.csv", types={"zip": "text"})
    report = raised.value.details["report"]
    assert (report["inserted"], report["errors"][0]["line"]) == (1, 2)
    assert films.import_file(tmp_path / "in.csv", on_conflict="merge")["changed"] == 2
    assert (films.get("ran")["price"], films.get("up")["zip"]) == (1.5, "02")
    assert "price" in films.import_file(tmp_path / "in.csv", dry_run=True)["fields"]
    with pytest.raises(FileNotFoundError, match="missing.csv"):
        films.import_file(tmp_path / "missing.csv")
    with pytest.raises(TypeError, match="no option 'sep'"):
        films.import_file(tmp_path / "in.csv", sep=";")

    assert films.export(tmp_path / "all.ndjson.gz") == 4
    assert psdb_client.create("copy").import_file(tmp_path / "all.ndjson.gz")["inserted"] == 4
    titles = films.pipeline().limit(2).select(lambda f: {"title": f["title"]})
    assert titles.export(tmp_path / "out.csv") == 2
    assert (tmp_path / "out.csv").read_text().split() == ["title", "Alien", "Ikiru"]


def test_backups(psdb_client, films, tmp_path):
    assert psdb_client.backup(tmp_path)["documents"] == 3
    assert psdb.verify_backup(tmp_path)["databases"] == {"films": 3}
    with psdb.memory() as other:
        assert other.restore(tmp_path, databases="films")["databases"] == ["films"]
        assert other["films"].find().to_list() == films.find().to_list()
        assert other.abandon_restore() == []
    psdb_client.backup(tmp_path)
    assert psdb.prune_backups(tmp_path, older_than=3600)["removed"] == []
    pruned = psdb.prune_backups(tmp_path, keep=1)
    assert (pruned["removed"], pruned["kept"]) == ([1], [2])
