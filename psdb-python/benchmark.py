"""Measures the package beside sqlite3 and pymongo, and prints tables in Markdown.

usage: python psdb-python/benchmark.py [--server PSDB_SERVER] [--write]

It measures the installed package, which should be a release build. With `--server` it also measures
three replicas, beside MongoDB; that needs `mongod` on the PATH, and the package pymongo.
`--write` replaces its figures in docs/benchmarks/embedded.md and docs/benchmarks/cluster.md.
"""

import argparse
import importlib
import itertools
import json
import os
import platform
import random
import sqlite3
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any, NamedTuple

import psdb

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "scripts"))
from figures import write_section  # noqa: E402

DOCUMENTS = 100_000
ROUNDS = 5
SECONDS = 1.0
BATCH = 1_000
PORT = 26_000

Document = dict[str, Any]


class Engine(NamedTuple):
    """The three calls, and the processes that work for them."""

    name: str
    get: Callable[[str], Document | None]
    find_one: Callable[[str], Document | None]
    insert: Callable[[list[Document]], object]
    servers: tuple[int, ...] = ()


def document(number: int) -> Document:
    """The ids are not in the order of the numbers."""
    return {
        "_id": f"{number * 2_654_435_761 % 2**32:08x}",
        "email": f"user{number}@example.com",
        "name": f"User number {number}",
        "age": 18 + number % 60,
        "score": number % 1000 / 8,
        "active": number % 3 == 0,
        "tags": ["reader", f"group{number % 50}"],
        "address": {"street": f"{number % 200} Main Street", "city": f"City {number % 300}"},
    }


def of_psdb(db: psdb.Client, servers: tuple[int, ...] = ()) -> Engine:
    people = db.create("people", index=["email"])

    def find(email: str) -> Document | None:
        return people.find_one(lambda person: person["email"] == email)

    return Engine("PSDB", people.get, find, people.insert_many, servers)


def of_sqlite(path: Path) -> Engine:
    db = sqlite3.connect(path)
    db.executescript("""
        pragma journal_mode = wal; pragma synchronous = full; pragma cache_size = -2000000;
        create table people (id text primary key, body text) without rowid;
        create index by_email on people (body ->> 'email');
    """)

    def get(id: str) -> Any:
        return json.loads(db.execute("select body from people where id = ?", (id,)).fetchone()[0])

    def find(email: str) -> Any:
        statement = "select body from people where body ->> 'email' = ? limit 1"
        return json.loads(db.execute(statement, (email,)).fetchone()[0])

    def insert(documents: list[Document]) -> None:
        with db:
            rows = [(it["_id"], json.dumps(it)) for it in documents]
            db.executemany("insert into people values (?, ?)", rows)

    return Engine("sqlite3", get, find, insert)


@contextmanager
def processes(commands: list[list[str]]) -> Iterator[tuple[int, ...]]:
    with ExitStack() as stack:
        pids = []
        for command in commands:
            process = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.STDOUT)
            stack.enter_context(process)
            stack.callback(process.kill)
            pids.append(process.pid)
        yield tuple(pids)


@contextmanager
def psdb_cluster(server: str, place: Path) -> Iterator[Engine]:
    peers = [f"127.0.0.1:{PORT + 10 + n}" for n in range(6)]
    masters = ["--peers", ",".join(f"n{n}={peers[n]}" for n in range(3))]
    workers = ["--masters", ",".join(peers[:3])]
    commands = [
        [server, *(["master", *masters] if n < 3 else ["worker", *workers])]
        + ["--node-id", f"n{n}", "--data-dir", str(place / f"n{n}")]
        + ["--listen", f"127.0.0.1:{PORT + n}", "--peer-listen", peers[n]]
        for n in range(6)
    ]
    with processes(commands) as pids, psdb.connect(f"127.0.0.1:{PORT}", connect_timeout=60) as db:
        while not db.status()["healthy"]:
            time.sleep(0.2)
        yield of_psdb(db, pids)


@contextmanager
def mongo_cluster(place: Path) -> Iterator[Engine]:
    pymongo = importlib.import_module("pymongo")
    ports = [str(PORT + 20 + n) for n in range(3)]
    for port in ports:
        (place / port).mkdir()
    common = ["mongod", "--replSet", "bench", "--bind_ip", "127.0.0.1", "--nounixsocket"]
    commands = [[*common, "--port", port, "--dbpath", str(place / port)] for port in ports]
    hosts = [f"127.0.0.1:{port}" for port in ports]
    with processes(commands) as pids:
        for host in hosts:
            with pymongo.MongoClient(host, directConnection=True) as member:
                member.admin.command("ping")
        members = [{"_id": number, "host": host} for number, host in enumerate(hosts)]
        with pymongo.MongoClient(hosts[0], directConnection=True) as first:
            first.admin.command("replSetInitiate", {"_id": "bench", "members": members})
        guarantees = {"w": "majority", "journal": True, "readConcernLevel": "majority"}
        with pymongo.MongoClient(hosts, replicaSet="bench", **guarantees) as client:
            people = client.bench.people
            people.create_index("email")
            yield Engine(
                "pymongo",
                lambda id: people.find_one({"_id": id}),
                lambda email: people.find_one({"email": email}),
                people.insert_many,
                pids,
            )


def cpu_seconds(engine: Engine) -> float:
    fields = [
        Path(f"/proc/{it}/stat").read_text().rsplit(")", 1)[1].split() for it in engine.servers
    ]
    ticks = sum(int(it[11]) + int(it[12]) for it in fields)
    return time.process_time() + ticks / os.sysconf("SC_CLK_TCK")


def measure(engine: Engine, call: Callable[[Any], object], arguments: list[Any]) -> list[float]:
    """Calls for a second, or until the arguments are used up. Returns the rate and the CPU-µs."""
    calls, cpu, began = 0, cpu_seconds(engine), time.perf_counter()
    for argument in arguments:
        call(argument)
        calls += 1
        if calls % 32 == 0 and time.perf_counter() - began > SECONDS:
            break
    return [calls / (time.perf_counter() - began), (cpu_seconds(engine) - cpu) / calls * 1e6]


def compare(ours: Engine, rival: Engine) -> str:
    """The table of two engines."""
    documents = [document(number) for number in range(DOCUMENTS)]
    for engine in (ours, rival):
        for first in range(0, DOCUMENTS, BATCH):
            engine.insert(documents[first : first + BATCH])
        for stored in documents[::1000]:
            for found in (engine.get(stored["_id"]), engine.find_one(stored["email"])):
                assert found and stored.items() <= found.items(), engine.name

    chance, numbers = random.Random(1), itertools.count(DOCUMENTS)
    rows: dict[str, tuple[str, Callable[[], list[Any]]]] = {
        "get by id": ("get", lambda: [it["_id"] for it in chance.sample(documents, DOCUMENTS)]),
        "find one by index": (
            "find_one",
            lambda: [it["email"] for it in chance.sample(documents, DOCUMENTS)],
        ),
        "1,000 inserts at once": (
            "insert",
            lambda: [[document(next(numbers)) for _ in range(BATCH)] for _ in range(32)],
        ),
    }
    lines = [f"| calls | PSDB | CPU-µs | {rival.name} | CPU-µs | PSDB ÷ {rival.name} |"]
    lines.append("|---|---:|---:|---:|---:|---:|")
    for row, (method, make_arguments) in rows.items():
        rounds = []
        for _ in range(1 + ROUNDS):
            arguments = make_arguments()
            each = [measure(it, getattr(it, method), arguments) for it in (ours, rival)]
            rounds.append(each[0] + each[1])
        rate, cpu, its_rate, its_cpu = map(statistics.median, zip(*rounds[1:], strict=True))
        figures = f"{rate:,.0f}/s | {cpu:,.1f} | {its_rate:,.0f}/s | {its_cpu:,.1f}"
        lines.append(f"| {row} | {figures} | {rate / its_rate:.2f} |")
    return "\n".join(lines) + "\n"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--server")
    parser.add_argument("--write", action="store_true")
    arguments = parser.parse_args()

    def publish(page: str, table: str, rivals: list[str]) -> None:
        print(table)
        if arguments.write:
            rivals[-1] += f" in Python {platform.python_version()}"
            write_section(page, "python", table, rivals)

    with tempfile.TemporaryDirectory() as directory:
        place = Path(directory)
        with psdb.open(place / "psdb") as db:
            table = compare(of_psdb(db), of_sqlite(place / "sqlite"))
        publish("embedded.md", table, [f"SQLite {sqlite3.sqlite_version}"])
        if arguments.server:
            mongod = subprocess.check_output(["mongod", "--version"], text=True).split()[2]
            pymongo = importlib.import_module("pymongo").version
            with psdb_cluster(arguments.server, place) as ours, mongo_cluster(place) as rival:
                table = compare(ours, rival)
            publish("cluster.md", table, [f"MongoDB {mongod[1:]}", f"pymongo {pymongo}"])


if __name__ == "__main__":
    main()
