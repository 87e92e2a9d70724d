"""A database as a collection: frames, streams, paths, and the protocols of Python."""

import asyncio
import itertools
import tracemalloc

import psdb
import psdb.aio
import pytest
from psdb import aggregates


def test_length_iteration_and_membership(psdb_client, films):
    assert (len(films), "ran" in films, "Ran" in films) == (3, True, False)
    assert [film["_id"] for film in films] == ["alien", "ikiru", "ran"]
    assert list(films.find(descending=True, limit=2, select="_id")) == ["ran", "ikiru"]
    empty = psdb_client.create("empty")
    assert empty and len(empty) == 0


def test_distinct_and_several_fields(films):
    assert films.distinct(lambda f: f["genres"][0]) == ["drama", "horror"]
    assert films.distinct("year", lambda f: f["year"] > 1960) == [1979, 1985]
    first = {"title": "Alien", "made.city": None}
    assert next(iter(films.find(select=["title", "made.city"]))) == first
    assert films.pipeline().select("title", "year").to_list()[2] == {"title": "Ran", "year": 1985}


def test_a_path_through_null_is_null(films):
    films.update("alien", {"made": None})
    films.update("ran", {"made": {"zip.code": 7}})
    path = 'made."zip.code"'
    assert list(films.find(sort=path, descending=True, select=path)) == [7, None, None]
    first = films.page(sort=path, size=1)
    assert films.page(sort=path, size=1, after=first.next)[0]["_id"] == "ikiru"
    groups = films.pipeline().group(zip=path, n=aggregates.count())
    assert groups.to_list() == [{"zip": None, "n": 2}, {"zip": 7, "n": 1}]


def test_a_sum_of_a_field_that_nothing_has_fails(films):
    with pytest.raises(psdb.InvalidArgument, match="has the field 'yaer'"):
        films.pipeline().group(n=aggregates.sum("yaer")).to_list()
    optional = aggregates.sum(lambda f: f.get("yaer"))
    assert films.pipeline().group(n=optional).to_list() == [{"n": 0}]


def test_update_many_removes_fields(films):
    assert films.update_many(lambda f: f["year"] > 1960, unset=["genres"]) == 2
    assert films.update_many(lambda f: "genres" in f, {"old": True}, unset=["year"]) == 1
    assert [("genres" in f, "year" in f) for f in films] == [(0, 1), (1, 0), (0, 1)]


def test_documents_that_were_read_can_be_inserted(psdb_client, films):
    films.update("ran", {"seen": True})
    copy = psdb_client.create("copy")
    with pytest.raises(psdb.InvalidArgument, match="reserved"):
        copy.insert_many(films)
    assert copy.insert_many(films, drop_metadata=True) == ["alien", "ikiru", "ran"]
    assert (copy.get("ran")["seen"], copy.get("ran")["_version"]) == (True, 1)


def test_the_missing_values_of_a_frame_are_null(psdb_client):
    pandas = pytest.importorskip("pandas")
    at = pandas.to_datetime(["2024-03-01T12:00+01:00", None])
    count = pandas.array([None, 2], dtype="Int64")
    frame = pandas.DataFrame({"_id": ["a", "b"], "x": [0.5, float("nan")], "at": at, "n": count})
    rows = psdb_client.create("rows")
    assert rows.insert_many(frame.set_index("_id")) == ["a", "b"]
    assert list(rows.find(select=["x", "at", "n"])) == [
        {"x": 0.5, "at": "2024-03-01T11:00:00.000000Z", "n": None},
        {"x": None, "at": None, "n": 2},
    ]


def test_an_index_of_a_frame_is_kept_unless_it_only_counts(psdb_client):
    pandas = pytest.importorskip("pandas")
    rows = psdb_client.create("rows")
    for index in [7], pandas.to_datetime(["2024-03-01"]):
        rows.insert_many(pandas.DataFrame({"n": [1]}, index=index))
    assert rows.distinct("index") == [None, "2024-03-01T00:00:00.000000"]
    assert rows.insert_many(pandas.DataFrame({"_id": ["a"]}).set_index("_id", drop=False)) == ["a"]
    with pytest.raises(psdb.InvalidValue, match="are named 'n'"):
        rows.insert_many(pandas.DataFrame({"n": [1]}, index=pandas.Index([2], name="n")))


def test_a_frame_of_polars(psdb_client):
    polars = pytest.importorskip("polars")
    rows = psdb_client.create("rows")
    frame = polars.DataFrame({"x": [float("nan")], "at": [1_000]})
    rows.insert_many(frame.cast({"at": polars.Datetime("ns")}))
    assert list(rows.find(select=["x", "at"])) == [{"x": None, "at": "1970-01-01T00:00:00.000001"}]
    with pytest.raises(psdb.InvalidValue, match="'at' has nanoseconds"):
        rows.insert_many(polars.DataFrame({"at": [[1]]}).cast(polars.List(polars.Datetime("ns"))))


def test_a_stream_is_not_kept(psdb_client):
    rows = psdb_client.create("rows")
    tracemalloc.start()
    try:
        assert rows.insert_stream({"n": n, "text": f"{n:500}"} for n in range(20_000)) == 20_000
        assert tracemalloc.get_traced_memory()[1] < 1 << 20
    finally:
        tracemalloc.stop()
    assert (len(rows), rows.insert_stream([])) == (20_000, 0)


def test_a_stream_ends_at_a_failure_and_says_how_far_it_came(psdb_client):
    rows = psdb_client.create("rows")
    with pytest.raises(psdb.PartlyDone) as raised:
        rows.insert_stream({"_id": str(n % 15_000)} for n in itertools.count())
    details = raised.value.details
    failed = next(at for at, it in enumerate(details["results"]) if not isinstance(it, str))
    assert details["first"] + failed == details["changed"] == len(rows) == 15_000
    with pytest.raises(psdb.InvalidArgument, match="takes no key"):
        rows.with_key("once").insert_stream([{}])


def test_with_asyncio():
    async def run():
        async with await psdb.aio.memory() as db:
            rows = await db.create("rows")
            assert await rows.insert_stream({"n": n % 2} for n in range(5)) == 5
            assert await rows.distinct("n") == [0, 1]
            assert len([row async for row in rows]) == 5
            with pytest.raises(TypeError, match="await database.count"):
                len(rows)

    asyncio.run(run())


@pytest.mark.parametrize("name", ["socket", "lock"])
def test_open_expands_the_home_and_keeps_files_of_the_user(tmp_path, monkeypatch, name):
    monkeypatch.setenv("HOME", str(tmp_path))
    psdb.open("~/data").close()
    file = tmp_path / "data" / name
    file.write_text("my notes")
    with psdb.open("~/data") as db:
        db.create("films").insert({})
    assert file.read_text() == "my notes"
