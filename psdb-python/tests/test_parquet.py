"""Proves that Parquet and Arrow pass between PSDB and the programs that write and read them."""

import asyncio
import contextlib
import json
import sys
import uuid
import warnings
from datetime import UTC, date, datetime, time
from decimal import Decimal
from pathlib import Path
from typing import Any

import duckdb
import polars
import psdb
import psdb.aio
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

NESTED: list[dict[str, Any]] = [
    {"n": 1, "l": [[1, None], [], None], "s": {"a": "é\n", "b": [{"c": 0.5}, None]}},
    {"n": None, "l": [], "s": {"a": None, "b": None}},
    {"n": -3, "l": None, "s": None},
]
ID = "c8edabc3-f738-4ca3-b68d-ab92a91478a3"
# The type of a column, a value, and what is stored.
VALUES: list[tuple[Any, Any, Any]] = [
    (pa.bool_(), True, True),
    (pa.int8(), -128, -128),
    (pa.uint32(), 2**32 - 1, 2**32 - 1),
    (pa.uint64(), 2**64 - 1, 2**64 - 1),
    (pa.float16(), -1.5, -1.5),
    (pa.float16(), 2.0**-24, 2.0**-24),
    (pa.float32(), 0.1, 0.1),
    (pa.float64(), 1e300, 1e300),
    (pa.float64(), 2.0, 2.0),
    (pa.float64(), float("nan"), None),
    (pa.float32(), float("-inf"), None),
    (pa.decimal128(5, 2), Decimal("-0.05"), -0.05),
    (pa.decimal128(38, 0), Decimal(2**63), 2**63),
    (pa.decimal128(38, 0), Decimal(10**30), 1e30),
    (pa.decimal256(60, 30), Decimal("-2.56"), -2.56),
    (pa.date32(), date(1, 1, 1), "0001-01-01"),
    (pa.time32("ms"), time(12, 30, 0, 250_000), "12:30:00.250"),
    (pa.time64("ns"), 1, "00:00:00.000000001"),
    (pa.timestamp("s"), datetime(2024, 2, 29, 12, 30), "2024-02-29T12:30:00"),
    (pa.timestamp("ns"), -1, "1969-12-31T23:59:59.999999999"),
    (pa.timestamp("ms", "CET"), datetime(2024, 2, 29, tzinfo=UTC), "2024-02-29T00:00:00.000000Z"),
    (pa.timestamp("us"), 2**63 - 1, 2**63 - 1),
    (pa.uuid(), uuid.UUID(ID).bytes, ID),
    (pa.binary(), b"\xff\x00", "/wA="),
    (pa.json_(), ' {"$date": [1]}', {"$date": [1]}),
    (pa.json_(), '1, "x": 2', '1, "x": 2'),
    (pa.null(), None, None),
    (pa.dictionary(pa.int8(), pa.string()), "a", "a"),
    (pa.map_(pa.string(), pa.list_(pa.int8())), [("a", [1]), ("b", None)], {"a": [1], "b": None}),
    (pa.map_(pa.int8(), pa.string()), [(7, "a")], {"7": "a"}),
    (pa.map_(pa.string(), pa.string()), [], {}),
]
DOCUMENTS: list[dict[str, Any]] = [
    {"_id": "a", "n": 1, "f": 1, "ok": True, "mixed": 1, "s": {"a": [1]}, "u": 2**64 - 1},
    {"_id": "b", "f": 0.5, "ok": None, "mixed": "1", "s": {"a": [0.5], "late": "x"}, "e": {}},
]


@pytest.fixture
def rows(psdb_client: psdb.Client) -> psdb.Database[Any]:
    return psdb_client.create("rows")


def stored(database: psdb.Database[Any]) -> list[dict[str, Any]]:
    """The documents without what PSDB adds."""
    return [{name: it[name] for name in it if name[0] != "_"} for it in database.find()]


@pytest.mark.parametrize(
    "options",
    [
        {},
        {"compression": "zstd", "data_page_version": "2.0", "row_group_size": 1_000},
        {"compression": "gzip", "use_dictionary": False, "data_page_size": 100},
        {"compression": "lz4", "use_compliant_nested_type": False, "write_page_checksum": True},
    ],
)
def test_nested_rows_of_pyarrow(rows: psdb.Database[Any], tmp_path: Path, options: Any) -> None:
    pq.write_table(pa.Table.from_pylist(NESTED * 500), tmp_path / "a.parquet", **options)
    assert rows.import_file(tmp_path / "a.parquet")["notes"] == []
    assert stored(rows) == NESTED * 500


def test_files_of_polars_pandas_and_duckdb(rows: psdb.Database[Any], tmp_path: Path) -> None:
    table = pa.Table.from_pylist(NESTED)
    polars.DataFrame(table).write_parquet(tmp_path / "a.parquet")
    table.to_pandas(integer_object_nulls=True).to_parquet(tmp_path / "b.parquet")
    duckdb.from_arrow(table).write_parquet(str(tmp_path / "c.parquet"))
    rows.import_file(f"{tmp_path}/*.parquet")
    assert stored(rows) == NESTED * 3


def test_each_type_has_its_value(rows: psdb.Database[Any], tmp_path: Path) -> None:
    columns = {f"c{at}": pa.array([value], kind) for at, (kind, value, _) in enumerate(VALUES)}
    pq.write_table(pa.table(columns), tmp_path / "a.parquet")
    notes = rows.import_file(tmp_path / "a.parquet")["notes"]
    assert list(map(repr, stored(rows)[0].values())) == [repr(it) for _, _, it in VALUES]
    assert len(notes) == 2 and "base64" in notes[0] and "--nan-as-text" in notes[1]


def test_types_of_spark_and_duckdb(rows: psdb.Database[Any], tmp_path: Path) -> None:
    table = pa.table({"x": [datetime(1960, 2, 29, 12, 30, 0, 5)]})
    pq.write_table(table, tmp_path / "a.parquet", use_deprecated_int96_timestamps=True)
    query = "select interval '1 month 2 days 3.5 seconds' x, 120.50 price, {'a': map {1: 2}} s"
    duckdb.sql(query).write_parquet(str(tmp_path / "b.parquet"))
    rows.import_file(f"{tmp_path}/*.parquet")
    assert stored(rows) == [
        {"x": "1960-02-29T12:30:00.000005"},
        {"x": "P1M2DT3.5S", "price": 120.5, "s": {"a": {"1": 2}}},
    ]


def test_text_keeps_what_a_number_would_lose(rows: psdb.Database[Any], tmp_path: Path) -> None:
    digits = "12345678901234567890.10"
    columns = {"_id": [7, None], "d": [Decimal(digits), None], "b": [b"ab", b""]}
    pq.write_table(pa.table(columns), path := tmp_path / "a.parquet")
    notes = " ".join(rows.import_file(path, dry_run=True)["notes"])
    assert "row 1 is rounded" in notes and "7 is stored as '7'" in notes

    assert rows.import_file(path, types={"*": "text"})["notes"] == []
    assert {"d": digits, "b": "ab"} in stored(rows) and {"d": None, "b": ""} in stored(rows)


def test_a_row_that_is_too_large_fails_alone(rows: psdb.Database[Any], tmp_path: Path) -> None:
    words = pa.DictionaryArray.from_arrays([0] * 201, ["x" * 2**20])
    pq.write_table(pa.table({"l": pa.ListArray.from_arrays([0, 200, 201], words)}), tmp_path / "a")
    with pytest.raises(psdb.PartlyDone, match="larger than the limit"):
        rows.import_file(tmp_path / "a")
    assert len(rows) == 1


def test_what_is_not_read_is_named(rows: psdb.Database[Any], tmp_path: Path) -> None:
    table, path = pa.table({"t": ["needle"]}), tmp_path / "a.parquet"
    pq.write_table(table, path, compression="brotli")
    with pytest.raises(OSError, match="Brotli"):
        rows.import_file(path)

    pq.write_table(table, path, compression="none", write_page_checksum=True)
    path.write_bytes(path.read_bytes().replace(b"needle", b"noodle"))
    with pytest.raises(OSError, match="damaged"):
        rows.import_file(path)


def test_damage_is_an_error_and_prints_nothing(
    rows: psdb.Database[Any], tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    path = tmp_path / "a.parquet"
    table = pa.Table.from_pylist(NESTED)
    pq.write_table(table, path, compression="none", store_schema=False, write_statistics=False)
    good = path.read_bytes()
    for position in range(4, len(good)):
        path.write_bytes(good[:position] + bytes([good[position] ^ 1]) + good[position + 1 :])
        with contextlib.suppress(OSError), warnings.catch_warnings(action="ignore"):
            rows.import_file(path, dry_run=True)
    assert capfd.readouterr().err == ""


def test_an_export_has_typed_columns(rows: psdb.Database[Any], tmp_path: Path) -> None:
    assert rows.export(path := tmp_path / "a.parquet") == 0
    assert pq.read_table(path).num_rows == len(duckdb.read_parquet(str(path))) == 0

    rows.insert_many(DOCUMENTS)
    rows.export(path)
    names = ["_id", "n", "f", "ok", "u", "mixed", "s"]
    read = duckdb.read_parquet(str(path)).select(*names)
    assert " ".join(map(str, read.types)) == "VARCHAR BIGINT DOUBLE BOOLEAN UBIGINT JSON JSON"
    assert read.fetchall()[0] == ("a", 1, 1.0, True, 2**64 - 1, "1", '{"a":[1]}')
    table = pq.read_table(path, columns=names)
    assert [tuple(row.values()) for row in table.to_pylist()] == read.fetchall()
    assert polars.read_parquet(path)["f"].to_list() == [1.0, 0.5]


def test_results_become_tables_and_frames(rows: psdb.Database[Any]) -> None:
    assert rows.find().to_arrow().num_rows == len(rows.find().to_polars()) == 0
    rows.insert_many(DOCUMENTS)
    table, frame = rows.find().to_arrow(), rows.find().to_polars()
    assert table.to_pylist() == frame.to_dicts()
    assert [table[name].type for name in ("n", "f", "u")] == [pa.int64(), pa.float64(), pa.uint64()]
    assert frame["s"].to_list() == [{"a": [1.0], "late": None}, {"a": [0.5], "late": "x"}]
    assert list(map(json.loads, frame["mixed"])) == [1, "1"]
    assert rows.find(select="lambda d: d['f']").to_polars()["value"].to_list() == [1.0, 0.5]


def test_arrow_tables_are_inserted(rows: psdb.Database[Any]) -> None:
    table = pa.Table.from_pylist(NESTED * 400)
    assert len(rows.insert_many(table)) == rows.insert_stream(table.to_reader(7)) == 1_200
    pairs = pa.array([[("a", float("nan"))]], pa.map_(pa.string(), pa.float64()))
    rows.insert_many(pa.record_batch({"m": pairs}))
    assert stored(rows) == [*NESTED * 800, {"m": {"a": None}}]
    with pytest.raises(psdb.InvalidValue, match="same name"):
        rows.insert_many(pa.table([[1], [2]], names=["a", "a"]))


def test_arrow_files_are_read_through_a_copy(
    rows: psdb.Database[Any], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    frame = polars.DataFrame(pa.Table.from_pylist(NESTED))
    frame.write_ipc(file := tmp_path / "a.arrow")
    frame.write_ipc_stream(tmp_path / "b.arrow")
    rows.import_file(f"{tmp_path}/*.arrow")
    assert stored(rows) == NESTED * 2

    async def later() -> int:
        async with await psdb.aio.memory() as client:
            return (await (await client.create("rows")).import_file(file))["inserted"]

    assert asyncio.run(later()) == 3
    file.write_bytes(file.read_bytes()[:-20])
    with pytest.raises(psdb.InvalidArgument, match=r"a\.arrow"):
        rows.import_file(file)
    monkeypatch.setitem(sys.modules, "pyarrow.parquet", None)
    with pytest.raises(psdb.InvalidArgument, match="needs pyarrow"):
        rows.import_file(file)


def test_the_copy_of_an_arrow_file_has_no_plain_values(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (copies := tmp_path / "copies").mkdir()
    monkeypatch.setenv("TMPDIR", str(copies))
    # Parquet has the smallest value uncompressed, in its statistics.
    values = sorted(f"confidential {number:064x}" for number in range(2_000))
    polars.DataFrame({"v": values}).write_ipc(file := tmp_path / "a.arrow")

    def temporary_files() -> list[bytes]:
        opened = Path("/proc/self/fd").iterdir()
        return [it.read_bytes() for it in opened if it.resolve().parent == copies]

    async def imported() -> None:
        async with await psdb.aio.open(tmp_path / "data", key="correct horse") as client:
            patients = await client.create("patients")
            importing = patients.import_file(file)
            [copy] = temporary_files()
            await importing
            assert b"confidential" not in copy and b"PAR1" not in copy
            assert not any(copies.iterdir())
            assert await patients.find(sort="v", select="v").to_list() == values

    asyncio.run(imported())
