"""Keeps a copy of a database in SQLite, through crashes of the nodes and of this program.

Each batch of the feed is stored with its token in one SQLite transaction. So the copy has only
whole transactions, and after a restart no change is missed or applied twice. A snapshot is one
SQLite transaction too: readers see the old copy until the new one is complete.

Switch the feed on with `enable_feed()`, and pass the URL of a cluster or a directory:

    python psdb-python/examples/sqlite_copy.py psdb://127.0.0.1:50051 films films.sqlite
    sqlite3 films.sqlite "SELECT body ->> 'title' FROM documents"
"""

import contextlib
import json
import sqlite3
import sys
import time

import psdb

# A power failure can lose the last commits, but then it loses their tokens too.
SCHEMA = """
PRAGMA journal_mode = WAL;
PRAGMA synchronous = NORMAL;
CREATE TABLE IF NOT EXISTS documents (id TEXT PRIMARY KEY, body TEXT NOT NULL);
CREATE TABLE IF NOT EXISTS position (id INTEGER PRIMARY KEY CHECK (id = 1), token TEXT NOT NULL);
"""


def apply(event: psdb.Event[psdb.Document], copy: sqlite3.Connection) -> None:
    match event.kind:
        case "snapshot" | "insert" | "update":
            body = json.dumps(event.after, ensure_ascii=False)
            copy.execute("REPLACE INTO documents VALUES (?, ?)", (event.id, body))
        case "delete" | "expire":
            copy.execute("DELETE FROM documents WHERE id = ?", (event.id,))
        case "clear":
            copy.execute("DELETE FROM documents")


def follow(database: psdb.Database[psdb.Document], copy: sqlite3.Connection) -> None:
    """Continues after the stored token, or begins with a snapshot. An error rolls back."""
    [token] = copy.execute("SELECT token FROM position").fetchone() or [None]
    with copy, database.watch(after=token, snapshot=token is None) as feed:
        if token is None:
            copy.execute("DELETE FROM documents")

        loaded = 0
        for batch in feed.batches():
            for event in batch.events:
                apply(event, copy)
            if batch.token is None:
                loaded += len(batch.events)
                print(f"snapshot: {loaded} documents so far")
            else:
                copy.execute("REPLACE INTO position VALUES (1, ?)", (batch.token,))
                copy.commit()


def main(source: str, name: str, file: str) -> None:
    copy = sqlite3.connect(file)
    copy.executescript(SCHEMA)
    while True:
        try:
            with psdb.connect(source) if "://" in source else psdb.open(source) as db:
                follow(db[name], copy)
        except psdb.FeedGap as error:
            print(f"starting over: {error}")
            with copy:
                copy.execute("DELETE FROM position")
        except psdb.Error as error:
            # A snapshot expires when a node that serves it fails.
            if not error.retryable and error.reason != "CURSOR_EXPIRED":
                sys.exit(str(error))
            print(f"trying again: {error}")
            time.sleep(1)


if __name__ == "__main__":
    if len(sys.argv) != 4:
        sys.exit("usage: sqlite_copy.py URL|DIRECTORY DATABASE FILE")
    with contextlib.suppress(KeyboardInterrupt):
        main(*sys.argv[1:])
