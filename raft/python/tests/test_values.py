"""Which values are replicated, and how the others are refused."""

import abc
import collections
import contextlib
import copy
import enum
import http
import itertools
import pickle
import random
import sys
from dataclasses import dataclass, field, make_dataclass
from datetime import UTC, date, datetime, time, timedelta, timezone, tzinfo
from decimal import Decimal
from typing import Any
from uuid import UUID
from zoneinfo import ZoneInfo

import pydantic
import pytest
from apps import Access, Colour, Guest, Job, Names, Pair, Point, Seat, Store
from harness import Site

import raft_library as raft
from raft_library._native import decode, encode, encode_state, has_new_types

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
BERLIN = ZoneInfo("Europe/Berlin")
ZONES = [None, UTC, BERLIN, timezone(timedelta(hours=-9, seconds=1)), timezone(timedelta(0), "Z\t")]

# Enums whose members are also values of another type, whose methods their classes inherit.
new_enum: Any = enum.Enum
MIXED = [
    raft.register(new_enum(f"Mixed{type(value).__name__}", {"ONE": value}, type=type(value))).ONE
    for value in ("one", b"one", 1, 1.5, Decimal(1), (1, 2))
]


def new_scalar(rng: random.Random) -> Any:
    """Return a value of a type that needs level 14."""
    moment = datetime.min + timedelta(microseconds=rng.randrange(10**11, 315 * 10**15))
    moment = rng.choice([moment, datetime.fromisoformat("2027-10-31T02:30")])  # it comes twice
    moment = moment.replace(tzinfo=rng.choice(ZONES), fold=rng.randrange(2))
    return rng.choice(
        [moment, moment.date(), moment.timetz(), rng.uniform(-1, 1) * timedelta.max / 2]
        + [Decimal(rng.randrange(10**40)).scaleb(rng.randrange(-50, 50)), Decimal("-0.10")]
        + [Decimal("-Infinity"), UUID(int=rng.getrandbits(128)), Access(rng.randrange(8))]
        + [Colour.GREEN, rng.choice(MIXED), Seat(row=rng.randrange(9)), Pair(1), frozenset({7})]
    )


def generate(rng: random.Random, depth: int, is_new: bool = True) -> Any:
    def scalar() -> Any:
        return new_scalar(rng) if is_new and rng.random() < 0.5 else rng.choice(SCALARS)

    if depth == 0 or rng.random() < 0.3:
        return scalar()
    items = [generate(rng, depth - 1, is_new) for _ in range(rng.choice([0, 1, 2, 17]))]
    old = [
        items,
        tuple(items),
        {(n, scalar()): it for n, it in enumerate(items)},
        Job("job", items),
    ]
    guest = Guest.model_validate({"name": "Ada", rng.choice(["notes", "other"]): items})
    guest._visits = len(items)
    new = [guest, Pair(items, 1), Names(["a"]), {scalar() for _ in items}]
    return rng.choice(old + new if is_new else old)


def describe(value: Any) -> Any:
    """Return what must come back: the types, the order, and what equality overlooks."""
    if isinstance(value, set | frozenset):
        return type(value), sorted(repr(describe(each)) for each in value)
    if isinstance(value, pydantic.BaseModel):
        return (
            type(value),
            describe(dict(value)),
            sorted(value.model_fields_set),
            value.__pydantic_private__,
        )
    if isinstance(value, Job | dict):
        return type(value), describe(
            list((value if isinstance(value, dict) else vars(value)).items())
        )
    return type(value), list(map(describe, value)) if isinstance(value, list | tuple) else repr(
        value
    )


def test_a_value_comes_back_equal_and_with_its_types_and_order() -> None:
    rng = random.Random(1)
    for _ in range(400):
        value = generate(rng, 3)
        encoded = encode(value, "value")
        decoded = decode(encoded)
        assert describe(decoded) == describe(value)
        assert decoded == value or "nan" in repr(value)
        assert encode(decoded, "value") == encoded


def test_the_types_that_older_nodes_lack_are_recognized() -> None:
    rng = random.Random(3)
    for _ in range(200):
        old = generate(rng, 3, is_new=False)
        assert not has_new_types(encode(old, "value"))
        assert has_new_types(encode([old, new_scalar(rng)], "value"))


def test_the_stored_format_of_the_newer_types_does_not_change() -> None:
    summer = datetime(2027, 7, 1, 12, tzinfo=BERLIN)
    for value, stored in [
        (summer, b"\xc7\x29\x082027-07-01T12:00:00+02:00\t0zEurope/Berlin"),
        (time(1, 2), b"\xd7\x0901:02:00"),
        (date(2027, 1, 5), b"\xc7\x0a\x0a2027-01-05"),
        (timedelta(milliseconds=-1), b"\xc7\x05\x0b-1000"),
        (Decimal("1.50E+9"), b"\xc7\x07\x0c1.50e+9"),
        (UUID(int=1), b"\xc7\x20\x0d" + b"0" * 31 + b"1"),
        (Access.READ | Access.RUN, b"\xc7\x0f\x0eAccess\nREAD\nRUN"),
        ({2, 1}, b"\x93\xc7\x00\x06\x01\x02"),
        (Pair(1), b"\x92\xd6\x05Pair\x82\xa5first\x01\xa6second\xc0"),
        (Seat(row=1), b"\x92\xd6\x05Seat\x81\xa3row\x01"),
    ]:
        assert (encode(value, "value"), decode(stored)) == (stored, value)


@pytest.mark.parametrize("zone", [b"Europe/Berlin", b"Nowhere/Known"])
def test_the_stored_offset_holds_if_a_zone_has_changed_or_is_missing(zone: bytes) -> None:
    value = decode(stored := b"\xc7\x29\x082027-07-01T12:00:00+05:00\t0z" + zone)
    assert encode(copy.deepcopy(value), "value") == stored
    assert value.isoformat() == "2027-07-01T12:00:00+05:00"


class Seasonal(tzinfo):
    """A zone of another library, such as dateutil."""

    def utcoffset(self, moment: datetime | None) -> timedelta | None:
        return timedelta(hours=moment.month // 6) if moment else None

    def dst(self, moment: datetime | None) -> None:
        pass

    def tzname(self, moment: datetime | None) -> None:
        pass


def test_the_zone_of_another_library_becomes_its_offset_except_in_a_state() -> None:
    parsed = pydantic.TypeAdapter(datetime).validate_python("2027-07-01T12:00+01:00")
    seasonal = parsed.replace(tzinfo=Seasonal())
    assert decode(encode(seasonal, "value")) == parsed == decode(encode_state({"a": parsed}))["a"]
    with pytest.raises(TypeError, match=r"self\.a: a Seasonal would come back"):
        encode_state({"a": seasonal})


def test_a_deploy_does_not_change_or_refuse_stored_values() -> None:
    def release(fields: Any, members: str) -> tuple[Any, Any]:
        model = pydantic.create_model("Order", **fields)
        return raft.register(model), raft.register(enum.Enum("Stage", members))  # type: ignore[arg-type]

    order, stage = release({"amount": (int, ...)}, "PAID SENT")
    stored = encode([order(amount=-1), order(amount=-2), stage.PAID], "value")
    _, stage = release({"amount": (pydantic.PositiveInt, ...), "tags": (list, [])}, "NEW PAID")
    first, second, paid = decode(stored)
    assert (first.model_dump(), first.model_fields_set) == ({"amount": -1, "tags": []}, {"amount"})
    assert first.tags is not second.tags and paid is stage.PAID
    release({"amount": (int, ...)}, "NEW")
    with pytest.raises(TypeError, match="Stage has no member PAID"):
        decode(stored)


def test_newer_types_pass_through_calls_and_snapshots(site: Site) -> None:
    site.size = 3
    rng = random.Random(4)
    items = [it for _ in range(60) if type(it := new_scalar(rng)) is not frozenset]
    early = site.start(Store).call.append.submit(items)  # the level is not known yet
    nodes = [site.start(Store, number) for number in (1, 2)]
    assert early.result() == [items]
    nodes[0].call.append(Guest(name="Ada"))
    nodes[0].stop()
    restarted = site.start(Store, 1)
    assert describe(restarted.call.get_items()) == describe([items, Guest(name="Ada")])
    assert site.tool("verify").returncode == 0


def test_sets_are_accepted_where_no_command_sees_them(node: raft.Node[Store]) -> None:
    node.dict("sets")["set"] = {"a", (1,)}
    assert node.dict("sets")["set"] == {"a", (1,)}
    assert node.call.letters("abca") == {"a", "b", "c"}
    node.call.append(1)
    assert node.call.count_among({1, 2}) == 1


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


def test_a_cycle_that_init_makes_is_stored(site: Site) -> None:
    class Folders(Store):
        def __init__(self) -> None:
            super().__init__()
            children: list[Any] = []
            self.root = Job("/", children)
            children.append(Pair(self.root))

    node = site.start(Folders)
    node.call.add()
    node.snapshot()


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
    for operation in node.snapshot, node.stop:
        with pytest.raises(raft.Error, match="changes when it is read back"):
            operation()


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
    with pytest.raises(TypeError, match="has not registered the class this.s"):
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
    deep: list[Any] = []
    for _ in range(100):
        deep = [deep]
    extended = Job("job")
    vars(extended)["cache"] = 1
    for value, message in [
        ({"a": [0, {1}]}, r"append\(\) argument 1\['a'\]\[1\]: a set's order differs"),
        (Job("job", [print]), r"argument 1\.tags\[0\]: builtin_function"),  # type: ignore[list-item]
        ({frozenset(): 1}, r"keys\(\): a set's order"),
        (collections.defaultdict(list), "defaultdict is not supported, since .* a plain dict"),
        (http.HTTPStatus.OK, "HTTPStatus needs the decorator @register"),
        (Access(9), "bits without a name"),
        (Unregistered(1), "Unregistered needs the decorator @register"),
        (extended, "cache is not a field of Job"),
        (deep, "nested too deeply"),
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

    with pytest.raises(TypeError, match=r"self\.seen: a set"):
        site.start(Seen)


def test_state_that_snapshots_would_miss_is_refused() -> None:
    with pytest.raises(TypeError, match="Shared.items is a mutable class attribute"):
        type("Shared", (raft.Replicated,), {"items": []})
    mutable: list[Any] = [
        Job("a", []),
        Guest(name="a"),
        ([],),
        collections.deque(),
        itertools.count(),
        bytearray(),
    ]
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
