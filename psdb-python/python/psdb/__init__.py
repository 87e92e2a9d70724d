"""PSDB: a document database whose queries are real lambdas.

    db = psdb.open("data")  # or psdb.memory(), psdb.connect("psdbs://...", token=...)
    films = db.create("films", index=["year"], exist_ok=True)
    films.insert({"title": "Alien", "year": 1979})
    old = films.find(lambda f: f["year"] < 1980).to_list()

`psdb.aio` has the same for `asyncio`. `docs/python.md` is the manual.
"""

import pkgutil

from . import aggregates, search
from ._arguments import Document
from ._client import Client, Cluster
from ._database import Database
from ._errors import (
    AcrossClear,
    AlreadyExists,
    Closed,
    DataLoss,
    DeadlineExceeded,
    Error,
    FailedPrecondition,
    FeedGap,
    FeedOff,
    FieldWarning,
    Internal,
    InvalidArgument,
    InvalidFeedToken,
    InvalidQuery,
    InvalidValue,
    LambdaRaised,
    LockHeld,
    Moved,
    NotFound,
    PartlyDone,
    PermissionDenied,
    ResourceExhausted,
    RuleViolated,
    SkippedWarning,
    TransactionConflict,
    Unauthenticated,
    Unavailable,
    UniqueViolation,
    VersionConflict,
    WrongKey,
)
from ._events import Batch, Event
from ._feed import Feed
from ._lock import Lock
from ._native import VERSION
from ._opening import Opener
from ._pipeline import Pipeline, descending
from ._reports import Plan
from ._results import Page, Results
from ._runner import wait
from ._transaction import Snapshot, Transaction
from ._users import Users

__version__ = VERSION

# Stubs for gRPC that a user has generated are in another directory, as `psdb/v1`.
__path__ = pkgutil.extend_path(__path__, __name__)

_opener = Opener(wait)
open = _opener.open
memory = _opener.memory
connect = _opener.connect
cluster = _opener.cluster
rotate_key = _opener.rotate_key
verify_backup = _opener.verify_backup
prune_backups = _opener.prune_backups

__all__ = [
    "AcrossClear",
    "WrongKey",
    "Moved",
    "AlreadyExists",
    "Batch",
    "Client",
    "Closed",
    "Cluster",
    "DataLoss",
    "Database",
    "DeadlineExceeded",
    "Document",
    "Error",
    "Event",
    "FailedPrecondition",
    "Feed",
    "FeedGap",
    "FeedOff",
    "FieldWarning",
    "Internal",
    "InvalidArgument",
    "InvalidFeedToken",
    "InvalidQuery",
    "InvalidValue",
    "LambdaRaised",
    "Lock",
    "LockHeld",
    "NotFound",
    "Page",
    "PartlyDone",
    "PermissionDenied",
    "Pipeline",
    "Plan",
    "ResourceExhausted",
    "Results",
    "RuleViolated",
    "SkippedWarning",
    "Snapshot",
    "Transaction",
    "TransactionConflict",
    "Unauthenticated",
    "Unavailable",
    "UniqueViolation",
    "Users",
    "VersionConflict",
    "aggregates",
    "cluster",
    "connect",
    "descending",
    "memory",
    "open",
    "prune_backups",
    "rotate_key",
    "search",
    "verify_backup",
]
