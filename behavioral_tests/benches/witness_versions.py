#!/usr/bin/env python3
"""Compares two versions of the program, each with two data nodes and a witness. Prints a table.
Needs redis-benchmark, 4 GiB of memory, and 5 GiB of disk space under /var/tmp.
"""

import argparse
import contextlib
import os
import signal
import socket
import statistics
import threading
import time

from connection import Connection
from page.servers import FREE, Bed
from release_build import release_build
from witness import Cluster

# The distance between a node's port for clients and its port for peers.
PEER_OFFSET = 10_000


def speed(programs: list[str], rounds: int) -> None:
    with Bed(programs[0]) as old, Bed(programs[1]) as new:
        clusters = [Cluster.create(bed, has_witness=True) for bed in (old, new)]
        for name, options in ("50 clients", "-n 40000"), ("50 clients with 16 in flight", "-n 300000 -P 16"):
            rates = [[cluster.write(f"-r 100000 -d 64 {options}") for cluster in clusters] for _ in range(rounds)]
            before, after = map(statistics.median, zip(*rates))
            print(f"| writes a second, {name} | {before:,.0f} | {after:,.0f} |", flush=True)
        pauses = [[cluster.failover() for cluster in clusters] for _ in range(2 * rounds + 1)]
        before, after = map(statistics.median, zip(*pauses))
        print(f"| failover after a kill, median | {before:.0f} ms | {after:.0f} ms |")


class SlowLink:
    """Forwards the connections that arrive at one port to another, at a limited rate."""

    def __init__(self, port: int, target: int, bytes_per_second: float) -> None:
        self.target, self.rate, self.carried = target, bytes_per_second, 0
        self.listener = socket.create_server(("127.0.0.1", port))
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self) -> None:
        while True:
            near = self.listener.accept()[0]
            with contextlib.suppress(OSError):
                far = socket.create_connection(("127.0.0.1", self.target))
                for ends in (near, far), (far, near):
                    threading.Thread(target=self.forward, args=ends, daemon=True).start()

    def forward(self, source: socket.socket, target: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 18):
                self.carried += len(data)
                time.sleep(len(data) / self.rate)
                target.sendall(data)
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)


def fill_budget(connection: Connection, size: int) -> int:
    """Writes values of this size until the budget is used up. Returns how many bytes were written."""
    request = b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$%d\r\n%b\r\n" % (size, os.urandom(size))
    written = 0
    while True:
        connection.stream.sendall(request)
        if (reply := connection.replies.readline()) == b"+OK\r\n":
            written += size
        elif b"witness" in reply:
            return written


def lend(program: str, options: argparse.Namespace) -> list[str]:
    """Fails over to a data node that lacks the witness's whole budget. Returns a column of the table."""
    os.environ["RAFT_WITNESS_LOG"] = f"{options.budget}MiB"
    with Bed(program) as bed:
        cluster = Cluster.create(bed, has_witness=True)
        leader, witness = cluster.leader(), cluster.nodes[2]
        borrower = next(node for node in cluster.nodes if node is not leader)
        os.kill(borrower.pid, signal.SIGKILL)
        written = fill_budget(Connection(leader.port), options.value)
        os.kill(leader.pid, signal.SIGKILL)
        hidden = next(FREE)
        link = SlowLink(borrower.port + PEER_OFFSET, hidden, options.rate * 10**6 / 8)
        borrower.variables = {"RAFT_PEER_LISTEN": f"127.0.0.1:{hidden}"}
        cluster.start(borrower)
        begun, took = time.monotonic(), "too long"
        while time.monotonic() < begun + 10 + 2 * written / link.rate:
            time.sleep(0.5)
            with contextlib.suppress(OSError):
                if Connection(borrower.port).text("STRLEN k") == str(options.value):
                    took = f"{time.monotonic() - begun:.0f} s"
                    break
        return [f"{witness.peak():.0f} MiB", f"{link.carried / written:.2f}", took]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("old", type=release_build)
    parser.add_argument("new", type=release_build)
    parser.add_argument("figure", choices=["speed", "lending"])
    parser.add_argument("--rounds", type=int, default=5, help="number of measurements of the speed")
    parser.add_argument("--budget", type=int, default=1024, help="the witness's budget, in MiB")
    parser.add_argument("--value", type=int, default=100_000, help="size of the lent values, in bytes")
    parser.add_argument("--rate", type=float, default=400, help="rate of the slow link, in Mbit/s")
    options = parser.parse_args()
    print("| | old | new |\n|---|---:|---:|")
    if options.figure == "speed":
        speed([options.old, options.new], options.rounds)
        return
    names = ["the witness's peak memory", "bytes sent for each byte lent", "time until the data node serves"]
    for row in zip(names, lend(options.old, options), lend(options.new, options)):
        print(f"| {' | '.join(row)} |")


main()
