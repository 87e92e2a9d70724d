"""Three masters and three workers as processes on loopback, for the scripts that measure."""

import http.client
import json
import socket
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path
from typing import Any

MASTERS = ["m1", "m2", "m3"]
NODES = [*MASTERS, "w1", "w2", "w3"]


class Cluster:
    def __init__(self, programs: Path, directory: Path) -> None:
        self.programs = programs.resolve()
        self.directory = directory
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        with ExitStack() as held:

            def free_address() -> str:
                listener = held.enter_context(socket.create_server(("127.0.0.1", 0)))
                return f"127.0.0.1:{listener.getsockname()[1]}"

            self.clients = {node: free_address() for node in NODES}
            self.peers = {node: free_address() for node in NODES}

    def start(self, node: str) -> None:
        if node in MASTERS:
            role = ["master", "--peers", ",".join(f"{it}={self.peers[it]}" for it in MASTERS)]
        else:
            role = ["worker", "--masters", ",".join(self.peers[it] for it in MASTERS)]
        command = [str(self.programs / "psdb-server"), *role, "--node-id", node, "--data-dir", node]
        command += ["--listen", self.clients[node], "--peer-listen", self.peers[node]]
        with open(self.directory / f"{node}.log", "ab") as log:
            self.processes[node] = subprocess.Popen(command, cwd=self.directory, stdout=log, stderr=log)

    def start_all(self) -> None:
        """Starts the nodes, and creates the database `notes`."""
        for node in NODES:
            self.start(node)
        self.shell("status", "--wait", "1m")
        self.shell("create", "notes")

    def stop(self, node: str) -> None:
        self.processes[node].terminate()
        self.processes[node].wait()

    def kill_all(self) -> None:
        for process in self.processes.values():
            process.kill()
            process.wait()

    def shell(self, *words: str) -> None:
        masters = ",".join(self.clients[it] for it in MASTERS)
        command = [str(self.programs / "psdb"), "--masters", masters, *words]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        if done.returncode != 0:
            sys.exit(f"psdb {' '.join(words)} has failed:\n{done.stdout}{done.stderr}")

    def request(self, node: str, method: str, document: str, body: str | None = None) -> Any:
        """Reads or writes a document of the database `notes` over HTTP."""
        connection = http.client.HTTPConnection(self.clients[node], timeout=60)
        try:
            path = f"/v1/databases/notes/documents/{document}"
            connection.request(method, path, body, {"Content-Type": "application/json"})
            response = connection.getresponse()
            answer = response.read()
        finally:
            connection.close()
        if response.status >= 300:
            raise RuntimeError(f"{method} at {node}: {answer.decode()}")
        return json.loads(answer)
