"""The functions for text and vector search, for use in lambdas. `docs/search.md` explains them.

    from psdb import search

    score = lambda d: search.cosine(d["v"], q) + search.relevance(d["text"], words, "english")
    best = notes.find(sort=score, descending=True, limit=10)

In a lambda PSDB computes them, and uses its indexes. All but `bm25` and `relevance` can also be
called directly, and then return the same. A text is any value: the strings and integers in it
count. A vector is a list or a NumPy array. `language` is that of the stemmer, such as "english".
"""

from __future__ import annotations

from typing import cast

from ._errors import InvalidQuery
from ._native import search_function
from ._values import Vector

__all__ = ["bm25", "cosine", "distance", "dot", "matches", "relevance", "spans", "words"]


def matches(text: object, words: str, language: str | None = None, any_word: bool = False) -> bool:
    """Whether the text has all words, or any. They know "a phrase", prefix*, -word and `or`."""
    return cast(bool, search_function("matches", text, [words, language, any_word]))


def bm25(text: object, words: str, language: str | None = None) -> float:
    """The score of the text for the words, among the documents of its database."""
    raise _needs_database("bm25")


def relevance(text: object, words: str, language: str | None = None) -> float:
    """`bm25` divided by its highest possible value: from 0 to 1, for a sum with `cosine`."""
    raise _needs_database("relevance")


def spans(text: str, words: str, language: str | None = None) -> list[list[int]]:
    """The start and the end of each place in the text that has one of the words, in order."""
    return cast("list[list[int]]", search_function("spans", text, [words, language]))


def words(text: object, language: str | None = None) -> list[str]:
    """The words of the text, as an index has them."""
    return cast("list[str]", search_function("words", text, [language]))


def cosine(a: Vector, b: Vector, candidates: int | None = None) -> float:
    """The cosine of the angle between two vectors. `candidates` makes a sort approximate."""
    return cast(float, search_function("cosine", a, [b]))


def dot(a: Vector, b: Vector, candidates: int | None = None) -> float:
    """The dot product of two vectors. `candidates` makes a sort approximate."""
    return cast(float, search_function("dot", a, [b]))


def distance(a: Vector, b: Vector, candidates: int | None = None) -> float:
    """The Euclidean distance of two vectors. `candidates` makes a sort approximate."""
    return cast(float, search_function("distance", a, [b]))


def _needs_database(name: str) -> InvalidQuery:
    return InvalidQuery(
        f"search.{name} needs the statistics of a database; call it in the lambda of a query, on "
        "the document or one of its fields"
    )
