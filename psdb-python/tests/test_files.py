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
        with pytest.warns(psdb.SkippedWarning, match=r"b\.csv, line 3"):
            report = sales.import_file(files)
        assert report["errors"][0]["file"] == str(tmp_path / "b.csv")
        assert fields(sales) == [{"sku": "17"}, {"sku": "A1"}]

    with pytest.raises(FileNotFoundError, match=r"\*\.json"):
        sales.import_file(f"{tmp_path}/*.json")
    with pytest.raises(FileNotFoundError, match=r"none\.csv"):
        sales.import_file([tmp_path / "a.csv", tmp_path / "none.csv"])
