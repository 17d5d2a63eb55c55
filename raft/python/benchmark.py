"""Compares the package with PySyncObj, each on three processes of this host, and with Redis.

    PYTHONSAFEPATH=1 python benchmark.py DIRECTORY

It needs the packages pysyncobj and redis, and the program redis-server. The variable keeps Python from importing the source beside
this file instead. The nodes' data goes into DIRECTORY, which should be on a real disk. The
systems take turns, and each figure is the median of its rounds.
"""

import argparse
import asyncio
import collections
import contextlib
import json
import pickle
import random
import statistics
import sys
import threading
import time
from collections.abc import Awaitable, Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from subprocess import PIPE
from typing import Any

sys.path.append(str(Path(__file__).resolve().parents[2] / "tools"))

import pysyncobj
import redis.asyncio
from launcher import Launcher, Process

import raft_library as raft

IN_FLIGHT = 10_000
SECONDS = 1.0
TRANSACTION_TASKS = 50
TRANSACTION_SECONDS = 3.0
ROWS = 1_000_000
ROUNDS = 3
KILLS = 5
SYSTEMS = ["raft-library", "PySyncObj", "PySyncObj without batching"]


@raft.register
@dataclass
class Row:
    """An element of a large state."""

    number: int
    name: str


def rows(first: int, count: int) -> dict[int, Row]:
    """Return a part of a large state."""
    return {number: Row(number, f"row {number}") for number in range(first, first + count)}


class Counter(raft.Replicated):
    """The class that this package replicates."""

    def __init__(self) -> None:
        self.count = 0
        self.table: dict[int, Row] = {}

    @raft.command
    def add(self, amount: int) -> int:
        """Add to the count."""
        self.count += amount
        return self.count

    @raft.command
    def fill(self, first: int, count: int) -> None:
        """Make the state larger."""
        self.table.update(rows(first, count))


class SyncCounter(pysyncobj.SyncObj):  # type: ignore[misc]
    """The same class for PySyncObj, which keeps its log in memory."""

    def __init__(self, address: str, others: list[str], batches: bool) -> None:
        super().__init__(address, others, pysyncobj.SyncObjConf(appendEntriesUseBatch=batches))
        self.count = 0

    @pysyncobj.replicated  # type: ignore[untyped-decorator]
    def add(self, amount: int) -> int:
        """Add to the count."""
        self.count += amount
        return self.count


def rate(call: Callable[[], object]) -> float:
    """Return how often `call` returns in a second."""
    start, calls = time.monotonic(), 0
    while (elapsed := time.monotonic() - start) < SECONDS:
        call()
        calls += 1
    return calls / elapsed


def task_rate(tasks: int, step: Callable[[int], Awaitable[object]], seconds: float) -> float:
    """Return how often `step` completes in a second, in tasks that pass it their numbers."""

    async def task(number: int) -> int:
        steps = 0
        while time.monotonic() - start < seconds:
            await step(number)
            steps += 1
        return steps

    async def run() -> int:
        return sum(await asyncio.gather(*map(task, range(tasks))))

    start = time.monotonic()
    return asyncio.run(run()) / (time.monotonic() - start)


def increment(transaction: raft.Transaction, key: str) -> None:
    """Read and write one key."""
    counts = transaction.dict("counts")
    counts[key] = counts.get(key, 0) + 1


def rename(transaction: raft.Transaction, name: str) -> None:
    """Change one row of a dictionary."""
    transaction.dict(name)["1"].name = str(random.random())


def first_key(transaction: raft.Transaction, name: str) -> str:
    """Return the first key of a dictionary."""
    return next(iter(transaction.dict(name)))


async def longest_stall(items: raft.Dict) -> float:
    """Return the longest time for which other tasks cannot run while all items are read."""
    reading, longest = asyncio.ensure_future(items.items.aio()), 0.0
    while not reading.done():
        start = time.monotonic()
        await asyncio.sleep(0)
        longest = max(longest, time.monotonic() - start)
    return longest


def redis_transactions(port: int) -> float:
    """Return the rate of the same increments with `WATCH`."""
    client = redis.asyncio.Redis(port=port)

    async def step(number: int) -> None:
        async with client.pipeline() as pipeline:
            await pipeline.watch(key := f"key {number}")
            count = int(await pipeline.get(key) or 0)
            pipeline.multi()  # type: ignore[no-untyped-call]
            pipeline.set(key, count + 1)
            await pipeline.execute()

    return task_rate(TRANSACTION_TASKS, step, TRANSACTION_SECONDS)


class Worker:
    """One node. The parent process calls the methods by their names."""

    def leads(self) -> bool:
        """Return whether this node is the leader."""
        raise NotImplementedError

    def call(self) -> float:
        """Make one call, retrying until it succeeds, and return the time after it."""
        raise NotImplementedError

    def pipelined(self) -> float:
        """Return the calls per second with `IN_FLIGHT` of them under way."""
        raise NotImplementedError

    def blocking(self) -> float:
        """Return the calls per second of one caller."""
        return rate(self.call)

    def beside_busy_thread(self) -> float:
        """Like `pipelined`, while another thread computes."""
        done = threading.Event()

        def spin() -> None:
            while not done.is_set():
                pass

        threading.Thread(target=spin).start()
        try:
            return self.pipelined()
        finally:
            done.set()


class OurWorker(Worker):
    """A node of this package."""

    def __init__(self, address: str, members: list[str], data: str) -> None:
        self.node = raft.start(Counter, address=address, members=members, data=data)
        self.node.ready()

    def leads(self) -> bool:
        return bool((status := self.node.status()) and status.is_leader)

    def call(self) -> float:
        self.node.call.add(1)
        return time.monotonic()

    def pipelined(self) -> float:
        calls: collections.deque[raft.Call[int]] = collections.deque()
        start, done = time.monotonic(), 0
        while calls or time.monotonic() - start < SECONDS:
            if len(calls) < IN_FLIGHT and time.monotonic() - start < SECONDS:
                calls.append(self.node.call.add.submit(1))
            else:
                calls.popleft().result()
                done += 1
        return done / (time.monotonic() - start)

    def tasks(self) -> float:
        """Return the calls per second of `IN_FLIGHT` asyncio tasks."""
        return task_rate(IN_FLIGHT, lambda _: self.node.call.add.aio(1), SECONDS)

    def transactions(self) -> float:
        """Return the transactions per second of tasks with separate keys."""
        run = self.node.transact.aio
        return task_rate(
            TRANSACTION_TASKS, lambda n: run(increment, f"key {n}"), TRANSACTION_SECONDS
        )

    def transfers(self, tasks: int) -> dict[int, int]:
        """Return how many transfers between ten accounts took each number of runs, or 0 if in vain."""
        counts = collections.Counter[int]()

        def transfer(transaction: raft.Transaction, keys: list[str], runs: list[None]) -> None:
            runs.append(None)
            accounts = transaction.dict("accounts")
            for key, amount in zip(keys, (-1, 1), strict=True):
                accounts[key] = accounts.get(key, 0) + amount

        async def step(_: int) -> None:
            runs: list[None] = []
            try:
                await self.node.transact.aio(transfer, random.sample("0123456789", 2), runs)
            except raft.Conflict:
                runs.clear()
            counts[len(runs)] += 1

        task_rate(tasks, step, 10)
        return counts

    def call_times(self, keys: int) -> dict[str, float]:
        """Return the milliseconds that each call takes, beside a dictionary with so many keys."""
        node, items = self.node, self.node.dict(f"{keys} keys")
        for first in range(0, keys, 5000):
            items.update({str(n): row for n, row in rows(first, min(keys, 5000)).items()})
        jobs, lock, row = node.queue("jobs"), node.lock("lock", lease=60), Row(1, "row")
        calls: dict[str, Callable[[], object]] = {
            "get": lambda: items["1"],
            "in": lambda: "1" in items,
            "len": lambda: len(items),
            "set": lambda: items.set("1", row),
            "compare_and_set": lambda: items.compare_and_set("1", row, row),
            "popitem and set": lambda: items.set(*items.popitem()),
            "put and get": lambda: (jobs.put(row), jobs.get()),
            "put, take, acknowledge": lambda: (jobs.put(row), jobs.take(lease=60).acknowledge()),
            "acquire and release": lambda: lock.release(lock.acquire()),
            "first key": lambda: next(iter(items)),
            "page of 100": lambda: items.scan(after="5", limit=100),
            "small transaction": lambda: node.transact(rename, f"{keys} keys"),
            "first key in a transaction": lambda: node.transact(first_key, f"{keys} keys"),
            "keys": items.keys,
            "items": items.items,
        }
        times = {name: 1000 / rate(call) for name, call in calls.items()}
        return times | {"longest stall in items.aio": 1000 * asyncio.run(longest_stall(items))}

    def fill(self) -> float:
        """Store `ROWS` dataclasses, and return the longest call meanwhile, in milliseconds."""
        longest = 0.0
        for first in range(0, ROWS, 1000):
            start = time.monotonic()
            self.node.call.fill(first, 1000)
            longest = max(longest, time.monotonic() - start)
        return longest * 1000

    def snapshot_pause(self) -> float:
        """Return the longest call during a snapshot, in milliseconds."""
        snapshot = threading.Thread(target=self.node.snapshot)
        longest, last = 0.0, self.call()
        snapshot.start()
        while snapshot.is_alive():
            now = self.call()
            longest, last = max(longest, now - last), now
        return longest * 1000

    def term(self) -> int:
        """Return the number of the present election term."""
        return status.term if (status := self.node.status()) else 0


class TheirWorker(Worker):
    """A node of PySyncObj."""

    def __init__(self, address: str, members: list[str], batches: bool) -> None:
        self.counter = SyncCounter(address, [it for it in members if it != address], batches)
        # A call that was sent to a dead leader is retried soon, in PySyncObj's favour.
        self.timeout = 1 if batches else 0.02

    def leads(self) -> bool:
        return bool(self.counter._isLeader())

    def call(self) -> float:
        while True:
            with contextlib.suppress(pysyncobj.SyncObjException):
                self.counter.add(1, sync=True, timeout=self.timeout)
                return time.monotonic()

    def pipelined(self) -> float:
        room, errors = threading.Semaphore(IN_FLIGHT), collections.Counter[int]()

        def finished(_result: int, error: int) -> None:
            errors[error] += 1
            room.release()

        start = time.monotonic()
        while time.monotonic() - start < SECONDS:
            room.acquire()
            self.counter.add(1, callback=finished)
        for _ in range(IN_FLIGHT):
            room.acquire()
        return errors[int(pysyncobj.FAIL_REASON.SUCCESS)] / (time.monotonic() - start)


def serve(system: str, address: str, members: list[str], directory: str) -> None:
    """Run a node, and answer the parent's requests."""
    worker: Worker
    if system == "raft-library":
        worker = OurWorker(address, members, f"{directory}/{address}")
    else:
        worker = TheirWorker(address, members, batches=system == "PySyncObj")
    for line in sys.stdin:
        method, *arguments = json.loads(line)
        print(json.dumps(getattr(worker, method)(*arguments)), flush=True)


class Cluster(Launcher):
    """Three processes of one system."""

    def __init__(self, system: str, parent: str) -> None:
        super().__init__(parent=parent)
        members = [node.address for node in self.place(system)]
        self.arguments = [[system, address, members, str(self.directory)] for address in members]
        self.nodes = [self.start(number) for number in range(3)]

    def start(self, number: int) -> Process:
        """Start a node."""
        words = [sys.executable, __file__, "--serve", json.dumps(self.arguments[number])]
        return self.run(*words, stdin=PIPE, stdout=PIPE, stderr=None)

    def ask(self, number: int, method: str, *arguments: object) -> Any:
        """Call a method of a node's `Worker`."""
        node = self.nodes[number % 3]
        node.send(json.dumps([method, *arguments]))
        return json.loads(node.receive())

    def leader(self) -> int:
        """Wait until all nodes serve, and return the leader's number."""
        while True:
            for number in range(3):
                self.ask(number, "call")
            for number in range(3):
                if self.ask(number, "leads"):
                    return number

    def failover(self) -> float:
        """Return the milliseconds from killing the leader until another node completes a call."""
        leader = self.leader()
        time.sleep(0.5)
        start = time.monotonic()
        self.nodes[leader].kill()
        took: float = self.ask(leader + 1, "call") - start
        self.nodes[leader] = self.start(leader)
        return took * 1000


def report(title: str, system: str, values: Sequence[float]) -> None:
    """Print the median and the range of a figure."""
    spread = f"({min(values):,.0f} to {max(values):,.0f})"
    print(f"{title:36}{system:28}{statistics.median(values):8,.0f}", spread, flush=True)


def measure_transactions(directory: str) -> None:
    """Compare transactions with those of Redis, and count the runs of those that conflict."""
    with Cluster(SYSTEMS[0], directory) as nodes:
        port = nodes.redis("--appendonly", "yes", "--appendfsync", "always").port
        measures = {
            "at the leader": lambda: nodes.ask(nodes.leader(), "transactions"),
            "at a follower": lambda: nodes.ask(nodes.leader() + 1, "transactions"),
            "Redis with WATCH": lambda: redis_transactions(port),
        }
        rounds = [[measure() for measure in measures.values()] for _ in range(ROUNDS)]  # type: ignore[no-untyped-call]
        for system, values in zip(measures, zip(*rounds, strict=True), strict=True):
            report(f"{TRANSACTION_TASKS} tasks, transactions/s", system, values)
        with ThreadPoolExecutor(3) as pool:
            parts = pool.map(nodes.ask, range(3), ["transfers"] * 3, [7, 7, 6])
            runs = [int(n) for part in parts for n in collections.Counter(part).elements()]
        print(
            f"20 tasks, ten accounts, 10 s: {len(runs)} transfers, {statistics.mean(runs):.1f} runs "
            f"on average, {max(runs)} at most, {runs.count(0)} in vain"
        )


def measure_sizes(directory: str) -> None:
    """Time the calls beside small and large data, and the pause for a snapshot."""
    with Cluster(SYSTEMS[0], directory) as nodes:
        small, large = (nodes.ask(nodes.leader(), "call_times", keys) for keys in (1000, 200_000))
        for name in small:
            print(
                f"{name:36}{small[name]:8.2f} ms with 1,000 keys, {large[name]:8.2f} with 200,000"
            )
    with Cluster(SYSTEMS[0], directory) as nodes:
        leader = nodes.leader()
        term, state, pauses, pickling = nodes.ask(leader, "term"), rows(0, ROWS), [], []
        report("longest call while filling, ms", SYSTEMS[0], [nodes.ask(leader, "fill")])
        for _ in range(ROUNDS):
            pauses.append(nodes.ask(leader, "snapshot_pause"))
            start = time.monotonic()
            pickle.dumps(state)
            pickling.append((time.monotonic() - start) * 1000)
        report("pause for a million dataclasses, ms", "snapshot", pauses)
        report("", "pickle.dumps", pickling)
        print("elections meanwhile:", nodes.ask(leader, "term") - term)


def compare(directory: str) -> None:
    """Compare the calls of a class with those of PySyncObj."""
    with contextlib.ExitStack() as stack:
        clusters = {system: stack.enter_context(Cluster(system, directory)) for system in SYSTEMS}

        def show(
            title: str,
            systems: list[str],
            measure: Callable[[Cluster], float],
            rounds: int = ROUNDS,
        ) -> None:
            rows = [[measure(clusters[system]) for system in systems] for _ in range(rounds)]
            for system, values in zip(systems, zip(*rows, strict=True), strict=True):
                report(title, system, values)

        def at_leader(method: str) -> Callable[[Cluster], float]:
            return lambda nodes: nodes.ask(nodes.leader(), method)

        ours, batching, unbatched = SYSTEMS
        show("one caller, calls/s", SYSTEMS, at_leader("blocking"))
        show("at a follower", [ours, unbatched], lambda it: it.ask(it.leader() + 1, "blocking"))
        show("10,000 in flight, calls/s", [ours, batching], at_leader("pipelined"))
        show("beside a busy thread", [ours, batching], at_leader("beside_busy_thread"))
        show("as asyncio tasks", [ours], at_leader("tasks"))
        show("failover, ms", [ours, unbatched], Cluster.failover, KILLS)


if __name__ == "__main__":
    parts = {"calls": compare, "transactions": measure_transactions, "sizes": measure_sizes}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("directory", nargs="?", default=".")
    parser.add_argument("--only", choices=parts)
    parser.add_argument("--serve", type=json.loads, help=argparse.SUPPRESS)
    options: Any = parser.parse_args()
    if options.serve:
        serve(*options.serve)
    else:
        for part in [options.only] if options.only else parts:
            parts[part](options.directory)
