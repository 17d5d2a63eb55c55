"""Kills each node in turn while Redis clients work, and measures their longest gaps.

Writes the table of docs/internals/benchmarks.md. With words, such as `ioredis GLIDE Cluster`, it only prints the rows of these clients and ways.
Needs what gaps/install needs, and the right to make user namespaces: all runs in a network of its own.

The programs in gaps/ print their client's version. Then they repeat SET, GET and a pause of 20 ms, and print a line each time: `ok`,
`wrong` if they read another value, or the error.
"""

import argparse
import itertools
import os
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

from launcher import PORT, SENTINEL_PORT, Cluster, Launcher, Server, holds_within, release_build
from launcher.network import Network, install_and_isolate
from page import sections

GAPS = Path(__file__).resolve().parent / "gaps"
ROUNDS = 2
AWAY = 2  # seconds for which a node stays dead at least,
PATIENCE = 10  # and at most, while a client does not go on

USUAL = ["address", "Sentinel", "Cluster"]
CLIENTS = {  # the program, and the ways of finding the cluster
    "redis-py": ("py", USUAL),
    "ioredis": ("cjs", USUAL),
    "node-redis": (
        "cjs",
        ["address", "Sentinel", "Sentinel, reading at followers", "Cluster", "Cluster, tuned"],
    ),
    "go-redis": ("go", USUAL),
    "redis-rb": ("rb", USUAL),
    "phpredis": ("php", USUAL),
    "Predis": ("php", ["address", "Sentinel", "Sentinel, tuned", "Cluster"]),
    "GLIDE": ("py", ["address", "Cluster"]),
    "Jedis": ("java", USUAL),
}
MODES = {"address": "master", "Sentinel": "plain", "Cluster": "cluster"}


class Client:
    def __init__(self, name: str, way: str, addresses: list[str]) -> None:
        installed, ending = os.environ["GAPS_INSTALLED"], CLIENTS[name][0]
        runners = {
            "py": [f"{installed}/venv/bin/python"],
            "cjs": ["node"],
            "rb": ["ruby"],
            "php": ["php"],
        }
        runners["java"] = ["java", "-cp", f"{installed}/jars/*"]
        program = (
            [f"{installed}/client-go"]
            if ending == "go"
            else [*runners[ending], f"{GAPS}/client.{ending}"]
        )
        self.name, self.way, self.version = name, way, "?"
        self.successes: list[float] = []
        self.errors: list[str] = []
        self.has_stayed = False
        self.output = tempfile.TemporaryFile()  # noqa: SIM115, since it lasts as long as the process
        words = [*program, name, way, *addresses]
        self.process = subprocess.Popen(
            words, stdout=subprocess.PIPE, stderr=self.output, text=True
        )
        threading.Thread(target=self.read, daemon=True).start()

    def read(self) -> None:
        assert self.process.stdout
        self.version = self.process.stdout.readline().strip()
        for line in self.process.stdout:
            if line == "ok\n":
                self.successes.append(time.monotonic())
            else:
                self.errors.append(line.strip())

    def works(self, since: float) -> bool:
        """The first success may be of commands that were answered before."""
        return len(self.successes) > 1 and self.successes[-2] > since

    def stop(self, begun: float) -> str:
        """Returns the client's row."""
        times = [begun, *(moment for moment in self.successes if moment > begun), time.monotonic()]
        gap = f"{max(later - earlier for earlier, later in itertools.pairwise(times)):.2f} s"
        if self.process.poll() is not None:
            self.output.seek(0)
            print(
                self.name,
                self.way,
                "has ended:",
                self.output.read().decode()[-1000:],
                file=sys.stderr,
            )
            gap = "fails"
        elif not self.successes or "wrong" in self.errors:
            gap = "fails"
        elif self.has_stayed:
            gap = f"over {PATIENCE} s"
        self.process.kill()
        self.process.wait()
        for error in list(dict.fromkeys(self.errors))[:5]:
            print(f"{self.name}, {self.way}: {error[:200]}", file=sys.stderr)
        return f"| {self.name} | {self.version} | {self.way} | {gap} | {len(self.errors)} |"


def kill_leader(servers: Cluster, victim: Server, clients: list[Client]) -> None:
    victim.kill()
    killed = time.monotonic()
    time.sleep(AWAY)
    holds_within(lambda: all(client.works(killed) for client in clients), PATIENCE - AWAY)
    for client in clients:
        client.has_stayed |= not client.works(killed)
    victim.start()
    servers.leader()
    time.sleep(1)


def play(raft: str, kind: str, rows: list[tuple[str, str]]) -> dict[tuple[str, str], str]:
    """Runs the clients of one kind at the same time. Those with one address have the last node, which lives on."""
    with Launcher(raft, Network()) as launcher:
        servers = launcher.cluster(variables={"RAFT_CLIENT_MODE": MODES[kind]})
        nodes = servers.nodes
        known, victims = (nodes[-1:], nodes[:-1]) if kind == "address" else (nodes, nodes)
        addresses = [
            f"{node.host}:{SENTINEL_PORT if kind == 'Sentinel' else PORT}" for node in known
        ]
        servers.start()
        servers.transfer(nodes[0])
        clients = [Client(name, way, addresses) for name, way in rows]
        holds_within(lambda: all(client.works(0) for client in clients), 60)
        begun = time.monotonic()
        for _ in range(ROUNDS):
            left = list(victims)
            while left:
                # Clients that are at the leader are hit hardest, and stay at their node when another takes over.
                victim = (
                    leader if (leader := servers.leader()) in left else servers.transfer(left[0])
                )
                left.remove(victim)
                time.sleep(0.5)
                kill_leader(servers, victim, clients)
        return {(client.name, client.way): client.stop(begun) for client in clients}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("raft", type=release_build)
    parser.add_argument("words", nargs="*", help=f"among {', '.join([*CLIENTS, *MODES])}")
    options = parser.parse_args()
    raft, words = options.raft, set(options.words)
    if unknown := words - {*CLIENTS, *MODES}:
        parser.error(f"unknown words: {', '.join(unknown)}")
    install_and_isolate(GAPS / "install", "GAPS_INSTALLED")
    rows = [
        (name, way)
        for name, (_, ways) in CLIENTS.items()
        for way in ways
        if name in (words & {*CLIENTS} or CLIENTS)
    ]
    played: dict[tuple[str, str], str] = {}
    for kind in words & {*MODES} or MODES:
        if of_kind := [(name, way) for name, way in rows if way.startswith(kind)]:
            played |= play(raft, kind, of_kind)
    head = [
        "| client | version | finds the cluster by | longest gap | failed commands |",
        "|---|---|---|---:|---:|",
    ]
    table = "".join(
        line + "\n" for line in [*head, *(played[row] for row in rows if row in played)]
    )
    print(table, end="")
    if not words:
        sections.write("internals/benchmarks.md", "gaps", table, {"Raft": raft})
