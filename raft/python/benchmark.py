"""Compares the package with PySyncObj, each on three processes of this host.

    PYTHONSAFEPATH=1 python benchmark.py DIRECTORY

Both packages must be installed, and the variable keeps Python from importing the source beside
this file instead. The nodes' data goes into DIRECTORY, which should be on a real disk. The
systems take turns, and each figure is the median of its rounds.
"""

import argparse
import asyncio
import collections
import contextlib
import json
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any

import pysyncobj

import raft_library as raft
from raft_library._cluster import reserve_port

IN_FLIGHT = 10_000
SECONDS = 1.0
ROUNDS = 3
KILLS = 5
SYSTEMS = ["raft-library", "PySyncObj", "PySyncObj without batching"]


class Counter(raft.Replicated):
    """The class that this package replicates."""

    def __init__(self) -> None:
        self.count = 0
        self.table: dict[str, int] = {}

    @raft.command
    def add(self, amount: int) -> int:
        """Add to the count."""
        self.count += amount
        return self.count

    @raft.command
    def fill(self, keys: int) -> None:
        """Make the state large."""
        self.table = {f"key:{number}": number for number in range(keys)}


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

        async def task() -> int:
            calls = 0
            while time.monotonic() - start < SECONDS:
                await self.node.call.add.aio(1)
                calls += 1
            return calls

        async def run() -> int:
            return sum(await asyncio.gather(*(task() for _ in range(IN_FLIGHT))))

        start = time.monotonic()
        return asyncio.run(run()) / (time.monotonic() - start)

    def snapshot_pause(self) -> float:
        """Return the longest call during a snapshot of a million keys, in milliseconds."""
        self.node.call.fill(1_000_000)
        snapshot = threading.Thread(target=self.node.snapshot)
        longest, last = 0.0, self.call()
        snapshot.start()
        while snapshot.is_alive():
            now = self.call()
            longest, last = max(longest, now - last), now
        return longest * 1000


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
        print(float(getattr(worker, line.strip())()), flush=True)


class Cluster:
    """Three processes of one system."""

    def __init__(self, system: str, members: list[str], directory: str) -> None:
        self.arguments = [[system, address, members, directory] for address in members]
        self.nodes = [self.spawn(number) for number in range(3)]

    def spawn(self, number: int) -> subprocess.Popen[str]:
        """Start a node."""
        command = [sys.executable, __file__, "--serve", json.dumps(self.arguments[number])]
        return subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def ask(self, number: int, method: str) -> float:
        """Call a method of a node's `Worker`."""
        node = self.nodes[number % 3]
        assert node.stdin and node.stdout
        print(method, file=node.stdin, flush=True)
        return float(node.stdout.readline())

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
        self.kill(leader)
        took = self.ask(leader + 1, "call") - start
        self.nodes[leader] = self.spawn(leader)
        return took * 1000

    def kill(self, number: int) -> None:
        """Kill a node with SIGKILL."""
        with self.nodes[number] as node:
            node.kill()


@contextlib.contextmanager
def cluster(system: str, parent: str) -> Iterator[Cluster]:
    """Run a new cluster."""
    with contextlib.ExitStack() as stack:
        members = [f"127.0.0.1:{stack.enter_context(reserve_port())}" for _ in range(3)]
        nodes = Cluster(
            system, members, stack.enter_context(tempfile.TemporaryDirectory(dir=parent))
        )
        for number in range(3):
            stack.callback(nodes.kill, number)
        yield nodes


def compare(directory: str) -> None:
    """Measure all systems, and print the figures."""
    with contextlib.ExitStack() as stack:
        clusters = {system: stack.enter_context(cluster(system, directory)) for system in SYSTEMS}

        def show(
            title: str,
            systems: list[str],
            measure: Callable[[Cluster], float],
            rounds: int = ROUNDS,
        ) -> None:
            rows = [[measure(clusters[system]) for system in systems] for _ in range(rounds)]
            for system, values in zip(systems, zip(*rows, strict=True), strict=True):
                spread = f"({min(values):,.0f} to {max(values):,.0f})"
                print(f"{title:36}{system:28}{statistics.median(values):8,.0f}", spread, flush=True)

        def at_leader(method: str) -> Callable[[Cluster], float]:
            return lambda nodes: nodes.ask(nodes.leader(), method)

        ours, batching, unbatched = SYSTEMS
        show("one caller, calls/s", SYSTEMS, at_leader("blocking"))
        show("at a follower", [ours, unbatched], lambda it: it.ask(it.leader() + 1, "blocking"))
        show("10,000 in flight, calls/s", [ours, batching], at_leader("pipelined"))
        show("beside a busy thread", [ours, batching], at_leader("beside_busy_thread"))
        show("as asyncio tasks", [ours], at_leader("tasks"))
        show("failover, ms", [ours, unbatched], Cluster.failover, KILLS)
        show("snapshot of a million keys, ms", [ours], at_leader("snapshot_pause"))


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("directory", nargs="?", default=".")
    parser.add_argument("--serve", type=json.loads, help=argparse.SUPPRESS)
    options: Any = parser.parse_args()
    serve(*options.serve) if options.serve else compare(options.directory)
