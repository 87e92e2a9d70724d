"""The rule for values that JSON does not have: what is stored, and what is refused."""

import dataclasses
import enum
import random
import subprocess
import sys
from collections import deque
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from pathlib import Path
from types import MappingProxyType
from uuid import UUID

import psdb
import pytest


class Color(enum.Enum):
    RED = "r"
    EPOCH = date(1970, 1, 1)


@dataclasses.dataclass
class Place:
    city: str
    since: date | None = None
    _id: str | None = None


@pytest.fixture
def things(psdb_client):
    return psdb_client.create("things")


def stored(things, value):
    return things.get(things.insert({"value": value}))["value"]


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        (datetime(2024, 2, 29, 12, 30, 15, 250_000, UTC), "2024-02-29T12:30:15.250000Z"),
        (datetime(2024, 3, 1, tzinfo=timezone(timedelta(hours=1))), "2024-02-29T23:00:00.000000Z"),
        (datetime(987, 2, 3), "0987-02-03T00:00:00.000000"),
        (date(2024, 2, 29), "2024-02-29"),
        (time(8, 5), "08:05:00.000000"),
        (UUID(int=0xAB), "00000000-0000-0000-0000-0000000000ab"),
        (Decimal("19.90"), 19.9),
        (Decimal("9007199254740993.0"), 9007199254740993),
        (Decimal("1e30"), 1e30),
        (Color.RED, "r"),
        (Color.EPOCH, "1970-01-01"),
        (Place("Oslo", date(1048, 1, 1)), {"city": "Oslo", "since": "1048-01-01"}),
        (Place("Oslo", _id="o"), {"city": "Oslo", "since": None, "_id": "o"}),
        ({10, 9, 2.5}, [2.5, 9, 10]),
        (frozenset({(2, date(2020, 1, 1)), (1, None)}), [[1, None], [2, "2020-01-01"]]),
        ({1, "a", None}, ["a", 1, None]),
        (MappingProxyType({"a": {Color.RED}}), {"a": ["r"]}),
    ],
)
def test_a_value_is_stored_by_the_rule(things, value, expected):
    assert repr(stored(things, value)) == repr(expected)


@pytest.mark.parametrize(
    ("value", "message"),
    [
        (b"x", r"type bytes .*base64"),
        (timedelta(1), r"datetime.timedelta .*total_seconds"),
        (Decimal(1) / 3, r"Decimal 0.3+ .*str\(value\)"),
        (Decimal("NaN"), "Decimal NaN"),
        (Decimal("1e999999"), "without loss"),
        (time(1, tzinfo=UTC), "has a time zone"),
        (datetime.max.replace(tzinfo=timezone(-timedelta(hours=1))), "years 1 to 9999"),
        (MappingProxyType({1: 2}), r"key of the type int .*str\(key\)"),
        (deque(), "collections.deque .*list"),
        (iter([]), "list_iterator .*list"),
        (Path("a"), "PosixPath .*str"),
        (Place, "type type "),
        (1j, "type complex "),
    ],
)
def test_a_value_without_a_stored_form_is_refused_with_advice(things, value, message):
    with pytest.raises(psdb.InvalidValue, match=message):
        things.insert({"value": value})


def test_times_sort_as_their_texts_and_are_read_by_python_and_psdb(things):
    rng = random.Random(1)
    times = [
        datetime(rng.choice([2, 999, 2024]), 1, 1, 0, 0, rng.randrange(2), micro, timezone(offset))
        for micro in (0, 1, 1000, 999_999)
        for offset in (timedelta(0), timedelta(hours=-9), timedelta(minutes=1))
    ]
    things.insert_many({"at": it} for it in times)

    texts = list(things.find(sort=lambda d: d["at"], select=lambda d: d["at"]))
    assert list(map(datetime.fromisoformat, texts)) == sorted(times)
    computed = things.find(select=lambda d: {"at": datetime.fromisoformat(d["at"])})
    assert sorted(it["at"] for it in computed) == texts


def test_expiry_reads_stored_times(things):
    things.set_expiry("ends")
    # A reader that ignored the zone would reverse these.
    east, west = timezone(timedelta(hours=9)), timezone(timedelta(hours=-9))
    things.insert({"_id": "past", "ends": datetime.now(east) - timedelta(hours=1)})
    things.insert({"_id": "future", "ends": datetime.now(west) + timedelta(hours=1)})
    assert [it["_id"] for it in things.find()] == ["future"]


def test_an_expiry_tells_seconds_from_milliseconds(things: psdb.Database) -> None:
    now = datetime.now(UTC).timestamp()
    things.insert_many([{"_id": "past", "ends": now - 60}, {"_id": "future", "ends": now + 600}])
    things.set_expiry("ends")
    things.insert({"_id": "past too", "ends": (now - 60) * 1000})
    assert [it["_id"] for it in things.find()] == ["future"]
    assert things.constraints()["expiry"]["unit"] == "auto"

    things.set_expiry("ends", unit="seconds")
    with pytest.raises(psdb.RuleViolated, match="the expiry counts seconds"):
        things.insert({"ends": now * 1000})


def test_an_expiry_refuses_a_time_without_a_zone(things: psdb.Database) -> None:
    naive = datetime(2999, 1, 1)
    id = things.insert({"ends": naive, "offer": {"ends": naive.replace(tzinfo=UTC)}})
    with pytest.raises(psdb.Error, match=f"1 document breaks it: '{id}'"):
        things.set_expiry("ends")

    things.set_expiry("offer.ends")
    writes = [things.insert, lambda it: things.update(id, it), lambda it: things.insert_many([it])]
    for write in writes:
        with pytest.raises(psdb.Error, match="has a date or a time without a zone"):
            write({"offer": {"ends": naive}})
    assert [it["offer"] for it in things.find()] == [{"ends": "2999-01-01T00:00:00.000000Z"}]


def test_scalars_of_numpy_and_pandas(things):
    pandas = pytest.importorskip("pandas")
    import numpy

    scalars = [
        numpy.int64(3),
        numpy.float32(0.5),
        numpy.bool_(True),
        pandas.Timestamp("2024-01-02"),
    ]
    assert repr(stored(things, scalars)) == "[3, 0.5, True, '2024-01-02T00:00:00.000000']"
    three = numpy.int64(3)
    assert things.count(lambda d: d["value"][0] == three) == 1

    nanosecond = pandas.Timestamp(1)
    for value in (numpy.datetime64(1, "ns"), numpy.zeros(2, "M8[ns]"), pandas.NaT, nanosecond):
        with pytest.raises(psdb.InvalidValue, match="cannot be stored"):
            things.insert({"value": value})


def test_importing_psdb_does_not_import_what_only_some_values_need():
    code = "import psdb, sys; print({'decimal', 'pydantic'} & {*sys.modules})"
    assert subprocess.check_output([sys.executable, "-c", code], text=True) == "set()\n"
