"""The error inside the translation. It becomes an `InvalidQuery` with the function's place."""


class Refusal(Exception):
    """PSDB cannot compute what the function computes. The text says why, and what to write."""


def foreign_call(name: str, cause: Exception | None = None) -> Refusal:
    """The refusal of a function that PSDB does not have, or cannot translate."""
    if cause:
        return Refusal(f"PSDB cannot call {name!r}: {cause}")
    return Refusal(
        f"PSDB cannot call {name!r}; call it before the query and use its result, or write its "
        "expression into the lambda"
    )
