"""Transactions over dictionaries. `soak.py` runs them while nodes are killed and paused."""

import asyncio
import contextlib
import random
from collections.abc import Callable, MutableMapping
from concurrent.futures import ThreadPoolExecutor
from typing import Any, assert_type

import pytest
from apps import Guest, Job, Pair, Store
from harness import Site

import raft_library as raft


def test_a_transaction_behaves_like_a_dict(node: raft.Node[Store]) -> None:
    rng, model = random.Random(1), dict[str, Any]()
    steps: list[Callable[[MutableMapping[str, Any], str], Any]] = [
        lambda items, key: items.__setitem__(key, [key]),
        lambda items, key: items.setdefault(key, []).append(len(items)),
        lambda items, key: items.pop(key, None),
        lambda items, key: (key in items, repr(items.get(key)), len(items)),
        lambda items, key: repr(sorted(items.items())),
        lambda items, key: items.clear() if key == "a" else None,
    ]

    def run(items: MutableMapping[str, Any], chosen: list[tuple[Any, str]]) -> list[str]:
        return [repr(step(items, key)) for step, key in chosen]

    def in_transaction(transaction: raft.Transaction, chosen: list[tuple[Any, str]]) -> list[str]:
        return run(transaction.dict("items"), chosen)

    for _ in range(60):
        chosen = [(rng.choice(steps), rng.choice(["a", "bb", "c", ""])) for _ in range(8)]
        assert assert_type(node.transact(in_transaction, chosen), list[str]) == run(model, chosen)
        assert node.dict("items") == model


def test_an_exception_writes_nothing(node: raft.Node[Store]) -> None:
    node.dict("guests")["ada"] = Guest(name="Ada")

    def spoil(transaction: raft.Transaction, notes: object) -> None:
        transaction.dict("other")["key"] = 1
        transaction.dict("guests")["ada"].notes = notes
        if notes == "raise":
            raise LookupError(notes)

    with pytest.raises(LookupError):
        node.transact(spoil, "raise")
    with pytest.raises(TypeError, match=r"the value of 'ada'\.notes: range"):
        node.transact(spoil, range(1))
    assert (node.dict("guests")["ada"], len(node.dict("other"))) == (Guest(name="Ada"), 0)
    node.transact(spoil, notes="kept")
    assert node.dict("guests")["ada"].notes == "kept"


@pytest.mark.parametrize("read", [lambda it: "key" in it, len, list, lambda it: it.get("key")])
@pytest.mark.parametrize("raises", [False, True])
def test_a_function_runs_again_if_what_it_has_read_has_changed(
    node: raft.Node[Store], read: Callable[[Any], object], raises: bool
) -> None:
    def look(transaction: raft.Transaction) -> bool:
        is_there = bool(read(transaction.dict("items")))
        pool.submit(node.dict("items").set, "key", 1).result()
        if raises and not is_there:
            raise KeyError("key")
        return is_there

    with ThreadPoolExecutor(1) as pool:
        assert node.transact(look)


@pytest.mark.parametrize("is_argument", [False, True])
def test_a_discarded_run_leaves_no_trace_in_arguments_or_stored_objects(
    node: raft.Node[Store], is_argument: bool
) -> None:
    def new_order() -> dict[str, Any]:
        return {"jobs": Pair(Job("a"), {0}), "guest": Guest(name="Ada"), "total": 100}

    def change(order: dict[str, Any]) -> dict[str, Any]:
        (job, numbers), guest = order["jobs"], order["guest"]
        job.name += "!"
        job.tags.append("gift")
        numbers.add(len(numbers))
        guest.notes += "!"
        guest.gifts = getattr(guest, "gifts", 0) + 1
        guest._visits += 1
        order[f"note {len(order)}"] = order.pop("total")
        return order

    def place(transaction: raft.Transaction, given: Any = None, fails: bool = False) -> None:
        orders, is_first = transaction.dict("orders"), "other" not in transaction.dict("orders")
        runs.append(is_first)
        if given:
            orders["key"] = change(given)
        else:
            change(orders.setdefault("key", order))
        if fails:
            raise LookupError
        if is_first:
            pool.submit(node.dict("orders").set, "other", 1).result()

    order, runs = new_order(), list[bool]()
    with ThreadPoolExecutor(1) as pool:
        with pytest.raises(LookupError):
            node.transact(place, given=order if is_argument else None, fails=True)
        assert order == new_order()
        node.transact(place, order if is_argument else None)
    assert node.dict("orders")["key"] == order == change(new_order())
    assert runs == [True, True, False]


def test_a_discarded_run_restores_only_what_it_has_changed(node: raft.Node[Store]) -> None:
    def copy(transaction: raft.Transaction, prices: list[int]) -> None:
        if "prices" not in transaction.dict("items"):
            pool.submit(node.dict("items").set, "prices", []).result()
            asyncio.get_running_loop().call_soon(prices.append, 2)
        transaction.dict("items")["prices"] = prices

    async def run() -> None:
        await node.transact.aio(copy, prices)
        await asyncio.sleep(0)

    prices = [1]
    with ThreadPoolExecutor(1) as pool:
        asyncio.run(run())
    assert prices == [1, 2]


def test_a_transaction_that_is_always_overtaken_gives_up(node: raft.Node[Store]) -> None:
    def increment(transaction: raft.Transaction, is_overtaken: bool) -> None:
        count = transaction.dict("items")["count"] = transaction.dict("items").get("count", 0) + 1
        if is_overtaken:
            pool.submit(node.dict("items").set, "count", count + 1).result()

    with ThreadPoolExecutor(1) as pool, pytest.raises(raft.Conflict):
        node.transact(increment, True)
    node.transact(increment, False)
    assert node.dict("items")["count"] == 201


def test_tasks_on_all_nodes_keep_a_total(site: Site) -> None:
    nodes = site.cluster(raft.Replicated)
    nodes[0].dict("accounts").update(dict.fromkeys("abc", 10))

    def move(transaction: raft.Transaction, source: str, target: str) -> None:
        accounts = transaction.dict("accounts")
        accounts[source] -= 1
        accounts[target] += 1
        transaction.dict("counts")["moves"] = transaction.dict("counts").get("moves", 0) + 1

    async def task(node: raft.Node[Any], rng: random.Random) -> None:
        for _ in range(5):
            await node.transact.aio(move, *rng.sample("abc", 2))
            assert await node.transact.aio(lambda it: sum(it.dict("accounts").values())) == 30

    async def tasks() -> None:
        await asyncio.gather(*(task(nodes[n % 3], random.Random(n)) for n in range(12)))

    asyncio.run(tasks())
    assert nodes[1].dict("counts")["moves"] == 60


def test_a_cancelled_transaction_takes_effect_once_or_not_at_all(node: raft.Node[Store]) -> None:
    def append(transaction: raft.Transaction, number: int) -> None:
        transaction.dict("lists").setdefault("list", []).append(number)

    async def cancel() -> None:
        for number in range(30):
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(node.transact.aio(append, number), 0.0001 * number)

    asyncio.run(cancel())
    node.transact(append, 30)
    numbers = node.dict("lists")["list"]
    assert len(set(numbers)) == len(numbers) and 30 in numbers


def test_mistakes_are_named(node: raft.Node[Store]) -> None:
    async def coroutine(transaction: raft.Transaction) -> None:
        pass

    escaped = node.transact(lambda it: it.dict("items"))
    node.counter("counter").add()
    mistakes: list[tuple[Callable[[raft.Transaction], object], type[Exception], str]] = [
        (coroutine, TypeError, "must be a plain function"),
        (lambda _: node.dict("items").set("key", 1), RuntimeError, "must not use a node"),
        (lambda _: node.transact(print), RuntimeError, "must not use a node"),
        (lambda _: escaped.update(key=1), RuntimeError, "has ended"),
        (lambda it: it.dict("counter").update(key=1), TypeError, "is a counter"),
        (lambda it: it.dict("items").get(1), TypeError, "key must be str"),  # type: ignore[call-overload]
        (
            lambda it: it.dict("items").update(dict.fromkeys("abcde", bytes(10**6))),
            ValueError,
            "too large",
        ),
    ]
    for function, kind, message in mistakes:
        with pytest.raises(kind, match=message):
            node.transact(function)
    assert not node.dict("items")
    node.stop()
    with pytest.raises(raft.Stopped):
        node.transact(print)
