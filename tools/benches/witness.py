"""Compares two data nodes and a witness with three data nodes. Prints a table.
Needs redis-benchmark, 8 GiB of memory and 20 GiB of disk space under /var/tmp.
"""

import argparse
import os
import signal
import statistics
import threading
import time
from pathlib import Path

from launcher import Cluster, Connection, Launcher, Process, output, release_build

ROUNDS = 5
KILLS = 11
DATA = 2 * 10**9
VALUE = 4000


def start(launcher: Launcher, has_witness: bool) -> Cluster:
    cluster = launcher.cluster()
    if has_witness:
        cluster.nodes[2].environment |= {"RAFT_WITNESS": "true", "RAFT_MEMORY": "128MiB"}
    cluster.start()
    return cluster


def write(cluster: Cluster, options: str) -> float:
    """Returns the writes a second."""
    report = output(
        "redis-benchmark", "-p", cluster.leader().port, "-t", "set", "--csv", *options.split()
    )
    return float(report.splitlines()[1].split(",")[1].strip('"'))


def failover(cluster: Cluster) -> float:
    """Kills the leader under load. Returns the milliseconds until another node acknowledges a write."""
    leader = cluster.leader()
    other = next(node for node in cluster.nodes if node is not leader).connect()
    load = ["redis-benchmark", "-p", leader.port, "-t", "set", "-c", "4", "-l"]
    with Process(*load, log=Path(os.devnull)):
        time.sleep(0.5)
        os.kill(leader.pid, signal.SIGKILL)  # The time includes that of the exit.
        killed = time.monotonic()
        other.text("SET after kill")  # it waits for the next leader
        took = time.monotonic() - killed
    leader.kill()
    leader.start()
    return took * 1000


def side_by_side(raft: str) -> None:
    with Launcher(raft) as launcher:
        clusters = [start(launcher, has_witness) for has_witness in (True, False)]
        for name, options in (
            ("50 clients", "-n 40000"),
            ("50 clients with 16 in flight", "-n 300000 -P 16"),
        ):
            rates = [
                [write(cluster, f"-r 100000 -d 64 {options}") for cluster in clusters]
                for _ in range(ROUNDS)
            ]
            with_witness, without = map(statistics.median, zip(*rates))
            print(f"| writes a second, {name} | {with_witness:,.0f} | {without:,.0f} |", flush=True)
        pauses = [[failover(cluster) for cluster in clusters] for _ in range(KILLS)]
        with_witness, without = map(statistics.median, zip(*pauses))
        print(
            f"| failover after a kill, median | {with_witness:.0f} ms | {without:.0f} ms |",
            flush=True,
        )


def much_data(raft: str) -> None:
    with Launcher(raft) as launcher:
        cluster = start(launcher, has_witness=True)
        filling = threading.Thread(
            target=write, args=[cluster, f"-r 1000000000 -d {VALUE} -n {DATA // VALUE} -P 4"]
        )
        filling.start()
        disk = 0
        while filling.is_alive():
            disk = max(disk, int(output("du", "-sk", cluster.nodes[2].data).split()[0]))
            time.sleep(0.1)
        assert int(Connection(cluster.leader().port).info("used_memory")) >= 0.99 * DATA, (
            "writes were refused"
        )
        print(
            f"| the witness's peak memory, while 2 GB are written | {cluster.nodes[2].peak():.0f} MiB | |"
        )
        print(f"| its peak disk space meanwhile | {disk / 1024:.0f} MiB | |")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("raft", type=release_build)
    raft = parser.parse_args().raft
    print("| | two data nodes and a witness | three data nodes |\n|---|---:|---:|")
    side_by_side(raft)
    much_data(raft)
