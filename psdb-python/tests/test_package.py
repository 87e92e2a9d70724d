"""Proves that the manual's examples run, that types are checked, and that stubs can be beside."""

import re
import subprocess
import sys
import tomllib

import psdb
from conftest import REPOSITORY


def blocks(page):
    return re.findall(r"```python\n(.*?)```", (REPOSITORY / page).read_text(), re.DOTALL)


def test_the_examples_of_the_manual_run(run, tmp_path):
    [readme] = blocks("README.md")
    assert run(readme) == "Alien\n"

    examples = blocks("docs/python.md")
    assert len(examples) > 5
    run("\n".join(examples))
    (tmp_path / "test_example.py").write_text(next(it for it in examples if "def test_" in it))
    pytest = [sys.executable, "-m", "pytest", "-p", "psdb.fixtures", "--disable-plugin-autoload"]
    subprocess.run(pytest, cwd=tmp_path, check=True)


def test_the_shop_sells_each_lamp_once(run):
    printed = run((REPOSITORY / "psdb-python/examples/shop.py").read_text())
    assert printed.startswith("sent [1, 2, 3, 4, 5]")


def test_each_operation_of_the_manual_is_a_method(psdb_client, films):
    owners = {"client": psdb.Client, "db": psdb.Database, "pipeline": psdb.Pipeline}
    owners |= {"tx": psdb.Transaction, "lock": psdb.Lock, "users": psdb.Users, "psdb": psdb}
    rows = (REPOSITORY / "docs/operations.md").read_text().splitlines()
    cells = [row.split(" | ")[4] for row in rows if row.count(" | ") >= 4]
    calls = [call for cell in cells for call in re.findall(r"`(\w+)\.(\w+)", cell)]
    assert len(calls) > 60
    assert [call for call in calls if not hasattr(owners[call[0]], call[1])] == []


def test_everything_public_has_a_docstring():
    items = [getattr(psdb, name) for name in psdb.__all__ if name != "Document"]
    for item in list(items):
        items += [it for name, it in vars(item).items() if name[0] != "_" and callable(it)]
    assert [item for item in items if not item.__doc__ and "psdb" in item.__module__] == []


def test_mypy_checks_the_lambdas(tmp_path):
    (tmp_path / "typed.py").write_text("""\
from dataclasses import dataclass
from typing import TypedDict
import numpy, psdb, psdb.aio

@dataclass
class Film:
    year: int

class Book(TypedDict):
    year: int

films = psdb.memory().create("films", model=Film)
books = psdb.memory().database("books", model=Book)
years: list[int] = [film.year for film in films.find(lambda f: f.year > 1970)]
films.find(lambda f: f.yaer > 1970)  # wrong
films.count(lambda f: f.year > "1970")  # wrong
books.find(sort=lambda b: b["yaer"])  # wrong
books.insert({"year": "1970"})  # wrong
films.live(lambda f: f.yaer > 1970)  # wrong
years = [event.after.year for event in films.watch() if event.after]
scores: list[tuple[Film, float]] = films.search("alien", with_score=True).to_list()
years = [film.year for film in films.nearest("v", numpy.ones(2), lambda f: f.year > 1970)]
films.nearest("v", [0.5, 1], metric="l2")  # wrong
films.find(sort=lambda f: psdb.search.bm25(f, f.year))  # wrong
deleted = next(films.history("ran")).kind == "deleted"  # wrong

async def main() -> int:
    films = await (await psdb.aio.memory()).create("films", model=Film)
    films.count()  # wrong
    await films.create_index("year")
    print([film.year * score async for film, score in films.search("alien", with_score=True)])
    await films.find(lambda f: f.yaer).to_list()  # wrong
    async with await films.watch() as feed:
        feed.next(1)  # wrong
        print([batch.token async for batch in feed.batches()], [it.id async for it in feed])
    return sum([film.year async for film in films.find()]) + await films.count()
""")
    mypy = [sys.executable, "-m", "mypy", "--strict", "typed.py"]
    printed = subprocess.run(mypy, cwd=tmp_path, capture_output=True, text=True).stdout
    lines = (tmp_path / "typed.py").read_text().splitlines()
    wrong = {str(number) for number, line in enumerate(lines, 1) if line.endswith("# wrong")}
    assert set(re.findall(r"typed\.py:(\d+): error", printed)) == wrong, printed


def test_stubs_for_grpc_can_be_imported_beside_the_package(run, tmp_path):
    # As `protoc` writes them: without `__init__.py`.
    (tmp_path / "psdb/v1").mkdir(parents=True)
    (tmp_path / "psdb/v1/common_pb2.py").write_text("NAME = 'generated'")
    (tmp_path / "psdb/v1/document_pb2.py").write_text("from psdb.v1.common_pb2 import NAME")
    program = "from psdb.v1 import document_pb2\nimport psdb\n"
    assert run(program + "print(document_pb2.NAME, psdb.memory().databases())") == "generated []\n"


def test_the_wheel_needs_nothing_else_and_names_its_fixtures(run):
    project = tomllib.loads((REPOSITORY / "psdb-python/pyproject.toml").read_text())["project"]
    assert "dependencies" not in project
    assert project["entry-points"]["pytest11"] == {"psdb": "psdb.fixtures"}
    printed = run("""
import sys
before = set(sys.modules)
import psdb.aio
print({name.split(".")[0] for name in set(sys.modules) - before} - sys.stdlib_module_names)
""")
    assert printed == "{'psdb'}\n"
