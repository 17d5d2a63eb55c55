"""New versions of a class. `behavioral_tests/deploys` crosses many more with ways to deploy them."""

import collections
import dataclasses
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pydantic
import pytest
from apps import Store, StoreV2, UndeclaredV2
from harness import TIMEOUT, Site, leader_first, status, until

import raft_library as raft
from raft_library import _native, _snapshots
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
    assert check_deploy(Store, data) == (1, 1)
    with pytest.raises(AssertionError, match=r"another reply to entry \d+ \(command add\)"):
        check_deploy(Picky, data)
    assert site.start(Picky, accept_differences=True).call.get() == 0


def test_ready_reports_a_refused_program_while_a_member_is_down(site: Site) -> None:
    site.size = 3
    witness = site.start(Store, 2, settings={"node.witness": True})
    scripts = ["node.call.add(10); print('added'); node.wait()", "print('up'); node.wait()"]
    processes = [site.spawn(script, number) for number, script in enumerate(scripts)]
    processes[0].expect("added")
    processes[1].expect("up")
    for process in processes:
        process.kill()
    witness.stop()
    nodes = [site.start(Picky, number) for number in range(2)]
    with pytest.raises(raft.Error, match="no node can provide the recorded state"):
        nodes[0].ready(TIMEOUT)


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
    assert check_deploy(Moving, backup) == (1, 0)
    with site.start(Moving) as moving:
        until(lambda: status(moving).version == 2)
    assert site.start(Moved).call.get() == 10


def counter(name: str, is_in_class: bool, first: int = 0, **constants: object) -> Any:
    """Return a class whose attribute gets its first value in the class's body, or in `__init__`."""

    def add(self: Any, amount: int) -> Any:
        setattr(self, name, getattr(self, name) + amount)
        return getattr(self, name)

    body = {name: first} if is_in_class else {"__init__": lambda self: setattr(self, name, first)}
    return type("Counter", (raft.Replicated,), {"add": raft.command(add), **body, **constants})


@pytest.mark.parametrize("is_in_class", [False, True])
def test_a_rename_is_refused_wherever_the_first_value_is(site: Site, is_in_class: bool) -> None:
    with site.start(counter("number", is_in_class, 5, limit=1)) as node:
        node.call.add(3)
    data = site.options(0)["data"]
    for place in False, True:
        with pytest.raises(AssertionError, match="attribute number"):
            check_deploy(counter("last_number", place, 5), data)
        check_deploy(counter("last_number", place, 5, REMOVED_FIELDS=("number",)), data)
        check_deploy(counter("number", place, 5, other_limit=1), data)
    assert site.start(counter("number", not is_in_class)).call.add(0) == 8


@dataclasses.dataclass
class Unregistered:
    amount: int


class Plain:
    def __init__(self, amount: int) -> None:
        self.amount = amount


def bank(keep: Callable[[int], object], fee: int) -> Any:
    def pay(self: Any) -> None:
        self.kept, self.fees = keep(1), fee

    return type("Bank", (raft.Replicated,), {"pay": raft.command(pay)})


@pytest.mark.parametrize(
    ("keep", "is_compared"),
    [
        (lambda amount: {"ada": {amount}}, True),
        (lambda amount: collections.defaultdict(int, ada=amount), True),
        (lambda amount: collections.deque([amount]), True),
        (Unregistered, True),
        (Plain, True),
        (lambda _: object(), False),
        (lambda _: "\ud800", False),
    ],
)
def test_a_state_that_cannot_be_stored_is_still_compared(
    site: Site, keep: Callable[[int], object], is_compared: bool
) -> None:
    node = site.start(bank(keep, 1))
    node.call.pay()
    with pytest.raises(raft.Error, match="its last snapshot has failed"):
        node.stop()
    changed = [bank(keep, 5), bank(lambda _: keep(5), 1)]
    for cls in changed[: 1 + is_compared]:
        with pytest.raises(AssertionError, match="another state"):
            check_deploy(cls, site.options(0)["data"])
    # A limit in docs/deploys.md: without a snapshot to decode, another shape hides the other fee.
    assert check_deploy(bank(lambda _: None, 5), site.options(0)["data"]).compared_entries == 1
    with pytest.raises(AssertionError, match="cannot be written as a snapshot"):
        check_deploy(bank(keep, 1), site.options(0)["data"])


def test_a_deploy_may_make_a_state_storable(site: Site) -> None:
    row = dataclasses.make_dataclass("RegisteredLate", ["amount"])
    node = site.start(bank(lambda amount: collections.defaultdict(int, ada=row(amount)), 1))
    node.call.pay()
    with pytest.raises(raft.Error, match="its last snapshot has failed"):
        node.stop()
    raft.register(row)
    node = site.start(bank(lambda amount: {"ada": row(amount)}, 1))
    node.ready(TIMEOUT)
    node.snapshot()


KINDS = ["dataclass", "named tuple", "model", "pydantic dataclass"]


def changing(kind: str, **defaults: Any) -> Any:
    """Register a class with the field `a`, and further ones with these defaults or factories."""
    if kind == "named tuple":
        values = [it() if callable(it) else it for it in defaults.values()]
        make: Any = collections.namedtuple
        return raft.register(make("Changing", ["a", *defaults], defaults=values, module=__name__))
    field: Any = dataclasses.field if kind == "dataclass" else pydantic.Field
    fields: Any = {"a": (Any, field())}
    for name, it in defaults.items():
        if kind == "dataclass" and isinstance(it, list):
            it = it.copy
        fields[name] = Any, field(default_factory=it) if callable(it) else field(default=it)
    if kind == "model":
        cls = pydantic.create_model("Changing", **fields)
    else:
        body = {name: it for name, (_, it) in fields.items() if name != "a"}
        cls = type("Changing", (), {"__annotations__": dict.fromkeys(fields, Any), **body})
        decorate: Any = dataclasses if kind == "dataclass" else pydantic.dataclasses
        cls = decorate.dataclass(cls)
    cls.__module__ = __name__
    return raft.register(cls)


def stored(value: object) -> bytes:
    return _native.encode(value, "value", True)


@pytest.mark.parametrize("kind", KINDS)
def test_a_value_loses_a_field_only_if_that_holds_its_default(kind: str) -> None:
    values: list[Any] = [None, False, True, 0, 5, "", "x", (), [], ["x"], {}]
    defaults: list[Any] = [*values[:9], dict, list[str]]
    for default in defaults:
        first = default() if callable(default) else default
        for value in values:
            encoded = stored(changing(kind, b=default)(a=1, b=value))
            changing(kind)
            if repr(value) != repr(first):
                with pytest.raises(TypeError, match="has no field b"):
                    _native.decode(encoded)
                continue
            rewritten = stored(_native.decode(encoded))
            changing(kind, b=default)
            assert repr(_native.decode(rewritten).b) == repr(value)


@pytest.mark.parametrize("kind", KINDS)
def test_a_state_also_loses_a_field_that_was_emptied(kind: str) -> None:
    def restore(value: int, **new: Any) -> Any:
        snapshot = _snapshots.encode({"row": changing(kind, b=5)(a=1, b=value)}, True)
        changing(kind, **new)
        attributes: dict[str, Any] = {}
        _snapshots.restore(attributes, {}, snapshot, None, False, ())
        return attributes["row"].a

    assert restore(5) == restore(0) == restore(0, c=True) == 1
    with pytest.raises(TypeError, match="has no field b"):
        restore(6)


@pytest.mark.parametrize("kind", KINDS)
def test_a_value_loses_a_field_that_its_class_names(kind: str) -> None:
    encoded = stored(changing(kind, b=5)(a=1, b=6))
    changing(kind).REMOVED_FIELDS = ("b",)
    assert _native.decode(encoded).a == 1


@pytest.mark.parametrize("kind", KINDS)
def test_a_field_is_filled_only_with_a_constant_or_an_empty_collection(kind: str) -> None:
    encoded = stored(changing(kind)(a=1))
    new = changing(kind, b=[], c=5, d=dict)
    first = _native.decode(encoded)
    first.b.append("admin")
    first.d["admin"] = True
    new(a=2).b.append("in the default of a named tuple")
    second = _native.decode(encoded)
    assert (second.a, second.b, second.c, second.d) == (1, [], 5, {})
    if kind != "named tuple":
        changing(kind, b=object)
        with pytest.raises(TypeError, match="lacks b"):
            _native.decode(encoded)


def test_a_model_may_declare_a_stored_extra_and_gain_private_attributes() -> None:
    def release(**body: Any) -> Any:
        body |= {"model_config": {"extra": "allow"}, "__module__": __name__}
        return raft.register(type("Changing", (pydantic.BaseModel,), body))

    encoded = stored(release(_last=1)(plan="gold", other=1))
    cache: Any = pydantic.PrivateAttr(default_factory=dict)
    new = release(__annotations__={"plan": str}, plan="free", _cache=cache, _last=1)
    assert stored(_native.decode(encoded)) == stored(new(plan="gold", other=1))


@pytest.mark.parametrize("place", ["dictionary", "queue", "lease"])
def test_check_deploy_reads_dictionaries_and_queues(site: Site, place: str) -> None:
    value = changing("dataclass", mail="")(a=1, mail="ada@example.org")
    with site.start(Store) as node:
        node.counter("counter").add()
        if place == "dictionary":
            node.dict("users").set("ada", value)
        else:
            node.queue("users").put(value)
        if place == "lease":
            node.queue("users").take(lease=10 * TIMEOUT)
    changing("dataclass", mail="", name="")
    check_deploy(Store, site.options(0)["data"])
    changing("dataclass", email="")
    with pytest.raises(AssertionError, match="'users': .* has no field mail"):
        check_deploy(Store, site.options(0)["data"])


def shared_name(is_new: bool) -> object:
    refund: Any = raft.register(dataclasses.make_dataclass("Refund", [("note", str, "")]))
    deposit = changing("dataclass", note="") if is_new else changing("dataclass")
    return [deposit(a=5), refund()]


def deep_tree(is_new: bool) -> object:
    branch = changing("dataclass", limit=100) if is_new else changing("dataclass")
    tree = None
    for _ in range(20):
        tree = branch(a=tree)
    return tree


def private_attributes(is_new: bool) -> object:
    body = {"__module__": __name__, "_first": 1} | ({"_second": 2} if is_new else {})
    model: Any = raft.register(type("Changing", (pydantic.BaseModel,), body))
    return model()


@pytest.mark.parametrize("make", [shared_name, deep_tree, private_attributes])
def test_an_added_field_is_no_difference_wherever_it_is(
    site: Site, make: Callable[[bool], object]
) -> None:
    def release(version: int) -> Any:
        value = make(version == 2)

        def pay(self: Any) -> object:
            self.kept, self.fees = value, {1}
            return value

        return type("Bank", (raft.Replicated,), {"pay": raft.command(pay)}, version=version)

    # The set prevents the snapshot at the stop, so the next release replays the command.
    with pytest.raises(raft.Error, match="snapshot has failed"), site.start(release(1)) as node:
        node.call.pay()
    with pytest.raises(AssertionError, match="cannot be written as a snapshot"):
        check_deploy(release(2), site.options(0)["data"])


@pytest.mark.parametrize("kind", KINDS)
def test_a_float_holds_its_default_if_that_is_an_equal_integer(kind: str) -> None:
    same, other = (stored(changing(kind, b=0)(a=1, b=value)) for value in (0.0, 0.5))
    changing(kind)
    assert _native.decode(same).a == 1
    with pytest.raises(TypeError, match="has no field b"):
        _native.decode(other)
