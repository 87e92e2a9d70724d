"""`Event`: what happened to a document, and `Batch`: the events of one write or transaction."""

from collections.abc import Callable
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone
from functools import cached_property
from typing import Any, Generic, Literal, TypeAlias, TypeVar

T = TypeVar("T")

WriteKind: TypeAlias = Literal["insert", "update", "delete", "expire"]
EventKind: TypeAlias = WriteKind | Literal["clear", "snapshot", "ready", "enter", "change", "leave"]

# The zone of the times of events. It equals `UTC`, and its identity tells such a time from the
# reading of a clock that falls on a whole millisecond. A subclass of `datetime` would do that too,
# but libraries such as sqlite3 refuse subclasses.
EVENT_ZONE = timezone(timedelta(), "UTC")


class Event(Generic[T]):
    """What happened to a document, or with "clear" to all of them.

    A document that does not fit the model raises `InvalidValue` when `before` or `after` is read.
    So an old version does not stop a feed.

    Attributes:
        kind: Such as "insert". `docs/feed.md` lists all kinds.
        id: The `_id` of the document. None for "clear" and "ready".
        change: The id of the write or transaction, for `plan_undo`. None in a snapshot.
    """

    def __init__(self, read: Callable[[Any], T], fields: dict[str, Any]) -> None:
        self.kind: EventKind = fields["kind"]
        self.id: str | None = fields["id"]
        self.change: str | None = fields["change"]
        self._read = read
        self._fields = fields

    @cached_property
    def before(self) -> T | None:
        """The document before the change, if there was one."""
        return self._document("before")

    @cached_property
    def after(self) -> T | None:
        """The document after the change, if there is one."""
        return self._document("after")

    @property
    def time(self) -> datetime:
        """The millisecond in which it happened, in UTC. An undo or a copy includes all of it."""
        return datetime.fromisoformat(self._fields["time"]).replace(tzinfo=EVENT_ZONE)

    def to_dict(self) -> dict[str, Any]:
        """Returns the event for `json.dumps`, with its documents as they are stored."""
        return dict(self._fields)

    def __eq__(self, other: object) -> bool:
        return self._fields == other._fields if isinstance(other, Event) else NotImplemented

    def __repr__(self) -> str:
        return f"Event({', '.join(f'{name}={it!r}' for name, it in self._fields.items())})"

    def _document(self, name: str) -> T | None:
        stored = self._fields[name]
        return None if stored is None else self._read(stored)


@dataclass
class Batch(Generic[T]):
    """The events of one write, of one whole transaction, or of a part of a snapshot.

    Attributes:
        events: Empty if only the token has advanced.
        token: The place after these events, for `after=`. None until a snapshot is complete.
    """

    events: list[Event[T]]
    token: str | None
