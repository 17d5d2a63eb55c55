#!/usr/bin/env python3
"""lost_jobs.py RAFT [WORD...]: sends jobs through BullMQ and Celery while servers fail, and counts what becomes of them.

Prints a table; with words, only the rows that have them all. Needs redis-server, iproute2, what jobs/install needs, and
the right to make user namespaces: all runs in a network of its own.
"""

import collections
import itertools
import sys
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path

from connection import Connection
from jobs.programs import JOBS, Program
from jobs.servers import HOSTS, PORT, SENTINELS, Raft, Redis, Servers, go_apart, until
from release_build import release_build

ROUNDS = [3334, 3333, 3333]
RATE = 400  # jobs a second, which is more than a worker does: a queue that is always empty has nothing to lose
AWAY = 5  # seconds that a fault lasts


@dataclass
class Row:
    queue: str
    servers: str
    fault: str
    worker: str  # where it is connected


TABLE = [
    Row(queue, servers, fault, worker)
    for queue in ("BullMQ", "Celery")
    for servers, fault, worker in [
        ("Raft", "killed", "elsewhere"),
        ("Raft", "killed", "there"),
        ("Raft", "cut", "there"),
        ("Redis", "killed", "there"),
        ("Redis", "cut", "there"),
    ]
    if (queue, worker) != ("BullMQ", "elsewhere")
]


def has_jobs(host: str) -> bool:
    lengths = ["LLEN celery", "HLEN unacked", "LLEN bull:jobs:wait", "LLEN bull:jobs:active"]
    return Connection(PORT, host).send(lengths) != [b"0"] * len(lengths)


def play_round(row: Row, servers: Servers, turn: int) -> tuple[list[str], list[str], float]:
    """Returns the jobs that were accepted, those that were done, and the longest time in which none was done."""
    victim = servers.leader(turn)
    address = SENTINELS if row.worker == "there" else f"{HOSTS[turn - 1]}:{PORT}"
    workers = [Program(row.queue, "work", address)]
    producer = Program(row.queue, "produce", SENTINELS, str(turn), str(ROUNDS[turn]), str(RATE))
    until(lambda: len(workers[0].jobs) >= RATE)
    begin, end = (servers.kill, servers.start) if row.fault == "killed" else (servers.cut, servers.heal)
    begin(victim)
    time.sleep(AWAY)
    end(victim)
    producer.reader.join()
    assert producer.process.wait() == 0, "the producer has failed"
    produced, host = time.monotonic(), servers.leader(turn)
    while has_jobs(host):
        count = len(workers[-1].jobs)
        time.sleep(0.5 if count else 8)
        if len(workers[-1].jobs) == count and (not count or time.monotonic() > workers[-1].jobs[-1][0] + 8):
            workers[-1].stop()  # Celery looks for the jobs of lost connections at its start, and then only seldom
            workers.append(Program(row.queue, "work", address))
    workers[-1].stop()
    times = [moment for moment, _ in workers[0].jobs if moment < produced] + [produced]
    pause = max(later - earlier for earlier, later in itertools.pairwise(times))
    return [job for _, job in producer.jobs], [job for worker in workers for _, job in worker.jobs], pause


def play(row: Row, raft: str) -> str:
    with tempfile.TemporaryDirectory() as folder:
        servers = Raft(Path(folder), raft) if row.servers == "Raft" else Redis(Path(folder))
        for host in HOSTS:
            servers.start(host)
        rounds = [play_round(row, servers, turn) for turn in range(len(ROUNDS))]
        for host in HOSTS:
            servers.kill(host)
    accepted = {job for jobs, _, _ in rounds for job in jobs}
    done = collections.Counter(job for _, jobs, _ in rounds for job in jobs)
    counts = len(accepted), len(accepted & done.keys()), len(accepted - done.keys()), sum(n > 1 for n in done.values())
    return " | ".join(f"{count:,}" for count in counts) + f" | {max(pause for _, _, pause in rounds):.1f} s"


def main() -> None:
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    raft = release_build(sys.argv[1])
    go_apart(JOBS / "install", "JOBS_INSTALLED")
    print("| queue | servers | the leader is | worker | accepted | done | lost | done twice | longest pause |")
    print("|---|---|---|---|---:|---:|---:|---:|---:|")
    for row in TABLE:
        if set(sys.argv[2:]) <= set(vars(row).values()):
            print("|", *(f"{word} |" for word in vars(row).values()), end=" ", flush=True)
            print(play(row, raft), "|", flush=True)


main()
