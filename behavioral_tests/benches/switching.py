#!/usr/bin/env python3
"""switching.py RAFT jobs | pause [NUMBER...] [FLAG...]: moves from a Redis to three nodes and back, by the commands of docs/from-redis.md.

jobs:  a running BullMQ application with 10,000 waiting jobs is moved. Fails unless each job is done.
pause: prints for how long a client could not write; with numbers, only the rows that have them all.
Flags, such as --pause=20s, go to `raft switch`.

Needs redis-server, iproute2, what jobs/install needs, and the right to make user namespaces: all runs in a network of its own.
"""

import collections
import contextlib
import itertools
import os
import random
import re
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from connection import Connection
from jobs.programs import JOBS, Program
from jobs.servers import HOSTS, PORT, Raft, go_apart, until
from release_build import release_build

PAGE = Path(__file__).resolve().parents[2] / "docs/from-redis.md"
OLD, NEW = ("127.0.0.1", 6379), (HOSTS[1], PORT)  # a node that does not lead
FLAGS = [word for word in sys.argv[3:] if word.startswith("--")]
WAITING = 10_000
RATE = 400  # jobs a second, which is more than a worker does
JOB_MS = "3"
# Keys, writes a second to any of them, and fields of one hash that gets every tenth write.
ROWS = [(10_000, 1_000, 0), (1_000_000, 1_000, 0), (1_000_000, 20_000, 0), (10_000, 1_000, 2_000_000)]


def connect(address: tuple[str, int]) -> Connection:
    return Connection(address[1], address[0])


class Move:
    """A Redis and a cluster, and the commands of the page for them."""

    def __init__(self, folder: Path, raft: str) -> None:
        self.folder, self.raft = folder, raft
        found = re.findall(r"^\$ raft ((?:follow|switch) [^#\n]*)", PAGE.read_text(), re.MULTILINE)
        self.plan, self.follow, self.switch, self.back = (line.replace("old.example", OLD[0]).split() for line in found)

    def start(self, words: list[str]) -> subprocess.Popen[bytes]:
        at = {"RAFT_AT": ",".join(f"{host}:{PORT}" for host in HOSTS)}
        print("$ raft", *words, file=sys.stderr)
        return subprocess.Popen([self.raft, *words], cwd=self.folder, env=os.environ | at, stdout=sys.stderr)

    def run(self, words: list[str]) -> None:
        assert self.start(words).wait() == 0, words

    def copy(self) -> None:
        self.run(self.plan)
        self.follower = self.start(self.follow)
        until(lambda: connect(NEW).info("link_phase") == "following")

    def switch_to(self, address: tuple[str, int]) -> None:
        self.run([*(self.switch if address == NEW else self.back), "--yes", *FLAGS])
        assert self.follower.wait() == 0


@contextlib.contextmanager
def servers(raft: str) -> Iterator[Move]:
    with tempfile.TemporaryDirectory() as folder:
        cluster = Raft(Path(folder), raft)
        settings = ["--save", "", "--enable-debug-command", "yes", "--repl-backlog-size", "256mb"]
        redis = subprocess.Popen(["redis-server", *settings], cwd=folder, stdout=subprocess.DEVNULL)
        for host in HOSTS:
            cluster.start(host)
        cluster.transfer(HOSTS[0])
        until(lambda: connect(OLD).text("PING"))
        try:
            yield Move(Path(folder), raft)
        except Exception:
            subprocess.run(["tail", "-n", "20", *Path(folder).glob("*.log")], stdout=sys.stderr, check=False)
            raise
        finally:
            redis.kill()
            redis.wait()
            for host in HOSTS:
                cluster.kill(host)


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
        print(f"moved to port {there[1]} with {count(there, 'wait'):,} jobs waiting and {count(there, 'active')} active")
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
            lines = [f"SET key:{random.randrange(keys)} {random.random()}" for _ in range(rate // 100)]
            if fields:
                lines[::10] = [f"HSET huge {random.randrange(fields)} {random.random()}" for _ in lines[::10]]
            return lines

        def count() -> list[str]:
            time.sleep(0.002)
            return ["INCR count"]

        self.loaded: list[float] = []
        self.threads = [threading.Thread(target=self.write, args=each) for each in [(load, self.loaded), (count, self.counted)]]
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
            cells += [f"{took:.0f} s", f"{max(later - earlier for earlier, later in itertools.pairwise(times)):.2f} s"]
    finally:
        writers.stop()
    assert int(connect(OLD).text("GET count")) == len(writers.counted), "a write was lost, or counted twice"
    reached = len(writers.loaded) * (rate // 100) / (time.monotonic() - begun)
    return f"| {keys:,} | {reached:,.0f} | {fields:,} | {' | '.join(cells)} |"


def main() -> None:
    if len(sys.argv) < 3 or sys.argv[2] not in ("jobs", "pause"):
        sys.exit(__doc__)
    raft = release_build(sys.argv[1])
    go_apart(JOBS / "install", "JOBS_INSTALLED")
    if sys.argv[2] == "jobs":
        with servers(raft) as move:
            return jobs(move)
    print("| keys | writes/s | fields of a busy hash | switchover | its longest pause | rollback | its longest pause |")
    print("|---:|---:|---:|---:|---:|---:|---:|")
    for row in ROWS:
        if set(sys.argv[3:]) <= {*map(str, row), *FLAGS}:
            with servers(raft) as move:
                print(pause(move, *row), flush=True)


main()
