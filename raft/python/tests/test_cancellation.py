"""Cancels each asynchronous call at each of its waits, and then at every later one, as AnyIO does."""

import asyncio
import itertools
from collections.abc import Awaitable, Callable, Generator
from typing import Any

import pytest
from apps import Store
from harness import TIMEOUT, Site

import raft_library as raft

LONG = 10 * TIMEOUT


class Cancelled:
    """An awaitable whose task is cancelled at each wait from the given one on."""

    def __init__(self, awaitable: Awaitable[Any], first_wait: int, delay: float) -> None:
        self.steps, self.first_wait, self.delay = awaitable.__await__(), first_wait, delay
        self.waits = 0

    def __await__(self) -> Generator[Any, None, Any]:
        task, error = asyncio.current_task(), None
        assert task
        while True:
            try:
                awaited = self.steps.throw(error) if error else self.steps.send(None)
            except StopIteration as end:
                return end.value
            self.waits, error = self.waits + 1, None
            timer = None
            if self.waits >= self.first_wait:
                timer = task.get_loop().call_later(self.delay, task.cancel)
            try:
                yield awaited
                if timer:
                    raise asyncio.CancelledError  # it has come just as the wait ended
            except asyncio.CancelledError as cancellation:
                error = cancellation
            if timer:
                timer.cancel()


def despite_cancellations(
    call: Callable[[], Awaitable[Any]], check: Callable[[], object] = lambda: None
) -> Any:
    """Repeat a call with ever later cancellations, and return the result of the one that has none."""

    async def attempt(first_wait: int, delay: float) -> Any:
        return await Cancelled(call(), first_wait, delay)

    for first_wait in itertools.count(1):
        for delay in 0, 0.0002, 0.001, 0.005, 0.05:
            try:
                return asyncio.run(attempt(first_wait, delay))
            except asyncio.CancelledError:
                check()


def test_no_item_is_lost_repeated_or_counted(node: raft.Node[Store]) -> None:
    jobs = node.queue("jobs")
    items = ["small", bytes(5000)] * 2
    for item in items:
        jobs.put(item)
    assert [despite_cancellations(jobs.get.aio) for _ in range(2)] == items[:2]
    for item in items[2:]:
        delivery = despite_cancellations(lambda: jobs.take.aio(lease=LONG))
        assert (delivery.item, delivery.attempts) == (item, 1)
        assert despite_cancellations(lambda it=delivery: it.extend.aio(LONG))  # type: ignore[misc]
        despite_cancellations(lambda it=delivery: it.acknowledge.aio())  # type: ignore[misc]
    jobs.put("released")
    despite_cancellations(lambda: jobs.take(lease=LONG, timeout=TIMEOUT).release.aio())
    assert (jobs.get(0), node.names()) == ("released", {})


@pytest.mark.parametrize("how", ["acquire", "with", "hold", "task"])
def test_a_lock_is_freed_but_not_before_its_work_has_ended(
    node: raft.Node[Store], how: str
) -> None:
    lock, working = node.lock("lock", lease=LONG), list[int]()

    async def work(hold: raft.Hold) -> None:
        working.append(hold.token)
        try:
            await asyncio.sleep(0.01)
        finally:
            await asyncio.shield(asyncio.sleep(0.02))
            assert await lock.renew.aio(working.pop())

    async def use() -> None:
        if how == "acquire":
            await lock.release.aio(await lock.acquire.aio())
        elif how == "task":
            await node.run_exclusively.aio("lock", work, lease=LONG)
        else:
            async with lock.hold() if how == "hold" else lock:
                await asyncio.sleep(0)

    def check() -> None:
        assert not working and lock.release(lock.acquire(TIMEOUT))

    despite_cancellations(use, check)
    check()


def test_a_write_takes_effect_whole_and_at_most_once(node: raft.Node[Store]) -> None:
    def place(transaction: raft.Transaction, number: int) -> None:
        transaction.dict("orders").setdefault("all", []).append(number)
        transaction.queue("jobs").put(number)

    numbers, items = itertools.count(), node.dict("items")
    despite_cancellations(lambda: node.transact.aio(place, next(numbers)))
    despite_cancellations(lambda: node.call.append.aio(next(numbers)))
    despite_cancellations(lambda: items.update.aio(a=(number := next(numbers)), b=number))
    orders = node.transact(lambda it: it.dict("orders")["all"])
    assert orders == [node.queue("jobs").get(0) for _ in orders] and items["a"] == items["b"]
    for applied in orders, node.call.get_items():
        assert len(set(applied)) == len(applied) > 0


def test_reads_and_watches_lose_nothing(node: raft.Node[Store]) -> None:
    items = node.dict("items")
    with items.watch() as changes, node.watch(items.get, "a") as values:
        items.update(a=1, b=2)
        kinds = [despite_cancellations(lambda: anext(changes)).key for _ in range(3)]
        assert (kinds, despite_cancellations(lambda: anext(values))) == (["", "a", "b"], 1)
    reads: list[Any] = [items.items, items.keys, items.values, items.scan, items.size, node.names]
    for read in *reads, node.call.get, node.counter("visits").get, node.ready:
        assert despite_cancellations(read.aio) == read()


def test_a_node_has_stopped_when_its_block_is_left(site: Site) -> None:
    async def use() -> None:
        async with raft.start_async(Store, **site.options(0)):
            await asyncio.sleep(0)

    despite_cancellations(use, lambda: site.start(Store).stop())
