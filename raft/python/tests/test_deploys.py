"""New versions of a class. `behavioral_tests/deploys` crosses many more with ways to deploy them."""

import dataclasses
from pathlib import Path
from typing import Any

import pytest
from apps import Store, StoreV2, UndeclaredV2
from harness import TIMEOUT, Site, leader_first, status, until

import raft_library as raft
from raft_library import _native
from raft_library.testing import check_deploy


class Picky(Store, name="store"):
    @raft.command
    def add(self, amount: int = 1) -> int:
        if amount > 5:
            raise OverflowError("too much")
        return super().add(amount)


class Renamed(raft.Replicated, name="store", version=2):
    def __init__(self) -> None:
        self.sum = 0

    @raft.query
    def get(self) -> int:
        return self.sum


class Moving(Store, name="store", version=2):
    def __init__(self) -> None:
        super().__init__()
        self.sum = 0

    @raft.on_upgrade(2)
    def move_total(self) -> None:
        self.sum, self.total = self.total, 0


class Moved(Renamed, name="store", oldest_version=2):
    pass


class Careless(Store, name="store"):
    DEFAULTS = ["a constant"]

    @raft.command
    def keep_defaults(self) -> None:
        self.items.append(self.DEFAULTS)

    @raft.query
    def get_and_add(self) -> int:
        self.total += 100
        return self.total


def test_a_new_command_is_refused_until_all_nodes_have_it(site: Site) -> None:
    old = site.cluster(Store)
    old[0].call.add(3)
    new: list[raft.Node[StoreV2]] = []
    for number, node in enumerate(old):
        for upgraded in new:
            with pytest.raises(raft.Unavailable, match="needs version 2"):
                upgraded.call.double()
        node.call.add(1)
        node.snapshot()
        node.stop()
        new.append(site.start(StoreV2, number))
        new[-1].ready(TIMEOUT)
    until(lambda: status(new[0]).version == 2)
    assert new[0].call.double() == (12, 1)
    new[2].call.get()
    new[2].stop()
    with pytest.raises(raft.Error, match="version 2"):
        site.start(Store, 2).wait()


def test_a_new_command_waits_for_a_new_cluster(site: Site) -> None:
    site.size = 2
    call = site.start(StoreV2, 0, settings={"client.timeout": "500ms"}).call.double.submit()
    with pytest.raises(TimeoutError):
        call.result(2)
    site.start(StoreV2, 1)
    assert call.result(TIMEOUT) == (0, 1)


def test_a_leader_refuses_only_the_command_that_it_lacks(site: Site) -> None:
    site.size = 3
    new = [site.start(UndeclaredV2, number) for number in (0, 1)]
    old = site.start(Store, 2, settings={"node.priority": 1})
    until(lambda: status(old).is_leader)
    new[0].call.add.submit(1)
    refused, last = new[0].call.double.submit(), new[0].call.add.submit(2)
    with pytest.raises(raft.Unavailable, match="has no command double"):
        refused.result(TIMEOUT)
    assert (last.result(TIMEOUT), old.call.get()) == (3, 3)


def test_a_caller_gets_the_exception_that_only_the_leader_has_raised(site: Site) -> None:
    site.size = 3
    old = [site.start(Store, number) for number in (0, 1)]
    new = site.start(Picky, 2, settings={"node.priority": 1})
    until(lambda: status(new).is_leader)
    with pytest.raises(OverflowError, match="too much"):
        old[0].call.add(10)
    assert [node.call.get() for node in old] == [0, 0]
    assert "(command add)" in until(lambda: status(old[0]).warnings.get("result-differed"))


def test_a_leader_whose_query_has_changed_its_state_is_repaired(site: Site) -> None:
    leader, *others = leader_first(site.cluster(Careless))
    leader.call.add(1)
    leader.call.get_and_add()
    leader.call.append("a command that does not show the total")
    assert [node.call.get() for node in (*others, leader)] == [1, 1, 1]
    until(lambda: status(leader).warnings.get("result-differed"))


def test_a_stored_constant_is_no_difference_after_a_restart(site: Site) -> None:
    node = site.cluster(Careless)[0]
    node.call.keep_defaults()
    node.stop()
    node = site.start(Careless)
    node.call.keep_defaults()
    assert node.call.get_items() == [["a constant"]] * 2
    assert "result-differed" not in status(node).warnings


def test_check_deploy_names_the_command_that_would_differ(site: Site) -> None:
    process = site.spawn("node.call.add(10); print('added'); node.wait()")
    process.expect("added")
    process.kill()
    data = site.options(0)["data"]
    assert check_deploy(Store, data) == 1
    with pytest.raises(AssertionError, match=r"another reply to entry \d+ \(command add\)"):
        check_deploy(Picky, data)
    assert site.start(Picky, accept_differences=True).call.get() == 0


def test_a_rename_needs_a_hook_and_two_releases(
    site: Site, node: raft.Node[Store], tmp_path: Path
) -> None:
    node.call.add(10)
    node.backup(backup := tmp_path / "backup")
    node.stop()
    with pytest.raises(AssertionError, match="makes no attribute total"):
        check_deploy(Renamed, backup)
    with pytest.raises(raft.Error, match="makes no attribute total"):
        site.start(Renamed).ready(TIMEOUT)
    with pytest.raises(AssertionError, match="continues only from version 2"):
        check_deploy(Moved, backup)
    assert check_deploy(Moving, backup) == 1
    with site.start(Moving) as moving:
        until(lambda: status(moving).version == 2)
    assert site.start(Moved).call.get() == 10


def stored_then_read(old: list[Any], values: list[Any], new: list[Any]) -> dict[str, Any]:
    """Encode a dataclass with these fields, and decode it as one with others."""
    cls: Any = raft.register(dataclasses.make_dataclass("Changing", old))
    encoded = _native.encode(cls(*values), "value", True)
    raft.register(dataclasses.make_dataclass("Changing", new))
    return dict(vars(_native.decode(encoded)))


def test_a_field_is_dropped_only_if_it_holds_nothing() -> None:
    five, true = ("b", int, 5), ("c", bool, True)
    assert stored_then_read(["a", five], [1, 5], ["a"]) == {"a": 1}
    assert stored_then_read(["a", five], [1, 0], ["a"]) == {"a": 1}
    for values, new in ([1, 6], ["a"]), ([1, 0], ["a", true]):
        with pytest.raises(TypeError, match="has no field b"):
            stored_then_read(["a", five], values, new)


def test_a_field_is_filled_only_with_a_constant_or_an_empty_collection() -> None:
    empty: Any = ("b", list, dataclasses.field(default_factory=list))
    assert stored_then_read(["a"], [1], ["a", empty, ("c", int, 5)]) == {"a": 1, "b": [], "c": 5}
    with pytest.raises(TypeError, match="lacks b"):
        stored_then_read(
            ["a"], [1], ["a", ("b", object, dataclasses.field(default_factory=object))]
        )
