"""What calls return besides documents. Times are ISO 8601 text in UTC."""

from typing import Any, Literal, NotRequired, TypedDict


class DatabaseInfo(TypedDict):
    """A database with its size."""

    name: str
    shards: int
    documents: int
    bytes: int
    deny_full_scan: bool


class FieldInfo(TypedDict):
    """A field: how many documents have it, its types, and some of its values."""

    name: str
    documents: int
    types: list[str]
    examples: list[Any]


class IndexInfo(TypedDict):
    """An index. Queries use it when it is ready. `waits_for_space` names a nearly full disk.

    One of the kind "text" has a `language`, and one of "vector" or "signs" has `dimensions`.
    `unindexed` counts the documents that do not fit these, such as vectors of another length.
    """

    name: str
    fields: list[str]
    kind: Literal["value", "text", "vector", "signs"]
    language: str | None
    dimensions: int | None
    ready: bool
    entries: int
    unindexed: int
    waits_for_space: str | None


class UniqueInfo(TypedDict):
    """A unique index."""

    name: str
    fields: list[str]
    only_if: str | None
    ready: bool


class RuleInfo(TypedDict):
    """A rule."""

    name: str
    rule: str
    ready: bool


class ExpiryInfo(TypedDict):
    """When documents expire, and how many have expired without being deleted yet."""

    field: str
    after: float | None
    unit: Literal["auto", "milliseconds", "seconds"]
    backlog: int


class Constraints(TypedDict):
    """The unique indexes, the rules and the expiry of a database."""

    unique: list[UniqueInfo]
    rules: list[RuleInfo]
    expiry: ExpiryInfo | None


class Retention(TypedDict):
    """For how many seconds a feed keeps changes, and up to how many bytes."""

    age: float
    bytes: int


class FeedInfo(TypedDict):
    """What a feed keeps now. It has all changes from `since` on."""

    retention: Retention
    changes: int
    bytes: int
    since: str


class UndoReport(TypedDict):
    """What an undo would do, or has done, in numbers of documents.

    `unchanged` ones are already as they were, and `conflicts` are left as they are. By id, the
    examples have the first 100 actions, and the reasons of the first 1,000 conflicts. The `note`
    says if it reverses only this database's part of a transaction.
    """

    plan: str
    inserted: int
    replaced: int
    deleted: int
    unchanged: int
    conflicts: int
    examples: dict[str, Literal["insert", "replace", "delete"]]
    conflict_examples: dict[str, str]
    note: str | None


class PlanStep(TypedDict):
    """A step of a plan, with the steps whose results it reads."""

    step: str
    text: str
    facts: dict[str, Any]
    inputs: list["PlanStep"]


class Plan:
    """How a query runs. Printed, it is a tree; `root` has the same as data."""

    def __init__(self, reply: tuple[str, PlanStep]) -> None:
        self._text, self.root = reply

    def __repr__(self) -> str:
        return self._text


class LockInfo(TypedDict):
    """A lock that is held, and how many clients wait for it."""

    name: str
    token: int
    holder: str
    granted_at: str
    expires_at: str
    waiting: int


class Problem(TypedDict):
    """What is wrong with a cluster, and what to do. `kind` is a name such as `disk_full`."""

    kind: str
    problem: str
    advice: str


class MasterInfo(TypedDict):
    """A master."""

    name: str
    address: str
    leads: bool


class WorkerInfo(TypedDict):
    """A worker, with how many shards it has and leads."""

    name: str
    address: str
    status: Literal["alive", "suspect", "dead"]
    draining: bool
    zone: str | None
    shards: int
    leaders: int
    documents: int
    bytes: int


class ShardInfo(TypedDict):
    """A shard with the names of its workers. `moving` has the source and the target."""

    id: int
    leader: str | None
    replicas: list[str]
    moving: list[str] | None
    documents: int
    bytes: int


class NodeDisk(TypedDict):
    """The disk space of a node. The compression ratio is `page_bytes / compressed_bytes`."""

    name: str
    bytes: int
    page_bytes: int
    compressed_bytes: int
    encrypted: bool
    rotating: bool


class Status(TypedDict):
    """The state of a cluster. `backup_age` is that of its newest complete backup, in seconds."""

    healthy: bool
    problems: list[Problem]
    warnings: list[Problem]
    masters: list[MasterInfo]
    workers: list[WorkerInfo]
    shards: list[ShardInfo]
    disks: list[NodeDisk]
    backup_age: float | None


class Resharding(TypedDict):
    """The state of a resharding. Only a copy has the counts, and an abort only its `reason`."""

    state: Literal["idle", "copying", "switching", "aborted"]
    shards: NotRequired[int]
    copied: NotRequired[int]
    documents: NotRequired[int]
    reason: NotRequired[str]


class CompactedWorker(TypedDict):
    """The disk space of a worker. `note` says why unused space is left."""

    name: str
    bytes_before: int
    bytes_after: int
    note: str | None


class NodeInfo(TypedDict):
    """A node of a cluster in this process."""

    name: str
    role: Literal["master", "worker"]
    running: bool


class TokenInfo(TypedDict):
    """A token, without its secret."""

    name: str
    expires_at: str


class UserInfo(TypedDict):
    """A user."""

    name: str
    rights: list[str]
    tokens: list[TokenInfo]


class ImportProblem(TypedDict):
    """A document that an import has not stored. It has a `file` if the import has several."""

    file: NotRequired[str]
    line: int
    message: str


class ImportReport(TypedDict):
    """What an import has done. It lists up to 100 errors and notes; a dry run lists the fields."""

    read: int
    inserted: int
    changed: int
    kept: int
    failed: int
    errors: list[ImportProblem]
    notes: list[str]
    databases: list[str]
    fields: dict[str, list[str]]


class BackupReport(TypedDict):
    """A backup that was made. It is partial if the user may not read all databases."""

    number: int
    partial: bool
    databases: int
    moved_databases: list[str]
    users: int | None
    documents: int
    bytes: int
    written_bytes: int
    damaged_files: list[str]
    encrypted: bool


class RestoreReport(TypedDict):
    """What was restored, and what was left out."""

    number: int
    partial: bool
    databases: list[str]
    users: int
    users_left_out: str | None
    constraints_left_out: list[str]
    with_fewer_shards: list[str]
    continues_lock_tokens: bool
    documents: int
    bytes: int


class PrunedBackups(TypedDict):
    """The numbers of the backups that were removed, and of those that are left."""

    removed: list[int]
    kept: list[int]
    in_use: list[int]
    freed_bytes: int


class VerifiedBackup(TypedDict):
    """A backup that can be restored, with the number of documents of each database."""

    number: int
    partial: bool
    began_at: str
    databases: dict[str, int]
    bytes: int
