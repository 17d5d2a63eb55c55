"""The pytest plugin, which pytest finds through the package's entry point."""

import contextlib
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from ._replicated import Replicated
from .testing import Cluster, Nodes


@pytest.fixture
def raft_cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Three running nodes of the Redis-compatible server, without data."""
    with Cluster(tmp_path_factory.mktemp("raft")) as cluster:
        yield cluster


@pytest.fixture
def raft_nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Callable[..., Nodes[Any]]]:
    """A function that starts three nodes in this process, with your class or without one."""
    with contextlib.ExitStack() as stack:

        def start(cls: type[Replicated] = Replicated, size: int = 3) -> Nodes[Any]:
            return stack.enter_context(Nodes(cls, tmp_path_factory.mktemp("raft"), size))

        yield start
