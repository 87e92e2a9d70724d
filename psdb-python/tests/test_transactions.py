"""Proves that transactions, snapshots and locks end as their blocks and functions do."""

from concurrent.futures import ThreadPoolExecutor

import psdb
import pytest


def test_a_block_commits_at_its_end(psdb_client, films):
    with psdb_client.transaction() as tx:
        tx["films"].delete("ran")
        films.within(tx).insert({"_id": "up"})
        assert films.within(tx).get("ran") is None and films.get("up") is None
    assert films.get("ran") is None and films.get("up")
    with pytest.raises(psdb.FailedPrecondition, match="committed"):
        tx["films"].count()


@pytest.mark.parametrize("exception", [ZeroDivisionError, KeyboardInterrupt])
def test_an_exception_aborts_and_is_raised_as_it_is(psdb_client, films, exception):
    def fail(tx):
        tx["films"].delete("ran")
        raise exception("mine")

    with pytest.raises(exception, match="mine"), psdb_client.transaction() as tx:
        fail(tx)
    with pytest.raises(exception, match="mine"):
        psdb_client.run_transaction(fail)
    assert films.count() == 3


def test_abort_ends_a_block_without_a_change(psdb_client, films):
    with psdb_client.transaction() as tx:
        tx["films"].delete("ran")
        tx.abort()
    assert films.count() == 3


def test_a_block_raises_its_conflict(psdb_client, films):
    with pytest.raises(psdb.TransactionConflict) as raised, psdb_client.transaction() as tx:
        tx["films"].update("ran", {"year": tx["films"].get("ran")["year"] + 1})
        films.update("ran", {"year": 2000})
    assert raised.value.outcome == "not_applied"
    with tx.again() as second:
        second["films"].update("ran", lambda f: {"year": f["year"] + 1})
    assert films.get("ran")["year"] == 2001


def test_a_function_runs_again_until_each_thread_has_counted(psdb_client, films):
    def count_up(tx):
        year = tx["films"].get("ran")["year"] + 1
        tx["films"].update("ran", {"year": year})
        return year

    with ThreadPoolExecutor(8) as threads:
        years = threads.map(lambda _: psdb_client.run_transaction(count_up), range(200))
        assert sorted(years) == list(range(1986, 2186))


def test_a_named_transaction_is_committed_once(psdb_client, films):
    insert = lambda tx: tx["films"].insert({})
    psdb_client.with_key("order").run_transaction(insert)
    with pytest.raises(psdb.AlreadyExists):
        psdb_client.with_key("order", retry=True).run_transaction(insert)
    assert psdb_client.was_committed("order") and not psdb_client.was_committed("other")
    assert films.count() == 4


def test_a_transaction_of_another_client_is_refused(films):
    with psdb.memory() as other, pytest.raises(ValueError, match="another client"):
        films.within(other.transaction())


def test_a_snapshot_does_not_change(psdb_client, films):
    with psdb_client.snapshot("films") as snapshot:
        films.delete("ran")
        assert (films.within(snapshot).count(), films.count()) == (3, 2)
    with pytest.raises(psdb.Closed):
        snapshot["films"]


def test_locks(psdb_client):
    with psdb_client.lock("report", holder="me") as lock:
        with pytest.raises(psdb.LockHeld, match="'me'"):
            psdb_client.lock("report").acquire()
        assert lock.renew() == lock.token == psdb_client.locks()[0]["token"]
    assert psdb_client.lock("report").acquire() > lock.token


def test_a_lost_lease_does_not_hide_the_exception_of_its_block(psdb_client):
    with pytest.raises(KeyError, match="Releasing the lock failed"), psdb_client.lock("a") as lock:
        lock.release()
        raise KeyError("mine")
    with pytest.raises(psdb.FailedPrecondition), psdb_client.lock("a") as lock:
        lock.release()
