"""`Opener`: makes clients, for blocking code or for `asyncio`."""

from __future__ import annotations

import os

from . import _native
from ._arguments import Path, Seconds
from ._client import Client, Cluster
from ._errors import InvalidArgument
from ._keys import native_key
from ._reports import PrunedBackups, VerifiedBackup
from ._runner import Runner


class Opener:
    """Its methods are the functions of `psdb` and of `psdb.aio`."""

    def __init__(self, run: Runner) -> None:
        self._run = run

    def open(
        self,
        path: Path,
        *,
        cache_bytes: int | None = None,
        key: str | bytes | None = None,
        key_file: Path | None = None,
    ) -> Client:
        """Opens the database in a directory, and creates it if necessary.

        Several processes can open the same directory. The first runs the database, with a page
        cache of `cache_bytes`. When it ends, another takes over.

        With `key` or `key_file`, a new directory is encrypted, and an existing one must have that
        key. A lost key is lost data.
        """
        name = os.path.expanduser(path)
        if name == ":memory:" or "://" in name:
            raise InvalidArgument("psdb.open takes a directory; use psdb.memory or psdb.connect")
        if os.path.isfile(name):
            raise InvalidArgument(f"{name!r} is a file; a database is a directory")
        return self._run(_native.open(name, cache_bytes, native_key(key, key_file)), self._client)

    def memory(self) -> Client:
        """Returns a new, empty database that is gone when it is closed."""
        return self._run(_native.memory(), self._client)

    def connect(
        self,
        url: str,
        *,
        user: str | None = None,
        password: str | None = None,
        token: str | None = None,
        authority: Path | None = None,
        certificate: tuple[Path, Path] | None = None,
        connect_timeout: Seconds = 4,
    ) -> Client:
        """Connects to a cluster at "psdb://host:port,host:port", or with TLS at "psdbs://...".

        `authority` is a PEM file that replaces the authorities of the system. `certificate` has
        the files of the client's certificate and of its key.
        """
        if (user is None) != (password is None):
            raise InvalidArgument("give both a user and a password")
        login = None if user is None or password is None else (user, password)
        token = token and token.strip()
        call = _native.connect(url, connect_timeout, authority, certificate, login, token)
        return self._run(call, self._client)

    def cluster(
        self, *, masters: int = 3, workers: int = 3, shards: int = 4, replicas: int | None = None
    ) -> Cluster:
        """Starts a cluster in this process and in memory, for tests that cause faults."""
        call = _native.cluster(masters, workers, shards, replicas)
        return self._run(call, lambda client: Cluster(self._run, client))

    def verify_backup(
        self,
        directory: Path,
        *,
        number: int | None = None,
        key: str | bytes | None = None,
        key_file: Path | None = None,
    ) -> VerifiedBackup:
        """Restores the backup with this number, or the newest, to prove that it is whole."""
        return self._run(_native.verify_backup(directory, number, native_key(key, key_file)))

    def prune_backups(
        self,
        directory: Path,
        *,
        keep: int | None = None,
        older_than: Seconds | None = None,
        key: str | bytes | None = None,
        key_file: Path | None = None,
    ) -> PrunedBackups:
        """Removes the backups that are not among the newest `keep`, and older than `older_than`."""
        return self._run(
            _native.prune_backups(directory, keep, older_than, native_key(key, key_file))
        )

    def rotate_key(
        self,
        directory: Path,
        *,
        key: str | bytes | None = None,
        key_file: Path | None = None,
        new_key: str | bytes | None = None,
        new_key_file: Path | None = None,
    ) -> int:
        """Gives an encrypted directory a new data key, also while it is open. Returns its number.

        With `new_key` or `new_key_file`, only that key opens the directory from now on.
        """
        present, new = native_key(key, key_file), native_key(new_key, new_key_file)
        if present is None:
            raise InvalidArgument("give the present key or its file")
        return self._run(_native.rotate_key(os.path.expanduser(directory), present, new))

    def _client(self, client: _native.Client) -> Client:
        return Client(self._run, client)
