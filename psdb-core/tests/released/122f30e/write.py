#!/usr/bin/env python3
"""Writes the archives of this folder with the programs of release 0.1.3.

    unshare -rn sh -c 'ip link set lo up && ./write.py PROGRAMS SCRATCH'

The clusters have fixed ports, so it runs in a network namespace. All expected values are answers
of those programs. `tests/cluster/released.rs` describes the archives.
"""

import json
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

PROGRAMS, SCRATCH = (Path(argument).resolve() for argument in sys.argv[1:3])
HERE = Path(__file__).resolve().parent
NODES = {"m1": 61, "m2": 62, "m3": 63, "w1": 81, "w2": 82, "w3": 83}
TARGET = "psdb://127.0.0.2:36061"
TRANSFERS = 12

ARTICLES = {
    "miete": ("Der Vertrag über die Miete endet im März.", [1, 0, 0]),
    "handel": ("Zwei Städte schließen Verträge über den Handel, und die Verträge gelten lange.", [1, 1, 0]),
    "brot": ("Der Bäcker heizt den Ofen und backt Brot.", [0, 1, 0]),
    "ofen": ("Alte Öfen brauchen viel Holz.", [0, 1, 0.5]),
    "fluss": ("Im Frühling steigt der Fluss über die Straße.", [0, -0.25, 1]),
    "berg": ("Auf dem Berg liegt Schnee, im Tal blühen Bäume.", [-1, 1, 1]),
}
RANKINGS = [
    "search.bm25(d['text'], 'Verträge', 'german')",
    "search.bm25(d['text'], 'ofen', 'german')",
    "search.cosine(d['v'], [0, 0.5, 1])",
    "search.cosine(d['v'], [-1, 1, 1], candidates=3)",
]
running = []


class Shell:
    """A shell that stays open. On a directory it is the database, so nothing closes between commands."""

    def __init__(self, *options):
        command = [PROGRAMS / "psdb", *options, "--yes", "--quiet", "--keep-going", "-o", "json"]
        self.options = options
        self.process = subprocess.Popen(command, stdin=-1, stdout=-1, text=True, cwd=SCRATCH)
        running.append(self.process)

    def send(self, line):
        print(line, file=self.process.stdin, flush=True)

    def __call__(self, line, ok=True):
        self.send(line)
        answer = json.loads(self.process.stdout.readline())
        assert answer["ok"] == ok, (line, answer)
        return answer

    def script(self, lines):
        for line in lines.strip().splitlines():
            self(line.strip())

    def close(self):
        self.process.communicate()


def once(*words):
    return subprocess.check_output([PROGRAMS / "psdb", *words], text=True, cwd=SCRATCH)


def kill_all():
    for sent in (signal.SIGSTOP, signal.SIGKILL):
        for process in running:
            process.send_signal(sent)
    while running:
        running.pop().wait()


def start_cluster(directory, host="127.0.0.1", replicas=3, nodes=NODES):
    masters = {name: f"{host}:361{NODES[name]}" for name in ("m1", "m2", "m3")}
    processes = {}
    for name in nodes:
        role = ["worker", "--masters", ",".join(masters.values())]
        if name in masters:
            peers = ",".join(f"{master}={at}" for master, at in masters.items())
            role = ["master", "--peers", peers, "--shards", "4", "--replicas", str(replicas)]
        command = [PROGRAMS / "psdb-server", *role, "--node-id", name, "--data-dir", f"{directory}/{name}"]
        command += ["--listen", f"{host}:360{NODES[name]}", "--peer-listen", f"{host}:361{NODES[name]}"]
        with open(SCRATCH / "nodes.log", "a") as log:
            processes[name] = subprocess.Popen(command, cwd=SCRATCH, stdout=log, stderr=log)
    running.extend(processes.values())
    once("--masters", f"{host}:36061", "status", "--wait", "1m")
    return processes


def load(shell, documents):
    (SCRATCH / "import.ndjson").write_text("".join(json.dumps(it) + "\n" for it in documents))
    shell("import import.ndjson")


def fill(shell):
    """Writes with many kinds of commands, and returns the first token of `accounts`."""
    # A resharding causes checkpoints, so it comes first, and the rest is only in the log.
    articles = [{"_id": name, "text": text, "v": v} for name, (text, v) in ARTICLES.items()]
    shell.script("create articles shards=1\nuse articles\nindex create v vector=3")
    load(shell, articles[:3])
    shell.script("reshard shards=3\nindex create text text=german")
    load(shell, articles[3:])
    shell.script("""
        index create v signs=3
        update brot {"text": "Der Bäcker heizt den Ofen früh und backt dunkles Brot."}
        create accounts shards=2
        use accounts
        index create email unique
        rule set solvent lambda d: d['credit'] >= 0
        expiry set until
        feed on age=36500d
    """)
    token = shell("feed token")["token"]
    shell.script("""
        insert {"_id": "ada", "email": "ada@example.org", "credit": 50}
        insert {"_id": "bob", "email": "bob@example.org", "credit": 0, "until": "2199-01-01T00:00:00Z"}
        insert {"_id": "eve", "email": "eve@example.org", "credit": 7}
        begin
        update ada {"credit": 30}
        update bob {"credit": 20}
        commit
        delete_doc eve
    """)
    shell('insert {"email": "ada@example.org", "credit": 1}', ok=False)
    shell('insert {"email": "owes@example.org", "credit": -1}', ok=False)

    shell.script('create odd ["n", "tags"] shards=3\nuse odd')
    load(shell, ({"_id": f"row{n}", "n": n, "group": n % 7, "tags": [f"t{n % 5}", n % 3]} for n in range(150)))
    values = [None, True, -(2**63), 2**63 - 1, 1.0, -0.0, 1e300, "", "北京 🙂\0", [], {}, [[1], {"a": {"b": 2}}]]
    values += [[n / 4 for n in range(40)], "long " * 8_000]
    load(shell, ({"_id": f"value{at}", "value": value} for at, value in enumerate(values)))
    shell.script("""
        index create group,n
        index create 'lambda d: d["n"] * 2' name=double
        index create value name=dropped
        index drop dropped
        insert {"n": -1}
        insert_all [{"_id": "one", "n": -2}, {"_id": "two", "n": -3}, {"_id": "three", "n": -4}]
        update row1 {"note": "set"} if_version=1
        update row2 lambda d: {"n": d["n"] + 1000}
        update row3 {"note": "without tags"} unset=tags
        update upserted {"n": -5} upsert=true
        replace row4 {"replaced": true}
        delete_doc row5
        update_many 'lambda d: d["group"] == 6' {"last": true}
        update_many 'lambda d: d["group"] == 0' lambda d: {"half": d["n"] / 2}
        delete_many lambda d: d["n"] > 140 and d["n"] < 145
        find_and_update 'lambda d: d["n"] == 10' {"found": true}
        find_and_delete lambda d: d["n"] == 11
    """)
    shell('update row1 {"note": "stale"} if_version=1', ok=False)

    shell.script('create guarded ["mag"]\nuse guarded')
    load(shell, ({"_id": f"q{n}", "mag": n / 10, "place": f"Place {n}"} for n in range(20)))
    shell.script("""
        configure deny_full_scan=true
        create emptied
        use emptied
        insert {"gone": true}
        clear
        create dropped
        use dropped
        insert {"gone": true}
        delete dropped
        create members shards=2
        use members
        feed on age=36500d
        insert {"_id": "kim", "nick": "k", "active": true}
        insert {"_id": "lee", "nick": "k", "active": false}
        index create nick unique where lambda d: d["active"]
        index create badge unique
        upsert_by badge {"badge": 7, "nick": "m"}
        expiry set ends unit=seconds
        insert {"_id": "expired", "ends": 1500000000}
        rule set dropped lambda d: True
        rule drop dropped
    """)
    while shell("constraints")["expiry"]["backlog"]:
        pass
    before = shell("feed token")["token"]
    shell.script(f"""
        delete_doc lee
        undo since {before} document lee --yes
        copy into copied at {before}
        feed off
    """)
    return token


def export(options, database, expected):
    lines = sorted(once(*options, "-q", "-d", database, "export", "-").split("\n")[:-1])
    (expected / f"{database}.ndjson").write_text("".join(line + "\n" for line in lines))


def describe(shell, token, name):
    expected = SCRATCH / name
    expected.mkdir()

    def note(file, value):
        (expected / file).write_text(json.dumps(value) + "\n")

    listed = shell("list")
    note("databases.json", listed)
    for database in listed["databases"]:
        export(shell.options, database["name"], expected)
        shell(f"use {database['name']}")
        note(f"{database['name']}.indexes.json", shell("index list"))
        note(f"{database['name']}.constraints.json", shell("constraints"))

    events = once(*shell.options, "-q", "-d", "accounts", "watch", "after", token, "limit", "6")
    if json.loads(events.splitlines()[0])["kind"] != "progress":
        events = json.dumps({"kind": "progress", "token": token}) + "\n" + events
    (expected / "accounts.events.json").write_text(events)

    rankings = {}
    for key in RANKINGS:
        query = ["query", "lambda d: True", "sort", f"lambda d: {key}", "desc", "limit", "2"]
        found = once(*shell.options, "-q", "-d", "articles", *query).splitlines()
        rankings[key] = [json.loads(line)["_id"] for line in found]
    note("articles.search.json", rankings)


def pack(archive, *names):
    tar = ["tar", "--create", "--sort=name", "--owner=0", "--group=0", "--exclude=socket", *names]
    packed = subprocess.check_output(["xz", "-9"], input=subprocess.check_output(tar, cwd=SCRATCH))
    (HERE / archive).write_bytes(packed)


def copy(source, target):
    shutil.copytree(SCRATCH / source, SCRATCH / target, ignore=shutil.ignore_patterns("socket"))


def write_embedded():
    shell = Shell("--data-dir", "logged")
    token = fill(shell)
    kill_all()

    copy("logged", "embedded")
    shell = Shell("--data-dir", "embedded")
    describe(shell, token, "embedded-expected")
    shell.close()
    once("--data-dir", "embedded", "backup", "backup")

    copy("embedded", "killed")
    shell = Shell("--data-dir", "killed", "-d", "odd")
    late = [f"late{n}" for n in range(1_001)]
    for name in late:
        shell(f'insert {{"_id": "{name}"}}')
    shell.send('insert {"_id": "unacknowledged"}')
    kill_all()
    (SCRATCH / "killed.acknowledged").write_text("\n".join(late) + "\n")

    (SCRATCH / "key").write_text("correct horse")
    shell = Shell("--data-dir", "restored", "--encryption-key-file", "key", "--backup-key-file", "key")
    once("--data-dir", "embedded", "--backup-key-file", "key", "backup", "encrypted-backup")
    shell("restore encrypted-backup")
    kill_all()

    pack("embedded.tar.xz", "logged", "embedded", "killed", "backup", "embedded-expected", "killed.acknowledged")
    pack("encrypted.tar.xz", "restored", "encrypted-backup", "embedded-expected")


def write_cluster():
    start_cluster("cluster")
    shell = Shell("--masters", "127.0.0.1:36061")
    shell("shard grow 5")
    token = fill(shell)
    (SCRATCH / "password").write_text("reads-the-films")
    shell("user create reader read password_file=password")
    released = shell("lock acquire released")["token"]
    shell.script(f"""
        lock renew released {released}
        lock release released {released}
        user grant reader write
        user revoke reader write
        user token create reader revoked
        user token revoke reader revoked
        backup cluster-backup
    """)
    describe(shell, token, "cluster-expected")
    (SCRATCH / "cluster.lock.json").write_text(json.dumps(shell("lock acquire nightly ttl=1h")) + "\n")
    kill_all()
    pack("cluster.tar.xz", "cluster", "cluster-expected", "cluster.lock.json")


def write_busy():
    """Each shard has two replicas. So a paused worker holds up some shards, and the others go on."""
    expected = SCRATCH / "busy-expected"
    expected.mkdir()
    start_cluster("target", "127.0.0.2", replicas=1, nodes=["m1", "m2", "m3", "w1"])
    nodes = start_cluster("busy", replicas=2)
    shell = Shell("--masters", "127.0.0.1:36061")
    time.sleep(8)  # The worker that has joined last gets its replicas.
    with_w3 = [it for it in shell("shards --names")["shards"] if "w3" in it["replicas"]]
    for at, shard in enumerate(with_w3):
        other = next(name for name in shard["replicas"] if name != "w3")
        shell(f"shard lead {shard['shard']} {other if at else 'w3'}")

    shell.script("create leaving shards=2\nuse leaving\nindex create mail unique")
    load(shell, ({"_id": f"u{n}", "mail": f"{n}@example.org"} for n in range(30)))
    shell.script(f"""
        migrate {TARGET} leaving
        update u1 {{"mail": "changed@example.org"}}
        migrate {TARGET} leaving
        delete_doc u2
        insert {{"_id": "late", "mail": "late@example.org"}}
        create growing ["n"] shards=1
        use growing
    """)
    load(shell, ({"_id": f"g{n:04}", "n": n, "text": "x" * 1_000} for n in range(3_000)))
    shell.script("create ledger shards=4\nuse ledger")
    load(shell, ({"_id": f"{side}{n}", "credit": 100} for n in range(TRANSFERS) for side in ("from", "to")))
    for database in ("leaving", "growing"):
        export(shell.options, database, expected)

    transfers = [Shell(*shell.options, "-d", "ledger") for _ in range(TRANSFERS)]
    for n, transfer in enumerate(transfers):
        transfer.script(f'begin\nupdate from{n} {{"credit": 90}}\nupdate to{n} {{"credit": 110}}')
    shell.script("use growing\nreshard shards=4 --no-wait")
    while not (state := shell("reshard")).get("copied"):
        assert state["state"] == "copying", state
        pass
    nodes["w3"].send_signal(signal.SIGSTOP)
    for transfer in transfers:
        transfer.send("commit")
    time.sleep(0.4)
    killed_at = time.time_ns() // 1_000_000
    kill_all()
    unanswered = [n for n, transfer in enumerate(transfers) if not transfer.process.stdout.readline()]

    # The release itself says how the transactions end.
    copy("busy", "continued")
    start_cluster("continued", replicas=2)
    export(shell.options, "ledger", expected)
    kill_all()
    facts = {"killed_at": killed_at, "resharding": state, "unanswered": unanswered}
    (expected / "state.json").write_text(json.dumps(facts) + "\n")
    pack("busy.tar.xz", "busy", "target", "busy-expected")


SCRATCH.mkdir()
try:
    for part in sys.argv[3:] or ["embedded", "cluster", "busy"]:
        {"embedded": write_embedded, "cluster": write_cluster, "busy": write_busy}[part]()
finally:
    kill_all()
