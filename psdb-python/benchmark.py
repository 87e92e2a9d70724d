"""Measures the package beside sqlite3 and pymongo, and prints tables in Markdown.

usage: python psdb-python/benchmark.py [--server PSDB_SERVER] [--write | OPTION...]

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
from figures import print_goal, write_section  # noqa: E402

DOCUMENTS = 100_000
ROUNDS = 5
SECONDS = 1.0
BATCH = 1_000
PORT = 26_000
OPENING_BALANCE = 1_000_000

GET = "get by id"
FIND_ONE = "find one by index"
COUNT_UP = "count up, durable"
TRANSFER = "transfer, durable"
INSERT = "1,000 inserts at once"
SECOND_PROCESS = "get by id, from a second process"

# Inserts come last, so that the other rows have the stated number of documents.
EMBEDDED_ROWS = [GET, FIND_ONE, COUNT_UP, TRANSFER, INSERT]
CLUSTER_ROWS = [GET, FIND_ONE, INSERT]
# The least rate of PSDB, as a multiple of the rate of sqlite3.
GOALS = {FIND_ONE: 1.2, COUNT_UP: 1.1, TRANSFER: 1.0, SECOND_PROCESS: 0.5}

# Opens a directory, and then only serves other processes until its input ends.
OWNER = "import psdb, sys; db = psdb.open(sys.argv[1]); print(flush=True); sys.stdin.read()"

Document = dict[str, Any]


class Transfer(NamedTuple):
    source: str
    target: str
    amount: int


class Bank(NamedTuple):
    """The calls on accounts."""

    insert: Callable[[list[Document]], object]
    transfer: Callable[[Transfer], None]
    balances: Callable[[], dict[str, int]]


class Engine(NamedTuple):
    """The calls, and the processes that work for them. pymongo does not have all calls."""

    name: str
    get: Callable[[str], Document | None]
    find_one: Callable[[str], Document | None]
    insert: Callable[[list[Document]], object]
    servers: tuple[int, ...] = ()
    count_up: Callable[[str], object] | None = None
    create_bank: Callable[[], Bank] | None = None


class Plan(NamedTuple):
    """How much is measured."""

    documents: int
    rounds: int


class Rate(NamedTuple):
    per_second: float
    cpu_micros: float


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

    def count_up(id: str) -> None:
        people.update(id, lambda person: {"age": person["age"] + 1})

    insert = people.insert_many
    return Engine("PSDB", people.get, find, insert, servers, count_up, lambda: psdb_bank(db))


def psdb_bank(db: psdb.Client) -> Bank:
    accounts = db.create("accounts")

    def transfer(order: Transfer) -> None:
        def move(transaction: psdb.Transaction) -> None:
            inside = accounts.within(transaction)
            source, target = inside.get_many([order.source, order.target])
            assert source and target and source["balance"] >= order.amount
            inside.update(order.source, {"balance": source["balance"] - order.amount})
            inside.update(order.target, {"balance": target["balance"] + order.amount})

        db.run_transaction(move)

    return Bank(
        accounts.insert_many, transfer, lambda: {it["_id"]: it["balance"] for it in accounts}
    )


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

    def count_up(id: str) -> None:
        statement = (
            "update people set body = json_set(body, '$.age', (body ->> 'age') + 1) where id = ?"
        )
        with db:
            db.execute(statement, (id,))

    return Engine("sqlite3", get, find, insert, (), count_up, lambda: sqlite_bank(db))


def sqlite_bank(db: sqlite3.Connection) -> Bank:
    db.execute("create table accounts (id text primary key, body text) without rowid")

    def insert(accounts: list[Document]) -> None:
        with db:
            rows = [(it["_id"], json.dumps(it)) for it in accounts]
            db.executemany("insert into accounts values (?, ?)", rows)

    def transfer(order: Transfer) -> None:
        select = "select id, body from accounts where id in (?, ?)"
        update = "update accounts set body = json_set(body, '$.balance', ?) where id = ?"
        with db:
            # The module would begin the transaction only at the first write.
            db.execute("begin immediate")
            found = dict(db.execute(select, (order.source, order.target)))
            source, target = json.loads(found[order.source]), json.loads(found[order.target])
            assert source["balance"] >= order.amount
            db.execute(update, (source["balance"] - order.amount, order.source))
            db.execute(update, (target["balance"] + order.amount, order.target))

    def balances() -> dict[str, int]:
        return dict(db.execute("select id, body ->> 'balance' from accounts"))

    return Bank(insert, transfer, balances)


@contextmanager
def second_process(directory: Path) -> Iterator[Engine]:
    """Joins a directory that another process owns."""
    command = [sys.executable, "-c", OWNER, str(directory)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as owner:
        if not (owner.stdout and owner.stdout.readline()):
            sys.exit("the owner has not opened the directory")
        with psdb.open(directory) as db:
            yield of_psdb(db, (owner.pid,))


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


def measure(engine: Engine, call: Callable[[Any], object], arguments: list[Any]) -> Rate:
    """Calls for a second, or until the arguments are used up."""
    calls, cpu, began = 0, cpu_seconds(engine), time.perf_counter()
    for argument in arguments:
        call(argument)
        calls += 1
        if calls % 32 == 0 and time.perf_counter() - began > SECONDS:
            break
    return Rate(calls / (time.perf_counter() - began), (cpu_seconds(engine) - cpu) / calls * 1e6)


def load(engine: Engine, documents: list[Document]) -> None:
    for first in range(0, len(documents), BATCH):
        engine.insert(documents[first : first + BATCH])
    for stored in documents[::1000]:
        for found in (engine.get(stored["_id"]), engine.find_one(stored["email"])):
            assert found and stored.items() <= found.items(), engine.name


def prepare(engine: Engine, row: str, documents: list[Document]) -> Callable[[Any], object]:
    """Returns the call of a row. A call that changes documents is tried once, and read back."""
    first, second = (it["_id"] for it in documents[:2])
    if row == COUNT_UP:
        assert engine.count_up
        engine.count_up(first)
        found = engine.get(first)
        assert found and found["age"] == documents[0]["age"] + 1, engine.name
        return engine.count_up

    if row == TRANSFER:
        assert engine.create_bank
        bank = engine.create_bank()
        accounts = [
            {"_id": it["_id"], "owner": it["name"], "balance": OPENING_BALANCE} for it in documents
        ]
        for start in range(0, len(accounts), BATCH):
            bank.insert(accounts[start : start + BATCH])
        bank.transfer(Transfer(first, second, 7))
        moved = {id: it - OPENING_BALANCE for id, it in bank.balances().items()}
        assert {id: it for id, it in moved.items() if it} == {first: -7, second: 7}, engine.name
        return bank.transfer

    if row == INSERT:
        return engine.insert
    return engine.find_one if row == FIND_ONE else engine.get


def arguments_of(row: str, documents: list[Document]) -> Iterator[list[Any]]:
    """Yields the arguments of each round."""
    chance, numbers = random.Random(row), itertools.count(len(documents))
    while True:
        shuffled = chance.sample(documents, len(documents))
        if row == INSERT:
            yield [[document(next(numbers)) for _ in range(BATCH)] for _ in range(32)]
        elif row == TRANSFER:
            pairs = zip(shuffled[::2], shuffled[1::2], strict=False)
            yield [Transfer(a["_id"], b["_id"], chance.randint(1, 100)) for a, b in pairs]
        else:
            yield [it["email" if row == FIND_ONE else "_id"] for it in shuffled]


def compare(engines: list[Engine], rows: list[str], plan: Plan) -> dict[str, list[Rate]]:
    """Returns the median rate of each engine in each row."""
    documents = [document(number) for number in range(plan.documents)]
    for engine in engines:
        load(engine, documents)

    medians = {}
    for row in rows:
        calls = [(engine, prepare(engine, row, documents)) for engine in engines]
        _warm_up, *rounds = (
            [measure(engine, call, arguments) for engine, call in calls]
            for arguments in itertools.islice(arguments_of(row, documents), 1 + plan.rounds)
        )
        medians[row] = [median(rates) for rates in zip(*rounds, strict=True)]
    return medians


def median(rates: tuple[Rate, ...]) -> Rate:
    return Rate(*map(statistics.median, zip(*rates, strict=True)))


def table(rival: str, measured: dict[str, list[Rate]]) -> str:
    lines = [f"| calls | PSDB | CPU-µs | {rival} | CPU-µs | PSDB ÷ {rival} |"]
    lines.append("|---|---:|---:|---:|---:|---:|")
    for row, (ours, theirs) in measured.items():
        cells = " | ".join(
            f"{it.per_second:,.0f}/s | {it.cpu_micros:,.1f}" for it in (ours, theirs)
        )
        lines.append(f"| {row} | {cells} | {ours.per_second / theirs.per_second:.2f} |")
    return "\n".join(lines) + "\n"


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--server")
    parser.add_argument("--write", action="store_true")
    parser.add_argument("--documents", metavar="N", type=int, default=DOCUMENTS)
    parser.add_argument("--quick", action="store_true", help="one round, not five")
    only = "only the rows whose names contain the text; may be repeated"
    parser.add_argument("--only", metavar="TEXT", action="append", default=[], help=only)
    arguments = parser.parse_args()

    rows = [*EMBEDDED_ROWS, SECOND_PROCESS]
    if not all(any(part in row for row in rows) for part in arguments.only):
        parser.error("the rows are:\n  " + "\n  ".join(rows))
    if arguments.documents < BATCH:
        parser.error(f"--documents is at least {BATCH}")
    if arguments.write and (arguments.only or arguments.quick or arguments.documents != DOCUMENTS):
        parser.error("only a full run can --write")
    return arguments


def main() -> None:
    arguments = parse_arguments()
    plan = Plan(arguments.documents, 1 if arguments.quick else ROUNDS)

    def chosen(rows: list[str]) -> list[str]:
        return [row for row in rows if any(part in row for part in arguments.only or [""])]

    def publish(page: str, figures: str, versions: str) -> None:
        print(figures)
        if arguments.write:
            rivals = [f"{versions} in Python {platform.python_version()}"]
            write_section(page, "python", figures, rivals)

    with tempfile.TemporaryDirectory() as directory:
        place = Path(directory)

        measured: dict[str, list[Rate]] = {}
        if rows := chosen(EMBEDDED_ROWS):
            with psdb.open(place / "psdb") as db:
                measured |= compare([of_psdb(db), of_sqlite(place / "sqlite")], rows, plan)
        if rows := chosen([SECOND_PROCESS]):
            with second_process(place / "shared") as joined:
                measured |= compare([joined, of_sqlite(place / "shared-sqlite")], rows, plan)
        publish("embedded.md", table("sqlite3", measured), f"SQLite {sqlite3.sqlite_version}")
        for row, (ours, theirs) in measured.items():
            if row in GOALS:
                print_goal(row, ours.per_second / theirs.per_second, GOALS[row])

        if arguments.server and (rows := chosen(CLUSTER_ROWS)):
            mongod = subprocess.check_output(["mongod", "--version"], text=True).split()[2]
            versions = f"MongoDB {mongod[1:]}, pymongo {importlib.import_module('pymongo').version}"
            with psdb_cluster(arguments.server, place) as cluster, mongo_cluster(place) as rival:
                measured = compare([cluster, rival], rows, plan)
            publish("cluster.md", table("pymongo", measured), versions)


if __name__ == "__main__":
    main()
