"""Data of level 13, which is raised before it is served, and replayed by its own rules."""

import datetime
import errno
from pathlib import Path

import pytest
from apps import Store
from harness import Site

import raft_library as raft
from raft_library._replicated import Runner, encode_arguments

# Written by 0.5.0, after `add(5)` and `dict("stock")["figs"] = 3`.
BACKUP = Path(__file__).parent / "data/store-0.5.0.backup"
DAY = datetime.date(2027, 1, 5)


class Calendar(Store, name="store"):
    @raft.command
    def keep_day(self) -> datetime.date:
        self.items.append(DAY)
        return DAY


def replay_at_level_13(method: str, *args: object) -> object:
    runner = Runner(Calendar)
    return runner.apply(runner.create(), method, encode_arguments(method, args, {}, writes=True))


def test_a_restored_cluster_has_newer_types_and_transactions_at_once(site: Site) -> None:
    node = site.start(Calendar, restore=BACKUP)
    assert node.call.append([DAY]) == [[DAY]]
    assert (node.call.add(), node.call.keep_day()) == (6, DAY)
    node.dict("stock").set("day", DAY)
    node.queue("days").put({1})
    assert node.transact(lambda it: it.dict("stock").pop("figs")) == 3
    node.snapshot()


def test_a_replayed_result_of_a_newer_type_stays_an_error() -> None:
    result = replay_at_level_13("keep_day")
    assert isinstance(result, TypeError)
    assert "has run, but its result needs `raft upgrade`" in str(result)


def test_an_error_of_the_system_is_fatal_while_results_are_not_compared() -> None:
    with pytest.raises(OSError, match=str(errno.EINVAL)):
        replay_at_level_13("fail_with", errno.EINVAL)
