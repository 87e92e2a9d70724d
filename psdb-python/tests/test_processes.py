"""Proves what needs real processes: signals, threads, `fork`, and a directory that is shared."""

import contextlib
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import psdb
import pytest
from conftest import PROGRAMS, until

WITHOUT_CTYPES = "sys.modules['ctypes'] = None"


def test_other_threads_run_while_one_waits(psdb_client):
    with ThreadPoolExecutor(1) as thread:
        with psdb_client.lock("busy") as held:
            waiting = thread.submit(psdb_client.lock("busy", wait=600).acquire)
            until(lambda: psdb_client.locks()[0]["waiting"] == 1)
        assert waiting.result(timeout=30) > held.token


def test_ctrl_c_interrupts_a_call(start, tmp_path):
    with psdb.open(tmp_path / "data") as db, db.lock("busy"):
        program = start("""
import signal, psdb
signal.signal(signal.SIGINT, signal.default_int_handler)
db = psdb.open("data")
try:
    db.lock("busy", wait=600).acquire()
except KeyboardInterrupt:
    print("interrupted", len(db.locks()))
""")
        until(lambda: db.locks()[0]["waiting"] == 1)
        program.send_signal(signal.SIGINT)
        assert program.communicate(timeout=30) == ("interrupted 1\n", "")


def test_a_feed_continues_after_ctrl_c_and_stays_with_the_parent_of_a_fork(run):
    printed = run("""
import os, signal, warnings, psdb
warnings.simplefilter("ignore", DeprecationWarning)
films = psdb.open("data").create("films")
films.enable_feed()
feed = films.watch()
signal.signal(signal.SIGALRM, signal.default_int_handler)
try:
    signal.setitimer(signal.ITIMER_REAL, 0.05)
    next(feed)
except KeyboardInterrupt:
    print("interrupted")
if os.fork() == 0:
    try:
        with feed:
            list(feed)
    except psdb.Closed as error:
        films.insert({"_id": "ran", "error": str(error)})
else:
    assert os.wait()[1] == 0
    print(feed.next(30).after["error"])
""")
    assert printed.startswith("interrupted\nthis feed belongs to the process before fork")


def test_the_interpreter_ends_while_everything_is_in_use(run, tmp_path):
    run("""
import threading, psdb
db = psdb.open("data")
numbers = db.create("numbers")
numbers.insert_many({"n": n} for n in range(1000))
numbers.enable_feed()
threading.Thread(target=list, args=[numbers.watch()], daemon=True).start()
results, transaction = numbers.find(), db.transaction()
transaction["numbers"].insert({})
other = psdb.memory()
other.lock("busy").acquire()
threading.Thread(target=other.lock("busy", wait=600).acquire, daemon=True).start()
""")
    with psdb.open(tmp_path / "data") as db:
        assert db["numbers"].count() == 1000


@pytest.mark.parametrize("is_owner", [True, False])
def test_a_program_writes_until_its_end_and_then_closes(
    run, tmp_path: Path, is_owner: bool
) -> None:
    with contextlib.nullcontext() if is_owner else psdb.open(tmp_path / "data"):
        run("""
import atexit, logging, logging.handlers
atexit.register(lambda: logs.insert({"_id": "early handler"}))
import psdb
logs = psdb.open("data").create("logs")
atexit.register(lambda: logs.insert({"_id": "late handler"}))

class Store(logging.Handler):
    def emit(self, record):
        logs.insert({"_id": record.getMessage()})

class Last:
    def __del__(self):
        logs.insert({"_id": "destructor"})

last = Last()
logging.getLogger().addHandler(logging.handlers.MemoryHandler(100, target=Store()))
logging.warning("buffered record")
""")
    # Only closing removes the socket.
    assert not (tmp_path / "data/socket").exists()
    with psdb.open(tmp_path / "data") as db:
        stored = set(db["logs"].find(select="_id"))
    assert stored == {"early handler", "late handler", "buffered record", "destructor"}


def test_a_program_works_when_python_ends_in_an_exit_handler_of_c(run, tmp_path: Path) -> None:
    """As in uWSGI. The thread has lost its thread-local values by then."""
    run("""
import atexit, ctypes, os, warnings, psdb
warnings.simplefilter("ignore", DeprecationWarning)
db = psdb.open("data")
logs = db.create("logs", unique=["name"])
logs.enable_feed()

def work(name):
    with logs.watch() as feed, db.lock("work"):
        made = logs.insert({"name": name, "n": 0})
        assert next(feed).id == made
    db.run_transaction(lambda tx: tx["logs"].update(made, lambda d: {"n": d["n"] + 1}))
    with db.transaction() as tx:
        tx["logs"].update(made, {"n": tx["logs"].get(made)["n"] + 1})
    assert logs.find("lambda d: re.match('[a-z]+$', d['name'])").to_list()
    assert logs.pipeline().sort("name").to_list()
    logs.export(name + ".csv")
    assert db.create(name).import_file(name + ".csv")["inserted"]
    if (child := os.fork()) == 0:
        os._exit(0)
    assert os.waitpid(child, 0)[1] == 0

work("early")
atexit.register(work, "late")
c = ctypes.PyDLL(None)
c["__cxa_atexit"](ctypes.pythonapi.Py_Finalize, None, None)
c.exit(0)
""")
    assert not (tmp_path / "data/socket").exists()
    with psdb.open(tmp_path / "data") as db:
        assert {it["name"]: it["n"] for it in db["logs"].find()} == {"early": 2, "late": 2}


def test_the_first_call_of_a_child_may_be_in_an_exit_handler_of_c(run, tmp_path: Path) -> None:
    """As in a worker of uWSGI that has served no request."""
    run("""
import atexit, ctypes, os, warnings, psdb
warnings.simplefilter("ignore", DeprecationWarning)
logs = psdb.open("data").create("logs")
if (child := os.fork()) == 0:
    atexit.register(lambda: logs.insert({"name": "late"}))
    c = ctypes.PyDLL(None)
    c["__cxa_atexit"](ctypes.pythonapi.Py_Finalize, None, None)
    c.exit(0)
assert os.waitpid(child, 0)[1] == 0
""")
    with psdb.open(tmp_path / "data") as db:
        assert [it["name"] for it in db["logs"].find()] == ["late"]


def test_the_directory_is_closed_while_daemon_threads_use_it(run, tmp_path: Path) -> None:
    run("""
import threading, psdb
numbers = psdb.open("data").create("numbers")
busy = threading.Barrier(5)

def work(request):
    request()
    busy.wait()
    while True:
        request()

for request in [lambda: numbers.insert({}), lambda: numbers.find().to_list()] * 2:
    threading.Thread(target=work, args=[request], daemon=True).start()
busy.wait()
""")
    assert not (tmp_path / "data/socket").exists()


@pytest.mark.parametrize("end", ["pass", "old.close()", "del old, old_films"])
def test_a_cell_that_removes_its_directory_can_run_twice(run, tmp_path: Path, end: str) -> None:
    run(f"""
import contextlib, shutil, psdb
old = psdb.open("data")
old_films = old.create("films")
old_films.insert_many({{"text": "x" * 100}} for _ in range(300))
shutil.rmtree("data")
films = psdb.open("data").create("films")
films.insert_many({{"text": "x" * 100}} for _ in range(200))
with contextlib.suppress(psdb.Error):
    {end}
""")
    with psdb.open(tmp_path / "data") as db:
        assert db["films"].count() == 200


def test_neither_parent_nor_child_writes_when_the_directory_is_replaced(run) -> None:
    printed = run("""
import os, shutil, warnings, psdb
warnings.simplefilter("ignore", DeprecationWarning)
old = psdb.open("data").create("films")
shutil.rmtree("data")
new = psdb.open("data").create("films")
if is_parent := os.fork():
    os.wait()
try:
    old.insert({})
except psdb.Error as error:
    print("removed or replaced" in str(error), new.count())
""")
    assert printed == "True 0\nTrue 0\n"


@pytest.mark.parametrize("first", ["", WITHOUT_CTYPES])
def test_threads_fork_at_the_same_time(run, first: str) -> None:
    printed = run(f"""
import faulthandler, os, sys, threading, warnings
from concurrent.futures import ThreadPoolExecutor
warnings.simplefilter("ignore", DeprecationWarning)
faulthandler.dump_traceback_later(60, exit=True)
# It runs after the handlers that are registered later, and lets the other threads run.
os.register_at_fork(before=lambda: os.stat("."))
{first}
import psdb
films = psdb.open("data").create("films")
together = threading.Barrier(4)

def fork(_):
    together.wait()
    if (child := os.fork()) == 0:
        try:
            films.insert({{}})
        finally:
            os._exit(0)
    os.waitpid(child, 0)

with ThreadPoolExecutor(4) as pool:
    list(pool.map(fork, range(40)))
print(films.count())
""")
    assert printed == "40\n"


def test_children_of_fork_use_the_handles_of_their_parent(run):
    printed = run("""
import multiprocessing, warnings, psdb
warnings.simplefilter("ignore", DeprecationWarning)
db = psdb.open("data")
counters = db.create("counters")

def count_up(_):
    counters.update("c", lambda c: {"n": c.get("n", 0) + 1}, upsert=True)
    return counters.insert({}), db.is_owner

with multiprocessing.get_context("fork").Pool(4) as pool:
    ids, owners = zip(*pool.map(count_up, range(100)))
print(counters.get("c")["n"], len(set(ids)), any(owners))
""")
    assert printed == "100 100 False\n"


def test_what_a_child_cannot_use_says_what_to_do(run):
    printed = run("""
import os, warnings, psdb
warnings.simplefilter("ignore", DeprecationWarning)
memory, transaction = psdb.memory(), psdb.open("data").transaction()
if os.fork() == 0:
    for use in (memory.databases, transaction.commit):
        try:
            use()
        except psdb.Closed as error:
            print(error)
    print(psdb.memory().databases())
else:
    assert os.wait()[1] == 0
    print(memory.databases(), transaction.commit())
""")
    memory, transaction, *rest = printed.splitlines()
    assert "share a directory with psdb.open" in memory and "make a new one" in transaction
    assert rest == ["[]", "[] None"]


def test_a_child_that_ends_leaves_the_lock_to_its_parent(run):
    printed = run("""
import os, sys, warnings, psdb
warnings.simplefilter("ignore", DeprecationWarning)
db = psdb.open("data")
with db.lock("report"):
    if os.fork() == 0:
        sys.exit()
    os.wait()
    print(len(db.locks()))
""")
    assert printed == "1\n"


def test_no_request_imports_a_module_of_the_package(run):
    # A child that is forked during an import would wait for it forever.
    printed = run("""
import dataclasses, sys, psdb
before = set(sys.modules)
Film = dataclasses.make_dataclass("Film", [("year", int)])
films = psdb.memory().create("films", model=Film)
films.insert(Film(1979))
films.find(lambda f: f.year > 1970)._repr_html_()
print([name for name in set(sys.modules) - before if name.startswith("psdb")])
""")
    assert printed == "[]\n"


@pytest.mark.parametrize(
    ("first", "fork"),
    [
        ("", "os.fork"),
        (WITHOUT_CTYPES, "os.fork"),
        # As uWSGI does it: without the handlers of Python.
        ("import ctypes", "ctypes.PyDLL(None).fork"),
    ],
)
def test_a_child_keeps_no_lock_of_its_killed_parent(
    start, tmp_path: Path, first: str, fork: str
) -> None:
    program = start(f"""
import os, signal, sys, warnings
warnings.simplefilter("ignore", DeprecationWarning)
{first}
import psdb
db = psdb.open("data")
films = db.create("films")
films.insert({{}})
if {fork}() != 0:
    os.kill(os.getpid(), signal.SIGKILL)
print("forked")
sys.stdin.readline()
print(films.count(), db.is_owner)
""")
    assert program.wait(timeout=60) == -signal.SIGKILL
    assert program.stdout.readline() == "forked\n"

    # The child has made no request yet.
    with psdb.open(tmp_path / "data") as db:
        db["films"].insert({})
    assert program.communicate("\n", timeout=60) == ("2 True\n", "")


COUNTER = """
import psdb
db = psdb.open("data")
counters = db.create("counters", exist_ok=True)
while True:
    input()
    counter = counters.update("c", lambda c: {"n": c.get("n", 0) + 1}, upsert=True, returning="new")
    print(counter["n"], db.is_owner)
"""


def test_processes_count_up_while_the_owner_is_killed(start):
    programs = [start(COUNTER) for _ in range(3)]
    counts, kills, owner = [], 0, None
    while kills < 5:
        # The owner dies while the requests of the others are under way.
        asked = [program for program in programs if program is not owner]
        for program in asked:
            print(file=program.stdin, flush=True)
        if owner:
            owner.kill()
            programs, kills, owner = [*asked, start(COUNTER)], kills + 1, None
        for program in asked:
            count, is_owner = program.stdout.readline().split()
            counts.append(int(count))
            owner = program if is_owner == "True" else owner
    assert sorted(counts) == list(range(1, len(counts) + 1))


def test_the_shell_joins_an_application(tmp_path):
    with psdb.open(tmp_path / "data") as db:
        db.create("films").insert({"title": "Alien"})
        shell = [PROGRAMS / "psdb", "--data-dir", tmp_path / "data"]
        subprocess.run([*shell, "backup", tmp_path / "backups"], check=True, capture_output=True)
        assert db.is_owner
    assert psdb.verify_backup(tmp_path / "backups")["databases"] == {"films": 1}


def test_a_file_is_no_directory(tmp_path):
    (tmp_path / "file").touch()
    with pytest.raises(psdb.Error, match="file"):
        psdb.open(tmp_path / "file")
