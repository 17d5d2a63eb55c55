"""Moves from a Redis to three nodes and back, by the commands of docs/from-redis.md.

jobs:  a running BullMQ application with 10,000 waiting jobs is moved. Fails unless each job is done.
pause: prints for how long a client could not write; with numbers, only the rows that have them all.
Flags, such as --pause=20s, go to `raft switch`.

Needs redis-server, iproute2, what jobs/install needs, and the right to make user namespaces: all runs in a network of its own.
"""

import argparse
import collections
import contextlib
import itertools
import random
import re
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path

from jobs.programs import JOBS, Program
from launcher import PORT, Connection, Launcher, release_build, until
from launcher.network import Network, install_and_isolate

PAGE = Path(__file__).resolve().parents[2] / "docs/from-redis.md"
OLD, NEW = ("127.0.0.1", 6379), (Network.hosts[1], PORT)  # a node that does not lead
WAITING = 10_000
RATE = 400  # jobs a second, which is more than a worker does
JOB_MS = "3"
# Keys, writes a second to any of them, and fields of one hash that gets every tenth write.
ROWS = [
    (10_000, 1_000, 0),
    (1_000_000, 1_000, 0),
    (1_000_000, 20_000, 0),
    (10_000, 1_000, 2_000_000),
]


def connect(address: tuple[str, int]) -> Connection:
    return Connection(address[1], address[0])


class Move:
    """A Redis and a cluster, and the commands of the page for them."""

    def __init__(self, launcher: Launcher, flags: list[str]) -> None:
        self.launcher, self.flags, self.cluster = launcher, flags, launcher.cluster()
        launcher.redis("--enable-debug-command", "yes", "--repl-backlog-size", "256mb", port=OLD[1])
        self.cluster.start()
        self.cluster.transfer(self.cluster.nodes[0])
        found = re.findall(r"^\$ raft ((?:follow|switch) [^#\n]*)", PAGE.read_text(), re.MULTILINE)
        self.plan, self.follow, self.switch, self.back = (
            line.replace("old.example", OLD[0]).split() for line in found
        )

    def start(self, words: list[str]) -> subprocess.Popen[bytes]:
        at = {"RAFT_AT": self.cluster.addresses}
        print("$ raft", *words, file=sys.stderr)
        return self.launcher.spawn(
            self.launcher.raft, *words, variables=at, stdout=sys.stderr.fileno()
        )

    def run(self, words: list[str]) -> None:
        assert self.start(words).wait() == 0, words

    def copy(self) -> None:
        self.run(self.plan)
        self.follower = self.start(self.follow)
        until(lambda: connect(NEW).info("link_phase") == "following")

    def switch_to(self, address: tuple[str, int]) -> None:
        self.run([*(self.switch if address == NEW else self.back), "--yes", *self.flags])
        assert self.follower.wait() == 0


def jobs(move: Move) -> None:
    def start(address: tuple[str, int], *words: str) -> Program:
        return Program("BullMQ", words[0], f"{address[0]}:{address[1]}", *words[1:])

    def count(address: tuple[str, int], state: str) -> int:
        return int(connect(address).text(f"LLEN bull:jobs:{state}"))

    producers, workers = [start(OLD, "produce", "0", str(WAITING + RATE), "100000")], []
    producers[0].reader.join()
    for turn, (here, there) in enumerate([(OLD, NEW), (NEW, OLD)], 1):
        producers.append(start(here, "produce", str(turn), "1000000", str(RATE)))
        until(lambda: count(here, "wait") > WAITING + RATE)  # noqa: B023
        workers.append(start(here, "work", JOB_MS))
        until(lambda: workers[-1].jobs)
        if here == OLD:
            move.copy()
        move.switch_to(there)
        print(
            f"moved to port {there[1]} with {count(there, 'wait'):,} jobs waiting and {count(there, 'active')} active"
        )
        producers[-1].stop()
        workers[-1].stop()
    workers += [start(OLD, "work", JOB_MS) for _ in range(3)]
    until(lambda: count(OLD, "wait") + count(OLD, "active") == 0)
    for worker in workers:
        worker.stop()
    accepted = {job for producer in producers for _, job in producer.jobs}
    done = collections.Counter(job for worker in workers for _, job in worker.jobs)
    lost, twice = len(accepted - done.keys()), sum(times > 1 for times in done.values())
    print(f"{len(accepted):,} jobs were accepted, {lost} lost, and {twice} done twice")
    assert not lost


class Writers:
    """A load, and a client that counts. Both go to the other server whenever theirs refuses."""

    def __init__(self, keys: int, rate: int, fields: int) -> None:
        self.counted: list[float] = []
        self.has_ended = False

        def load() -> list[str]:
            time.sleep(0.01 - time.monotonic() % 0.01)
            lines = [
                f"SET key:{random.randrange(keys)} {random.random()}" for _ in range(rate // 100)
            ]
            if fields:
                lines[::10] = [
                    f"HSET huge {random.randrange(fields)} {random.random()}" for _ in lines[::10]
                ]
            return lines

        def count() -> list[str]:
            time.sleep(0.002)
            return ["INCR count"]

        self.loaded: list[float] = []
        self.threads = [
            threading.Thread(target=self.write, args=each)
            for each in [(load, self.loaded), (count, self.counted)]
        ]
        for thread in self.threads:
            thread.start()

    def write(self, lines: Callable[[], list[str]], answered: list[float]) -> None:
        for address in itertools.cycle([OLD, NEW]):
            with contextlib.suppress(ConnectionError):
                connection = connect(address)
                while not self.has_ended:
                    connection.send(lines())
                    answered.append(time.monotonic())
                return

    def stop(self) -> None:
        self.has_ended = True
        for thread in self.threads:
            thread.join()


def pause(move: Move, keys: int, rate: int, fields: int) -> str:
    fill = f"for i = 0, {fields} - 1 do redis.call('hset', 'huge', i, i) end"
    connect(OLD).send([f"DEBUG POPULATE {keys} key 64", f'EVAL "{fill}" 0'])
    move.copy()
    writers, begun, cells = Writers(keys, rate, fields), time.monotonic(), []
    try:
        for there in NEW, OLD:
            start = time.monotonic()
            move.switch_to(there)
            took = time.monotonic() - start
            time.sleep(1)
            times = [moment for moment in writers.counted if moment > start]
            cells += [
                f"{took:.0f} s",
                f"{max(later - earlier for earlier, later in itertools.pairwise(times)):.2f} s",
            ]
    finally:
        writers.stop()
    assert int(connect(OLD).text("GET count")) == len(writers.counted), (
        "a write was lost, or counted twice"
    )
    reached = len(writers.loaded) * (rate // 100) / (time.monotonic() - begun)
    return f"| {keys:,} | {reached:,.0f} | {fields:,} | {' | '.join(cells)} |"


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
        allow_abbrev=False,
    )
    parser.add_argument("raft", type=release_build)
    parser.add_argument("part", choices=["jobs", "pause"])
    parser.add_argument("numbers", type=int, nargs="*")
    options, flags = parser.parse_known_args()
    install_and_isolate(JOBS / "install", "JOBS_INSTALLED")
    if options.part == "jobs":
        with Launcher(options.raft, Network()) as launcher:
            return jobs(Move(launcher, flags))
    print(
        "| keys | writes/s | fields of a busy hash | switchover | its longest pause | rollback | its longest pause |"
    )
    print("|---:|---:|---:|---:|---:|---:|---:|")
    for row in ROWS:
        if set(options.numbers) <= set(row):
            with Launcher(options.raft, Network()) as launcher:
                print(pause(Move(launcher, flags), *row), flush=True)
