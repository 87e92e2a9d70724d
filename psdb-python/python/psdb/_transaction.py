"""`Transaction` and `Snapshot`, and how a function runs again after a conflict."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from types import CoroutineType
from typing import Any, Self, TypeVar, Unpack, overload

from . import _native
from ._arguments import Document, Parameters, Path
from ._database import Database
from ._errors import Closed
from ._files import ImportOptions
from ._pipeline import Pipeline, file_source
from ._runner import Runner, need_async, need_blocking, nothing, wait

T = TypeVar("T")
R = TypeVar("R")


class Scope:
    """What has databases: a client, a transaction or a snapshot."""

    def __init__(self, run: Runner, client: _native.Client) -> None:
        self._run = run
        self._client = client

    @overload
    def database(self, name: str, *, model: None = None) -> Database[Document]: ...
    @overload
    def database(self, name: str, *, model: type[T]) -> Database[T]: ...
    def database(self, name: str, *, model: type[Any] | None = None) -> Database[Any]:
        """Returns a database that exists. Nothing is sent. `scope[name]` is the same."""
        return Database(self._run, self._inside(), name, model)

    def __getitem__(self, name: str) -> Database[Document]:
        return self.database(name)

    def from_file(
        self,
        path: Path | Iterable[Path],
        *,
        strict: bool = False,
        parameters: Parameters = None,
        **options: Unpack[ImportOptions],
    ) -> Pipeline[Document]:
        """Begins a pipeline over the rows of a file, a pattern or several files. Nothing is stored.

        The files are read when the pipeline runs, as `Database.import_file` reads them.
        """
        name, files = file_source(path, options)
        return Pipeline(self._run, (self._inside(), name, strict, parameters), None, files=files)

    def from_values(
        self, values: Iterable[object], *, strict: bool = False, parameters: Parameters = None
    ) -> Pipeline[Any]:
        """Begins a pipeline over these values. A `range` can have any length."""
        step = (
            ("range", (values.start, values.stop, values.step))
            if isinstance(values, range)
            else ("values", list(values))
        )
        return Pipeline(self._run, (self._inside(), "", strict, parameters), None, (step,))

    # Without this, `in` and `for` would ask `__getitem__` for 0, 1, 2 and so on.
    __iter__ = None

    def _inside(self) -> _native.Client:
        return self._client


class Transaction(Scope):
    """Reads and writes that are applied atomically.

    Only `tx[name]` and `database.within(tx)` are inside it. A `with` block commits it at its end,
    and aborts it after an exception.
    """

    def __init__(self, run: Runner, transaction: _native.Transaction) -> None:
        super().__init__(run, transaction.client())
        self._transaction = transaction
        self._is_aborted = False

    def commit(self) -> None:
        """Commits it. After `TransactionConflict` nothing was changed; continue with `again`."""
        return self._run(self._transaction.commit(), nothing)

    def abort(self) -> None:
        """Ends it without a change."""
        self._is_aborted = True
        self._transaction.abort()

    def again(self) -> Transaction:
        """Begins the next attempt after a conflict. Other writers of its documents wait for it."""
        return Transaction(self._run, self._transaction.again())

    def __enter__(self) -> Self:
        need_blocking(self._run, "async with")
        return self

    def __exit__(self, kind: type[BaseException] | None, *exception: object) -> None:
        if kind is None and not self._is_aborted:
            self.commit()
        else:
            self.abort()

    async def __aenter__(self) -> Self:
        need_async(self._run, "with")
        return self

    async def __aexit__(self, kind: type[BaseException] | None, *exception: object) -> None:
        if kind is None and not self._is_aborted:
            await need_async(self._run, "with")(self._transaction.commit())
        else:
            self.abort()


class Snapshot(Scope):
    """A consistent snapshot of some databases. It only reads, and has no timeout.

    The shards keep what it sees until it is closed and its databases are dropped.
    """

    def close(self) -> None:
        """Ends the snapshot."""
        self.__dict__.pop("_client", None)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exception: object) -> None:
        self.close()

    def _inside(self) -> _native.Client:
        if "_client" not in self.__dict__:
            raise Closed("the snapshot is closed")
        return self._client


def run_until_it_counts(
    run: Runner, client: _native.Client, function: Callable[[Transaction], R]
) -> R:
    """Runs a function as a transaction, and again after each conflict."""
    if run is not wait:
        return _run_later(run, client, function)  # type: ignore[return-value]
    attempts = _native.Attempts(client)
    try:
        while True:
            try:
                result = function(Transaction(run, attempts.transaction()))
                if isinstance(result, CoroutineType):
                    result.close()
                    raise TypeError("an async function needs a client of psdb.aio")
            except Exception:
                if attempts.conclude(False).wait():
                    raise
            else:
                if attempts.conclude(True).wait():
                    return result
    finally:
        attempts.abort()


async def _run_later(run: Any, client: _native.Client, function: Callable[..., Any]) -> Any:
    attempts = _native.Attempts(client)
    try:
        while True:
            try:
                result = await function(Transaction(run, attempts.transaction()))
            except Exception:
                if await run(attempts.conclude(False)):
                    raise
            else:
                if await run(attempts.conclude(True)):
                    return result
    finally:
        attempts.abort()
