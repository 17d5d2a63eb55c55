"""Follows docs/sites.md with six nodes in network namespaces, 80 ms between the sites, and prints the figures.

Needs root. Fails if a write is lost, or if the superseded site acknowledges one.
"""

import argparse
import contextlib
import itertools
import json
import os
import statistics
import subprocess
import threading
import time
from collections.abc import Iterator
from pathlib import Path

from distant.links import DistantNetwork
from launcher import PORT, Connection, Launcher, Server, release_build, until
from launcher.network import enter_namespaces, ip

FIRST, SECOND = (
    tuple(f"10.0.{number}.2" for number in numbers) for numbers in ((1, 2, 3), (4, 5, 6))
)
PASSWORD = "the-password"
ROUND_TRIP = 0.08


class TwoSites(DistantNetwork):
    hosts = FIRST + SECOND

    def __init__(self) -> None:
        super().__init__()
        ip(
            *(
                f"rule add from {one} to {other} lookup main"
                for site in (FIRST, SECOND)
                for one, other in itertools.permutations(site, 2)
            )
        )

    @contextlib.contextmanager
    def cut(self) -> Iterator[None]:
        rules = [
            f"from {one} to {other} blackhole"
            for pair in itertools.product(FIRST, SECOND)
            for one, other in (pair, pair[::-1])
        ]
        ip(*(f"rule add {rule}" for rule in rules))
        yield
        ip(*(f"rule del {rule}" for rule in rules))


class Nodes:
    """A running node on each of these hosts."""

    def __init__(self, launcher: Launcher, hosts: tuple[str, ...]) -> None:
        self.launcher = launcher
        self.environment = {
            "RAFT_CLUSTER_MEMBERS": ",".join(hosts),
            "RAFT_CLUSTER_SECRET": "the secret of both sites",
            "RAFT_CLIENT_PASSWORD": PASSWORD,
        }
        self.at: dict[str, Server] = {}
        for host in hosts:
            is_standby = host in SECOND
            # The second site is in memory, or its syncs would compete with the first one's for the only disk.
            data = (
                Path("/run", launcher.directory.name, host)
                if is_standby
                else launcher.directory / host
            )
            environment = self.environment | {"RAFT_STANDBY": str(is_standby).lower()}
            self.at[host] = launcher.node(
                Server("Raft", PORT, host=host, environment=environment), "--data", data
            )
            self.at[host].start()

    def run(self, host: str, line: str) -> str:
        assert self.launcher.network
        words = [*self.launcher.network.prefix(host), self.launcher.raft, *line.split()]
        return subprocess.check_output(
            words, env=os.environ | self.environment, text=True, timeout=60
        )


def connect(host: str) -> Connection:
    connection = Connection(PORT, host, timeout=15)
    connection.text(f"AUTH {PASSWORD}")
    return connection


def leader(site: tuple[str, ...]) -> str:
    return until(
        lambda: next((host for host in site if connect(host).info("raft_role") == "leader"), "")
    )


def lags(connection: Connection) -> list[int]:
    return list(json.loads(connection.text("RAFT.STATUS")).get("standby_lag_ms", {}).values())


def latency(program: str, network: TwoSites, listed: tuple[str, ...]) -> float:
    """Returns the median of one client's writes to a new cluster, in milliseconds."""
    with Launcher(program, network) as launcher:
        Nodes(launcher, listed)
        until(lambda: lags(connect(leader(FIRST))) == [0 for host in listed if host in SECOND])
        connection, times = connect(leader(FIRST)), [time.monotonic()]
        while times[-1] < times[0] + 3:
            connection.text("SET key value")
            times.append(time.monotonic())
    return statistics.median(later - earlier for earlier, later in itertools.pairwise(times)) * 1000


def compare_latency(program: str, network: TwoSites) -> None:
    ratios = []
    for _ in range(7):
        alone = latency(program, network, FIRST)
        both = latency(program, network, FIRST + SECOND)
        print(f"median latency of a write: {both:.3f} ms, and {alone:.3f} ms without standbys")
        ratios.append(both / alone)
    print(
        f"FIGURE latency with standbys, relative: {statistics.median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})"
    )


def lag_under_load(host: str) -> str:
    writer, watcher, begun, most, count = connect(host), connect(host), time.monotonic(), 0, 0
    while (elapsed := time.monotonic() - begun) < 10:
        due = min(int(elapsed * 10_000) - count, 2_000)
        writer.send([f"SET load:{count + number} value" for number in range(due)])
        count, most = count + due, max(most, *lags(watcher))
        time.sleep(0.005)
    return f"at most {most} ms at {count / elapsed:.0f} writes a second"


class Writer(threading.Thread):
    """Writes new keys at one node. With `waits`, a write counts only if `WAIT 3` confirms it."""

    def __init__(self, host: str, name: str, waits: bool = False) -> None:
        super().__init__(name=name, daemon=True)
        self.host, self.waits, self.stopped = host, waits, threading.Event()
        self.written: dict[str, float] = {}
        self.start()

    def run(self) -> None:
        keys = (f"{self.name}:{number}" for number in itertools.count())
        while not self.stopped.wait(0.01):
            with contextlib.suppress(OSError):
                connection = connect(self.host)
                while not self.stopped.is_set():
                    connection.text(f"SET {(key := next(keys))} value")
                    if not self.waits or int(connection.text("WAIT 3 1000")) >= 3:
                        self.written[key] = time.monotonic()

    def finish(self) -> dict[str, float]:
        self.stopped.set()
        self.join()
        return self.written


def require(host: str, keys: list[str]) -> None:
    replies = until(lambda: connect(host).send([f"EXISTS {key}" for key in keys]))
    assert keys and replies == [b"1"] * len(keys), (
        f"{replies.count(b'0')} of {len(keys)} writes are lost"
    )


def planned(nodes: Nodes, name: str) -> None:
    writers = [Writer(host, f"{name}-{host}") for host in (*FIRST[:2], *SECOND[:2])]
    until(lambda: all(len(writer.written) > 5 for writer in writers))
    print(nodes.run(FIRST[0], "takeover --yes"), end="")
    time.sleep(1)
    written = [writer.finish() for writer in writers]
    require(FIRST[0], [key for each in written for key in each])
    pause = max(
        later - earlier for each in written for earlier, later in itertools.pairwise(each.values())
    )
    print(
        f"FIGURE planned takeover {name}: {sum(map(len, written))} writes, none lost; longest pause of a client {pause:.2f} s"
    )


def forced(nodes: Nodes, network: TwoSites) -> None:
    nodes.at[SECOND[0]].kill()
    begun = time.monotonic()
    nodes.at[SECOND[0]].start()
    until(lambda: connect(SECOND[0]).text("EXISTS key"))
    restart = time.monotonic() - begun
    writers = [Writer(host, f"waited-{host}", waits=True) for host in FIRST]
    until(lambda: all(len(writer.written) > 10 for writer in writers))
    with network.cut():
        time.sleep(2)
        for host in FIRST:
            nodes.at[host].kill()
        confirmed = [key for writer in writers for key in writer.finish()]
        writers, begun = [Writer(host, f"new-{host}") for host in SECOND], time.monotonic()
        print(nodes.run(SECOND[0], "takeover --force --yes"), end="")
        until(lambda: all(writer.written for writer in writers))
        firsts = sorted(min(writer.finish().values()) - begun for writer in writers)
        require(SECOND[0], confirmed)
    print(
        f"FIGURE forced takeover: the nodes serve after {', '.join(f'{it:.1f}' for it in firsts)} s; a restart takes {restart:.1f} s"
    )
    print(f"all {len(confirmed)} writes that WAIT 3 confirmed are there")


def rejoin(nodes: Nodes) -> None:
    writers = [Writer(host, f"old-{host}") for host in FIRST]
    for host in FIRST:
        nodes.at[host].start()
    until(lambda: all("superseded this one" in connect(host).text("RAFT.STATUS") for host in FIRST))
    time.sleep(2)
    acknowledged = [writer.finish() for writer in writers]
    assert not any(acknowledged), "the first site has acknowledged a write"
    print(nodes.run(FIRST[0], "takeover --rejoin --yes"), end="")
    until(lambda: lags(connect(leader(SECOND))) == [0, 0, 0])
    print(nodes.run(SECOND[0], "status"), end="")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("raft", type=release_build)
    program = parser.parse_args().raft
    enter_namespaces()
    network = TwoSites()
    with network.apart(ROUND_TRIP):
        compare_latency(program, network)
        with Launcher(program, network) as launcher:
            nodes = Nodes(launcher, FIRST + SECOND)
            until(lambda: lags(connect(leader(FIRST))) == [0, 0, 0])
            print(f"FIGURE lag of the standbys: {lag_under_load(leader(FIRST))}")
            planned(nodes, "there")
            planned(nodes, "back")
            forced(nodes, network)
            rejoin(nodes)
