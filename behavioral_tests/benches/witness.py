#!/usr/bin/env python3
"""witness.py RAFT: compares two data nodes and a witness with three data nodes. Prints a table.
Needs redis-benchmark, 8 GiB of memory and 20 GiB of disk space under /var/tmp.
"""

import os
import signal
import statistics
import subprocess
import sys
import threading
import time
from dataclasses import dataclass
from pathlib import Path

from connection import Connection
from page.servers import FREE, Bed, Server, output
from release_build import release_build

ROUNDS = 5
KILLS = 11
DATA = 2 * 10**9
VALUE = 4000


@dataclass
class Cluster:
    bed: Bed
    folder: Path
    has_witness: bool
    nodes: list[Server]

    @classmethod
    def create(cls, bed: Bed, has_witness: bool) -> "Cluster":
        nodes = [Server(str(number), next(FREE), 0) for number in (1, 2, 3)]
        cluster = cls(bed, bed.folder / f"cluster-{nodes[0].port}", has_witness, nodes)
        members = ",".join(f"127.0.0.1:{node.port}" for node in nodes)
        subprocess.check_output([bed.raft, "init", cluster.folder, "--insecure", "--members", members])
        for node in nodes:
            cluster.start(node)
        return cluster

    def start(self, node: Server) -> None:
        role = {"RAFT_WITNESS": "true", "RAFT_MEMORY": "128MiB"} if self.has_witness and node.name == "3" else {}
        command = [self.bed.raft, "serve", "--config", self.folder / f"n{node.name}.toml"]
        node.pid = self.bed.start([*command], role | node.variables)

    def leader(self) -> Server:
        """Waits until all nodes are healthy."""
        while Connection((leader := self.bed.master(self.nodes, tls=False)).port).info("raft_survives") != "1":
            time.sleep(0.05)
        return leader

    def write(self, options: str) -> float:
        """Returns the writes a second."""
        told = output("redis-benchmark", "-p", self.leader().port, "-t", "set", "--csv", *options.split())
        return float(told.splitlines()[1].split(",")[1].strip('"'))

    def failover(self) -> float:
        """Kills the leader under load. Returns the milliseconds until another node acknowledges a write."""
        leader = self.leader()
        other = Connection(next(node.port for node in self.nodes if node is not leader))
        load = ["redis-benchmark", "-p", str(leader.port), "-t", "set", "-c", "4", "-l"]
        with subprocess.Popen(load, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as clients:
            time.sleep(0.5)
            os.kill(leader.pid, signal.SIGKILL)
            killed = time.monotonic()
            other.text("SET after kill")  # it waits for the next leader
            took = time.monotonic() - killed
            clients.kill()
        self.start(leader)
        return took * 1000


def side_by_side(raft: str) -> None:
    with Bed(raft) as bed:
        clusters = [Cluster.create(bed, has_witness) for has_witness in (True, False)]
        for name, options in ("50 clients", "-n 40000"), ("50 clients with 16 in flight", "-n 300000 -P 16"):
            rates = [[cluster.write(f"-r 100000 -d 64 {options}") for cluster in clusters] for _ in range(ROUNDS)]
            with_witness, without = map(statistics.median, zip(*rates))
            print(f"| writes a second, {name} | {with_witness:,.0f} | {without:,.0f} |", flush=True)
        pauses = [[cluster.failover() for cluster in clusters] for _ in range(KILLS)]
        with_witness, without = map(statistics.median, zip(*pauses))
        print(f"| failover after a kill, median | {with_witness:.0f} ms | {without:.0f} ms |", flush=True)


def much_data(raft: str) -> None:
    with Bed(raft) as bed:
        cluster = Cluster.create(bed, has_witness=True)
        filling = threading.Thread(target=cluster.write, args=[f"-r 1000000000 -d {VALUE} -n {DATA // VALUE} -P 4"])
        filling.start()
        disk = 0
        while filling.is_alive():
            disk = max(disk, int(output("du", "-sk", cluster.folder / "n3").split()[0]))
            time.sleep(0.1)
        assert int(Connection(cluster.leader().port).info("used_memory")) >= 0.99 * DATA, "writes were refused"
        print(f"| the witness's peak memory, while 2 GB are written | {cluster.nodes[2].peak():.0f} MiB | |")
        print(f"| its peak disk space meanwhile | {disk / 1024:.0f} MiB | |")


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    raft = release_build(sys.argv[1])
    print("| | two data nodes and a witness | three data nodes |\n|---|---:|---:|")
    side_by_side(raft)
    much_data(raft)


if __name__ == "__main__":
    main()
