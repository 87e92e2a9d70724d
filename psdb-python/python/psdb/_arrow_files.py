"""Lets an import read files of Arrow (Feather): pyarrow writes them as Parquet first.

Invariant: the copy reaches the disk only encrypted, because its database may be encrypted.
"""

from __future__ import annotations

import importlib
import io
import os
from typing import Any

from ._arguments import Path
from ._errors import InvalidArgument
from ._native import ParquetCopies

# How a file and a stream of Arrow begin, and a file of the first version of Feather.
_FILE = b"ARROW1\0\0"
_STREAM = b"\xff\xff\xff\xff"
_FEATHER_1 = b"FEA1"

_BUFFER_BYTES = 1 << 20


def parquet_copies(paths: list[Path]) -> ParquetCopies:
    """Converts the files of Arrow among these paths."""
    copies = ParquetCopies()
    for path in dict.fromkeys(os.fspath(it) for it in paths):
        start = _start_of(path)
        # The names of a CSV file can begin with the same letters.
        if start.startswith((_FILE, _STREAM, _FEATHER_1)) and b"\0" in start:
            with io.BufferedWriter(_Copy(copies, path), _BUFFER_BYTES) as copy:
                _convert(path, start, copy)
    return copies


class _Copy(io.RawIOBase):
    """The copy of one file, as a stream that pyarrow can write."""

    def __init__(self, copies: ParquetCopies, original: Path) -> None:
        self._copies = copies
        self._original = original

    def writable(self) -> bool:
        return True

    def write(self, data: Any) -> int:
        written = bytes(data)
        self._copies.append(self._original, written)
        return len(written)


def _convert(path: str, start: bytes, copy: object) -> None:
    try:
        parquet = importlib.import_module("pyarrow.parquet")
    except ImportError as error:
        raise InvalidArgument(f"{path} is an Arrow file, which needs pyarrow") from error

    pyarrow = importlib.import_module("pyarrow")
    try:
        with pyarrow.OSFile(path) as source:
            schema, batches = _batches(pyarrow, source, start)
            with parquet.ParquetWriter(copy, schema) as writer:
                for batch in batches:
                    batch.validate(full=True)
                    writer.write_batch(batch)
    except (pyarrow.ArrowException, OSError) as error:
        raise InvalidArgument(f"{path}: the Arrow file cannot be read: {error}") from error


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
