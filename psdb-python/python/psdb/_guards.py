"""How the lambdas that are written for a model raise on purpose: they miss a key of `{}`."""

import re

#: Begins the key that a guard misses. The rest is its message.
GUARD = "psdb guard: "
#: Begins the key that a lambda misses in place of a field that only its model could supply.
UNREAD = "only the model knows "
#: The message of the guard of an upsert that has seen no document. It is then made again.
INSERTED = "the document was inserted meanwhile"

_RAISED = re.compile(
    rf"""on document (?P<id>'.*?') the lambda raised KeyError: (?P<quote>['"])"""
    rf"(?P<kind>{GUARD}|{UNREAD})(?P<said>.*)(?P=quote).*",
    re.DOTALL,
)


def refused_by_model(message: str) -> str | None:
    """The same message in the words of the model, if one of its lambdas has raised on purpose."""
    found = _RAISED.search(message)
    if not found or found["said"] == INSERTED:
        return None
    before, id, said = message[: found.start()], found["id"], found["said"]
    if found["kind"] == GUARD:
        return f"{before or 'nothing is stored: '}{said} on document {id}"
    return (
        f"{before}the document {id} lacks the field {said!r} in the form that its model makes by "
        "a validator, another name or a default; store such documents in the present form with "
        "replace(id, get(id)), or ask without the model to see stored values"
    )
