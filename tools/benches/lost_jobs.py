"""Sends jobs through BullMQ and Celery while servers fail, and counts what becomes of them.

Prints a table; with words, such as `Celery partitioned`, only the rows that have them all. Reports on stderr when jobs were lost.
Needs redis-server, iproute2, what jobs/install needs, and permission to create user namespaces: it runs in a network of its own.
"""

import argparse
import collections
import itertools
import sys
import time
from dataclasses import dataclass

from jobs.programs import JOBS, Program
from launcher import SENTINEL_PORT, Cluster, Launcher, RaftCluster, Server, release_build, until
from launcher.network import RoutedNetwork, install_and_isolate

QUEUES = "BullMQ", "Celery"
JOBS_PER_ROUND = 1000
RATE = 100  # jobs a second
JOB_MS = 11  # so the worker is slower than the producer: a queue that is always empty has nothing to lose
FAULT_AFTER = 300  # acknowledged jobs
FAULT_SECONDS = 5
IDLE_SECONDS = 8  # longer than either queue waits before it redelivers a job
# A lag of one second is the strictest setting, since 0 turns the check off.
REDIS_SETTINGS = {
    "Redis": "",
    "Redis+min-replicas": "min-replicas-to-write 1\nmin-replicas-max-lag 1\n",
}


@dataclass
class Row:
    fault: str
    queue: str
    servers: str
    worker: str = "leader"  # where it is connected


TABLE = [
    *(
        Row("partitioned", queue, servers)
        for queue in QUEUES
        for servers in ("Raft", "Redis+min-replicas", "Redis")
    ),
    *(
        Row("killed", queue, servers)
        for queue in QUEUES
        for servers in ("Raft", "Redis+min-replicas")
    ),
    Row("killed", "Celery", "Raft", "follower"),
    Row("killed", "BullMQ", "Raft+witness"),
]


class Worker:
    """A worker that is restarted when it exits, as by a service manager."""

    def __init__(self, queue: str, address: str) -> None:
        self.words = queue, "work", address, str(JOB_MS)
        self.programs = [Program(*self.words)]
        self.exits = 0

    def restart(self) -> None:
        self.programs[-1].stop()
        self.programs.append(Program(*self.words))

    def jobs(self) -> list[tuple[float, str]]:
        return [job for program in self.programs for job in program.jobs]

    def supervise(self, seconds: float) -> None:
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            if self.programs[-1].process.poll() is not None:
                self.exits += 1
                self.restart()
            time.sleep(0.02)


def has_jobs(leader: Server) -> bool:
    lengths = ["LLEN celery", "HLEN unacked", "LLEN bull:jobs:wait", "LLEN bull:jobs:active"]
    return leader.connect().send(lengths) != [b"0"] * len(lengths)


def drain(worker: Worker, servers: Cluster) -> None:
    restarted = 0.0
    while has_jobs(servers.leader()):
        worker.supervise(0.5)
        if time.monotonic() > max(restarted, worker.jobs()[-1][0]) + IDLE_SECONDS:
            worker.restart()  # Celery looks for the jobs of lost connections at its start, and then only seldom
            restarted = time.monotonic()
    worker.programs[-1].stop()


def play_round(
    row: Row, servers: Cluster, network: RoutedNetwork, turn: int
) -> tuple[int, int, int, float]:
    """Returns the jobs lost, the jobs done twice, the worker's exits, and the longest time in which no job was acknowledged."""
    if row.servers == "Raft+witness":  # each host in turn; the data nodes while they lead
        assert isinstance(servers, RaftCluster)
        victim = servers.nodes[turn]
        leader = servers.leader()
        if turn < 2 and leader != victim:
            leader = servers.transfer(victim)
    else:
        victim = leader = servers.leader()
    others = [node for node in servers.nodes if node is not victim]
    # Clients ask the Sentinels in order, and a partitioned one may name the old leader. So it takes each position once.
    sentinels = ",".join(
        f"{node.host}:{SENTINEL_PORT}" for node in [*others[:turn], victim, *others[turn:]]
    )
    worker = Worker(row.queue, sentinels if row.worker == "leader" else others[0].address)
    until(lambda: worker.programs[0].is_ready)
    producer = Program(row.queue, "produce", sentinels, str(turn), str(JOBS_PER_ROUND), str(RATE))
    until(lambda: len(producer.jobs) >= FAULT_AFTER)
    assert servers.leader() == leader, (
        "the leader changed before the fault: the machine is too busy"
    )
    with victim.killed() if row.fault == "killed" else network.partitioned(victim.host):
        fault = time.monotonic()
        worker.supervise(FAULT_SECONDS)
    while producer.reader.is_alive():
        worker.supervise(0.1)
    assert producer.process.wait() == 0, "the producer has failed"
    drain(worker, servers)
    done = collections.Counter(job for _, job in worker.jobs())
    lost = [(moment - fault, job.strip()) for moment, job in producer.jobs if job not in done]
    if lost:
        (begin, first), (end, last) = lost[0], lost[-1]
        reached = max(each for each in worker.jobs() if each[0] < fault)[1].strip()
        span = f"{len(lost)} from job {first} to {last}, acknowledged {begin:+.2f} to {end:+.2f} s from the fault"
        print(
            f"{row}: lost {span}, at which the worker had finished job {reached}", file=sys.stderr
        )
    pause = max(later - earlier for (earlier, _), (later, _) in itertools.pairwise(producer.jobs))
    return len(lost), sum(times > 1 for times in done.values()), worker.exits, pause


def play(row: Row, raft: str, network: RoutedNetwork) -> list[str]:
    with Launcher(raft, network) as launcher:
        servers = (
            launcher.sentinel_cluster(REDIS_SETTINGS[row.servers])
            if row.servers in REDIS_SETTINGS
            else launcher.cluster()
        )
        if row.servers == "Raft+witness":
            servers.nodes[-1].commands[0].append("--witness")
        servers.start()
        lost, twice, exits, pauses = zip(
            *(play_round(row, servers, network, turn) for turn in range(len(network.hosts)))
        )
    return [
        f"{sum(lost):,}",
        ", ".join(map(str, lost)),
        f"{sum(twice):,}",
        str(sum(exits)),
        f"{max(pauses):.1f} s",
    ]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("raft", type=release_build)
    parser.add_argument("words", nargs="*")
    options = parser.parse_args()
    rows = [row for row in TABLE if set(options.words) <= set(vars(row).values())]
    if not rows:
        parser.error("no row has all of these words")
    install_and_isolate(JOBS / "install", "JOBS_INSTALLED")
    network = RoutedNetwork()
    print(
        "| the leader is | queue | servers | worker at | lost | by round | done twice | worker exits | producer's longest wait |"
    )
    print("|---|---|---|---|---:|---:|---:|---:|---:|")
    for row in rows:
        print(
            "|",
            " | ".join([*vars(row).values(), *play(row, options.raft, network)]),
            "|",
            flush=True,
        )
