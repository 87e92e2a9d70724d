"""Proves that a parameter of a text hides no built-in name in a real lambda of its request."""

from datetime import UTC, datetime

import psdb
import pytest

NOON = datetime(2024, 5, 1, 12, tzinfo=UTC)


@pytest.mark.parametrize("name", ["type", "str", "len", "datetime", "kind"])
def test_a_parameter_may_be_named_like_a_built_in(name):
    given = {"parameters": {name: "x"}}
    with psdb.memory() as client:
        notes = client.create("notes")
        notes.insert({"at": "2024-05-01T14:00+02:00"})
        patch = f"lambda d: {{'k': {name}}}"
        assert notes.update_many(lambda d: d["at"] != NOON, patch, **given) == 0
        assert notes.find_and_update(lambda d: d["at"] == NOON, patch, **given)["k"] == "x"

        matches = f"lambda d: d.k == {name}"
        assert notes.update_many(matches, lambda d: {"is_noon": d["at"] == NOON}, **given) == 1
        assert list(notes.find(matches, select=lambda d: d["at"] == NOON, **given)) == [True]
        steps = notes.pipeline(**given).filter(lambda d: (d["at"], d["is_noon"]) == (NOON, True))
        assert list(steps.select(f"lambda d: [{name} for {name} in [{name} * 2]]")) == [["xx"]]


def test_its_other_name_is_that_of_no_parameter_or_variable():
    with psdb.memory() as client:
        notes = client.create("notes")
        notes.insert({"n": 1})
        patch = "lambda min__: {'all': [[min, min_, min___] for min___ in [min__.n + 2]]}"
        given = {"parameters": {"min": 1, "min_": 2}}
        assert notes.find_and_update(lambda min: min["n"] == 1, patch, **given)["all"] == [
            [1, 2, 3]
        ]
        found = notes.find(lambda min: min["n"], select="lambda min_: min", parameters={"min": 4})
        assert list(found) == [4]
