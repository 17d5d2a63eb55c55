"""Transactions over dictionaries. `soak.py` runs them while nodes are killed and paused."""

import asyncio
import contextlib
import csv
import functools
import http
import logging
import random
from collections.abc import Callable, MutableMapping
from concurrent.futures import ThreadPoolExecutor
from typing import Any, assert_type

import pytest
from apps import Guest, Job, Pair, Store
from harness import TIMEOUT, Site

import raft_library as raft


def test_a_transaction_behaves_like_a_dict(node: raft.Node[Store]) -> None:
    rng, model = random.Random(1), dict[str, Any]()
    steps: list[Callable[[MutableMapping[str, Any], str], Any]] = [
        lambda items, key: items.__setitem__(key, [key]),
        lambda items, key: items.setdefault(key, []).append(len(items)),
        lambda items, key: items.pop(key, None),
        lambda items, key: (key in items, repr(items.get(key)), len(items)),
        lambda items, key: repr(sorted(items.items())),
        lambda items, key: [items.setdefault(f"{it}+"[:3], []) and 0 for it in sorted(items)],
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
@pytest.mark.parametrize("end", ["reads", "raises", "writes"])
def test_a_function_reads_a_snapshot_and_runs_again_only_to_write(
    node: raft.Node[Store], read: Callable[[Any], object], end: str
) -> None:
    def look(transaction: raft.Transaction) -> None:
        pool.submit(node.dict("items").set, "key", 1).result()
        seen.append(bool(read(transaction.dict("items"))))
        if end != "reads":
            transaction.dict("other")["key"] = 1
        if end == "raises":
            next(iter(()))

    seen = list[bool]()
    with ThreadPoolExecutor(1) as pool, contextlib.suppress(StopIteration):
        node.transact(look)
    assert (seen, len(node.dict("other"))) == (
        ([False, True], 1) if end == "writes" else ([False], 0)
    )


def with_one_conflict(node: raft.Node[Store], transaction: raft.Transaction) -> None:
    if "other" not in transaction.dict("orders"):
        with ThreadPoolExecutor(1) as pool:
            pool.submit(node.dict("orders").set, "other", 1).result()


@pytest.mark.parametrize("how", ["positional", "keyword", "partial", "method"])
def test_each_run_gets_its_own_copies(node: raft.Node[Store], how: str) -> None:
    def new_order() -> dict[str, Any]:
        job = Job("a")
        return {"jobs": Pair(job, {0}), "guest": Guest(name="Ada"), "total": 100, "same": job}

    def change(order: dict[str, Any]) -> dict[str, Any]:
        (job, numbers), guest = order["jobs"], order["guest"]
        job.name += "!"
        order["same"].tags.append("gift")
        numbers.add(len(numbers))
        guest.notes += "!"
        guest.gifts = getattr(guest, "gifts", 0) + 1
        guest._visits += 1
        order[f"note {len(order)}"] = order.pop("total")
        return order

    def place(transaction: raft.Transaction, given: list[Any]) -> None:
        assert given[1] is logging.root
        with_one_conflict(node, transaction)
        transaction.dict("orders")["key"] = change(given[0])

    given: list[Any] = [new_order(), logging.root]
    if how == "positional":
        node.transact(place, given)
    elif how == "keyword":
        node.transact(place, given=given)
    elif how == "partial":
        node.transact(functools.partial(place, given=given))
    else:
        node.transact((lambda job, it: place(it, job.tags)).__get__(Job("bound", given)))
    assert (node.dict("orders")["key"], given[0]) == (change(new_order()), new_order())


def test_each_run_gets_its_own_copy_of_a_taken_item(node: raft.Node[Store]) -> None:
    def finish(transaction: raft.Transaction, delivery: raft.Delivery) -> None:
        with_one_conflict(node, transaction)
        delivery.item.append("done")
        transaction.acknowledge(delivery)
        transaction.dict("orders")["key"] = delivery.item

    node.queue("jobs").put([])
    with (delivery := node.queue("jobs").take(lease=TIMEOUT)) as item:
        node.transact(finish, delivery)
    assert (node.dict("orders")["key"], item) == (["done"], [])


def test_what_a_run_would_use_up_is_refused(node: raft.Node[Store]) -> None:
    runs: list[object] = []
    for rows in csv.reader(["a"]), [(it for it in "a")], Job("job", [iter("a")]):  # type: ignore[list-item]
        with pytest.raises(TypeError, match="would use up"):
            node.transact(lambda _, rows: runs.append(rows), rows)
    assert not runs

    def append(transaction: raft.Transaction) -> None:
        with_one_conflict(node, transaction)
        transaction.dict("orders").setdefault("key", runs).append(1)

    with pytest.raises(TypeError, match="pass that object as an argument"):
        node.transact(append)


def test_scans_return_sorted_pages_inside_and_outside(node: raft.Node[Store]) -> None:
    rng = random.Random(2)
    model = {"".join(rng.choices("ab/é", k=rng.choice([0, 1, 2, 5, 40]))): [n] for n in range(900)}
    node.dict("items").update(model)
    for prefix, after, limit in [
        ("", None, None),
        ("a", None, 3),
        ("b/", "b/a", 0),
        ("é", "a", 70),
    ]:
        keys = [it for it in sorted(model) if it.startswith(prefix) and (not after or it > after)]
        expected = [(key, model[key]) for key in keys[:limit]]
        scan = functools.partial(raft.TransactionDict.scan, prefix=prefix, after=after, limit=limit)
        assert node.transact(lambda it, scan: scan(it.dict("items")), scan) == expected
        assert (
            asyncio.run(node.dict("items").scan.aio(prefix, after=after, limit=limit)) == expected
        )
    assert list(node.dict("items")) == node.dict("items").keys() == sorted(model)

    def double(transaction: raft.Transaction) -> None:
        items = transaction.dict("items")
        for key in items:
            items[key + "z"] = items.pop(key)

    node.transact(double)
    assert node.dict("items") == {key + "z": value for key, value in model.items()}


def test_a_long_read_lets_other_tasks_run_and_sees_one_snapshot(node: raft.Node[Store]) -> None:
    items = node.dict("items")
    items.update({f"{n:05}": Job("job") for n in range(10_000)})

    async def read() -> list[tuple[str, Any]]:
        call = items.items.submit()
        while not call.done():
            await asyncio.sleep(0.001)
        reading = asyncio.ensure_future(call)
        await asyncio.sleep(0)
        assert not reading.done()
        del items["09999"]
        return await reading

    assert len(asyncio.run(read())) == 10_000


def test_an_order_and_its_job_are_stored_and_finished_together(node: raft.Node[Store]) -> None:
    def place(transaction: raft.Transaction, fails: bool) -> None:
        with_one_conflict(node, transaction)
        transaction.queue("jobs").put("key")
        transaction.dict("orders")["key"] = 1 // (not fails)

    def ship(transaction: raft.Transaction, delivery: raft.Delivery, hold: raft.Hold) -> None:
        transaction.require(hold)
        transaction.acknowledge(delivery)
        transaction.dict("orders")[delivery.item] += 1

    node.transact(place, False)
    with pytest.raises(ZeroDivisionError):
        node.transact(place, True)
    jobs, lock = node.queue("jobs"), node.lock("worker", lease=TIMEOUT)
    with lock.hold() as former:
        assert node.names() == {"jobs": "queue", "orders": "dict", "worker": "lock"}
        released = jobs.take(lease=TIMEOUT)
        assert (jobs.size(), released.release()) == (0, True)
    with lock.hold() as hold, (delivery := jobs.take(lease=TIMEOUT)):
        for late in (released, hold), (delivery, former):
            with pytest.raises(raft.LeaseExpired, match="no effect"):
                node.transact(ship, *late)
        node.transact(ship, delivery, hold)
    assert (node.dict("orders")["key"], delivery.attempts, list(node.names())) == (2, 2, ["orders"])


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
        (lambda it: http.HTTPMethod.GET in it.dict("items"), TypeError, "key must be str"),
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
