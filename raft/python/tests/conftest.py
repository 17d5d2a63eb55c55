"""The fixtures of the tests."""

import contextlib
from collections.abc import Iterator
from pathlib import Path

import pytest
from apps import Store
from harness import Site

import raft_library as raft


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    with contextlib.ExitStack() as stack:
        yield Site(tmp_path, stack)


@pytest.fixture
def node(site: Site) -> raft.Node[Store]:
    """A cluster of one."""
    return site.cluster(Store, size=1)[0]
