"""The pytest plugin, which pytest finds through the package's entry point."""

from collections.abc import Iterator

import pytest

from .testing import Cluster


@pytest.fixture
def raft_cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Three running nodes of the Redis-compatible server, without data."""
    with Cluster(tmp_path_factory.mktemp("raft")) as cluster:
        yield cluster
