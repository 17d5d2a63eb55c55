"""Measures admission on narrow and on distant links, for one or more builds. Takes three minutes for two.

Needs root, iproute2, and a kernel with TUN. The method is in docs/internals/benchmarks.md.
"""

import argparse
import contextlib
import os
import secrets
import statistics
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from distant.links import DistantNetwork
from launcher import Connection, Launcher, Server, release_build
from launcher.connection import encode
from launcher.network import enter_namespaces

NARROW = 1.25e6  # bytes a second
LARGE_WRITE = encode("SET", "page", secrets.token_urlsafe(75_000))
# Each client sends ten times its share of the links' capacity, unless a reply takes longer.
CLIENTS, CLIENT_INTERVAL = 300, 2.4
CONNECTIONS, WRITES_EACH, BURSTS = 500, 20, 21


def success_rate(
    nodes: list[Server], clients: int, interval: float, warming: float, seconds: float
) -> float:
    """Returns the large writes that succeed each second, after the time for warming up."""
    begun = time.monotonic()

    def client(number: int) -> int:
        succeeded, due = 0, begun + interval * number / clients
        with contextlib.closing(nodes[number % len(nodes)].connect()) as connection:
            while due < begun + warming + seconds:
                time.sleep(max(0, due - time.monotonic()))
                connection.stream.sendall(LARGE_WRITE)
                is_done, now = connection.raw_reply() == [b"+OK\r\n"], time.monotonic()
                succeeded += is_done and 0 <= now - begun - warming < seconds
                due = max(due + interval, now)
        return succeeded

    with ThreadPoolExecutor(clients) as threads:
        return sum(threads.map(client, range(clients))) / seconds


def show_goodput(program: str, network: DistantNetwork) -> None:
    for through in "the leader", "all nodes":
        with Launcher(program, network) as launcher, network.apart(0.001, NARROW):
            cluster = launcher.cluster(variables={"RAFT_ELECTION": "1500ms"})
            leader = cluster.start()
            peak = success_rate([leader], 8, 0, 1, 6)
            nodes = [leader] if through == "the leader" else cluster.nodes
            rate = success_rate(nodes, CLIENTS, CLIENT_INTERVAL, 35, 20)
        print(f"{program}, through {through}: {rate:.1f} of {peak:.1f} writes/s, {rate / peak:.2f}")


def burst_time(connections: list[Connection]) -> float:
    pipeline, begun = encode("SET", "key", "v" * 64) * WRITES_EACH, time.monotonic()
    for connection in connections:
        connection.stream.sendall(pipeline)
    for connection in connections:
        assert all(connection.raw_reply() == [b"+OK\r\n"] for _ in range(WRITES_EACH))
    return time.monotonic() - begun


def show_bursts(programs: list[str], network: DistantNetwork, round_trip: float) -> None:
    with contextlib.ExitStack() as stack:
        launcher = stack.enter_context(Launcher(programs[0], network))
        if round_trip:
            stack.enter_context(network.apart(round_trip))
        pools = []
        for port, program in enumerate(programs, 7001):
            variables = {"RAFT_ELECTION": "1s"}
            cluster = launcher.cluster(program=program, port=port, variables=variables)
            leader = cluster.start()
            closing = (contextlib.closing(leader.connect()) for _ in range(CONNECTIONS))
            pools.append([stack.enter_context(each) for each in closing])
        rounds = [[burst_time(pool) for pool in pools] for _ in range(BURSTS)]
    for program, times in zip(programs, zip(*rounds)):
        millis = statistics.median(times) * 1e3
        print(f"{program}, round trip of {round_trip * 1e3:.0f} ms: a burst takes {millis:.0f} ms")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("raft", type=release_build, nargs="+")
    parser.add_argument("--only", choices=["goodput", "bursts"])
    options = parser.parse_args()
    if os.geteuid():
        sys.exit("this benchmark needs root, to make its network")
    enter_namespaces()
    network = DistantNetwork()
    if options.only != "bursts":
        for program in options.raft:
            show_goodput(program, network)
    if options.only != "goodput":
        for round_trip in 0, 0.08:
            show_bursts(options.raft, network, round_trip)
