"""The exceptions. Each error of the database becomes the class of its reason, or of its code."""

from collections.abc import Mapping
from typing import Any, Literal

from ._guards import refused_by_model
from ._manual import point_to_page


class Error(Exception):
    """Something went wrong in PSDB. `docs/errors.md` lists all reasons.

    Attributes:
        reason: What happened, such as "DOCUMENT_EXISTS".
        code: Its class as gRPC names it, such as "ALREADY_EXISTS".
        outcome: "not_applied" if nothing was changed, "unknown" if the write may have been applied.
        retryable: Whether the same call can succeed later.
        details: Values from the message, such as the "index" of a unique violation.
    """

    reason: str = "INVALID_REQUEST"
    code: str = "INVALID_ARGUMENT"
    outcome: Literal["not_applied", "unknown"] = "not_applied"
    retryable: bool = False
    details: Mapping[str, Any] = {}


class InvalidArgument(Error, ValueError):
    """The request is wrong, and fails in the same way every time."""


class InvalidQuery(InvalidArgument):
    """A lambda cannot be used as a query."""

    reason = "INVALID_QUERY"


class InvalidValue(InvalidArgument, TypeError):
    """A value cannot be stored, or a document does not fit its model."""

    reason = "INVALID_DOCUMENT"


class InvalidFeedToken(InvalidArgument):
    """The token of a feed or the plan of an undo is damaged, or is of another database."""


class NotFound(Error, LookupError):
    """The database, document, index, rule, node or user does not exist."""


class AlreadyExists(Error):
    """The database, document, index or user exists already."""


class UniqueViolation(AlreadyExists):
    """Another document has this value of a unique index."""


class FailedPrecondition(Error):
    """The state is not what the request needs."""


class VersionConflict(FailedPrecondition):
    """The document was changed after it was read."""


class RuleViolated(FailedPrecondition):
    """The document breaks a rule of its database."""


class LockHeld(FailedPrecondition):
    """Another client has the lock."""


class LambdaRaised(FailedPrecondition):
    """A lambda has raised an exception on a document. `skip_errors` leaves these out."""


class FeedOff(FailedPrecondition):
    """The database has no feed. `enable_feed` switches it on."""


class FeedGap(FailedPrecondition):
    """The feed does not have all changes since that token or time. Begin with a snapshot."""


class WrongKey(FailedPrecondition):
    """The key of a directory is wrong or missing, or the directory is not encrypted."""


class AcrossClear(FailedPrecondition):
    """The database was cleared after that time. An undo or a copy cannot go back further."""


class Moved(FailedPrecondition):
    """The database has migrated to another cluster. `details["address"]` has its URL."""


class Closed(FailedPrecondition):
    """The client, the results or the feed were closed, or belong to another process."""

    reason = "CLOSED"
    code = "FAILED_PRECONDITION"


class TransactionConflict(Error):
    """Another write came in between. Nothing was changed; run the transaction again."""


class PartlyDone(Error):
    """Some documents were changed before the rest failed.

    `details["changed"]` says how many. After `insert_many`, `details["results"]` has an id or an
    exception for each document. After an import, `details["report"]` has its report.
    """


class ResourceExhausted(Error):
    """A limit was reached: a full disk, or too many requests."""


class Unavailable(Error, ConnectionError):
    """No node that could answer was reached. Look at `outcome` after a write."""


class DeadlineExceeded(Error, TimeoutError):
    """The time limit has passed. Look at `outcome` after a write."""


class Unauthenticated(Error):
    """The cluster does not accept the user, the token or the certificate."""


class PermissionDenied(Error):
    """The user lacks a right."""


class DataLoss(Error):
    """Stored data is damaged."""


class Internal(Error):
    """A bug in PSDB, or a failure of its machine."""


class SkippedWarning(UserWarning):
    """`skip_errors` has left out documents, because a lambda raised on them."""


class FieldWarning(UserWarning):
    """A query names a field that its model lacks, or a file was read in a way that may be wrong."""


_BY_REASON: dict[str, type[Error]] = {
    "INVALID_QUERY": InvalidQuery,
    "INVALID_DOCUMENT": InvalidValue,
    "UNIQUE_VIOLATION": UniqueViolation,
    "VERSION_CONFLICT": VersionConflict,
    "RULE_VIOLATED": RuleViolated,
    "LOCK_HELD": LockHeld,
    "LAMBDA_RAISED": LambdaRaised,
    "INVALID_FEED_TOKEN": InvalidFeedToken,
    "FEED_OFF": FeedOff,
    "FEED_GAP": FeedGap,
    "WRONG_KEY": WrongKey,
    "MOVED": Moved,
    "ACROSS_CLEAR": AcrossClear,
    "PARTLY_DONE": PartlyDone,
}
_BY_CODE: dict[str, type[Error]] = {
    "INVALID_ARGUMENT": InvalidArgument,
    "NOT_FOUND": NotFound,
    "ALREADY_EXISTS": AlreadyExists,
    "FAILED_PRECONDITION": FailedPrecondition,
    "ABORTED": TransactionConflict,
    "RESOURCE_EXHAUSTED": ResourceExhausted,
    "UNAVAILABLE": Unavailable,
    "DEADLINE_EXCEEDED": DeadlineExceeded,
    "UNAUTHENTICATED": Unauthenticated,
    "PERMISSION_DENIED": PermissionDenied,
    "DATA_LOSS": DataLoss,
}


def of_database(
    message: str,
    reason: str,
    code: str,
    outcome: Literal["not_applied", "unknown"],
    retryable: bool,
    details: dict[str, Any],
) -> Error:
    """Makes the exception for an error of the native module."""
    if reason in ("LAMBDA_RAISED", "PARTLY_DONE") and (said := refused_by_model(message)):
        message = said
        if reason == "LAMBDA_RAISED":
            reason, code = InvalidValue.reason, InvalidValue.code
    error = (_BY_REASON.get(reason) or _BY_CODE.get(code, Internal))(message)
    error.reason, error.code, error.outcome = reason, code, outcome
    error.retryable, error.details = retryable, details
    point_to_page(error)
    return error
