"""Compares with etcd over delayed and narrow links, and on slow disks. Prints tables, which the benchmark `figures` puts into the manual.

Needs root, iproute2, mkfs.ext4, h2load, and a kernel with TUN, FUSE and loop devices. It runs in namespaces of its own.
"""

import argparse
import contextlib
import os
import random
import secrets
import shutil
import statistics
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from distant.clusters import Cluster
from distant.disks import slow_disk
from distant.links import GIGABIT, DistantNetwork
from launcher import Server, release_build, until
from launcher.network import enter_namespaces
from page import disk, requests

MIB = 1 << 20
NEAR, FAR = 0.001, 0.04  # round-trip times in seconds


@dataclass
class Lab:
    programs: dict[str, str]
    network: DistantNetwork

    def clusters(self, slow_disks: bool = False) -> list[Cluster]:
        return [
            Cluster(name, program, self.network, slow_disks)
            for name, program in self.programs.items()
        ]


def incompressible(size: int) -> str:
    return secrets.token_urlsafe(size)[:size]


def calibration(lab: Lab) -> Iterator[str]:
    yield "| simulated | set to | measured |\n|---|---:|---:|"
    for round_trip in NEAR, FAR:
        with lab.network.apart(round_trip):
            measured = statistics.median(lab.network.transfer_time(1) for _ in range(15))
        yield f"| round trip | {round_trip * 1e3:.0f} ms | {measured * 1e3:.1f} ms |"
    for rate in GIGABIT / 50, GIGABIT:
        with lab.network.apart(NEAR, rate):
            seconds = lab.network.transfer_time(int(2 * rate))
        yield f"| link, with plain TCP | {rate * 8e-6:,.0f} Mbit/s | {2 * rate / seconds * 8e-6:,.0f} Mbit/s |"
    with tempfile.TemporaryDirectory() as folder, slow_disk(Path(folder)):
        small, large = (statistics.median(disk.write(size, folder)) for size in (4 << 10, 32 * MIB))
    yield f"| disk: a synced write of 4 KiB | 2 ms | {small * 1e3:.1f} ms |"
    yield f"| disk: synced writes of 32 MiB | 125 MB/s | {32 * MIB / large * 1e-6:.0f} MB/s |"


def throughput(lab: Lab) -> Iterator[str]:
    yield "| 1 ms, slow disks | Raft | etcd | ratio | p99 of Raft | of etcd |\n|---|---:|---:|---|---:|---:|"
    with lab.network.apart(NEAR), contextlib.ExitStack() as stack:
        servers = [
            stack.enter_context(cluster.running()).leader
            for cluster in lab.clusters(slow_disks=True)
        ]
        for clients in 1, 256:
            load = "set", clients, 1
            rounds = [
                [requests.sample(lab.programs["Raft"], server, load, 5) for server in servers]
                for _ in range(requests.ROUNDS)
            ]
            ours, theirs = map(list, zip(*rounds))
            (rate, _, p99), (its_rate, _, its_p99) = (
                map(statistics.median, zip(*each)) for each in (ours, theirs)
            )
            rates = f"{rate:,.0f}/s | {its_rate:,.0f}/s | {requests.ratio(ours, theirs)}"
            yield f"| SET {clients} × 1 | {rates} | {p99 / 1000:.1f} ms | {its_p99 / 1000:.1f} ms |"


def round_trips_of(request: Callable[[], object]) -> str:
    times = []
    for _ in range(15):
        time.sleep(FAR * random.uniform(1, 2))  # at any phase of the heartbeat
        begun = time.monotonic()
        request()
        times.append(time.monotonic() - begun)
    return f"{statistics.median(times) / FAR:.2f}"


def latencies_at(cluster: Cluster, node: Server) -> tuple[str, str, str]:
    client = cluster.client(node.host)
    write, read = (
        round_trips_of(lambda: client.set("key", "value")),
        round_trips_of(lambda: client.exists("key")),
    )
    if cluster.name == "etcd":
        return write, read, "-"
    worker = node.connect()
    worker.text("LPUSH jobs" + " job" * 100)
    return write, read, round_trips_of(lambda: worker.send(["BRPOP jobs 0"]))


def latency(lab: Lab) -> Iterator[str]:
    yield "| 40 ms, in round trips | Raft: leader | follower | etcd: leader | follower |\n|---|---:|---:|---:|---:|"
    columns = [("a write", "a linearizable read", "`BRPOP` of a list with jobs")]
    for cluster in lab.clusters():
        with lab.network.apart(FAR), cluster.running():
            columns += [latencies_at(cluster, node) for node in (cluster.leader, cluster.follower)]
    yield from (f"| {' | '.join(row)} |" for row in zip(*columns))


def wait_until_quiet(counter: Callable[[], int]) -> None:
    """Waits for a second in which little is added to a number of bytes."""

    def is_quiet() -> bool:
        before = counter()
        time.sleep(1)
        return counter() - before < 100_000

    until(is_quiet)


def large_values(lab: Lab) -> Iterator[str]:
    yield "| one client writes values of 1 MiB for 20 s | server | acknowledged | failed | bytes sent to a follower per byte |"
    yield "|---|---|---:|---:|---:|"
    for round_trip, rate in (0.08, GIGABIT), (0.02, GIGABIT / 50):
        for cluster in lab.clusters():
            with lab.network.apart(round_trip, rate), cluster.running():
                client, value, before = (
                    cluster.client(cluster.leader.host),
                    incompressible(MIB),
                    lab.network.sent(),
                )
                tried, acknowledged, end = 0, 0, time.monotonic() + 20
                while time.monotonic() < end:
                    tried += 1
                    with contextlib.suppress(ConnectionError):
                        client.set("key", value)
                        acknowledged += 1
                wait_until_quiet(lab.network.sent)
                copies = (lab.network.sent() - before) / (2 * tried * MIB)
            link = f"{round_trip * 1e3:.0f} ms, {rate * 8e-6:,.0f} Mbit/s"
            yield f"| {link} | {cluster.name} | {acknowledged} | {tried - acknowledged} | {copies:.2f} |"


def catch_up_time(cluster: Cluster, network: DistantNetwork, size: int) -> float:
    """Returns the seconds from the start of a follower until it has applied what it has missed."""
    with contextlib.ExitStack() as distance:
        with cluster.follower.killed():
            client = cluster.client(cluster.leader.host)
            for number in range(size // MIB):
                client.set(f"key:{number}", incompressible(MIB))
            last = client.revision()
            os.sync()
            distance.enter_context(network.apart(FAR))
            begun = time.monotonic()
        until(lambda: cluster.client(cluster.follower.host).revision() >= last)
        return time.monotonic() - begun


def catch_up(lab: Lab) -> Iterator[str]:
    yield "| 40 ms, a follower has missed 200 MiB | time | share of plain TCP's rate |\n|---|---:|---:|"
    with lab.network.apart(FAR):
        plain = lab.network.transfer_time(200 * MIB)
    yield f"| plain TCP | {plain:.1f} s | |"
    for cluster in lab.clusters():
        with cluster.running():
            seconds = catch_up_time(cluster, lab.network, 200 * MIB)
        yield f"| {cluster.name} | {seconds:.1f} s | {plain / seconds:.2f} |"


def write_all(cluster: Cluster, size: int, passes: int) -> int:
    """Sets the same keys in each pass. Returns the bytes written to the leader's disk so far."""
    writers, value = 16, 16 << 10

    def write(first: int) -> None:
        client = cluster.client(cluster.leader.host)
        for number in range(first, passes * size // value, writers):
            client.set(f"key:{number % (size // value)}", incompressible(value))

    with ThreadPoolExecutor(writers) as pool:
        list(pool.map(write, range(writers)))
    return cluster.written[cluster.leader]()


def amplification(lab: Lab) -> Iterator[str]:
    """A pass is one snapshot interval. The load never pauses, since an idle node takes its snapshot early."""
    yield "| 100 MiB are overwritten continuously, slow disks | bytes written to the leader's disk per byte |\n|---|---:|"
    size, (ours, theirs) = 100 * MIB, lab.clusters(slow_disks=True)
    ours.variables["RAFT_MEMORY"] = "512 MiB"
    # Our log takes four passes to reach its full size, and the history five more. etcd has no such cycle.
    for cluster, warm_up, passes, phases in (
        (ours, 4, 5, (", while its history grows", "")),
        (theirs, 1, 2, ("",)),
    ):
        with cluster.running():
            totals = [
                write_all(cluster, size, count) for count in (warm_up, *[passes] * len(phases))
            ]
            name = cluster.name
            if cluster is ours:
                used, limit = (
                    int(cluster.leader.connect().info(field))
                    for field in ("used_memory", "maxmemory")
                )
                name += f" at {used / limit:.0%} of its memory limit"
        for place, phase in enumerate(phases):
            yield f"| {name}{phase} | {(totals[place + 1] - totals[place]) / (passes * size):.2f} |"


TABLES = {
    each.__name__: each
    for each in (throughput, latency, large_values, catch_up, amplification, calibration)
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("raft", type=release_build)
    etcd = shutil.which("etcd")
    parser.add_argument(
        "--etcd",
        type=os.path.abspath,
        default=etcd,
        required=not etcd,
        help="with etcdctl in the same directory",
    )
    parser.add_argument("--only", action="append", choices=TABLES)
    options = parser.parse_args()
    if os.geteuid():
        sys.exit("this benchmark needs root, to mount its disks")
    enter_namespaces()
    lab = Lab({"Raft": options.raft, "etcd": options.etcd}, DistantNetwork())
    for name in options.only or TABLES:
        print(f"measuring: {name}", file=sys.stderr)
        print(*TABLES[name](lab), sep="\n", end="\n\n", flush=True)
