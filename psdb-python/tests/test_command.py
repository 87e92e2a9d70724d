"""Proves that the package has the shell, and the pages that its errors name."""

import signal
import subprocess
import sys
from pathlib import Path

import psdb
import pytest

COMMAND = [sys.executable, "-m", "psdb"]
PAGE = Path(psdb.__file__).parent / "docs" / "query-language.md"


def test_the_shell_shares_a_directory_with_a_program(tmp_path):
    def run(*words):
        command = [*COMMAND, "--data-dir", tmp_path / "dätä", "-d", "films", *words]
        return subprocess.run(command, capture_output=True, text=True, timeout=60)

    with psdb.open(tmp_path / "dätä") as client:
        client.create("films").insert({"_id": "alien"})
        assert "alien" in run("read", "alien").stdout
        assert run("read", "brazil").returncode == 3
        refused = run("query", "lambda d: hash(d)")
    assert refused.returncode == 2
    assert f"that page is {PAGE}\n" in refused.stderr


def test_ctrl_c_ends_the_console_without_a_traceback():
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
    with subprocess.Popen([*COMMAND, "console", "--port", "0"], **pipes) as console:
        assert any("#secret=" in line for line in console.stdout)
        console.send_signal(signal.SIGINT)
        assert "Traceback" not in console.communicate(timeout=60)[0]
    assert console.returncode in (0, 130)


def test_an_exception_has_the_path_of_its_page():
    with psdb.memory() as client, pytest.raises(psdb.InvalidQuery) as raised:
        client.create("films").count("lambda d: hash(d)")
    assert raised.value.__notes__ == [f"That page is {PAGE}"]
