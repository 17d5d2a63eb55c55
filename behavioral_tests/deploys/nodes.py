"""Runs the processes of a ledger, and asks them questions."""

import contextlib
import dataclasses
import json
import shutil
from pathlib import Path
from subprocess import PIPE
from typing import Any

from launcher import Process
from releases import FIRST, Release

Answer = dict[str, Any]

# Number of elements that make the digests of a state costly.
BALLAST = 30_000


class Node:
    """One member, which runs one release at a time."""

    def __init__(self, program: list[str], data: Path, members: str, is_costly: bool) -> None:
        self.data, self.release, self.is_costly = data, FIRST, is_costly
        self._program, self._ballast = program, BALLAST if is_costly else 0
        self._process: Process | None = None
        self._old_snapshots: set[Path] = set()
        self._variables = {
            "RAFT_NAME": data.name,
            "RAFT_CLUSTER_MEMBERS": members,
            "RAFT_DATA": str(data),
            "RAFT_CLIENT_TIMEOUT": "1s",
            "RAFT_STORAGE_VERIFY": "2s",
            "RUST_LOG": "info",
        }

    def is_running(self) -> bool:
        return self._process is not None and self._process.is_running()

    def has_failed(self) -> bool:
        return self._process is not None and not self._process.is_running()

    def has_new_snapshot(self) -> bool:
        """Return whether the node has taken or received a snapshot since it started."""
        return not self._old_snapshots.issuperset(self.data.glob("*.snap"))

    def has_snapshot_after(self, moment: float) -> bool:
        """Return whether the node has stored a snapshot after this time of day."""
        with contextlib.suppress(FileNotFoundError):
            return any(file.stat().st_mtime > moment for file in self.data.glob("*.snap"))
        return False

    def start(self, release: Release, restore: Path | None = None) -> None:
        self.kill()
        self.release, self._old_snapshots = release, set(self.data.glob("*.snap"))
        settings = {"ballast": self._ballast, "restore": restore and str(restore)}
        log = self.data.with_suffix(".log")
        with log.open("a") as file:
            print(f"==== {release}", file=file)
        words = [*self._program, json.dumps(dataclasses.asdict(release) | settings)]
        self._process = Process(*words, log=log, variables=self._variables, stdin=PIPE, stdout=PIPE)

    def stop(self) -> None:
        """Stop cleanly, which the end of its input asks for."""
        if self._process:
            self._process.popen.communicate(timeout=60)
        self._process = None

    def kill(self) -> None:
        if self._process:
            self._process.kill()
        self._process = None

    def erase(self) -> None:
        self.stop()
        shutil.rmtree(self.data, ignore_errors=True)

    def send(self, request: str) -> None:
        assert self._process
        self._process.send(request)

    def receive(self) -> Answer:
        assert self._process
        if line := self._process.receive():
            answer: Answer = json.loads(line)
            return answer
        self._process.wait()
        return {"error": "the node has ended"}

    def ask(self, request: str) -> Answer:
        self.send(request)
        return self.receive()
