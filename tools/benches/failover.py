"""Lets the host fail that applications are connected to, and measures what they see.

Clients of nine libraries count with INCR, and BullMQ, Celery and RQ run jobs, all at once. Writes the tables of
docs/internals/benchmarks.md. With words, such as `proxy silent ioredis RQ`, it only prints those parts.
Needs redis-server, what gaps/install and jobs/install need, and the right to make user namespaces: all runs in a network of its own.
"""

import argparse
import contextlib
import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from functools import partial

from gaps.programs import CLIENTS, GAPS, Client
from jobs.programs import JOBS, QUEUES, Queue
from launcher import (
    SENTINEL_PORT,
    Cluster,
    Launcher,
    RaftCluster,
    Server,
    holds_within,
    release_build,
)
from launcher.network import RoutedNetwork, install_and_isolate
from page import sections

SETUPS = {
    "proxy": "`raft proxy`",
    "Sentinel": "our Sentinel port",
    "Redis": "Redis with Sentinel",
    "Cluster": "our cluster mode",
}
FAULTS = "killed", "silent", "paused", "partitioned", "restarted"
FAULT_SECONDS = 3  # at least,
PATIENCE = 10  # and at most, while a client does not go on
# A lag of one second is the strictest setting, since 0 turns the check off.
REDIS_SETTINGS = "min-replicas-to-write 1\nmin-replicas-max-lag 1\n"


@dataclass
class Run:
    """The applications of one set-up, under one kind of fault."""

    clients: dict[str, Client] = field(default_factory=dict)
    queues: dict[str, Queue] = field(default_factory=dict)

    def supervise(self, seconds: float) -> None:
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            for queue in self.queues.values():
                queue.supervise()
            time.sleep(0.05)

    def has_started(self) -> bool:
        return self.works(0) and all(queue.works() for queue in self.queues.values())

    def works(self, since: float) -> bool:
        self.supervise(0.05)
        return all(client.works(since) for client in self.clients.values())


@contextlib.contextmanager
def failed(fault: str, victim: Server, network: RoutedNetwork) -> Iterator[None]:
    with contextlib.ExitStack() as stack:
        match fault:
            case "killed":
                stack.enter_context(victim.killed())
            case "silent":
                stack.callback(victim.start)
                stack.enter_context(network.silenced(victim.host))
                victim.kill()
            case "paused":
                stack.enter_context(victim.paused())
            case "partitioned":
                stack.enter_context(network.partitioned(victim.host))
            case "restarted":
                victim.kill(signal.SIGTERM)
                victim.start()
        yield


def start_applications(setup: str, addresses: list[str], names: set[str]) -> Run:
    way = {"proxy": "address", "Redis": "Sentinel"}.get(setup, setup)
    run = Run()
    for name, (_, ways) in CLIENTS.items():
        if name in names and way in ways:
            run.clients[name] = Client(name, way, addresses)
    for name in QUEUES:
        if name in names and way != "Cluster":
            run.queues[name] = Queue(name, ",".join(addresses))
    assert holds_within(run.has_started, 120), "an application has not started"
    return run


def play(raft: str, network: RoutedNetwork, setup: str, faults: list[str], names: set[str]) -> Run:
    """Returns the stopped applications."""
    with Launcher(raft, network) as launcher:
        mode = {"RAFT_CLIENT_MODE": "cluster" if setup == "Cluster" else "plain"}
        servers: Cluster = (
            launcher.sentinel_cluster(REDIS_SETTINGS)
            if setup == "Redis"
            else launcher.cluster(variables=mode)
        )
        servers.start()
        proxy = launcher.proxy(servers) if setup == "proxy" else None
        port = SENTINEL_PORT if setup in ("Sentinel", "Redis") else servers.nodes[0].port
        addresses = [proxy.address] if proxy else [f"{it.host}:{port}" for it in servers.nodes]
        run = start_applications(setup, addresses, names)
        begun = time.monotonic()
        for fault in faults:
            leader = servers.leader()
            victim = proxy.node_in_use() if proxy else leader
            # This is the worst case, and that of the other set-ups.
            if victim is not leader and isinstance(servers, RaftCluster):
                servers.transfer(victim)
            run.supervise(1)
            with failed(fault, victim, network):
                since = time.monotonic()
                run.supervise(FAULT_SECONDS)
                holds_within(partial(run.works, since), PATIENCE - FAULT_SECONDS)
                for client in run.clients.values():
                    client.is_stuck |= not client.works(since)
        leader = servers.leader()
        run.supervise(1)
        for client in run.clients.values():
            client.stop(begun)
        for queue in run.queues.values():
            queue.stop_producer(begun)
        while not all(queue.is_drained(leader) for queue in run.queues.values()):
            run.supervise(0.5)
        for queue in run.queues.values():
            queue.stop(leader)
        if proxy:
            counts = (
                f"{it} {proxy.metric(it + '_total')}"
                for it in ("moves", "resumed", "lost", "errors")
            )
            print("the proxy has counted:", *counts, file=sys.stderr)
        return run


def table(head: list[str], rows: list[list[str]]) -> str:
    lines = [head, ["--", "--", *["-:"] * (len(head) - 2)], *rows]
    return "".join(f"| {' | '.join(line)} |\n" for line in lines)


def tables(runs: dict[str, dict[str, Run]]) -> tuple[str, str]:
    """Takes the runs by set-up and fault, and returns the tables of the clients and of the jobs."""
    clients, queues, faults = [], [], list(next(iter(runs.values())))
    for setup, by_fault in runs.items():
        first, label = by_fault[faults[0]], SETUPS[setup]
        for name, client in first.clients.items():
            each = [run.clients[name] for run in by_fault.values()]
            counts = [
                sum(getattr(it, what) for it in each) for what in ("errors", "doubled", "lost")
            ]
            row = [label, f"{name} {client.version}", *(it.pause for it in each)]
            clients.append([*row, *map(str, counts)])
        for name in first.queues:
            all_runs = [run.queues[name] for run in by_fault.values()]
            fields = "accepted", "lost", "stuck", "twice", "exits"
            counts = [sum(getattr(it, what) for it in all_runs) for what in fields]
            pauses = [max(it.pauses[side] for it in all_runs) for side in (0, 1)]
            queues.append(
                [label, name, *(f"{it:,}" for it in counts), *(f"{it:.1f}" for it in pauses)]
            )
    jobs = [
        "jobs",
        "lost",
        "stuck",
        "run twice",
        "worker exits",
        "producer's pause",
        "worker's pause",
    ]
    return (
        table(["through", "client", *faults, "errors", "doubled", "lost"], clients),
        table(["through", "queue", *jobs], queues),
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("raft", type=release_build)
    known = [*SETUPS, *FAULTS, *CLIENTS, *QUEUES]
    parser.add_argument("words", nargs="*", help=f"among {', '.join(known)}")
    parser.add_argument("--times", type=int, default=2, help="how often each fault occurs")
    options = parser.parse_args()
    words = set(options.words)
    if unknown := words - set(known):
        parser.error(f"unknown words: {', '.join(unknown)}")
    if "JOBS_INSTALLED" not in os.environ:
        os.environ["JOBS_INSTALLED"] = subprocess.check_output(
            [JOBS / "install"], text=True
        ).strip()
    install_and_isolate(GAPS / "install", "GAPS_INSTALLED")
    network, names = RoutedNetwork(), words & {*CLIENTS, *QUEUES} or {*CLIENTS, *QUEUES}
    runs: dict[str, dict[str, Run]] = {}
    for setup in [it for it in SETUPS if it in (words & {*SETUPS} or SETUPS)]:
        for fault in [it for it in FAULTS if it in (words & {*FAULTS} or FAULTS)]:
            run = play(options.raft, network, setup, [fault] * options.times, names)
            runs.setdefault(setup, {})[fault] = run
            print(f"{setup}, {fault}: done", file=sys.stderr)
    clients, jobs = tables(runs)
    print(clients, jobs, sep="\n")
    if not words:
        programs = {"Raft": options.raft, "Redis": "redis-server"}
        sections.write("internals/benchmarks.md", "gaps", clients, programs)
        sections.write("figures.md", "jobs", jobs, programs)
