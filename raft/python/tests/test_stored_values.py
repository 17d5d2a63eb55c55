"""A value in a dictionary changes only if a program changes it."""

import dataclasses
import datetime
import functools
import random
from typing import Any
from unittest import mock

import freezegun
import pydantic
import pytest
from apps import Guest, Job, Point, Store
from harness import TIMEOUT, Site
from test_deploys import KINDS, changing
from test_values import generate, new_enum

import raft_library as raft
from raft_library._native import decode
from raft_library._values import encode_stored
from raft_library.testing import check_deploy


def test_decoding_and_encoding_again_gives_the_same_bytes() -> None:
    rng = random.Random(5)
    for _ in range(300):
        shared = [generate(rng, 1, is_new=False)]
        guest = Guest.model_validate({"name": "Ada", "other": shared})
        value = [generate(rng, 3), shared, Job("job", shared), guest, (guest,)]
        shared.append(value)
        # Another host has other zones, or other rules for them.
        zone = rng.choice([b"Europe/Berlin", b"Nowhere/Known", b"Europe/Lisbon"])
        stored = encode_stored(value, "value").replace(b"Europe/Berlin", zone)
        _, first, job, guest, (same,) = decoded = decode(stored)
        assert first is job.tags is guest.other and guest is same and first[1] is decoded
        assert encode_stored(decoded, "value") == stored


def test_a_set_that_would_come_apart_is_refused(node: raft.Node[Store]) -> None:
    with pytest.raises(TypeError, match=r"value\[1\]: this set occurs twice"):
        node.dict("sets")["key"] = [{1}] * 2


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("use", ["read", "read in a transaction", "dropped by an older release"])
def test_a_changed_default_changes_no_stored_value(site: Site, kind: str, use: str) -> None:
    is_dropped = use == "dropped by an older release"
    releases: list[dict[str, str]] = [{"b": "EUR"}, {}] if is_dropped else [{}, {"b": "EUR"}]
    first = changing(kind, **releases[0])
    with site.start(Store) as node:
        node.dict("orders")["key"] = [first(a=1)]
    changing(kind, **releases[1])
    with site.start(Store) as node:
        if is_dropped:
            node.transact(lambda it: it.dict("orders")["key"].append(None))
        elif use == "read":
            assert node.dict("orders")["key"][0].b == "EUR"
        else:
            assert node.transact(lambda it: it.dict("orders")["key"][0].b) == "EUR"
    newest = changing(kind, b="USD")
    with site.start(Store) as node:
        assert node.dict("orders")["key"][0].b == "EUR"
        node.dict("orders")["key"] = newest(a=1)
    changing(kind)
    with pytest.raises(AssertionError, match="has no field b"):
        check_deploy(Store, site.options(0)["data"])


def test_a_field_can_go_once_all_values_hold_its_new_default(site: Site) -> None:
    def release(*fields: Any) -> Any:
        cls = dataclasses.make_dataclass("Noted", ["total", *fields])
        return raft.register(cls)

    def empty(transaction: raft.Transaction) -> None:
        for order in transaction.dict("orders").values():
            order.note = "none"

    first = release("note")
    with site.start(Store) as node:
        node.dict("orders").update(a=first(1, "none"), b=first(2, "urgent"))
    release(("note", str, "none"))
    with site.start(Store) as node:
        node.transact(empty)
    release()
    check_deploy(Store, site.options(0)["data"])
    assert [it.total for it in site.start(Store).dict("orders").values()] == [1, 2]


@pytest.mark.parametrize("new", KINDS)
@pytest.mark.parametrize("old", KINDS)
def test_a_shared_object_survives_another_kind_of_class(old: str, new: str) -> None:
    stored = encode_stored([changing(old)(a=1)] * 2, "value")
    changing(new)
    assert [each.a for each in decode(stored)] == [1, 1]


def test_a_program_needs_no_type_of_a_field_that_it_drops(site: Site) -> None:
    priority: Any = raft.register(new_enum("Priority", "NORMAL HIGH"))
    cls = changing("dataclass", b=(priority.NORMAL, Point(1)))
    with site.start(Store) as node:
        node.dict("orders").update(a=[cls(a=1), shared := [2], shared], b=cls(1, (priority.HIGH,)))
    raft.register(new_enum("Priority", "OTHER"))
    changing("dataclass")
    orders = site.start(Store).dict("orders")
    first, second, third = orders["a"]
    assert (first.a, second) == (1, [2]) and second is third
    with pytest.raises(TypeError, match="Priority has no member"):
        orders["b"]


def test_a_check_finds_a_removed_field_that_had_two_defaults(site: Site) -> None:
    for default in 3, 5:
        cls = changing("dataclass", b=default)
        with site.start(Store) as node:
            node.dict("orders")[str(default)] = cls(a=1)
    changing("dataclass")
    with pytest.raises(AssertionError, match="has no field b"):
        check_deploy(Store, site.options(0)["data"])


def test_an_outage_while_a_default_is_recorded_loses_nothing(
    node: raft.Node[Store], monkeypatch: pytest.MonkeyPatch
) -> None:
    changes = node.dict("orders").watch()
    node.dict("orders")["key"] = 1
    node.queue("jobs").put(2)
    changes.get(TIMEOUT)
    with monkeypatch.context() as patch:
        patch.setattr(node._client, "decode", mock.Mock(side_effect=raft.Unavailable))
        for read in changes.get, node.queue("jobs").get:
            with pytest.raises(raft.Unavailable):
                read(TIMEOUT)
    assert (changes.get(TIMEOUT).value, node.queue("jobs").get(TIMEOUT)) == (1, 2)


def test_a_root_model_keeps_its_private_attributes() -> None:
    @raft.register
    class Tags(pydantic.RootModel[list[str]]):
        _owner: str = ""

    tags = Tags(["a"])
    tags._owner = "ada"
    assert decode(encode_stored(tags, "value")) == tags


@raft.register
@dataclasses.dataclass
class Basket:
    prices: list[int]

    @functools.cached_property
    def total(self) -> int:
        return sum(self.prices)


def test_a_cached_property_is_not_stored(node: raft.Node[Store]) -> None:
    def add(transaction: raft.Transaction) -> None:
        basket = transaction.dict("baskets")["key"]
        basket.prices.append(basket.total)

    node.dict("baskets")["key"] = Basket([1, 2])
    node.transact(add)
    assert node.dict("baskets")["key"].total == 6


def test_frozen_time_breaks_nothing(node: raft.Node[Store]) -> None:
    with freezegun.freeze_time("2030-02-01"):
        node.dict("days")["key"] = [datetime.datetime.now(datetime.UTC)]
        node.transact(lambda it: it.dict("days")["key"].append(datetime.datetime.min.date()))
        with pytest.raises(TimeoutError):
            node.queue("empty").get.submit().result(0.01)
    moment, day = node.dict("days")["key"]
    assert (type(moment), moment.year, type(day)) == (datetime.datetime, 2030, datetime.date)
