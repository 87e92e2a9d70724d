"""Warnings about documents. They point to the line of the caller."""

import os
import sys
import warnings
from types import FrameType

from ._errors import FieldWarning, SkippedWarning
from ._guards import refused_by_model

# How many documents were skipped, the id of the first, and its exception.
Skipped = tuple[int, str, str] | None

_PACKAGE = os.path.dirname(__file__) + os.sep


def warn(message: str, category: type[Warning] = SkippedWarning) -> None:
    """Warns at the first line outside this package."""
    level = 1
    frame: FrameType | None = sys._getframe()
    while frame is not None and frame.f_code.co_filename.startswith(_PACKAGE):
        level, frame = level + 1, frame.f_back
    warnings.warn(message, category, stacklevel=level)


def warn_of_skipped(skipped: Skipped) -> None:
    """Warns if `skip_errors` has left out documents."""
    if skipped:
        count, id, raised = skipped
        documents = "1 document was" if count == 1 else f"{count} documents were"
        why = f"on document '{id}' the lambda raised {raised}"
        warn(f"{documents} skipped; {refused_by_model(why) or why}")


def warn_of_files(notes: list[str]) -> None:
    """Warns of what reading the files of a pipeline has shown."""
    for note in notes:
        warn(note, FieldWarning)


def counted(reply: tuple[int, Skipped]) -> int:
    """Decodes a count that comes with the skipped documents."""
    warn_of_skipped(reply[1])
    return reply[0]


def noted(note: str | None) -> None:
    """Decodes the result of a call that may have a note."""
    if note:
        warn(note, UserWarning)
