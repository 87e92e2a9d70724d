"""Proves that bad input raises an exception that names the cause, and that nothing is stored."""

import asyncio
import pickle
import socket
import time
from collections import OrderedDict

import psdb
import pytest
from psdb import _native, aio


def cycle():
    items = []
    items.append({"self": items})
    return items


def nested(depth, width=1, text=""):
    value = [text] if text else []
    for _ in range(depth):
        value = [value] * width
    return value


@pytest.mark.parametrize(
    ("make", "said"),
    [
        (lambda: b"bytes", r"\['x'\].*bytes"),
        (object, r"\['x'\].*object"),
        (lambda: [1, 1j], r"\['x'\]\[1\].*complex"),
        (lambda: float("nan"), "no number nan"),
        (lambda: float("-inf"), "no number -inf"),
        (lambda: 2**64, "more than 64 bits"),
        (lambda: -(2**63) - 1, "more than 64 bits"),
        (lambda: 10**5000, "more than 64 bits"),
        (cycle, "contains itself"),
        (lambda: "a\ud800", "lone surrogate"),
        (lambda: {"\udfff": 1}, "lone surrogate"),
        (lambda: {1: 2}, "key 1 is of the type int"),
        (lambda: nested(101), "100"),
        (lambda: nested(100_000), "nested more than 100 deep"),
        (lambda: nested(60, 2, "x" * 100_000), "larger than a document"),
        (lambda: "x" * (40 << 20), "larger than a document"),
    ],
)
def test_values_that_json_does_not_have(films, make, said):
    value = make()
    for store in (
        lambda: films.insert({"x": value}),
        lambda: films.update("ran", {"x": value}),
        lambda: films.insert_many([{"x": value}]),
    ):
        with pytest.raises(psdb.InvalidValue, match=said) as raised:
            store()
        assert raised.value.outcome == "not_applied"
    assert films.count() == 3 and "x" not in films.get("ran")


def test_values_that_only_look_wrong(films):
    twice = [1]
    ordered = OrderedDict(a=1, b=2)
    ordered.move_to_end("a")
    stored = films.get(films.insert({"x": [twice, twice], "y": ordered, "z": nested(98)}))
    assert (stored["x"], list(stored["y"]), stored["z"]) == ([[1], [1]], ["b", "a"], nested(98))


def test_wrong_arguments(films):
    with pytest.raises(psdb.InvalidValue, match="an id is a str or a UUID, not int"):
        films.get(1)
    with pytest.raises(psdb.InvalidValue, match="insert_many takes several"):
        films.insert([{"a": 1}])
    with pytest.raises(psdb.InvalidValue, match="insert takes one"):
        films.insert_many({"a": 1})
    with pytest.raises(psdb.InvalidQuery, match="a dict is no lambda"):
        films.find({"year": 1979})
    with pytest.raises(ValueError, match="duration"):
        films.with_timeout(-1)
    assert films.with_timeout(float("inf")).count() == 3


@pytest.mark.parametrize(
    ("mistake", "said"),
    [
        (lambda films: films.update("ran", {"$set": {"year": 1}}), r"\$set.*lambda|\$set.*year"),
        (lambda films: films.update(lambda f: True, {"year": 1}), "update_many"),
        (lambda films: films.find(sort="-year"), "descending"),
        (lambda films: films.find(sort=["year", "title"]), "several keys"),
        (lambda films: films.find_one("ran"), r"get\(id\)"),
        (lambda films: bool(films.find()), "find_one or to_list"),
        (pickle.dumps, "open it in each process"),
        (lambda films: psdb.open(":memory:"), "psdb.memory"),
        (lambda films: psdb.open("psdb://127.0.0.1:1"), "psdb.connect"),
    ],
)
def test_habits_from_other_databases_get_advice(films, mistake, said):
    with pytest.raises((TypeError, ValueError), match=said):
        mistake(films)


def test_closed_handles(psdb_client, films):
    films.insert_many({"n": n} for n in range(1000))
    results, transaction = films.find(), psdb_client.transaction()
    inside = films.within(transaction)
    psdb_client.close()
    psdb_client.close()
    for use in (films.count, psdb_client.status, results.to_list, inside.count, transaction.commit):
        with pytest.raises(psdb.Closed, match="the client is closed"):
            use()


@pytest.mark.skipif(not hasattr(_native, "planted_panic"), reason="only debug builds have it")
def test_a_panic_is_an_exception(films):
    with pytest.raises(psdb.Internal, match="panicked: on purpose") as raised:
        _native.planted_panic("on purpose").wait()
    assert raised.value.outcome == "unknown"
    with pytest.raises(psdb.Internal, match="panicked: in a task"):
        asyncio.run(aio.finish(_native.planted_panic("in a task")))
    assert films.count() == 3


def test_connecting_to_nothing_fails_quickly_and_names_each_address():
    with socket.socket() as refusing, socket.create_server(("127.0.0.1", 0)) as silent:
        refusing.bind(("127.0.0.1", 0))
        addresses = [f"127.0.0.1:{it.getsockname()[1]}" for it in (refusing, silent)]
        began = time.monotonic()
        with pytest.raises(ConnectionError) as raised:
            psdb.connect("psdb://" + ",".join(addresses))
    assert time.monotonic() - began < 5
    assert all(address in str(raised.value) for address in addresses)
