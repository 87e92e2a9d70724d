"""Proves that a test can kill nodes, and that real servers work with TLS and users."""

import asyncio
import random

import psdb
import pydantic
import pytest
from conftest import until
from psdb import aio


def test_a_cluster_survives_one_node_and_says_when_it_has_lost_two(psdb_cluster):
    orders = psdb_cluster.create("orders")
    orders.insert({"_id": "first"})
    one, two, _ = (node["name"] for node in psdb_cluster.nodes() if node["role"] == "worker")

    psdb_cluster.kill(one)
    orders.insert({"_id": "second"})
    psdb_cluster.kill(two)
    with pytest.raises((psdb.Unavailable, psdb.DeadlineExceeded)):
        orders.with_timeout(0.3).get("first")

    psdb_cluster.restart(one)
    psdb_cluster.restart(two)
    assert orders.count() == 2
    with pytest.raises(psdb.NotFound):
        psdb_cluster.partition([one], ["no such node"])


def test_compact_returns_the_space_of_deleted_documents(tmp_path):
    with psdb.open(tmp_path / "data") as client:
        notes = client.create("notes")
        notes.insert_many({"n": n, "text": random.randbytes(500).hex()} for n in range(2000))
        notes.delete_many(lambda d: d["n"] % 10 > 0)
        [worker] = client.compact()
        assert 200_000 < worker["bytes_after"] < worker["bytes_before"] / 2
        assert (worker["note"], notes.count()) == (None, 200)
        [disk] = client.status()["disks"]
        assert 200_000 < disk["compressed_bytes"] < min(disk["page_bytes"], disk["bytes"])


def test_a_cluster_grows_and_a_database_follows(tmp_path):
    with psdb.cluster(masters=1, workers=1, shards=2, replicas=1) as cluster:
        users = cluster.create("users", shards=2)
        users.insert_many({"_id": f"u{n:03}", "n": n} for n in range(300))
        before = list(users.find())
        with pytest.raises(psdb.Error, match="shard"):
            users.reshard(3)
        cluster.grow_cluster(3)
        assert users.resharding_space(3) > users.resharding_space(2) == 0
        users.reshard(3)
        assert users.resharding() == users.abort_resharding() == {"state": "idle", "shards": 3}
        assert list(users.find()) == before

        assert cluster.status()["backup_age"] is None
        cluster.backup(tmp_path / "backup")
        assert 0 <= cluster.status()["backup_age"] < 60


def test_status_and_changes_of_the_cluster():
    with psdb.cluster(masters=1, workers=2, shards=1, replicas=1) as cluster:
        [shard] = until(lambda: [it for it in cluster.status()["shards"] if it["leader"]])
        cluster.drain_worker(shard["leader"])
        until(lambda: shard["leader"] not in cluster.status()["shards"][0]["replicas"])
        cluster.kill(shard["leader"])
        cluster.remove_worker(shard["leader"])
        assert len(cluster.status()["workers"]) == 1
        with pytest.raises(psdb.InvalidArgument, match="no users"):
            cluster.users.list()


def test_users_and_tokens(secured):
    with secured() as db:
        db.create("films").insert({"_id": "ran", "year": 1985})
        db.users.create("eve", "battery staple", "read:films")
        token = db.users.create_token("eve", "laptop")
        assert {"name": "eve", "rights": ["read:films"]}.items() <= db.users.list()[1].items()

        def as_eve(use):
            try:
                with secured(token=token) as eve:
                    return use(eve["films"])
            except psdb.Error as error:
                return type(error)

        until(lambda: as_eve(lambda films: films.count(lambda f: f["year"] > 1980)) == 1)
        assert as_eve(lambda films: films.insert({"_id": "up"})) is psdb.PermissionDenied
        db.users.grant("eve", "write:films")
        until(lambda: as_eve(lambda films: films.insert({"_id": "up"})) == "up")
        db.users.revoke_token("eve", "laptop")
        until(lambda: as_eve(lambda films: films.count()) is psdb.Unauthenticated)
        db.users.delete("eve")
    with pytest.raises(psdb.Unauthenticated):
        secured(user="admin", password="wrong")


def test_a_writer_opens_a_database_that_has_what_its_model_needs(secured):
    class Member(pydantic.BaseModel, populate_by_name=True):
        mail_address: str = pydantic.Field(alias="mailAddress")
        seat: int = 1
        room: int = 1

    def members(client, *unique):
        return client.create("members", model=Member, unique=unique, exist_ok=True)

    with secured() as db:
        members(db, "mail_address", "seat")
        db.users.create("ida", "battery staple", "write:members")
        with secured(user="ida", password="battery staple") as ida:
            members(ida, "mail_address", "seat").insert(Member(mail_address="a"))
            with pytest.raises(psdb.PermissionDenied):
                members(ida, "room")
            db["members"].drop_rule("store mail_address as mailAddress")
            with pytest.raises(psdb.PermissionDenied):
                members(ida, "mail_address")
        db.users.delete("ida")


def test_a_feed_ends_when_its_right_is_revoked(secured):
    with secured() as db:
        news = db.create("news")
        news.enable_feed()
        db.users.create("max", "battery staple", "read:news")
        with secured(user="max", password="battery staple") as max, max["news"].watch() as feed:
            news.insert({"_id": "first"})
            plan = max["news"].plan_undo(feed.next(30).change)
            for refused in (max["news"].disable_feed, lambda: max["news"].apply_undo(plan)):
                with pytest.raises(psdb.PermissionDenied):
                    refused()
            db.users.revoke("max", "read:news")
            with pytest.raises(psdb.PermissionDenied):
                feed.next(30)
        db.users.delete("max")


def test_asyncio_on_a_cluster(secured):
    async def main():
        async with await secured(aio) as db:
            numbers = await db.create("numbers")
            await asyncio.gather(*(numbers.insert({"n": n}) for n in range(100)))
            assert await numbers.find(sort="n", select="n").to_list() == list(range(100))

    asyncio.run(main())
