"""Lets an import read files of Arrow (Feather): pyarrow writes them as Parquet first."""

from __future__ import annotations

import importlib
import os
import weakref
from typing import Any

from ._arguments import Path
from ._errors import InvalidArgument

# How a file and a stream of Arrow begin, and a file of the first version of Feather.
_FILE = b"ARROW1\0\0"
_STREAM = b"\xff\xff\xff\xff"
_FEATHER_1 = b"FEA1"


class ReadablePaths:
    """The paths of an import, with a temporary copy in the place of each file of Arrow.

    The copies are removed by `close`, or when this object is dropped.
    """

    def __init__(self, paths: list[Path]) -> None:
        self._copies: list[weakref.finalize[Any, Any]] = []
        self.paths = [self._readable(path) for path in paths]

    def close(self) -> None:
        """Removes the copies."""
        for remove in self._copies:
            remove()

    def _readable(self, path: Path) -> Path:
        start = _start_of(path)
        # The names of a CSV file can begin with the same letters.
        if not start.startswith((_FILE, _STREAM, _FEATHER_1)) or b"\0" not in start:
            return path
        try:
            parquet = importlib.import_module("pyarrow.parquet")
        except ImportError as error:
            raise InvalidArgument(f"{path} is an Arrow file, which needs pyarrow") from error

        folder = importlib.import_module("tempfile").mkdtemp(prefix="psdb-")
        self._copies.append(
            weakref.finalize(self, importlib.import_module("shutil").rmtree, folder)
        )
        # Notes and errors then still have the name of the file.
        copy = os.path.join(folder, os.path.basename(path))
        pyarrow = importlib.import_module("pyarrow")
        try:
            with pyarrow.OSFile(os.fspath(path)) as source:
                schema, batches = _batches(pyarrow, source, start)
                with parquet.ParquetWriter(copy, schema) as writer:
                    for batch in batches:
                        batch.validate(full=True)
                        writer.write_batch(batch)
        except pyarrow.ArrowException as error:
            raise InvalidArgument(f"{path}: the Arrow file cannot be read: {error}") from error
        return copy


def _start_of(path: Path) -> bytes:
    """The first bytes of a file. A pipe stays unread, and the import reports all errors."""
    try:
        if not os.path.isfile(path):
            return b""
        with open(path, "rb") as file:
            return file.read(256)
    except OSError:
        return b""


def _batches(pyarrow: Any, source: Any, start: bytes) -> tuple[Any, Any]:
    """The schema of a file, and its batches one by one."""
    if start.startswith(_FILE):
        file = pyarrow.ipc.open_file(source)
        return file.schema, map(file.get_batch, range(file.num_record_batches))
    if start.startswith(_STREAM):
        stream = pyarrow.ipc.open_stream(source)
        return stream.schema, stream
    table = importlib.import_module("pyarrow.feather").read_table(source)
    return table.schema, table.to_batches()
