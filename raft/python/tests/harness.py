"""Ports and directories for the nodes of a test, in this process or in others."""

import contextlib
import os
import subprocess
import sys
import textwrap
from collections.abc import Callable
from pathlib import Path
from typing import Any, TypeVar

sys.path.append(str(Path(__file__).resolve().parents[3] / "tools"))

import launcher

import raft_library as raft
from raft_library._cluster import program

T = TypeVar("T", bound=raft.Replicated)
V = TypeVar("V")
Process = launcher.Process

# Time limit for any step, in seconds; long enough for a busy machine.
TIMEOUT = 60


def until(look: Callable[[], V | None]) -> V:
    """Call `look` until it returns something true."""
    return launcher.until(look, TIMEOUT, 0.02, ignoring=())


def status(node: raft.Node[Any]) -> raft.Status:
    return until(node.status)


def leader_first(nodes: list[raft.Node[T]]) -> list[raft.Node[T]]:
    leader = until(lambda: next((node for node in nodes if status(node).is_leader), None))
    return [leader, *(node for node in nodes if node is not leader)]


class Site:
    """Room for four nodes, numbered from 0, of which the first `size` are the members."""

    def __init__(self, directory: Path, stack: contextlib.ExitStack) -> None:
        self.directory = directory
        self.size = 1
        self.ports = [launcher.claim_port(stack) for _ in range(4)]
        self.addresses = [f"127.0.0.1:{port}" for port in self.ports]
        self._stack = stack
        self._runs = 0

    def options(self, number: int) -> dict[str, Any]:
        return {
            "address": self.addresses[number],
            "members": self.addresses[: self.size],
            "data": str(self.directory / f"data{number}"),
            "timeout": TIMEOUT,
        }

    def start(self, cls: type[T], number: int = 0, **options: Any) -> raft.Node[T]:
        return self._stack.enter_context(raft.start(cls, **self.options(number) | options))

    def cluster(self, cls: type[T], size: int = 3, **options: Any) -> list[raft.Node[T]]:
        """Start all members, and wait until they are ready."""
        self.size = size
        nodes = [self.start(cls, number, **options) for number in range(size)]
        for node in nodes:
            node.ready(TIMEOUT)
        return nodes

    def run(self, code: str, *arguments: str) -> Process:
        self._runs += 1
        words, log = [sys.executable, "-u", "-c", code], self.directory / f"output{self._runs}"
        path = {"PYTHONPATH": str(Path(__file__).parent)}
        process = Process(
            *words, *arguments, log=log, variables=path, cwd=self.directory, stdin=subprocess.PIPE
        )
        return self._stack.enter_context(process)

    def spawn(self, code: str, number: int = 0, **options: Any) -> Process:
        """Run code in another process, in which `node` is a ready node of `apps.Store`."""
        prelude = (
            "import os, sys, threading, time, apps, raft_library as raft\n"
            f"options = {self.options(number) | options!r}\n"
            "node = raft.start(apps.Store, **options)\n"
            "node.ready()\n"
        )
        return self.run(prelude + textwrap.dedent(code))

    def tool(self, *arguments: str, **variables: str) -> subprocess.CompletedProcess[str]:
        """Run the `raft` program against the first node."""
        environment = os.environ | {"RAFT_AT": self.addresses[0]} | variables
        command = [program(), *arguments]
        return subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
