"""The counter, the dictionary, the queue and the lock, and the fixture for the server."""

import asyncio
import contextlib
import itertools
import queue
import socket
from concurrent.futures import ThreadPoolExecutor
from dataclasses import make_dataclass
from typing import Any, assert_type

import pytest
from apps import Job, Store
from harness import TIMEOUT, Site, until

import raft_library as raft
from raft_library.testing import Cluster


def test_a_counter_needs_no_class(site: Site) -> None:
    nodes = site.cluster(raft.Replicated)
    assert [node.counter("visits").add() for node in nodes] == [1, 2, 3]
    counter = nodes[0].counter("visits")
    assert assert_type(asyncio.run(counter.add.aio(-5)), int) == counter.get() == -2
    with pytest.raises(OverflowError):
        counter.add(-(2**63))
    with pytest.raises(TypeError, match="amount must be int"):
        counter.add(0.5)  # type: ignore[arg-type]
    with pytest.raises(TypeError, match="is a counter"):
        nodes[0].queue("visits").put(1)


def test_a_dictionary(node: raft.Node[Store]) -> None:
    jobs = node.dict("jobs")
    jobs["b"], jobs["aa"] = Job("b", ["x"]), None
    assert (jobs.set_if_absent("b", 1), jobs.set_if_absent("c", (1,))) == (False, True)
    assert jobs.items() == [("aa", None), ("b", Job("b", ["x"])), ("c", (1,))]
    assert (jobs["aa"], jobs.get("z", 5), "aa" in jobs, "z" in jobs) == (None, 5, True, False)
    assert dict(jobs) == dict(jobs.items())
    del jobs["aa"]
    assert (list(jobs), len(jobs), jobs.delete("aa")) == (["b", "c"], 2, False)
    with pytest.raises(KeyError):
        jobs["aa"]
    with pytest.raises(TypeError, match="key must be str"):
        jobs.get(1)  # type: ignore[arg-type]
    with pytest.raises(ValueError, match="exceeds"):
        jobs["large"] = bytes(5 << 20)
    for call in [jobs.set.submit(str(n), n) for n in range(1500)]:
        call.result(TIMEOUT)
    assert len(jobs.items()) == 1502


def test_a_queue_gives_each_item_to_one_caller(site: Site) -> None:
    queues = [node.queue("jobs") for node in site.cluster(Store)]
    waiting = [each.get.submit() for each in queues]
    for item in None, 1, 2, 3, 4:
        queues[0].put(item)
    assert {call.result(TIMEOUT) for call in waiting} == {None, 1, 2}
    assert (queues[1].size(), queues[1].get(), queues[2].get(timeout=0)) == (2, 3, 4)
    with pytest.raises(queue.Empty):
        queues[0].get(timeout=0.05)


def test_an_item_that_cannot_be_decoded_stays_in_the_queue(node: raft.Node[Store]) -> None:
    jobs = node.queue("jobs")
    known: Any = raft.register(make_dataclass("Upgraded", ["id"]))
    newer = b"\x92\xd7\x02Upgraded\x82\xa2id\x01\xa8priority\x05"
    jobs._call("QueuePut", newer).result(TIMEOUT)
    call = jobs.get.submit()
    for _ in range(2):
        with pytest.raises(TypeError, match=f"{known.__name__} has no field priority"):
            call.result(TIMEOUT)
    delivery = jobs.take(lease=TIMEOUT, timeout=0)
    with pytest.raises(TypeError, match="has no field priority"):
        _ = delivery.item
    assert (delivery._encoded, delivery.acknowledge(), node.names()) == (newer, True, {})


def test_a_dictionary_is_a_mapping_with_atomic_methods(node: raft.Node[Store]) -> None:
    stock = node.dict("stock")
    stock.update({"figs": 1}, pears=[2])
    assert stock == {"figs": 1, "pears": [2]} and stock.values() == [1, [2]] and 1 not in stock  # type: ignore[comparison-overlap]
    assert [stock.compare_and_set(key, 1.0, 3) for key in ("figs", "figs", "no")] == [
        True,
        False,
        False,
    ]
    assert (stock.setdefault("figs", 9), stock.setdefault("kiwis", 9)) == (3, 9)
    assert (stock.pop("figs"), asyncio.run(stock.pop.aio("figs", None))) == (3, None)
    assert sorted([stock.popitem(), stock.popitem()]) == [("kiwis", 9), ("pears", [2])]
    for fails in stock.popitem, lambda: stock.pop("figs"):
        with pytest.raises(KeyError):
            fails()
    stock.update((str(number), number) for number in range(40))
    with ThreadPoolExecutor(4) as pool:
        assert sorted(pool.map(lambda _: stock.popitem()[1], range(30))) == sorted(
            set(range(40)) - set(stock.values())
        )
    stock.clear()
    assert not stock


def test_a_taken_item_returns_unless_it_is_acknowledged(node: raft.Node[Store]) -> None:
    jobs = node.queue("jobs")
    jobs.put(Job("job"))
    with pytest.raises(ZeroDivisionError), jobs.take(lease=0.05):
        raise ZeroDivisionError
    with pytest.raises(raft.LeaseExpired), jobs.take(lease=0.05):
        until(jobs.size)

    async def work() -> Any:
        async with await jobs.take.aio(lease=TIMEOUT) as job:
            return job

    assert asyncio.run(work()) == Job("job")
    jobs.put("next")
    delivery = jobs.take(lease=float("inf"))
    assert (delivery.item, delivery.acknowledge(), delivery.acknowledge()) == ("next", True, False)
    with pytest.raises(queue.Empty):
        jobs.take(lease=1, timeout=0)


def test_a_lease_on_an_item_can_be_extended_and_a_watch_sees_it_end(node: raft.Node[Store]) -> None:
    jobs = node.queue("jobs")
    jobs.put("job")
    delivery = jobs.take(lease=TIMEOUT)
    with node.watch(jobs.size) as sizes:
        assert (sizes.get(TIMEOUT), delivery.extend(0.05), sizes.get(TIMEOUT / 2)) == (0, True, 1)
    assert (delivery.extend(1), delivery.release(), delivery.attempts) == (False, False, 1)
    with (again := jobs.take(lease=TIMEOUT)):
        assert (again.attempts, again.release()) == (2, True)
    assert jobs.size() == 1


def test_a_cancelled_task_stops_waiting_for_an_item(node: raft.Node[Store]) -> None:
    jobs = node.queue("jobs")
    with pytest.raises(TimeoutError):
        asyncio.run(asyncio.wait_for(jobs.get.aio(), 0.1))
    jobs.put("job")
    assert jobs.get(timeout=5) == "job"


def test_timeouts_neither_lose_nor_repeat_nor_reorder_items(site: Site) -> None:
    jobs = site.cluster(Store)[0].queue("jobs")
    items = [None, bytes(5000), *range(40)]
    for item in items:
        jobs.put(item)

    async def get() -> Any:
        for attempt in itertools.count():
            with contextlib.suppress(TimeoutError):
                return await asyncio.wait_for(jobs.get.aio(timeout=0), 0.0002 * 1.5**attempt)

    assert [asyncio.run(get()) for _ in items] == items
    with pytest.raises(queue.Empty):
        jobs.get(timeout=0)


def test_a_task_that_is_cancelled_too_late_gives_back_its_result(node: raft.Node[Store]) -> None:
    jobs, lock = node.queue("jobs"), node.lock("lock", lease=TIMEOUT)
    token = lock.acquire()

    async def cancel_late() -> None:
        tasks = [asyncio.create_task(jobs.get.aio()), asyncio.create_task(lock.acquire.aio())]
        await asyncio.sleep(0)
        # These calls block the loop, so the tasks do not see their results.
        lock.release(token)
        jobs.put("first")
        jobs.put("second")
        until(lambda: jobs.size() == 1)
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)

    asyncio.run(cancel_late())
    assert (jobs.get(timeout=0), jobs.get(timeout=0), jobs.size()) == ("first", "second", 0)
    assert lock.release(lock.acquire(timeout=0))


def test_a_dropped_call_keeps_only_what_it_has_delivered(node: raft.Node[Store]) -> None:
    jobs, lock = node.queue("jobs"), node.lock("lock", lease=TIMEOUT)
    waiting = jobs.get.submit()
    with pytest.raises(TimeoutError):
        waiting.result(0.05)
    del waiting
    jobs.put("job")
    get, acquire = jobs.get.submit(), lock.acquire.submit()
    until(get.done)
    until(acquire.done)
    del get, acquire
    assert jobs.get.submit(timeout=0).result() == "job"
    token = lock.acquire.submit(timeout=0).result()
    with pytest.raises(queue.Empty):
        jobs.get(timeout=0)
    with pytest.raises(TimeoutError):
        lock.acquire(timeout=0)
    assert lock.release(token)


def test_threads_and_tasks_hold_a_lock_one_at_a_time(site: Site) -> None:
    locks = [node.lock("lock", lease=TIMEOUT) for node in site.cluster(Store)]
    events: list[int] = []

    def in_thread(number: int) -> None:
        with locks[number % 3] as token:
            events.append(token)
            with pytest.raises(TimeoutError):
                locks[0].acquire(timeout=0)
            events.append(token)

    async def in_task(number: int) -> None:
        async with locks[number % 3] as token:
            events.append(token)
            await asyncio.sleep(0.001)
            events.append(token)

    async def tasks() -> None:
        await asyncio.gather(*map(in_task, range(10)))

    with ThreadPoolExecutor(4) as pool:
        threads = pool.map(in_thread, range(10))
        asyncio.run(tasks())
        list(threads)
    assert events == sorted(events)
    assert len(set(events)) == 20


def test_a_lease_ends_unless_it_is_renewed(node: raft.Node[Store]) -> None:
    brief, long = node.lock("lock", lease=0.05), node.lock("lock", lease=TIMEOUT)
    second = 0
    with pytest.raises(raft.LeaseExpired), brief as first:
        second = long.acquire()
    assert second > first
    assert (brief.renew(first), brief.renew(second)) == (False, True)
    assert long.acquire(timeout=TIMEOUT / 2) > second


def test_a_failed_release_does_not_claim_that_nothing_happened(node: raft.Node[Store]) -> None:
    with pytest.raises(raft.LeaseExpired, match="the block has run"):
        with node.lock("lock", lease=TIMEOUT):
            node.stop()


def test_a_lock_waits_for_a_new_cluster(site: Site) -> None:
    site.size = 3
    call = site.start(Store).lock("lock", lease=TIMEOUT).acquire.submit()
    with pytest.raises(TimeoutError):
        call.result(4)  # longer than the library waits for its node in one attempt
    for number in 1, 2:
        site.start(Store, number)
    assert call.result(TIMEOUT) > 0


def redis(port: int, command: str) -> str:
    with socket.create_connection(("127.0.0.1", port), TIMEOUT) as connection:
        connection.sendall(f"{command}\r\n".encode())
        return connection.makefile().readline().strip()


def test_the_fixture_runs_a_cluster_that_survives_its_leader(raft_cluster: Cluster) -> None:
    assert redis(raft_cluster.ports[0], "INCR hits") == ":1"
    killed = raft_cluster.kill_leader()
    with pytest.raises(ConnectionRefusedError):
        redis(killed, "PING")
    assert redis(raft_cluster.leader(), "INCR hits") == ":2"
    raft_cluster.restart()
    raft_cluster.kill_leader()
    until(lambda: redis(raft_cluster.leader(), "INCRBY hits 0") == ":2")
