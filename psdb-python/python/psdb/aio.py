"""PSDB for `asyncio`: the same functions and classes, whose requests are awaited.

    db = await psdb.aio.open("data")
    films = await db.create("films", exist_ok=True)
    async for film in films.find(lambda f: f["year"] < 1980):
        print(film["title"])

Cancelling a task stops its request. A write may be applied all the same.
"""

from typing import Any

from ._client import Client, Cluster
from ._database import Database
from ._event_loop import finish
from ._feed import Feed
from ._lock import Lock
from ._opening import Opener
from ._pipeline import Pipeline
from ._results import Results
from ._transaction import Snapshot, Transaction
from ._users import Users

_run: Any = finish
_opener = Opener(_run)
open = _opener.open
memory = _opener.memory
connect = _opener.connect
cluster = _opener.cluster
rotate_key = _opener.rotate_key
verify_backup = _opener.verify_backup
prune_backups = _opener.prune_backups

__all__ = [
    "Client",
    "Cluster",
    "Database",
    "Feed",
    "Lock",
    "Pipeline",
    "Results",
    "Snapshot",
    "Transaction",
    "Users",
    "cluster",
    "connect",
    "memory",
    "open",
    "prune_backups",
    "rotate_key",
    "verify_backup",
]
