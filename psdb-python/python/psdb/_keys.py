"""The keys of encrypted directories and backups."""

import os

from . import _native
from ._arguments import Path
from ._errors import InvalidArgument


def native_key(key: str | bytes | None, key_file: Path | None) -> _native.Key | None:
    """Makes the key of a passphrase, of random bytes or of a file."""
    if key is None:
        return None if key_file is None else _native.key_from_file(os.path.expanduser(key_file))
    if key_file is not None:
        raise InvalidArgument("give a key or its file, not both")
    if not isinstance(key, str | bytes):
        raise TypeError(f"a key is a str or bytes, not {type(key).__name__}; a file is key_file=")
    return _native.key(key.encode(errors="surrogateescape") if isinstance(key, str) else key)
