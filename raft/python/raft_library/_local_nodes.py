"""Runs several nodes of a replicated class in one process."""

import contextlib
import os
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Generic, Self, TypeVar

from ._cluster import HOST, TIMEOUT, reserve_port
from ._errors import Error
from ._node import Node, start
from ._replicated import Replicated

T = TypeVar("T", bound=Replicated)


class Nodes(Generic[T]):
    """A cluster on free loopback ports. Use it as a context manager, and like a list of its nodes.

    The pytest fixture `raft_nodes` starts one.
    """

    def __init__(self, cls: type[T], directory: str | os.PathLike[str], size: int = 3) -> None:
        """Start the nodes, with their data in `directory`, and wait until they are ready."""
        self._directory = Path(directory)
        self._classes: list[type[Any]] = [cls] * size
        self._stack = contextlib.ExitStack()
        try:
            ports = [self._stack.enter_context(reserve_port()) for _ in range(size)]
            self._members = [f"{HOST}:{port}" for port in ports]
            self._nodes = [self._start(number) for number in range(size)]
            for node in self._nodes:
                node.ready(TIMEOUT)
        except BaseException:
            self.close()
            raise

    def leader(self) -> int:
        """Wait until a running node leads, and return its number."""
        end = time.monotonic() + TIMEOUT
        while time.monotonic() < end:
            for number, node in enumerate(self._nodes):
                if (status := node.status()) and status.is_leader:
                    return number
            time.sleep(0.02)
        raise Error(f"no node leads after {TIMEOUT} s")

    def restart(self, number: int, cls: type[Replicated] | None = None) -> None:
        """Stop a node unless it has stopped, and start it again, optionally with a newer class.

        This waits until it is ready, if a majority runs.
        """
        self._nodes[number].stop()
        self._classes[number] = cls or self._classes[number]
        self._nodes[number] = self._start(number)
        running = sum(not node._is_closed for node in self._nodes)
        if 2 * running > len(self._nodes):
            self._nodes[number].ready(TIMEOUT)

    def close(self) -> None:
        """Stop all nodes. Their files stay."""
        self._stack.close()

    def __getitem__(self, number: int) -> Node[T]:
        return self._nodes[number]

    def __iter__(self) -> Iterator[Node[T]]:
        return iter(self._nodes)

    def __len__(self) -> int:
        return len(self._nodes)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _start(self, number: int) -> Node[Any]:
        address, data = self._members[number], self._directory / str(number % len(self._members))
        node = start(self._classes[number], address=address, members=self._members, data=data)
        self._stack.callback(_discard, node)
        return node


def _discard(node: Node[Any]) -> None:
    with contextlib.suppress(Error):  # no program follows that the stop would have to protect
        node.stop()
