"""Locks that renew themselves, exclusive tasks, watches, and the forms for asyncio."""

import asyncio
import contextlib
import queue
import signal
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any, assert_type

import pytest
from apps import Store, StoreV2
from harness import TIMEOUT, Site, leader_first, until

import raft_library as raft
from raft_library.testing import Nodes

# Long enough for the renewals of a busy machine.
LEASE = 3


def test_a_block_may_end_in_another_thread(node: raft.Node[Store]) -> None:
    lock = node.lock("lock", lease=TIMEOUT)

    def dependency() -> Iterator[int]:
        with lock as token:
            yield token

    async def request() -> None:
        steps = dependency()
        await asyncio.to_thread(next, steps)
        await asyncio.to_thread(next, steps, None)

    asyncio.run(request())
    assert lock.release(lock.acquire(timeout=0))


@pytest.mark.parametrize("uses_stack", [False, True])
def test_a_late_block_never_releases_the_next_one(node: raft.Node[Store], uses_stack: bool) -> None:
    lock = node.lock("lock", lease=0.05)

    def block() -> Iterator[int]:
        if uses_stack:
            with contextlib.ExitStack() as stack:
                yield stack.enter_context(lock)
        else:
            with lock as token:
                yield token

    late, holder = block(), block()
    next(late)
    lock._lease = TIMEOUT
    token = next(holder)
    with pytest.raises(raft.LeaseExpired):
        next(late)
    assert lock.renew(token)
    with pytest.raises(raft.LeaseExpired if uses_stack else StopIteration):
        next(holder)


def test_a_hold_outlasts_its_lease_and_reports_its_loss(site: Site) -> None:
    nodes = site.cluster(Store)
    with nodes[0].lock("lock", lease=LEASE).hold() as hold:
        with pytest.raises(TimeoutError):
            nodes[1].lock("lock", lease=LEASE).acquire(timeout=LEASE * 1.2)
        assert not hold.is_lost and not hold.wait_until_lost(0.01)
    with pytest.raises(raft.LeaseExpired, match="was lost"):
        with nodes[0].lock("lock", lease=LEASE).hold(timeout=0) as second:
            assert second.token > hold.token
            nodes[1].stop()
            nodes[2].stop()
            assert second.wait_until_lost(TIMEOUT / 2)


def test_a_hold_is_renewed_although_its_block_begins_late(node: raft.Node[Store]) -> None:
    lock = node.lock("lock", lease=LEASE)

    async def block() -> None:
        async with lock.hold() as hold:
            assert not hold.is_lost and await lock.renew.aio(hold.token)

    async def stall() -> None:
        task = asyncio.create_task(block())
        await asyncio.sleep(0)
        time.sleep(LEASE * 1.2)  # noqa: ASYNC251 - the task cannot read its token meanwhile
        await task

    asyncio.run(stall())


def test_a_hold_does_not_begin_if_most_of_its_lease_is_over(node: raft.Node[Store]) -> None:
    with pytest.raises(raft.Unavailable, match="more than half of its lease"):
        with node.lock("lock", lease=1e-6).hold():
            pass


def test_a_cancelled_hold_frees_its_lock(node: raft.Node[Store]) -> None:
    lock = node.lock("lock", lease=10 * TIMEOUT)

    async def cancel() -> None:
        for number in range(30):
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(0.0003 * number) as limit, lock.hold():
                    limit.reschedule(None)

    asyncio.run(cancel())
    lock.acquire(TIMEOUT)


def test_a_timeout_holds_without_a_majority(site: Site) -> None:
    node, *others = leader_first(site.cluster(Store, timeout=10 * TIMEOUT))
    lock, jobs = node.lock("lock", lease=0.1), node.queue("jobs")
    token = lock.acquire()
    for other in others:
        other.stop()
    calls: list[raft.Call[Any]] = [lock.acquire.submit(0.1), lock.renew.submit(token)]
    for call in *calls, jobs.get.submit(0.1), jobs.take.submit(lease=1, timeout=0.1):
        with pytest.raises((raft.Unavailable, raft.OutcomeUnknown)):
            call.result(TIMEOUT)


def test_an_exclusive_task_moves_when_its_node_stops(site: Site) -> None:
    nodes, running = site.cluster(Store), queue.Queue[tuple[int, int]]()

    def serve(number: int) -> None:
        def task(hold: raft.Hold) -> None:
            running.put((number, hold.token))
            hold.wait_until_lost()

        with pytest.raises(raft.Stopped):
            nodes[number].run_exclusively("task", task, lease=LEASE)

    with ThreadPoolExecutor(3) as pool, contextlib.ExitStack() as stack:
        threads = pool.map(serve, range(3))
        for node in nodes:
            stack.enter_context(node)
        first, token = running.get(timeout=TIMEOUT)
        with pytest.raises(queue.Empty):
            running.get(timeout=0.3)
        nodes[first].stop()
        second, next_token = running.get(timeout=TIMEOUT)
        assert second != first and next_token > token
    list(threads)


def test_an_exclusive_coroutine_is_cancelled_and_started_again(
    node: raft.Node[Store], caplog: pytest.LogCaptureFixture
) -> None:
    events: list[str] = []

    async def task(hold: raft.Hold) -> int:
        events.append("started")
        if len(events) == 1:
            await node.lock("task", lease=1).release.aio(hold.token)
            try:
                await asyncio.sleep(TIMEOUT)
            except asyncio.CancelledError:
                events.append("cancelled")
                raise
        return 7

    assert assert_type(asyncio.run(node.run_exclusively.aio("task", task, lease=LEASE)), int) == 7
    assert events == ["started", "cancelled", "started"]
    with pytest.raises(ZeroDivisionError):
        node.run_exclusively("task", lambda _: 1 / 0, lease=TIMEOUT)
    assert "the task 'task' has failed" in caplog.text and "ZeroDivisionError" in caplog.text
    assert node.lock("task", lease=1).acquire(timeout=0)


def test_an_exclusive_task_survives_only_a_group_of_outages(
    node: raft.Node[Store], caplog: pytest.LogCaptureFixture
) -> None:
    groups: list[list[Exception]] = [
        [raft.Unavailable(), raft.OutcomeUnknown()],
        [raft.Unavailable(), KeyError()],
    ]

    def task(_: raft.Hold) -> None:
        raise ExceptionGroup("tasks", [ExceptionGroup("inner", groups.pop(0))])

    with pytest.raises(ExceptionGroup):
        node.run_exclusively("task", task, lease=TIMEOUT)
    assert not groups
    node.counter("visits").add()
    with pytest.raises(TypeError, match="is a counter"):
        node.run_exclusively("visits", task)
    assert "the task 'visits' has failed" in caplog.text
    with pytest.raises(TypeError, match=r"use run_exclusively\.aio"):
        _ = node.run_exclusively("task", lambda _: asyncio.sleep(0))


def test_a_paused_holder_knows_at_once_that_its_hold_is_lost(site: Site) -> None:
    process = site.spawn(f"""
        import signal
        with node.lock("lock", lease={LEASE}).hold() as hold:
            print("holds", not hold.is_lost)
            os.kill(os.getpid(), signal.SIGSTOP)
            print("is lost", hold.is_lost)
    """)
    process.expect("holds True")
    time.sleep(LEASE)
    until(lambda: process.popen.send_signal(signal.SIGCONT) or "is lost" in process.output())  # type: ignore[func-returns-value]
    assert "is lost True" in process.output()


def test_a_watch_shows_the_changes_of_all_nodes_across_a_failover(site: Site) -> None:
    leader, watcher, writer = leader_first(site.cluster(Store))
    with watcher.dict("stock").watch() as changes:
        assert changes.get(TIMEOUT) == raft.Change("reset")
        leader.dict("other")["figs"] = 1
        with pytest.raises(TimeoutError):
            changes.get(0.05)
        leader.dict("stock")["figs"] = {1}
        leader.stop()
        writer.dict("stock").update(pears=2)
        del writer.dict("stock")["figs"]
        assert [next(changes) for _ in range(3)] == [
            raft.Change("set", "figs", {1}),
            raft.Change("set", "pears", 2),
            raft.Change("deleted", "figs"),
        ]
        watcher.stop()
        assert list(changes) == []


def test_a_watched_query_yields_each_new_result(node: raft.Node[Store]) -> None:
    async def follow() -> list[int]:
        seen = []
        with node.watch(node.call.get) as totals:
            async for total in totals:
                seen.append(assert_type(total, int))
                await node.call.append.aio("no change of the total")
                with contextlib.suppress(TimeoutError):
                    seen.append(await asyncio.wait_for(anext(totals), 0.05))
                await node.call.add.aio(5)
                if total == 10:
                    totals.close()
        return seen

    assert asyncio.run(follow()) == [0, 5, 10]
    assert node.watch(node.dict("items").get, "key", 3).get(TIMEOUT) == 3
    with pytest.raises(TypeError, match="only reads"):
        node.watch(node.call.add, 1)


def test_closing_a_watch_wakes_its_thread(node: raft.Node[Store]) -> None:
    changes = node.dict("stock").watch()
    changes.get(TIMEOUT)
    with ThreadPoolExecutor(1) as pool:
        rest = pool.submit(list, changes)
        until(lambda: changes._call)
        changes.close()
        assert rest.result(TIMEOUT) == []


def test_a_node_starts_and_stops_in_asyncio(site: Site) -> None:
    async def run() -> int:
        cancelled = asyncio.ensure_future(raft.start_async(Store, **site.options(0)))
        await asyncio.sleep(0)
        cancelled.cancel()
        await asyncio.wait([cancelled])
        async with raft.start_async(Store, **site.options(0)) as first:
            await first.ready.aio(TIMEOUT)
            await first.call.add.aio(2)
        second = assert_type(await raft.start_async(Store, **site.options(0)), raft.Node[Store])
        total = await second.call.get.aio()
        await second.stop.aio()
        return total

    assert asyncio.run(run()) == 2
    with raft.start(address=site.addresses[1], data=site.directory / "plain") as plain:
        assert_type(plain, raft.Node[raft.Replicated]).ready(TIMEOUT)


def test_the_fixture_runs_and_upgrades_a_class(raft_nodes: Callable[..., Nodes[Any]]) -> None:
    nodes = raft_nodes(Store)
    assert [node.call.add() for node in nodes] == [1, 2, 3]
    leader = nodes.leader()
    nodes[leader].stop()
    assert nodes[nodes.leader()].call.add() == 4
    for number in leader, leader - 1, leader - 2:
        nodes.restart(number, StoreV2)
    until(lambda: (status := nodes[0].status()) and status.version == 2)
    assert nodes[0].call.double() == (8, 1)
