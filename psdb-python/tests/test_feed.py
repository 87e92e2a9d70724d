"""Proves that feeds, history, undo and copies work, and that no way to stop a wait loses events."""

import asyncio
import json
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta, timezone
from typing import Any

import psdb
import pytest
from conftest import until
from psdb import aio


@pytest.fixture
def films(films):
    films.enable_feed()
    return films


def take(feed, count):
    return [(event.kind, event.id) for event in (feed.next(30) for _ in range(count))]


def between_writes():
    """Returns a time that shares its millisecond with no write."""
    moment = datetime.now(UTC) + timedelta(milliseconds=10)
    until(lambda: datetime.now(UTC) > moment + timedelta(milliseconds=10))
    return moment


def test_an_omitted_limit_stays(films):
    assert films.feed_info()["retention"] == {"age": 86_400, "bytes": 1 << 30}
    films.enable_feed(age=timedelta(hours=1))
    films.enable_feed(bytes=1 << 20)
    films.delete("ran")
    info = films.feed_info()
    assert (info["retention"], info["changes"]) == ({"age": 3600, "bytes": 1 << 20}, 1)
    assert take(films.watch(since=info["since"]), 1) == [("delete", "ran")]
    films.disable_feed()
    assert films.feed_info() is None


def test_an_event_has_both_documents(films):
    feed, old = films.watch(), films.get("ran")
    new = films.update("ran", {"seen": True}, returning="new")
    event = next(feed)
    assert (event.kind, event.id, event.before, event.after) == ("update", "ran", old, new)
    assert abs(datetime.now(UTC) - event.time) < timedelta(minutes=1)
    assert json.loads(json.dumps(event.to_dict()))["after"] == new
    assert films.history("ran").to_list() == [event]
    films.clear()
    assert take(feed, 1) == [("clear", None)]


def test_the_token_never_cuts_a_transaction(films):
    with films.watch() as feed:
        films.insert_many([{"_id": id} for id in "abc"], atomic=True)
        first = next(feed)
        whole = next(it for it in films.watch(after=feed.token).batches() if it.events)
        rest = feed.next_batch(30)
    assert [first, *rest.events] == whole.events and len(whole.events) == 3
    assert feed.token == rest.token
    films.delete("a")
    assert take(films.watch(after=feed.token), 1) == [("delete", "a")]


def test_a_live_query_and_its_continuation(films):
    least = 1980
    feed = films.live(lambda f: f["year"] > least)
    assert (take(feed, 1), feed.token) == ([("snapshot", "ran")], None)
    assert take(feed, 1) == [("ready", None)]
    again = films.live("lambda f: f['year'] > y", parameters={"y": least}, after=feed.token)
    for year in (1970, 1986, 1992, 1979):
        films.update("alien", {"year": year})
    assert take(feed, 3) == take(again, 3) == [(it, "alien") for it in ("enter", "change", "leave")]


def test_a_filter_that_raises_ends_a_feed_or_warns_once(films):
    feed, plain = (it.watch(lambda f: 1 / f["n"] > 0) for it in (films.skip_errors(), films))
    films.insert_many([{"n": 0}, {"n": 0}, {"_id": "one", "n": 1}], atomic=True)
    # Here warnings are exceptions, which must not lose the event.
    with pytest.raises(psdb.SkippedWarning, match="ZeroDivisionError"):
        feed.next(30)
    assert (take(feed, 1), feed.skipped) == ([("insert", "one")], 2)
    with pytest.raises(psdb.LambdaRaised):
        take(plain, 2)
    with pytest.raises(psdb.Closed, match="an error has ended"):
        list(plain)


def test_an_old_version_need_not_fit_the_model(films):
    @dataclass
    class Rated:
        stars: int

    feed = films.with_model(Rated).watch()
    films.update("ran", {"stars": 5})
    event = next(feed)
    assert event.after == Rated(5)
    with pytest.raises(psdb.InvalidValue, match="stars"):
        _ = event.before


def test_the_token_advances_while_nothing_matches(films):
    feed = films.watch(lambda f: f["year"] > 3000)
    start = feed.token
    films.delete("ran")
    until(lambda: feed.next(0.05) is None and feed.token != start)


def test_timeouts_lose_nothing(films):
    feed, began = films.watch(), time.monotonic()
    assert feed.next(timedelta(milliseconds=60)) is None
    assert time.monotonic() - began >= 0.06

    seen = []
    with ThreadPoolExecutor(1) as thread:
        thread.submit(lambda: [films.update("ran", {"n": n}) for n in range(300)])
        while len(seen) < 300:
            seen.append(until(lambda: feed.next(0)))
    assert [event.after["n"] for event in seen] == list(range(300))
    assert films.history("ran").to_list() == seen


@pytest.mark.parametrize("closed", ["feed", "client"])
def test_threads_share_a_feed_until_another_closes_it(psdb_client, films, closed):
    feed, seen = films.watch(), []
    with ThreadPoolExecutor(3) as threads, feed:
        loops = [threads.submit(lambda: [seen.append(it.id) for it in feed]) for _ in range(3)]
        ids = films.insert_many({} for _ in range(500))
        until(lambda: len(seen) >= 500)
        (feed if closed == "feed" else psdb_client).close()
        for loop in loops:
            loop.result(timeout=10)
        with pytest.raises(psdb.Closed):
            feed.next()
    assert sorted(seen) == sorted(ids)


def test_asyncio_loses_nothing_when_reads_are_cancelled():
    async def main():
        async with await aio.memory() as db, asyncio.timeout(30):
            numbers = await db.create("numbers")
            await numbers.enable_feed()
            async with await numbers.watch() as feed:
                assert await feed.next(0.01) is None
                batches, seen, cancelled = feed.batches(), [], 0
                # The write ends at about the time at which its event arrives.
                for n in range(100):
                    reading = asyncio.create_task(anext(batches))
                    await numbers.update("n", {"n": n}, upsert=True)
                    cancelled += reading.cancel()
                    await asyncio.wait([reading])
                    seen += [] if reading.cancelled() else reading.result().events
                    if len(seen) == n:
                        seen.append(await anext(feed))
                assert cancelled and [event.after["n"] for event in seen] == list(range(100))
                assert [event async for event in numbers.history("n")] == seen

                with pytest.raises(TypeError, match="async for"):
                    list(feed)
                asyncio.get_running_loop().call_soon(feed.close)
                assert [event async for event in feed] == []

    asyncio.run(main())


def test_a_feed_continues_after_a_retryable_error():
    with psdb.cluster(masters=1, workers=1, shards=1) as cluster:
        orders = cluster.create("orders")
        orders.enable_feed()
        feed = orders.with_timeout(1).watch()
        cluster.kill("worker-1")
        with pytest.raises(psdb.Error) as raised:
            feed.next(30)
        assert raised.value.retryable
        cluster.restart("worker-1")
        orders.insert({"_id": "lamp"})
        assert take(feed, 1) == [("insert", "lamp")]


def test_undo_shows_first_and_overwrites_nothing(films):
    start = between_writes()
    films.delete_many(lambda f: f["year"] > 1970)
    films.update("ikiru", {"year": 0})
    films.insert({"_id": "up"})
    end = between_writes()
    films.insert({"_id": "ran", "year": 2000})

    assert films.plan_undo(since=start, id="up")["examples"] == {"up": "delete"}
    assert films.plan_undo(since=start, kind="update")["examples"] == {"ikiru": "replace"}
    plan = films.plan_undo(since=start, until=end)
    assert plan["examples"] == {"alien": "insert", "ikiru": "replace", "up": "delete"}
    assert list(plan["conflict_examples"]) == ["ran"] and films.get("alien") is None

    done = films.apply_undo(plan)
    assert [done[it] for it in ("inserted", "replaced", "deleted", "conflicts")] == [1, 1, 1, 1]
    assert films.find(select="year").to_list() == [1979, 1952, 2000]
    assert films.apply_undo(plan["plan"])["unchanged"] == 3


def test_a_copy_at_each_form_of_a_time(psdb_client, films):
    old, then = films.find().to_list(), between_writes()
    films.delete("ran")
    east = then.astimezone(timezone(timedelta(hours=9)))
    for name, moment in {"utc": then, "east": east, "text": east.isoformat()}.items():
        assert films.copy_at(moment, name) == 3
        assert psdb_client[name].find().to_list() == old
    between_writes()
    assert films.copy_at(timedelta(milliseconds=1), "delta") == films.copy_at("1ms ago", "ago") == 2

    films.clear()
    for use in (lambda: films.copy_at(then, "cleared"), lambda: films.plan_undo(since=then)):
        with pytest.raises(psdb.AcrossClear):
            use()


def test_a_copy_takes_the_constraints_along_if_asked(psdb_client, films):
    films.create_index("year", unique=True)
    for name, constraints in {"plain": False, "strict": True}.items():
        films.copy_at(films.feed_token(), name, constraints=constraints)
    psdb_client["plain"].insert({"year": 1979})
    with pytest.raises(psdb.UniqueViolation):
        psdb_client["strict"].insert({"year": 1979})


def test_only_the_time_of_an_event_includes_its_millisecond(
    psdb_client: psdb.Client, films: Any
) -> None:
    films.update("ran", {"year": 0})
    [event] = films.history("ran")
    assert type(event.time) is datetime and event.time.tzinfo == UTC
    assert films.plan_undo(since=event.time, until=event.time)["examples"] == {"ran": "replace"}
    films.copy_at(event.time, "own")
    assert psdb_client["own"].get("ran")["year"] == 0

    # A clock can show any of these, also the whole millisecond.
    whole = datetime.fromisoformat(event.to_dict()["time"])
    step = timedelta(microseconds=1)
    for reading in (whole, whole + step, event.time + 999 * step):
        with pytest.raises(psdb.InvalidArgument, match="token"):
            films.copy_at(reading, "unknown")
        assert films.plan_undo(since=event.time, until=reading)["conflicts"] == 1
        assert films.plan_undo(since=reading)["conflicts"] == (reading != whole)
        assert take(films.watch(since=reading), 1) == [("update", "ran")]


def test_a_token_is_exact(psdb_client: psdb.Client, films: Any) -> None:
    for n in range(10):
        good = films.insert({"year": n})
        token = films.feed_token()
        films.update(good, {"year": None})
        films.copy_at(token, f"copy-{n}")
        assert films.apply_undo(films.plan_undo(since=token))["examples"] == {good: "replace"}
        assert films.get(good)["year"] == psdb_client[f"copy-{n}"].get(good)["year"] == n


def test_a_feed_that_was_switched_off_leaves_no_silent_gap(films):
    feed = films.watch()
    films.disable_feed()
    for use in (lambda: feed.next(30), films.watch, lambda: films.history("ran")):
        with pytest.raises(psdb.FeedOff):
            use()
    films.enable_feed()
    for start in ({"after": feed.token}, {"since": timedelta(hours=1)}, {"since": timedelta.max}):
        with pytest.raises(psdb.FeedGap):
            films.watch(**start)


def test_wrong_arguments(psdb_client, films):
    other = psdb_client.create("other")
    other.enable_feed()
    for token in ("", "forged", films.watch().token[:-2], other.watch().token):
        with pytest.raises(psdb.InvalidFeedToken):
            films.watch(after=token)
        with pytest.raises(psdb.InvalidFeedToken):
            films.apply_undo(token)

    for mistake, said in [
        (lambda: films.watch(since="1s", snapshot=True), "only one of"),
        (lambda: films.watch(since=datetime.now()), "no time zone"),
        (lambda: films.watch(since=time.time()), "not float"),
        (lambda: films.watch(since=timedelta(minutes=-1)), "negative"),
        (lambda: films.watch(since="lately"), "lately"),
        (lambda: films.watch(parameters={"y": 1}), "no filter"),
        (lambda: films.watch().next(-1), "duration"),
        (lambda: films.within(psdb_client.transaction()).watch(), "transaction"),
        (lambda: films.enable_feed(age=0), "at least"),
        (films.plan_undo, "either"),
        (lambda: films.plan_undo("ran"), "change"),
        (lambda: films.plan_undo(since="1ms", kind="remove"), "remove"),
    ]:
        with pytest.raises(ValueError, match=said):
            mistake()
