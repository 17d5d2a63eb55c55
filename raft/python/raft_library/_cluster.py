"""Runs the `raft` program of this package as a local cluster."""

import contextlib
import importlib.metadata
import json
import os
import random
import secrets
import socket
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Self

from ._errors import Error
from ._fork import PEER_OFFSET

HOST = "127.0.0.1"
# Seconds to wait for an election or a start, which suffice on a busy machine.
TIMEOUT = 60.0


def program() -> str:
    """Return the path of the `raft` program that was installed with this package."""
    files = importlib.metadata.files("raft-library") or []
    recorded = [Path(os.path.normpath(file.locate())) for file in files if file.name == "raft"]
    # `pip install --target` puts it beside the package, and records another path.
    for path in Path(__file__).parent.with_name("bin") / "raft", *recorded:
        if path.is_file():
            return str(path)
    raise Error("the raft program is missing; reinstall raft-library")


@contextlib.contextmanager
def reserve_port() -> Iterator[int]:
    """Find a port that is free together with its port for replication.

    Both are below the ephemeral range. The UDP port of the same number is held meanwhile, which
    keeps concurrent tests away even while the node is down.
    """
    for port in random.SystemRandom().sample(range(10_000, 20_000), 1000):
        with socket.socket(type=socket.SOCK_DGRAM) as claim:
            try:
                claim.bind((HOST, port))
                for each in (port, port + PEER_OFFSET):
                    socket.create_server((HOST, each)).close()
            except OSError:
                continue
            yield port
            return
    raise Error("found no free port")


class Cluster:
    """Processes of `raft serve` on free loopback ports. Use it as a context manager.

    Every node accepts all Redis commands, without a password. The pytest fixture `raft_cluster`
    provides a cluster of three.

    Attributes:
        ports: The nodes' ports for Redis clients, at 127.0.0.1. A port identifies its node.
    """

    def __init__(self, directory: str | os.PathLike[str], size: int = 3) -> None:
        """Start the nodes, with their data and logs in `directory`, and wait until they serve."""
        self._directory = Path(directory).absolute()
        self._directory.mkdir(parents=True, exist_ok=True)
        self._program = program()
        self._secret = secrets.token_hex(16)
        self._processes: dict[int, subprocess.Popen[bytes]] = {}
        self._reserved = contextlib.ExitStack()
        try:
            self.ports = [self._reserved.enter_context(reserve_port()) for _ in range(size)]
            self.restart()
        except BaseException:
            self.close()
            raise

    def leader(self) -> int:
        """Wait until a running node leads, and return its port."""
        return self._await_leader(needs_all=False)

    def kill_leader(self) -> int:
        """Kill the leader with SIGKILL, and return its port."""
        port = self.leader()
        self.kill(port)
        return port

    def kill(self, port: int) -> None:
        """Kill the node at this port with SIGKILL."""
        process = self._processes.pop(port)
        process.kill()
        process.wait()

    def restart(self) -> None:
        """Start all nodes that were killed, and wait until they have caught up."""
        for port in self.ports:
            if port not in self._processes:
                self._spawn(port)
        self._await_leader(needs_all=True)

    def close(self) -> None:
        """Kill all nodes. Their files stay."""
        for port in list(self._processes):
            self.kill(port)
        self._reserved.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _environment(self) -> dict[str, str]:
        # The developer's own variables may describe another cluster.
        return {key: value for key, value in os.environ.items() if not key.startswith("RAFT_")}

    def _spawn(self, port: int) -> None:
        settings = {
            "RAFT_NAME": f"n{port}",
            "RAFT_CLUSTER_MEMBERS": ",".join(f"n{each}={HOST}:{each}" for each in self.ports),
            "RAFT_CLUSTER_SECRET": self._secret,
            "RAFT_DATA": str(self._directory / str(port)),
            "RAFT_CLIENT_SENTINEL": "off",
        }
        with open(self._directory / f"{port}.log", "ab") as log:
            self._processes[port] = subprocess.Popen(
                [self._program, "serve"],
                env=self._environment() | settings,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )

    def _status(self, port: int) -> dict[str, Any]:
        command = [self._program, "status", "--at", f"{HOST}:{port}", "--output", "json"]
        output = subprocess.run(command, env=self._environment(), capture_output=True, check=False)
        status: dict[str, Any] = json.loads(output.stdout or "{}")
        return status

    def _await_leader(self, *, needs_all: bool) -> int:
        end = time.monotonic() + TIMEOUT
        while time.monotonic() < end:
            for port, process in self._processes.items():
                if process.poll() is not None:
                    log = (self._directory / f"{port}.log").read_text(errors="replace")
                    raise Error(f"the node at port {port} has exited:\n{log[-2000:]}")
                status = self._status(port)
                if (status.get("node"), status.get("role")) == (f"n{port}", "leader") and (
                    not needs_all or all(member["replicates"] for member in status["members"])
                ):
                    return port
            time.sleep(0.05)
        raise Error(
            f"the cluster is not ready after {TIMEOUT} s; see the logs in {self._directory}"
        )
