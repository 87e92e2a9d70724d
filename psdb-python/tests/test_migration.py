"""Proves that the tutorial of docs/migration.md works, and loses no acknowledged order."""

import os
import random
import re
import shutil
import subprocess
import sys
from contextlib import ExitStack

import psdb
from conftest import PROGRAMS, REPOSITORY, free, until


def test_the_shop_moves_to_a_cluster_while_it_takes_orders(tmp_path):
    port = until(lambda: free(random.randrange(20_000, 30_000)))
    page = (REPOSITORY / "docs/migration.md").read_text()
    page = page.replace("50050", str(port)).replace("50060", str(port + 2))
    [program] = re.findall(r"```python\n(.*?)```", page, re.DOTALL)
    (tmp_path / "orders.py").write_text(program)
    shutil.copy(REPOSITORY / "psdb-python/examples/shop.py", tmp_path)
    path = os.pathsep.join([str(PROGRAMS), os.path.dirname(sys.executable), os.environ["PATH"]])
    options = {"shell": True, "cwd": tmp_path, "env": {**os.environ, "PATH": path}, "text": True}
    (tmp_path / "invoices").touch()

    def invoices():
        return [int(line) for line in (tmp_path / "invoices").read_text().split("\n")[:-1]]

    def await_orders():
        before = len(invoices())
        until(lambda: len(invoices()) > before + 20, 60)

    with ExitStack() as stack:

        def follow(block):
            """Runs the lines of a block. Returns the last process that goes on, or the output."""
            for line in block.splitlines():
                if line.endswith(" &"):
                    errors = subprocess.PIPE if line.startswith("python") else subprocess.DEVNULL
                    last = subprocess.Popen(f"exec {line[:-2]}", stderr=errors, **options)
                    stack.enter_context(last)
                    stack.callback(last.kill)
                else:
                    last = subprocess.run(line, capture_output=True, timeout=120, **options)
                    assert last.returncode == 0, (line, last.stderr)
            return last

        open_shop, start_cluster, copy, switch, reopen = re.findall(r"```sh\n(.*?)```", page, re.S)
        old = follow(open_shop)
        follow(start_cluster)
        await_orders()
        assert "users, locks, idempotency keys" in follow(copy).stderr
        await_orders()
        follow(switch)
        url = f"psdbs://127.0.0.1:{port}"
        assert old.communicate(timeout=60)[1] == f"the shop has moved to {url}\n"

        new = follow(reopen)
        await_orders()
        new.kill()
        new.wait()
        acknowledged = invoices()
        assert acknowledged == list(range(1, len(acknowledged) + 1))

        password = (tmp_path / "password").read_text().strip()
        authority = tmp_path / "cluster/client/ca.pem"
        with psdb.connect(url, authority=authority, user="admin", password=password) as db:
            jobs = sorted(job["invoice"] for job in db["jobs"].find())
            assert jobs[: len(acknowledged)] == acknowledged
            ada = db["accounts"].get_by("email", "ada@example.com")
            assert ada["orders"][: len(acknowledged)] == acknowledged
