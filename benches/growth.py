#!/usr/bin/env python3
"""Measures what happens to lookups, sorts and indexes when the data grows tenfold and a hundredfold.

    python3 benches/growth.py BINARY [--sizes 10000,100000,1000000] [--write]

BINARY is a release build of `psdb`. It runs as a shell on an embedded database in a folder, and gets
the same commands as from a user. SQLite runs in this process through Python's `sqlite3`, with its
defaults, on a file in the same folder; documents are JSON texts, with an index on `json_extract`.
Both have the same documents of about 100 bytes, with random ids and a random number `n`.

Each figure is the median of three runs, except those of writes, which run once. An engine that
refuses a question has a `-`.
"""

import argparse
import json
import os
import random
import sqlite3
import statistics
import subprocess
import sys
import tempfile
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "..", "scripts"))
from figures import write_section  # noqa: E402

FIELD = "json_extract(doc, '$.n')"


def documents(count):
    """Documents in random order of their ids and of `n`. Each `n` is there once."""
    numbers = random.Random(7)
    values = list(range(count))
    numbers.shuffle(values)
    for n in values:
        yield {"_id": f"{numbers.getrandbits(64):016x}", "n": n, "text": "x" * 50}


class Shell:
    """A `psdb` shell that answers each command with one line of JSON."""

    def __init__(self, binary, folder):
        command = [binary, "--data-dir", folder, "-o", "json"]
        self.process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL
        )

    def ask(self, command):
        """The answer, or None if the command was refused."""
        self.process.stdin.write(command.encode() + b"\n")
        self.process.stdin.flush()
        line = self.process.stdout.readline()
        if not line:
            sys.exit(f"psdb ended at: {command[:100]}")
        answer = json.loads(line)
        return answer if answer["ok"] else None

    def written_bytes(self):
        with open(f"/proc/{self.process.pid}/io", encoding="ascii") as counters:
            lines = dict(line.split(": ") for line in counters)
        return int(lines["write_bytes"])

    def close(self):
        self.process.stdin.close()
        self.process.wait()


def seconds(run, times=3):
    """The median time of some runs, and the last result."""
    taken = []
    for _ in range(times):
        begun = time.perf_counter()
        result = run()
        taken.append(time.perf_counter() - begun)
    return statistics.median(taken), result


def measure(binary, count, folder):
    """All figures for one number of documents: name -> (psdb, sqlite), in seconds or bytes."""
    figures = {}
    path = os.path.join(folder, "documents.ndjson")
    all_documents = list(documents(count))
    with open(path, "w", encoding="ascii") as file:
        file.writelines(json.dumps(document) + "\n" for document in all_documents)

    shell = Shell(binary, os.path.join(folder, "psdb"))
    base = sqlite3.connect(os.path.join(folder, "sqlite"))
    base.execute("CREATE TABLE docs (id TEXT PRIMARY KEY, doc TEXT) WITHOUT ROWID")

    def timed_write(name, command, sql):
        before = shell.written_bytes()
        ours, answer = seconds(lambda: shell.ask(command), 1)
        assert answer, command
        theirs, _ = seconds(sql, 1)
        figures[name] = (ours, theirs)
        figures[f"{name}: bytes written"] = (shell.written_bytes() - before, None)

    def insert():
        rows = ((document["_id"], json.dumps(document)) for document in all_documents)
        with base:
            base.executemany("INSERT INTO docs VALUES (?, ?)", rows)

    def sort_and_insert():
        all_documents.sort(key=lambda document: document["_id"])
        insert()

    def index():
        with base:
            base.execute(f"CREATE INDEX by_n ON docs ({FIELD})")

    assert shell.ask("create docs") and shell.ask("use docs")
    timed_write("import, random ids", f"import {path}", insert)
    shell.close()

    shell = Shell(binary, os.path.join(folder, "sorted"))
    with base:
        base.execute("DELETE FROM docs")
    assert shell.ask("create docs") and shell.ask("use docs")
    timed_write("import --sort, random ids", f"import {path} --sort", sort_and_insert)
    timed_write("create an index, random values", "index create n", index)

    def compare(name, command, read, sql):
        ours, answer = seconds(lambda: shell.ask(command))
        theirs, rows = seconds(lambda: base.execute(sql).fetchall())
        if answer is None:
            figures[name] = (None, theirs)
            return
        expected = read(rows)
        found = answer.get("count", answer)
        assert found == expected or not isinstance(expected, int), (name, found, expected)
        figures[name] = (ours, theirs)

    picked = random.Random(8)
    for many in (100, 1_000, 10_000):
        values = ",".join(str(picked.randrange(count)) for _ in range(many))
        among = f"({values})"
        compare(
            f"find {many:,} values through the index",
            f"query 'lambda d: d[\"n\"] in {among}'",
            lambda rows: None,
            f"SELECT doc FROM docs WHERE {FIELD} IN {among} ORDER BY id",
        )
        compare(
            f"count {many:,} values without an index",
            f"count lambda d: d.get(\"n\", 0) + 0 in {among}",
            lambda rows: rows[0][0],
            f"SELECT count(*) FROM docs WHERE {FIELD} + 0 IN {among}",
        )

    ids = ",".join(json.dumps(picked.choice(all_documents)["_id"]) for _ in range(10_000))
    quoted = ids.replace('"', "'")
    compare(
        "find 10,000 ids",
        f"query 'lambda d: d[\"_id\"] in ({ids})'",
        lambda rows: None,
        f"SELECT doc FROM docs WHERE id IN ({quoted}) ORDER BY id",
    )
    compare(
        "sort all documents",
        "query 'lambda d: True' sort 'lambda d: d[\"n\"]' select 'lambda d: d[\"n\"]'",
        lambda rows: None,
        f"SELECT {FIELD} FROM docs ORDER BY {FIELD}",
    )
    compare(
        "distinct values of all documents",
        "distinct lambda d: d[\"n\"]",
        lambda rows: None,
        f"SELECT DISTINCT {FIELD} FROM docs ORDER BY 1",
    )
    shell.close()
    base.close()
    return figures


def shown(name, figure):
    if figure is None:
        return "-"
    if name.endswith("bytes written"):
        return f"{figure / 1e6:,.0f} MB"
    return f"{figure * 1e3:,.1f} ms" if figure < 10 else f"{figure:,.1f} s"


def table(sizes, results):
    head = "".join(f" {size:,}: PSDB | SQLite |" for size in sizes)
    lines = [f"| documents |{head}", "|---|" + "---:|---:|" * len(sizes)]
    for name in results[sizes[0]]:
        cells = (shown(name, figure) for size in sizes for figure in results[size][name])
        lines.append(f"| {name} | " + " | ".join(cells) + " |")
    return "\n".join(lines)


def main():
    parser = argparse.ArgumentParser(description=__doc__.split("\n", maxsplit=1)[0])
    parser.add_argument("binary")
    parser.add_argument("--sizes", default="10000,100000,1000000")
    parser.add_argument("--write", action="store_true", help="write the figures to docs/benchmarks/data.md")
    arguments = parser.parse_args()

    sizes = [int(size) for size in arguments.sizes.split(",")]
    results = {}
    for size in sizes:
        with tempfile.TemporaryDirectory() as folder:
            results[size] = measure(os.path.abspath(arguments.binary), size, folder)
        print(table([size], results), flush=True)

    if arguments.write:
        write_section("data.md", "growth", table(sizes, results), [f"SQLite {sqlite3.sqlite_version}"])


if __name__ == "__main__":
    main()
