"""Proves that the options and the files of an import reach it."""

from pathlib import Path
from typing import Any

import psdb
import pytest


def fields(database: psdb.Database[Any]) -> list[dict[str, Any]]:
    """The documents without what PSDB adds."""
    return [{name: it[name] for name in it if name[0] != "_"} for it in database.find()]


def test_a_report_is_cut_to_its_table(psdb_client: psdb.Client, tmp_path: Path) -> None:
    (path := tmp_path / "a.csv").write_text("x,Sales,\nx,net,share\nx,$5,37%\nx,$5,37%\n")
    sales = psdb_client.create("sales")
    sales.import_file(path, range="B:C", header_rows=2, skip_footer=1, amounts=True)
    assert fields(sales) == [{"Sales net": 5, "Sales share": 0.37}]


def test_several_files_are_one_import(psdb_client: psdb.Client, tmp_path: Path) -> None:
    (tmp_path / "a.csv").write_text("sku\n17\n")
    (tmp_path / "b.csv").write_text("sku\nA1\n1,2\n")
    for number, files in enumerate([f"{tmp_path}/*.csv", iter(sorted(tmp_path.glob("*.csv")))]):
        sales = psdb_client.create(f"sales{number}")
        with pytest.raises(psdb.PartlyDone, match=r"1 of 3 .*b\.csv, line 3") as raised:
            sales.import_file(files)
        assert raised.value.details["report"]["errors"][0]["file"] == str(tmp_path / "b.csv")
        assert fields(sales) == [{"sku": "17"}, {"sku": "A1"}]

    with pytest.raises(FileNotFoundError, match=r"\*\.json"):
        sales.import_file(f"{tmp_path}/*.json")
    with pytest.raises(FileNotFoundError, match=r"none\.csv"):
        sales.import_file([tmp_path / "a.csv", tmp_path / "none.csv"])


def test_an_import_that_loses_rows_raises_with_its_report(
    psdb_client: psdb.Client, tmp_path: Path
) -> None:
    (path := tmp_path / "a.ndjson").write_text('{"_id": "a"}\n{"_id": }\n{"_id": "c"}\n')
    rows = psdb_client.create("rows")
    assert rows.import_file(path, dry_run=True)["failed"] == 1
    with pytest.raises(psdb.PartlyDone, match="1 of 3 documents .* line 2") as partly:
        rows.import_file(path)
    details = partly.value.details
    assert (details["changed"], details["report"]["failed"], len(rows)) == (2, 1, 2)
    assert not partly.value.retryable

    path.write_text('{"_id": "a"}\n{"_id": "c"}\n')
    with pytest.raises(psdb.AlreadyExists, match="2 of 2 documents") as none:
        rows.import_file(path)
    assert (none.value.outcome, none.value.details["report"]["failed"]) == ("not_applied", 2)
    assert rows.import_file(path, on_conflict="skip")["kept"] == 2


def test_no_other_way_to_store_a_file_loses_rows(psdb_client: psdb.Client, tmp_path: Path) -> None:
    (path := tmp_path / "a.ndjson").write_text('{"_id": "a"}\n{"_id": \n')
    psdb_client.create("rows")
    with pytest.raises(psdb.Error, match="line 2"):
        psdb_client.from_file(path).insert_into("rows")
    with pytest.raises(psdb.AlreadyExists):
        psdb_client.from_values([{"_id": "x"}, {"_id": "x"}]).insert_into("rows")

    # A document of BSON whose `_id` is "a".
    (tmp_path / "shop").mkdir()
    (tmp_path / "shop/items.bson").write_bytes(b"\x10\0\0\0\x02_id\0\x02\0\0\0a\0\0" * 2)
    with pytest.raises(psdb.PartlyDone, match="1 of 2 documents"):
        psdb_client.import_dump(tmp_path / "shop")
