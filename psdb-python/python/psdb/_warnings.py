"""Warnings about documents. They point to the line of the caller."""

import os
import sys
import warnings
from types import FrameType

from ._errors import FieldWarning, InvalidValue, SkippedWarning

# How many documents were skipped, the id of the first, and its exception.
Skipped = tuple[int, str, str] | None

#: Begins the key that a lambda misses in place of a field that only its model could supply.
UNREAD = "only the model knows "

_PACKAGE = os.path.dirname(__file__) + os.sep


def warn(message: str, category: type[Warning] = SkippedWarning) -> None:
    """Warns at the first line outside this package."""
    level = 1
    frame: FrameType | None = sys._getframe()
    while frame is not None and frame.f_code.co_filename.startswith(_PACKAGE):
        level, frame = level + 1, frame.f_back
    warnings.warn(message, category, stacklevel=level)


def unread(skipped: Skipped) -> str | None:
    """The message if a lambda needed a field that only the model can supply."""
    if not skipped or UNREAD not in skipped[2]:
        return None
    name = skipped[2].split(UNREAD, 1)[1].split("'")[0]
    return (
        f"the document {skipped[1]!r} lacks the field {name!r} in the form that its model makes by "
        "a validator, another name or a default; store such documents in the present form with "
        "replace(id, get(id)), or ask without the model to see stored values"
    )


def check_read(skipped: Skipped) -> None:
    """Raises if a lambda needed such a field."""
    if message := unread(skipped):
        raise InvalidValue(message)


def warn_of_skipped(skipped: Skipped) -> None:
    """Warns if a lambda has raised an exception on documents."""
    check_read(skipped)
    if skipped:
        count, id, raised = skipped
        documents = "1 document was" if count == 1 else f"{count} documents were"
        warn(f"{documents} skipped; on {id!r} the lambda raised {raised}")


def warn_of_fields(notes: list[str]) -> None:
    """Warns of the unknown fields of a pipeline, and of its joins that cannot match."""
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
