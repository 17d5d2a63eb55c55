"""Ports and directories for the nodes of a test, in this process or in others."""

import contextlib
import os
import subprocess
import sys
import textwrap
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, TypeVar

import raft_library as raft
from raft_library._cluster import program, reserve_port

T = TypeVar("T", bound=raft.Replicated)
V = TypeVar("V")

# Time limit for any step, in seconds; long enough for a busy machine.
TIMEOUT = 60


def until(look: Callable[[], V | None]) -> V:
    """Call `look` until it returns something true."""
    end = time.monotonic() + TIMEOUT
    while not (found := look()):
        assert time.monotonic() < end, "the condition never held"
        time.sleep(0.02)
    return found


def status(node: raft.Node[Any]) -> raft.Status:
    return until(node.status)


def leader_first(nodes: list[raft.Node[T]]) -> list[raft.Node[T]]:
    leader = until(lambda: next((node for node in nodes if status(node).is_leader), None))
    return [leader, *(node for node in nodes if node is not leader)]


class Process:
    """A Python program whose output goes to a file."""

    def __init__(self, code: str, output: Path, arguments: list[str]) -> None:
        self._output = output
        with output.open("w") as file:
            self.popen = subprocess.Popen(
                [sys.executable, "-u", "-c", code, *arguments],
                cwd=output.parent,
                env=os.environ | {"PYTHONPATH": str(Path(__file__).parent)},
                stdin=subprocess.PIPE,
                stdout=file,
                stderr=file,
            )

    def output(self) -> str:
        return self._output.read_text()

    def expect(self, text: str) -> None:
        with contextlib.suppress(AssertionError):
            until(lambda: text in self.output() or self.popen.poll() is not None)
        assert text in self.output(), f"{text!r} is not in:\n{self.output()}"

    def wait(self) -> int:
        return self.popen.wait(TIMEOUT)

    def kill(self) -> None:
        with self.popen:
            self.popen.kill()


class Site:
    """Room for four nodes, numbered from 0, of which the first `size` are the members."""

    def __init__(self, directory: Path, stack: contextlib.ExitStack) -> None:
        self.directory = directory
        self.size = 1
        self.ports = [stack.enter_context(reserve_port()) for _ in range(4)]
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
        process = Process(code, self.directory / f"output{self._runs}", list(arguments))
        self._stack.callback(process.kill)
        return process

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
