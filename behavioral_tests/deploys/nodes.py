"""Runs the processes of a ledger, and asks them questions."""

import contextlib
import dataclasses
import json
import os
import random
import shutil
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from releases import FIRST, Release

Answer = dict[str, Any]

PEER_OFFSET = 10_000
# Number of elements that make the digests of a state costly.
BALLAST = 30_000


@contextlib.contextmanager
def reserve_address() -> Iterator[str]:
    """Find a free port. The UDP port of the same number keeps other tests away meanwhile."""
    for port in random.SystemRandom().sample(range(10_000, 20_000), 1000):
        with socket.socket(type=socket.SOCK_DGRAM) as claim:
            try:
                claim.bind(("127.0.0.1", port))
                for each in port, port + PEER_OFFSET:
                    socket.create_server(("127.0.0.1", each)).close()
            except OSError:
                continue
            yield f"127.0.0.1:{port}"
            return
    raise OSError("found no free port")


class Node:
    """One member, which runs one release at a time."""

    def __init__(self, program: list[str], data: Path, members: str, is_costly: bool) -> None:
        self.data, self.release = data, FIRST
        self._program, self._ballast = program, BALLAST if is_costly else 0
        self._process: subprocess.Popen[str] | None = None
        self._old_snapshots: set[Path] = set()
        self._environment = os.environ | {
            "RAFT_NAME": data.name,
            "RAFT_CLUSTER_MEMBERS": members,
            "RAFT_DATA": str(data),
            "RAFT_CLIENT_TIMEOUT": "1s",
            "RUST_LOG": "info",
        }

    def is_running(self) -> bool:
        return self._process is not None and self._process.poll() is None

    def has_failed(self) -> bool:
        return self._process is not None and self._process.poll() is not None

    def has_new_snapshot(self) -> bool:
        """Return whether the node has taken or received a snapshot since it started."""
        return not self._old_snapshots.issuperset(self.data.glob("*.snap"))

    def start(self, release: Release, restore: Path | None = None) -> None:
        self.kill()
        self.release, self._old_snapshots = release, set(self.data.glob("*.snap"))
        settings = {"ballast": self._ballast, "restore": restore and str(restore)}
        with self.data.with_suffix(".log").open("a") as log:
            print(f"==== {release}", file=log, flush=True)
            self._process = subprocess.Popen(
                [*self._program, json.dumps(dataclasses.asdict(release) | settings)],
                env=self._environment,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                text=True,
            )

    def stop(self) -> None:
        """Stop cleanly, which the end of its input asks for."""
        if self._process:
            self._process.communicate(timeout=60)
        self._process = None

    def kill(self) -> None:
        if self._process:
            self._process.kill()
        self.stop()

    def erase(self) -> None:
        self.stop()
        shutil.rmtree(self.data, ignore_errors=True)

    def send(self, request: str) -> None:
        assert self._process and self._process.stdin
        with contextlib.suppress(BrokenPipeError):
            os.write(self._process.stdin.fileno(), f"{request}\n".encode())

    def receive(self) -> Answer:
        assert self._process and self._process.stdout
        if line := self._process.stdout.readline():
            answer: Answer = json.loads(line)
            return answer
        self._process.wait()
        return {"error": "the node has ended"}

    def ask(self, request: str) -> Answer:
        self.send(request)
        return self.receive()
