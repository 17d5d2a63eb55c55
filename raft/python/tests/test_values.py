"""Which values are replicated, and how the others are refused."""

import abc
import collections
import contextlib
import decimal
import http
import itertools
import pickle
import random
import sys
from dataclasses import dataclass, field, make_dataclass
from typing import Any

import pytest
from apps import Job, Point, Store
from harness import Site

import raft_library as raft
from raft_library._native import decode, encode, encode_state

SCALARS: list[Any] = [
    None,
    True,
    False,
    0,
    -1,
    255,
    2**63 - 1,
    -(2**63),
    2**63,
    -(7**99),
    1.0,
    -0.0,
]
SCALARS += [float("inf"), float("nan"), "", "é€😀" * 20, b"", b"\xc1" * 300, (), Point(1, 2)]


def generate(rng: random.Random, depth: int) -> Any:
    if depth == 0 or rng.random() < 0.3:
        return rng.choice(SCALARS)
    items = [generate(rng, depth - 1) for _ in range(rng.choice([0, 1, 2, 17]))]
    return rng.choice(
        [items, tuple(items), {(n, rng.choice(SCALARS)): it for n, it in enumerate(items)}]
        + [Job("job", items)]
    )


def test_a_value_comes_back_with_its_types_and_order() -> None:
    rng = random.Random(1)
    for _ in range(300):
        value = generate(rng, 3)
        assert repr(decode(encode(value, "value"))) == repr(value)


def test_the_stored_format_does_not_change() -> None:
    shared = [2**64]
    state = {"a": (None, shared), "b": shared, "p": Point(1, -1)}
    assert encode_state(state) == (
        b"\x83\xa1a\x93\xc7\x00\x01\xc0\x91\xc7\x11\x0410000000000000000"
        b"\xa1b\xd6\x03\x00\x00\x00\x01"
        b"\xa1p\x92\xc7\x05\x02Point\x82\xa1x\x01\xa1y\xff"
    )


def test_a_state_keeps_shared_objects_and_cycles() -> None:
    job = Job("job")
    cycle: list[Any] = [Point(1), {"job": job}]
    cycle.append((cycle,))
    state = decode(encode_state({"cycle": cycle, "job": job, "tags": job.tags}))
    assert state["cycle"][1]["job"] is state["job"]
    assert state["cycle"][2][0] is state["cycle"]
    assert state["tags"] is state["job"].tags


@pytest.mark.parametrize("frozen", [False, True])
@pytest.mark.parametrize("eq", [False, True])
@pytest.mark.parametrize("unsafe_hash", [False, True])
@pytest.mark.parametrize("slots", [False, True])
def test_every_kind_of_dataclass_is_refused_or_found_again_after_a_restore(
    frozen: bool, eq: bool, unsafe_hash: bool, slots: bool
) -> None:
    fields: Any = [("name", str, ""), ("friends", Any, field(default=None, compare=False))]
    name = f"User{frozen}{eq}{unsafe_hash}{slots}"
    user: Any = raft.register(
        make_dataclass(name, fields, frozen=frozen, eq=eq, unsafe_hash=unsafe_hash, slots=slots)
    )
    users = [user("a"), user("b")]
    state = decode(encode_state({"users": users, "chosen": users[1]}))
    assert state["users"].index(state["chosen"]) == 1
    if user.__hash__ is None:
        return  # Python itself refuses it as a key

    keyed = {"users": users, "ages": {users[0]: 1, (users[1],): 2}}
    if frozen and eq:
        state = decode(encode_state(keyed))
        assert [state["ages"][state["users"][0]], state["ages"][(state["users"][1],)]] == [1, 2]
    else:
        with pytest.raises(TypeError, match=r"self\.ages\.keys\(\): a key must be immutable"):
            encode_state(keyed)

    friends: dict[Any, None] = {}
    friends[user("c", friends)] = None
    with pytest.raises(TypeError, match="a key must be immutable"):
        encode_state({"friends": friends})


@pytest.mark.parametrize("base", [Exception, dict, list, str, int, tuple])
def test_a_dataclass_with_a_built_in_base_is_refused(base: type) -> None:
    with pytest.raises(TypeError, match="derives from a built-in type"):
        raft.register(make_dataclass("Derived", [("code", int)], bases=(base,)))


@raft.register
@dataclass(frozen=True)
class Ticket:
    """Its number reads as one more than was stored, so no copy equals the original."""

    number: int

    def __getattribute__(self, name: str) -> Any:
        value = super().__getattribute__(name)
        return value + 1 if name == "number" else value


def test_a_state_that_changes_when_it_is_read_back_gets_no_snapshot(node: raft.Node[Store]) -> None:
    node.call.append(Ticket(1))
    with pytest.raises(raft.Error, match="changes when it is read back"):
        node.snapshot()


def test_the_deepest_state_that_is_written_can_be_read() -> None:
    value: Any = 0
    with pytest.raises(TypeError, match="nested too deeply"):
        while True:
            value = [value]
            decode(encode_state({"value": value}))


def test_damaged_bytes_give_a_value_or_an_exception() -> None:
    rng = random.Random(2)
    for _ in range(2000):
        data = bytearray(encode(generate(rng, 2), "value"))
        data[rng.randrange(len(data))] = rng.randrange(256)
        with contextlib.suppress(ValueError, TypeError):
            decode(bytes(data))
    for hostile in b"\x91" * 100_000, b"\xdd\xff\xff\xff\xff\xc7\x00\x01", b"":
        with pytest.raises(ValueError):
            decode(hostile)


def test_nothing_is_unpickled_or_imported() -> None:
    with pytest.raises(ValueError):
        decode(pickle.dumps(Point(1)))
    with pytest.raises(TypeError, match="has not registered the dataclass this.s"):
        decode(b"\x92\xc7\x06\x02this.s\x80")
    assert "this" not in sys.modules


def test_a_dataclass_may_gain_a_field_with_a_default() -> None:
    assert decode(b"\x92\xc7\x03\x02Job\x81\xa4name\xa1a") == Job("a", [])
    with pytest.raises(TypeError, match="lacks name"):
        decode(b"\x92\xc7\x03\x02Job\x80")
    with pytest.raises(TypeError, match="no field z"):
        decode(b"\x92\xc7\x05\x02Point\x82\xa1x\x01\xa1z\x01")


@dataclass
class Unregistered:
    x: int


def test_an_unsupported_argument_is_named_and_never_enters_the_log(node: raft.Node[Store]) -> None:
    cycle: list[Any] = []
    cycle.append(cycle)
    extended = Job("job")
    vars(extended)["cache"] = 1
    for value, message in [
        ({"a": [0, {1}]}, r"append\(\) argument 1\['a'\]\[1\]: set is not supported"),
        (Job("job", [print]), r"argument 1\.tags\[0\]: builtin_function"),  # type: ignore[list-item]
        ({frozenset(): 1}, r"keys\(\): frozenset"),
        (collections.defaultdict(list), "defaultdict is not supported"),
        (http.HTTPStatus.OK, "HTTPStatus is not supported: use the member's name"),
        (decimal.Decimal(1), r"use str\(value\)"),
        (Unregistered(1), "Unregistered needs the decorator @register"),
        (extended, "cache is not a field of Job"),
        (cycle, "contains itself"),
        ("\ud800", "surrogate"),
    ]:
        with pytest.raises(TypeError, match=message):
            node.call.append(value)
    with pytest.raises(TypeError, match="argument item: object"):
        node.call.append(item=object())
    with pytest.raises(ValueError, match="bytes"):
        node.call.append(bytes(4 << 20))
    assert node.call.get_items() == []


def test_arguments_and_results_are_copies(node: raft.Node[Store]) -> None:
    item = [1]
    call = node.call.append.submit(item)
    item.append(2)
    call.result().append("by the caller")
    node.call.get_items().clear()
    assert node.call.get_items() == [[1]]
    with pytest.raises(AttributeError, match="the state is private"):
        _ = node.call.items
    with pytest.raises(AttributeError, match="only a @command"):
        node.call.total = 5


def test_an_unsupported_initial_state_is_reported_at_the_start(site: Site) -> None:
    class Seen(raft.Replicated):
        def __init__(self) -> None:
            self.seen: set[int] = set()

    with pytest.raises(TypeError, match=r"self\.seen: set"):
        site.start(Seen)


def test_state_that_snapshots_would_miss_is_refused() -> None:
    with pytest.raises(TypeError, match="Shared.items is a mutable class attribute"):
        type("Shared", (raft.Replicated,), {"items": []})
    mutable: list[Any] = [Job("a", []), ([],), collections.deque(), itertools.count(), bytearray()]
    for value in mutable:
        with pytest.raises(TypeError, match="Shared.value is a mutable class attribute"):
            type("Shared", (raft.Replicated,), {"value": value})
    for base in dict, list, set, collections.Counter, collections.deque, random.Random:
        with pytest.raises(TypeError, match="whose content snapshots would miss"):
            type("Derived", (raft.Replicated, base), {})
    type("Plain", (raft.Replicated, abc.ABC), {"limits": (1, "a"), "origin": Point(0, 0)})
    with pytest.raises(TypeError, match="__slots__"):
        type("Slotted", (raft.Replicated,), {"__slots__": ("total",)})
    with pytest.raises(AttributeError, match="cannot delete total"):
        del Store().total


def test_shared_objects_are_not_copied_without_end() -> None:
    tuples: tuple[Any, ...] = ()
    lists: list[Any] = []
    for _ in range(60):
        tuples, lists = (tuples, tuples), [lists, lists]
    with pytest.raises(TypeError, match="refers to the same objects so often"):
        encode_state({"tasks": tuples})
    with pytest.raises(TypeError, match="refers to the same objects so often"):
        encode(lists, "result")
    assert len(encode_state({"tasks": lists})) < 1000
    rows = [((1, 2), (3, 4))] * 200_000
    assert decode(encode_state({"rows": rows})) == {"rows": rows}


def test_a_node_refuses_green_threads(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("_thread.start_new_thread", lambda *_: 0)
    with pytest.raises(raft.Error, match="needs real threads"):
        site.start(Store)


def test_a_wrong_declaration_is_refused() -> None:
    async def coroutine(self: object) -> None:
        pass

    with pytest.raises(TypeError, match="must not be async"):
        raft.command(coroutine)
    with pytest.raises(ValueError, match="since=2, but version=1"):
        type("Early", (raft.Replicated,), {"new": raft.command(since=2)(lambda self: None)})
    with pytest.raises(TypeError, match="already registered a class named Job"):
        raft.register(dataclass(type("Job", (), {})))
