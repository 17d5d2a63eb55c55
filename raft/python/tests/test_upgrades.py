"""A cluster at the level of 0.5.0, whose older nodes must never get what they cannot read."""

import datetime
import errno
from collections.abc import Callable
from pathlib import Path

import pytest
from apps import Store
from harness import TIMEOUT, Site, until

import raft_library as raft

# Written by 0.5.0, after `add(5)` and `dict("stock")["figs"] = 3`.
BACKUP = Path(__file__).parent / "data/store-0.5.0.backup"
DAY = datetime.date(2027, 1, 5)


class Calendar(Store, name="store"):
    @raft.command
    def keep_day(self) -> datetime.date:
        self.items.append(DAY)
        return DAY


def test_newer_types_and_transactions_wait_for_the_level(site: Site) -> None:
    node = site.start(Calendar, restore=BACKUP)
    calls: list[Callable[[], object]] = [
        lambda: node.call.append([DAY]),
        lambda: node.dict("stock").set("day", DAY),
        lambda: node.queue("days").put({1}),
        lambda: node.transact(lambda it: it.dict("stock").pop("figs")),
    ]
    for call in calls:
        with pytest.raises(raft.Unavailable, match="run `raft upgrade`"):
            call()
    refused, accepted = node.call.append.submit(DAY), node.call.add.submit()
    assert accepted.result(TIMEOUT) == 6
    with pytest.raises(raft.Unavailable):
        refused.result(TIMEOUT)
    with pytest.raises(TypeError, match="has run, but its result needs `raft upgrade`"):
        node.call.keep_day()
    with pytest.raises(raft.Error, match="run `raft upgrade`"):
        node.snapshot()
    before = node.call.keep_cluster_time()

    until(lambda: site.tool("upgrade").returncode == 0)
    assert [call() for call in calls] == [[DAY, before, [DAY]], None, None, 3]
    assert node.call.keep_cluster_time() >= before
    node.snapshot()


def test_an_error_of_the_system_stops_a_node_while_results_are_not_compared(site: Site) -> None:
    node = site.start(Store, restore=BACKUP)
    with pytest.raises(raft.OutcomeUnknown, match="OSError"):
        node.call.fail_with(errno.EINVAL)
    with pytest.raises(raft.Stopped):
        node.wait()
