"""The command `psdb`: the shell and the console. `python -m psdb` is the same."""

import signal
import sys

from . import _native
from ._manual import FOLDER


def main() -> int:
    """Runs the command line of this process, and returns its exit code."""
    # Python's handler would raise after the shell has dealt with Ctrl-C.
    if signal.getsignal(signal.SIGINT) is signal.default_int_handler:
        signal.signal(signal.SIGINT, signal.SIG_DFL)
    return _native.shell(["psdb", *sys.argv[1:]], FOLDER)


if __name__ == "__main__":
    sys.exit(main())
