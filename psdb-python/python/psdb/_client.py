"""`Client`: an open directory, a database in memory, or a connection to a cluster."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, Self, TypeVar, Unpack, overload

from . import _native
from ._arguments import Document, Id, IndexKey, Path, Seconds, index_fields, index_name, several
from ._database import Database, advising_on_defaults
from ._files import ImportOptions, import_options
from ._keys import native_key
from ._lock import Lock
from ._reports import (
    BackupReport,
    CompactedWorker,
    DatabaseInfo,
    ImportReport,
    LockInfo,
    NodeInfo,
    RestoreReport,
    Status,
)
from ._runner import Steps, need_async, need_blocking, nothing, run_steps
from ._transaction import Scope, Snapshot, Transaction, run_until_it_counts
from ._users import Users

T = TypeVar("T")
R = TypeVar("R")


class Client(Scope):
    """Has the databases. `psdb.open`, `psdb.memory` and `psdb.connect` return one.

    Threads can share it. A `with` block closes it.
    """

    @overload
    def create(
        self,
        name: str,
        *,
        model: None = None,
        index: Iterable[IndexKey[Document]] = (),
        unique: Iterable[IndexKey[Document]] = (),
        exist_ok: bool = False,
        shards: int | None = None,
        deny_full_scan: bool = False,
    ) -> Database[Document]: ...
    @overload
    def create(
        self,
        name: str,
        *,
        model: type[T],
        index: Iterable[IndexKey[T]] = (),
        unique: Iterable[IndexKey[T]] = (),
        exist_ok: bool = False,
        shards: int | None = None,
        deny_full_scan: bool = False,
    ) -> Database[T]: ...
    def create(
        self,
        name: str,
        *,
        model: type[Any] | None = None,
        index: Iterable[IndexKey[Any]] = (),
        unique: Iterable[IndexKey[Any]] = (),
        exist_ok: bool = False,
        shards: int | None = None,
        deny_full_scan: bool = False,
    ) -> Database[Any]:
        """Creates a database. With `exist_ok` it returns one that exists, and adds missing indexes.

        Each item of `index` and `unique` is one index: a field, a lambda, or a tuple of them.
        `model` is a dataclass, a `TypedDict` or a pydantic model; it is not stored.
        """
        database: Database[Any] = Database(self._run, self._client, name, model)
        indexes = [index_fields(key, model) for key in several(index)]
        keys = [several(key) for key in several(unique)]
        uniques = [(index_name(key, model), index_fields(key, model, True)) for key in keys]
        databases = _native.Databases(self._client)
        call = databases.create(name, indexes, uniques, shards, deny_full_scan, exist_ok)

        def steps() -> Steps[None]:
            preview, paths = self._client.for_preview(), [field for key in keys for field in key]
            writes = database._with(preview)._writes if paths else None
            # A refusal must not leave an index that misses documents.
            if writes and exist_ok and (yield _native.Databases(preview).exists(name)):
                yield from writes.prepare_index(paths)
                writes = None
            with advising_on_defaults([named for named, _ in uniques]):
                yield call
            if writes:
                yield from writes.prepare_index(paths)

        return run_steps(self._run, steps(), lambda _: database)

    def databases(self) -> list[DatabaseInfo]:
        """Lists the databases that this user may read."""
        return self._run(_native.Databases(self._client).list())

    def exists(self, name: str) -> bool:
        """Whether there is a database with this name."""
        return self._run(_native.Databases(self._client).exists(name))

    def delete_database(self, name: str) -> None:
        """Deletes a database with all its documents, permanently."""
        return self._run(_native.Databases(self._client).delete(name), nothing)

    # Transactions and locks

    def run_transaction(self, function: Callable[[Transaction], R]) -> R:
        """Runs a function as a transaction, commits it, and returns its result.

        After a conflict the function runs again, so it should have no other effects. An exception
        aborts the transaction.
        """
        return run_until_it_counts(self._run, self._client, function)

    def transaction(self) -> Transaction:
        """Begins a transaction for a `with` block. A conflict raises `TransactionConflict`."""
        return Transaction(self._run, _native.Transaction(self._client))

    def was_committed(self, key: Id) -> bool:
        """Whether the transaction of `with_key(key)` was committed. If not, it never will be."""
        return self._run(_native.Transaction.was_committed(self._client, str(key)))

    def snapshot(self, *databases: str) -> Snapshot:
        """Returns these databases as they are now, for any number of reads."""
        call = _native.Transaction.snapshot(self._client, list(databases))
        return self._run(call, lambda client: Snapshot(self._run, client))

    def lock(
        self, name: str, *, ttl: Seconds = 30, wait: Seconds = 0, holder: str | None = None
    ) -> Lock:
        """Returns a lock whose lease lasts for `ttl`, and that waits up to `wait` for its turn."""
        return Lock(self._run, self._client, name, (ttl, wait, holder))

    def locks(self) -> list[LockInfo]:
        """Lists the locks that are held."""
        return self._run(_native.Locks(self._client).list())

    # Files

    def import_dump(self, path: Path, **options: Unpack[ImportOptions]) -> ImportReport:
        """Stores a folder or an archive of `mongodump`, each collection as a database.

        If documents are refused, it raises as `Database.import_file` does.
        """
        files, copies = _native.Files(self._client), _native.ParquetCopies()
        return self._run(files.import_file(None, [path], import_options(options), copies))

    def backup(
        self,
        directory: Path,
        *,
        key: str | bytes | None = None,
        key_file: Path | None = None,
        plain_text: bool = False,
    ) -> BackupReport:
        """Adds a consistent backup of all databases to a directory, while others write.

        The directory can be the string "s3://BUCKET/PREFIX". The backup is encrypted with a `key`
        or `key_file` of its own. An encrypted database needs one, or `plain_text=True`.
        """
        files = _native.Files(self._client)
        return self._run(files.backup(directory, native_key(key, key_file), plain_text))

    def restore(
        self,
        directory: Path,
        *,
        databases: Iterable[str] = (),
        number: int | None = None,
        shards: int | None = None,
        key: str | bytes | None = None,
        key_file: Path | None = None,
        plain_text: bool = False,
    ) -> RestoreReport:
        """Restores some databases or all, from the backup with this number or the newest.

        Each database gets `shards` shards, or as many as it had. An encrypted backup needs an
        encrypted target, or `plain_text=True`.
        """
        files, secret = _native.Files(self._client), native_key(key, key_file)
        return self._run(
            files.restore(directory, number, shards, several(databases), secret, plain_text)
        )

    def abandon_restore(self) -> list[str]:
        """Deletes the databases of a restore that was interrupted, and returns their names."""
        return self._run(_native.Files(self._client).abandon_restore())

    # The cluster

    @property
    def users(self) -> Users:
        """The users of a cluster."""
        return Users(self._run, self._client)

    def status(self) -> Status:
        """Returns the nodes, the shards, and the problems with their advice."""
        return self._run(self._administration().status())

    def compact(self) -> list[CompactedWorker]:
        """Returns unused disk space to the system now. Reads and writes go on meanwhile."""
        return self._run(self._administration().compact())

    def add_master(self, name: str, address: str) -> None:
        """Adds a running master with this peer address."""
        return self._run(self._administration().add_master(name, address), nothing)

    def remove_master(self, name: str) -> None:
        """Removes a master."""
        return self._run(self._administration().remove_master(name), nothing)

    def drain_worker(self, name: str, draining: bool = True) -> None:
        """Moves all replicas away from a worker, or ends that."""
        return self._run(self._administration().drain_worker(name, draining), nothing)

    def remove_worker(self, name: str) -> None:
        """Removes a worker that has no replicas. Stop it first, or it registers again."""
        return self._run(self._administration().remove_worker(name), nothing)

    def move_shard(self, shard: int, source: str, target: str) -> None:
        """Moves a replica from one worker to another."""
        return self._run(self._administration().move_shard(shard, source, target), nothing)

    def grow_cluster(self, shards: int) -> None:
        """Adds empty shards until the cluster has this many. None can be removed."""
        return self._run(self._administration().grow_cluster(shards), nothing)

    def move_leader(self, shard: int | None, target: str) -> None:
        """Makes a worker the leader of a shard, or with `None` a master that of the masters."""
        return self._run(self._administration().move_leader(shard, target), nothing)

    # This client

    @property
    def is_owner(self) -> bool:
        """Whether this process runs the database. The others on a directory are its clients."""
        return self._client.is_owner()

    def with_timeout(self, timeout: Seconds) -> Self:
        """Returns this client with another time limit for each request than 30 seconds."""
        return self._with(self._client.with_timeout(timeout))

    def skip_errors(self) -> Self:
        """Returns this client, whose databases and pipelines have `Database.skip_errors`."""
        return self._with(self._client.skip_errors())

    def with_key(
        self, key: Id, *, retry: bool = False, first_sent_ago: Seconds | None = None
    ) -> Self:
        """Returns this client for one transaction with a name, which is committed at most once."""
        return self._with(self._client.with_key(str(key), retry, first_sent_ago))

    def close(self) -> None:
        """Closes the client with all its databases. Another process takes its directory over."""
        return self._run(self._client.close(), nothing)

    def __enter__(self) -> Self:
        need_blocking(self._run, "async with")
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    async def __aenter__(self) -> Self:
        need_async(self._run, "with")
        return self

    async def __aexit__(self, *exception: object) -> None:
        await need_async(self._run, "with")(self._client.close())

    def _administration(self) -> _native.Administration:
        return _native.Administration(self._client)

    def _with(self, client: _native.Client) -> Self:
        return type(self)(self._run, client)


class Cluster(Client):
    """A whole cluster in this process and in memory, whose nodes a test can stop."""

    def nodes(self) -> list[NodeInfo]:
        """Lists the masters and the workers."""
        return self._run(_native.Faults(self._client).nodes())

    def kill(self, node: str) -> None:
        """Stops a node as a power failure does: it loses what it has not synced."""
        return self._run(_native.Faults(self._client).kill(node), nothing)

    def restart(self, node: str) -> None:
        """Starts a node again."""
        return self._run(_native.Faults(self._client).restart(node), nothing)

    def pause(self, node: str) -> None:
        """Lets a node hang until `heal`."""
        return self._run(_native.Faults(self._client).pause(node), nothing)

    def partition(self, one: Iterable[str], other: Iterable[str]) -> None:
        """Cuts the network between two sets of nodes until `heal`."""
        return self._run(
            _native.Faults(self._client).partition(several(one), several(other)), nothing
        )

    def drop_percent(self, percent: int) -> None:
        """Loses this part of all messages until `heal`."""
        return self._run(_native.Faults(self._client).drop_percent(percent), nothing)

    def heal(self) -> None:
        """Ends all faults of the network, and all pauses."""
        return self._run(_native.Faults(self._client).heal(), nothing)
