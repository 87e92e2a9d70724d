"""Windows, files and values as sources, and pipelines within steps."""

from datetime import date

import psdb
import pytest
from psdb import aggregates


def test_each_function_of_a_window(psdb_client):
    rows = psdb_client.from_values({"k": k, "n": n} for k, n in ["a3", "b1", "a1", "a1"])
    rows = rows.set(n=lambda d: int(d["n"]))
    for function, expected in [
        (aggregates.row_number(), [1, 2, 3, 1]),
        (aggregates.rank(), [1, 1, 3, 1]),
        (aggregates.dense_rank(), [1, 1, 2, 1]),
        (aggregates.ntile(2), [1, 1, 2, 1]),
        (aggregates.lag("n"), [None, 1, 1, None]),
        (aggregates.lead(lambda d: d["n"] * 2, 2), [6, None, None, None]),
        (aggregates.first("n"), [1, 1, 1, 1]),
        (aggregates.last("n").moving(0, 1), [1, 3, 3, 1]),
        (aggregates.sum("n"), [5, 5, 5, 1]),
        (aggregates.sum("n").running(), [1, 2, 5, 1]),
        (aggregates.sum("n").running(with_ties=True), [2, 2, 5, 1]),
        (aggregates.count().moving(0, None), [3, 2, 1, 1]),
    ]:
        assert rows.window(partition="k", order="n", it=function).select("it").to_list() == expected

    ranked = rows.window(order=psdb.descending("n"), it=aggregates.rank())
    assert ranked.select("it").to_list() == [1, 2, 2, 2]
    with pytest.raises(psdb.Error, match="needs window"):
        rows.group(it=aggregates.sum("n").running()).to_list()
    with pytest.raises(psdb.Error, match="cannot have a frame"):
        rows.window(it=aggregates.rank().running()).to_list()
    with pytest.raises(psdb.InvalidQuery, match="not negative"):
        aggregates.lag("n", -1)


def test_pipelines_within_steps(psdb_client, films):
    newest = films.pipeline().group(year=aggregates.max("year"))
    last = films.pipeline().let(newest=newest).filter("lambda f: f['year'] == newest")
    old = films.pipeline(parameters={"year": 1960}).filter("lambda f: f['year'] < year")
    assert last.union(old).select("_id").to_list() == ["ran", "ikiru"]
    assert len(last.union(films).join(films, "_id").to_list()) == 4
    assert psdb_client.from_values(range(10**12)).limit(2).to_list() == [0, 1]
    assert psdb_client.from_values([date(2024, 5, 1)]).to_list() == ["2024-05-01"]
    with pytest.raises(psdb.InvalidQuery, match="different values for 'year'"):
        films.pipeline(parameters={"year": 1}).union(old)


def test_a_pipeline_of_another_client_is_refused(psdb_client, films):
    other = psdb.memory()
    with pytest.raises(psdb.InvalidQuery, match="another client"):
        films.pipeline().union(other.create("films").pipeline())
    with pytest.raises(psdb.InvalidQuery, match="another client"):
        films.pipeline().join(other["films"], "_id")
    assert films.pipeline().limit(0).union(other.from_values([1])).to_list() == [1]

    with psdb_client.transaction() as tx:
        tx["films"].delete("ran")
        inside = tx["films"].pipeline()
        assert len(inside.union(inside).union(films.pipeline()).to_list()) == 6
        with pytest.raises(psdb.InvalidQuery, match="transaction"):
            films.pipeline().let(rest=inside)


def test_a_file_is_a_source(psdb_client, films, tmp_path):
    path = tmp_path / "seen.csv"
    path.write_text("title,year,stars\nRan,1985,5\nAlien,2003,4\n")
    assert psdb.memory().from_file(path).group(n=aggregates.sum("stars")).to_list() == [{"n": 9}]
    as_text = psdb_client.from_file(str(tmp_path / "*.csv"), types={"stars": "text"})
    assert as_text.select("stars").to_list() == ["5", "4"]
    assert as_text.export(tmp_path / "copy.ndjson") == 2

    assert as_text.to_arrow()["year"].to_pylist() == list(as_text.to_polars()["year"])

    both = ["title", "year"]
    assert films.pipeline().join(path, both, field=both).select("seen.stars").to_list() == [5]
    unseen = films.pipeline().join(as_text, "title", field="title", exists=False)
    assert unseen.select("_id").to_list() == ["ikiru"]

    # A name that a user has typed reads no file.
    with pytest.raises(psdb.Error, match="database name"):
        films.pipeline().join(str(path), "title", field="title").to_list()
    with pytest.raises(FileNotFoundError):
        psdb_client.from_file(tmp_path / "none.csv")
