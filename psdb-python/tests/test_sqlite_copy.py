"""Proves that `examples/sqlite_copy.py` keeps an exact copy while it and the nodes are killed.

A bank moves money between shards, and each look at the copy must find its total. A snapshot or a
clear would hide a lost event, so the whole copy is compared after each step.

For more rounds: PSDB_COPY_ROUNDS=20 .ci/python test -s -k sqlite_copy
"""

import contextlib
import json
import os
import random
import signal
import sqlite3
import subprocess
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import psdb
import pytest
from conftest import PROGRAMS, REPOSITORY, free, until

ROUNDS = int(os.environ.get("PSDB_COPY_ROUNDS", "1"))
EXAMPLE = (REPOSITORY / "psdb-python/examples/sqlite_copy.py").read_text()
MASTERS, WORKERS = ["m1", "m2", "m3"], ["w1", "w2", "w3"]
ACCOUNTS = [f"account-{n}" for n in range(20)]
CREDIT = 100
# With these, a snapshot lasts long enough to be interrupted.
NOTES = 2000


class Nodes:
    """Three masters and three workers, with four shards of three replicas."""

    def __init__(self, place):
        self.place, self.processes = place, {}
        first = until(lambda: free(random.randrange(20_000, 30_000), 12))
        addresses = (f"127.0.0.1:{port}" for port in range(first, first + 12))
        self.clients = {name: next(addresses) for name in MASTERS + WORKERS}
        self.peers = {name: next(addresses) for name in MASTERS + WORKERS}
        self.url = "psdb://" + ",".join(self.clients[name] for name in MASTERS)

    def start(self, name):
        if name in MASTERS:
            peers = ",".join(f"{it}={self.peers[it]}" for it in MASTERS)
            role = ["master", "--shards", "4", "--peers", peers]
        else:
            role = ["worker", "--masters", ",".join(self.peers[it] for it in MASTERS)]
        command = [PROGRAMS / "psdb-server", *role, "--node-id", name, "--data-dir", name]
        command += ["--listen", self.clients[name], "--peer-listen", self.peers[name]]
        with (self.place / f"{name}.log").open("a") as log:
            self.processes[name] = subprocess.Popen(command, cwd=self.place, stdout=log, stderr=log)

    def kill(self, name):
        with self.processes.pop(name) as process:
            process.kill()


class Bank:
    """The database with its writers, and its copy with the example."""

    def __init__(self, db, copy, start_example):
        self.db, self.copy, self.start_example = db, copy, start_example
        self.figures, self.writers = Counter(), []
        # A clear can cut a transaction, also in the database. So only plain writes overlap it.
        self.no_clear = threading.Lock()
        self.source = db.create("bank")
        self.source.enable_feed()
        self.fill()
        self.example = start_example()
        until(lambda: self.select("name FROM sqlite_master WHERE name = 'position'"))

    def fill(self):
        self.source.insert_many(({"_id": id, "credit": CREDIT} for id in ACCOUNTS), atomic=True)
        self.source.insert_many({"text": "é" * 50} for _ in range(NOTES))

    def clear(self):
        with self.no_clear:
            self.source.clear()
            self.fill()

    def transfer(self):
        payer, *payees = random.sample(ACCOUNTS, 4)

        def pay(tx):
            tx["bank"].update(payer, lambda a: {"credit": a["credit"] - 3})
            for payee in payees:
                tx["bank"].update(payee, lambda a: {"credit": a["credit"] + 1})
            # No later write repairs the copy if it misses this receipt.
            tx["bank"].insert({"payer": payer})

        with self.no_clear:
            self.db.run_transaction(pay)
        self.figures["transactions"] += 1

    def write(self):
        id = self.source.insert({})
        with contextlib.suppress(psdb.NotFound):
            random.choice([self.source.delete, lambda id: self.source.update(id, {"n": 1})])(id)
        self.figures["writes"] += 2

    @contextlib.contextmanager
    def busy(self):
        """Writes during the block. Afterwards the copy has to become equal."""
        stop = threading.Event()

        def repeat(work):
            while not stop.is_set():
                work()

        with ThreadPoolExecutor(3) as threads:
            self.writers = [threads.submit(repeat, it) for it in (self.transfer, self.write)]
            try:
                yield threads
                self.wait_for_transfers()
            finally:
                stop.set()

        stored = {it["_id"]: it for it in self.source.find()}
        self.look_until(lambda: self.select("count(*) FROM documents") == [(len(stored),)])
        self.look_until(lambda: self.copied() == stored)
        self.figures["equal copies"] += 1

    def select(self, query):
        return self.copy.execute(f"SELECT {query}").fetchall()

    def copied(self):
        return {id: json.loads(body) for id, body in self.select("id, body FROM documents")}

    def credits(self):
        rows = self.select("body FROM documents WHERE id GLOB 'account-*'")
        return [json.loads(body)["credit"] for [body] in rows]

    def look_until(self, condition):
        def look():
            assert self.example.poll() is None, self.example.communicate()
            for writer in self.writers:
                if writer.done():
                    writer.result()
            if credits := self.credits():
                assert (len(credits), sum(credits)) == (len(ACCOUNTS), len(ACCOUNTS) * CREDIT)
                self.figures["totals"] += 1
            return condition()

        until(look, 60)

    def wait_for_transfers(self):
        """Waits for five more in the database, and for five states of the copy."""
        goal, states = self.figures["transactions"] + 5, set()

        def have_arrived():
            states.add(tuple(self.credits()))
            return len(states) >= 5 and self.figures["transactions"] >= goal

        self.look_until(have_arrived)

    def kill_example(self):
        """Returns what it has printed."""
        self.example.kill()
        printed, errors = self.example.communicate()
        assert (self.example.returncode, errors) == (-signal.SIGKILL, "")
        self.figures["kills of the example"] += 1
        return printed

    def restart_example(self):
        printed = self.kill_example()
        self.example = self.start_example()
        return printed

    def interrupt_a_snapshot(self):
        """Causes a gap, and kills the example. Returns whether that was during its snapshot."""
        self.kill_example()
        old = self.copied()
        self.source.disable_feed()
        self.source.find_and_delete(lambda d: "text" in d)
        self.source.enable_feed()

        self.example = self.start_example()
        deadline = threading.Timer(60, self.example.kill)
        deadline.start()
        has_begun = any(line.startswith("snapshot") for line in self.example.stdout)
        deadline.cancel()
        assert has_begun, self.example.stderr.read()
        self.kill_example()
        if was_in_time := not self.select("token FROM position"):
            assert self.copied() == old
            self.figures["kills in a snapshot"] += 1
        self.example = self.start_example()
        return was_in_time


@pytest.fixture
def nodes(tmp_path):
    nodes = Nodes(tmp_path)
    try:
        for name in MASTERS + WORKERS:
            nodes.start(name)
        yield nodes
    finally:
        for name in list(nodes.processes):
            nodes.kill(name)


@pytest.fixture
def bank(nodes, start, tmp_path):
    with (
        psdb.connect(nodes.url, connect_timeout=30) as db,
        contextlib.closing(sqlite3.connect(tmp_path / "copy.sqlite")) as copy,
    ):
        until(lambda: [len(it["replicas"]) for it in db.status()["shards"]] == [3] * 4)
        copy.execute("PRAGMA journal_mode = WAL")
        yield Bank(db, copy, lambda: start(EXAMPLE, nodes.url, "bank", "copy.sqlite"))


def test_the_copy_ends_equal(nodes, bank):
    def leaders():
        status = bank.db.status()
        masters = [it["name"] for it in status["masters"] if it["leads"]]
        workers = [it["leader"] for it in status["shards"] if it["leader"]]
        return masters and workers and [masters[0], random.choice(workers)]

    for _ in range(ROUNDS):
        with bank.busy():
            bank.wait_for_transfers()
            until(bank.interrupt_a_snapshot)

        with bank.busy():
            bank.restart_example()
            bank.wait_for_transfers()
            victims = until(leaders)
            for name in victims:
                nodes.kill(name)
                bank.figures["kills of nodes"] += 1
            bank.wait_for_transfers()
            assert "snapshot:" not in bank.restart_example()

        with bank.busy() as threads:
            for name in victims:
                nodes.start(name)
            clearing = threads.submit(bank.clear)
            bank.look_until(clearing.done)
            clearing.result()
            assert "snapshot:" not in bank.restart_example()
    print(dict(bank.figures))
