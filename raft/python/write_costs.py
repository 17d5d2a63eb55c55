"""Measures writes on three processes with a pinned leader, so that versions can be compared.

PYTHONSAFEPATH=1 python write_costs.py DIRECTORY MB
"""

import statistics
import sys
import time
from collections.abc import Callable
from pathlib import Path
from subprocess import PIPE

sys.path.append(str(Path(__file__).resolve().parents[2] / "tools"))

from launcher import Launcher, Process, until

import raft_library as raft

CALLS = 10_000
SECONDS = 3


class Counters(raft.Replicated, name="counters"):
    """Fifty counters, and as much other data as the second argument says."""

    def __init__(self) -> None:
        self.by_key = dict.fromkeys(range(50), 0)
        self.ballast = [f"{number:100}" for number in range(10_000 * int(sys.argv[2]))]

    @raft.command
    def add(self, key: int) -> int:
        """Increment a counter."""
        self.by_key[key % 50] += 1
        return self.by_key[key % 50]

    @raft.query
    def get(self) -> int:
        """Read a counter."""
        return self.by_key[0]


def start(directory: str, number: int, leader: int, members: list[str]) -> raft.Node[Counters]:
    """Start one of the nodes."""
    data, settings = f"{directory}/{number}", {"node.priority": int(number == leader)}
    return raft.start(
        Counters, address=members[number], members=members, data=data, settings=settings
    )


def timed(call: Callable[[], object]) -> float:
    """Return the duration of a call, in microseconds."""
    began = time.perf_counter()
    call()
    return 1e6 * (time.perf_counter() - began)


def measure(node: raft.Node[Counters], where: str) -> None:
    """Print the rate and the latencies of calls at this node."""
    began, calls = time.monotonic(), 0
    while time.monotonic() < began + SECONDS:
        [node.call.add.submit(key) for key in range(CALLS)][-1].result()
        calls += CALLS
    rate = calls / (time.monotonic() - began)
    times = [(timed(lambda: node.call.add(0)), timed(node.call.get)) for _ in range(2_000)]
    write, read = map(statistics.median, zip(*times, strict=True))
    print(f"at {where}: {rate:.0f} writes/s; a write takes {write:.0f} µs, a read {read:.0f} µs")


def run(directory: str, leader: int, where: str) -> None:
    """Measure at the first node of a new cluster."""
    with Launcher(parent=directory) as launcher:
        data, members = str(launcher.directory), [it.address for it in launcher.place("node")]
        for number in 1, 2:
            words = [sys.executable, __file__, data, sys.argv[2], number, leader, *members]
            launcher.tools.append(Process(*words, stdin=PIPE))
        with start(data, 0, leader, members) as node:
            until(lambda: (status := node.status()) and status.leader == members[leader])
            measure(node, where)


if __name__ == "__main__":
    if len(sys.argv) == 3:
        for leader, where in enumerate(["the leader", "a follower"]):
            run(sys.argv[1], leader, where)
    else:
        with start(sys.argv[1], int(sys.argv[3]), int(sys.argv[4]), sys.argv[5:]):
            sys.stdin.read()
