"""Proves that `psdb.aio` has the same methods, and leaves its event loop free."""

import asyncio

import psdb
import pytest
from psdb import aggregates, aio


def test_the_same_methods():
    async def main():
        async with await aio.memory() as db:
            numbers = await db.create("numbers", index=["n"])
            await asyncio.gather(*(numbers.insert({"n": n}) for n in range(600)))
            least = 100
            found = [it["n"] async for it in numbers.find(lambda d: d["n"] >= least, sort="n")]
            assert found == list(range(100, 600))
            assert len(await numbers.find().to_list()) == await numbers.count() == 600
            total = numbers.pipeline().group(total=aggregates.sum("n"))
            assert [it async for it in total] == await total.to_list() == [{"total": 179_700}]
            with pytest.raises(psdb.NotFound):
                await numbers.delete("nothing")
        with pytest.raises(psdb.Closed):
            await numbers.count()

    asyncio.run(main())


def test_transactions():
    async def count_up(tx):
        counter = await tx["counters"].get("c")
        await tx["counters"].update("c", {"n": counter["n"] + 1})

    async def main():
        async with await aio.memory() as db:
            counters = await db.create("counters")
            async with db.transaction() as tx:
                await counters.within(tx).insert({"_id": "c", "n": 0})
            with pytest.raises(ZeroDivisionError):
                async with db.transaction() as tx:
                    await count_up(tx)
                    raise ZeroDivisionError
            await asyncio.gather(*(db.run_transaction(count_up) for _ in range(50)))
            assert (await counters.get("c"))["n"] == 50

    asyncio.run(main())


def test_a_waiting_call_leaves_the_loop_free_and_can_be_cancelled():
    async def main():
        async with await aio.memory() as db, asyncio.timeout(30):
            async with db.lock("busy"):
                waiting = asyncio.create_task(db.lock("busy", wait=600, ttl=600).acquire())
                while (await db.locks())[0]["waiting"] == 0:
                    pass
                waiting.cancel()
                with pytest.raises(asyncio.CancelledError):
                    await waiting
                while (await db.locks())[0]["waiting"] == 1:
                    pass
            await db.lock("busy", wait=600).acquire()

    asyncio.run(main())


@pytest.mark.parametrize("turns", range(6))
def test_a_task_that_is_cancelled_around_its_grant_leaves_no_lock(tmp_path, turns):
    async def use(db):
        async with db.lock("busy", wait=600, ttl=600):
            pass

    async def main():
        async with await aio.open(tmp_path) as db, asyncio.timeout(30):
            # The loop stands still while the blocking client hands the lock over.
            with psdb.open(tmp_path) as blocking:
                with blocking.lock("busy"):
                    task = asyncio.create_task(use(db))
                    while (await db.locks())[0]["waiting"] == 0:
                        pass
                while blocking.locks()[0]["waiting"] == 1:
                    pass
            for _ in range(turns):
                await asyncio.sleep(0)
            task.cancel()
            await asyncio.wait([task])
            await db.lock("busy", wait=600).acquire()

    asyncio.run(main())


def test_results_have_no_gap_after_a_cancelled_read():
    async def main():
        async with await aio.memory() as db:
            numbers = await db.create("numbers")
            await numbers.insert_many({"n": n} for n in range(1000))
            results = numbers.find()
            await anext(results)
            reading = asyncio.create_task(results.to_list())
            asyncio.get_running_loop().call_soon(reading.cancel)
            await asyncio.wait([reading])
            with pytest.raises(psdb.Closed, match="run the query again"):
                await results.to_list()

    asyncio.run(main())


def test_a_client_serves_one_loop_after_the_other():
    db = asyncio.run(aio.memory())
    for n in range(50):
        assert not asyncio.run(db.exists(f"d{n}"))
    asyncio.run(db.close())


def test_the_wrong_form_says_the_right_one(psdb_client):
    async def main():
        async with await aio.memory() as db:
            with pytest.raises(TypeError, match="async for"):
                list(db["films"].find())
            with pytest.raises(TypeError, match="async with"), db.transaction():
                pass
        with pytest.raises(TypeError, match="psdb.aio"):
            async with psdb_client.transaction():
                pass

    async def function(tx):
        pass

    asyncio.run(main())
    with pytest.raises(TypeError, match="psdb.aio"):
        psdb_client.run_transaction(function)
