"""What the tests share: a database with films, other processes, and a cluster with users."""

import os
import random
import socket
import subprocess
import sys
import time
from pathlib import Path

import psdb
import pytest

REPOSITORY = Path(__file__).resolve().parents[2]
# The directory with the programs psdb and psdb-server.
PROGRAMS = Path(os.environ.get("PSDB_PROGRAMS", REPOSITORY / "target/debug"))
PASSWORD = "correct horse"


def until(condition, seconds=30):
    """Waits for a condition, with a deadline, and returns its value."""
    deadline = time.monotonic() + seconds
    while not (value := condition()):
        assert time.monotonic() < deadline, "the condition has not come true"
        time.sleep(0.01)
    return value


@pytest.fixture
def films(psdb_client):
    films = psdb_client.create("films", index=["year"], unique=["title"])
    films.insert_many(
        [
            {"_id": "alien", "title": "Alien", "year": 1979, "genres": ["horror", "space"]},
            {"_id": "ikiru", "title": "Ikiru", "year": 1952, "genres": ["drama"]},
            {"_id": "ran", "title": "Ran", "year": 1985, "genres": ["drama", "war"]},
        ]
    )
    return films


@pytest.fixture
def start(tmp_path):
    """Starts a Python program in the temporary directory. It is killed at the end of the test."""
    started = []

    def start(source, *arguments):
        script = tmp_path / f"program{len(started)}.py"
        script.write_text(source)
        pipes = dict.fromkeys(["stdin", "stdout", "stderr"], subprocess.PIPE)
        command = [sys.executable, "-u", script, *map(str, arguments)]
        started.append(subprocess.Popen(command, cwd=tmp_path, text=True, **pipes))
        return started[-1]

    yield start
    for process in started:
        with process:
            process.kill()


@pytest.fixture
def run(start):
    """Runs a Python program, which has to succeed. Returns what it has printed."""

    def run(source, *arguments):
        process = start(source, *arguments)
        printed, errors = process.communicate(timeout=120)
        assert (process.returncode, errors) == (0, "")
        return printed

    return run


@pytest.fixture(scope="session")
def secured(tmp_path_factory):
    """A master and a worker with TLS and users. Returns a function that connects to them."""
    place = tmp_path_factory.mktemp("secured")
    (place / "password").write_text(PASSWORD)
    # Below the ports that the system gives to connections.
    port = until(lambda: free(random.randrange(20_000, 30_000)))
    server = PROGRAMS / "psdb-server"
    nodes = ["--masters", "m1=127.0.0.1", "--workers", "w1=127.0.0.1"]
    options = [*nodes, "--ports", f"{port},{port + 2}", "--password-file", "password"]
    subprocess.run([server, "init", "c", *options], cwd=place, check=True, capture_output=True)

    def node(role, name):
        command = [server, role, "--config", "psdb.toml"]
        output = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
        return subprocess.Popen(command, cwd=place / "c" / name, **output)

    def connect(opener=psdb, **credentials):
        credentials = credentials or {"user": "admin", "password": PASSWORD}
        url, authority = f"psdbs://127.0.0.1:{port}", place / "c/authority/ca.pem"
        return opener.connect(url, authority=authority, connect_timeout=30, **credentials)

    def is_ready():
        try:
            with connect() as db:
                return db.status()["healthy"]
        except psdb.Error:
            return False

    with node("master", "m1") as master, node("worker", "w1") as worker:
        try:
            until(is_ready, 60)
            yield connect
        finally:
            master.kill()
            worker.kill()


def free(first, count=4):
    """Returns the port if `count` ports from it on are free."""
    try:
        for port in range(first, first + count):
            socket.create_server(("127.0.0.1", port)).close()
    except OSError:
        return None
    return first
