"""Counts the user-space instructions that three nodes execute for small requests, and compares them with the recorded ones.

The nodes run under callgrind, one at a time and with stopped clocks, so the counts do not depend on the machine's load.
"""

import argparse
import itertools
import json
import os
import platform
import select
import shutil
import signal
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from launcher import Connection, Launcher, Server, output, until

HERE = Path(__file__).resolve().parent
RECORDED = HERE / "counts/recorded.json"
TOLERANCE = 0.03
CLIENTS = 32
VALUE = "v" * 64
# A count is the median of so many samples, each the mean of so many rounds.
SAMPLES, ROUNDS = 3, 4
# Maximum number of times that each node runs in a round.
MAX_CYCLES = 20
# Callgrind would count each byte of `rep stosb` and `rep movsb` as an instruction.
TUNABLES = ":".join(f"glibc.cpu.x86_rep_{name}_threshold={1 << 30}" for name in ("stosb", "movsb"))


def build() -> str:
    """With `use-libc`, the nodes read their clocks through the C library, where lockstep.c replaces them."""
    words = "cargo build --locked --profile optimized -p raft -p raft-servers --features rustix/use-libc --bin raft"
    subprocess.run(words.split(), cwd=HERE, check=True)
    return str(HERE.parents[1] / "target/optimized/raft")


def is_idle(pid: int) -> bool:
    """Whether all threads sleep. Looks twice, since one may wake another between two reads."""

    def threads() -> list[tuple[bool, str]]:
        texts = (file.read_text() for file in Path(f"/proc/{pid}/task").glob("*/status"))
        return [
            ("State:\tS" in text, text[text.index("voluntary_ctxt_switches") :]) for text in texts
        ]

    if os.waitid(os.P_PID, pid, os.WEXITED | os.WNOHANG | os.WNOWAIT):
        sys.exit("a node has exited")
    try:
        seen = threads()
        return all(sleeps for sleeps, _ in seen) and seen == threads()
    except (FileNotFoundError, ProcessLookupError):  # a thread has ended
        return False


def stop_when_idle(node: Server) -> None:
    until(lambda: is_idle(node.pid), timeout=60, interval=0.001)
    os.kill(node.pid, signal.SIGSTOP)
    os.waitpid(node.pid, os.WUNTRACED)


def step(node: Server) -> None:
    """Lets a node handle all that has arrived."""
    os.kill(node.pid, signal.SIGCONT)
    stop_when_idle(node)


class Cluster:
    def __init__(self, launcher: Launcher) -> None:
        self.folder, self.dumps = launcher.directory, 0
        library = self.folder / "lockstep.so"
        subprocess.run(
            ["cc", "-O2", "-shared", "-fPIC", "-o", library, HERE / "counts/lockstep.c"], check=True
        )
        variables = {
            "LD_PRELOAD": str(library),
            "GLIBC_TUNABLES": TUNABLES,
            "RAFT_ELECTION": "3s",
            "RAFT_HEARTBEAT": "200ms",
        }
        nodes = launcher.cluster(variables=variables).nodes
        for number, node in enumerate(nodes, 1):
            node.name = f"n{number}"
            node.commands[0][:0] = [
                "valgrind",
                "--tool=callgrind",
                "--instr-atstart=no",
                f"--callgrind-out-file={self.folder}/{node.name}",
            ]
            node.start()

        def says(reply: str, command: str, node: Server) -> bool:
            return reply in node.cli(launcher.raft, *command.split())

        for node in nodes:
            until(partial(says, "OK", "set a b", node))
        self.leader = until(lambda: next(filter(partial(says, "master", "role"), nodes), None))
        self.followers = [node for node in nodes if node is not self.leader]
        self.clients = {
            node.name: [Connection(node.port) for _ in range(CLIENTS)]
            for node in (self.leader, self.followers[0])
        }
        for client in itertools.chain(*self.clients.values()):
            client.send(["PING"])
        # For a while after a follower's read, such as that of its start, the leader tells it of
        # each commit.
        time.sleep(2)
        for node in nodes:
            os.kill(node.pid, signal.SIGURG)
        for node in nodes:
            stop_when_idle(node)

    def round(self, node: Server, command: str, count: int) -> None:
        """Sends one request on each of so many connections, which the node finds all at once."""
        clients = self.clients[node.name][:count]
        for number, client in enumerate(clients):
            words = [command, f"key:{number:012}", *([VALUE] if command == "SET" else [])]
            client.write([f"*{len(words)}", *(f"${len(word)}\r\n{word}" for word in words)])
        # Three cycles suffice once the leader's window of requests has opened.
        streams = [client.stream for client in clients]
        for cycle in range(1, MAX_CYCLES + 1):
            for each in [*self.followers, self.leader]:
                step(each)
            if cycle >= 3 and len(select.select(streams, [], [], 0)[0]) == count:
                break
        for client in clients:
            client.stream.settimeout(10)
            assert client.reply() == (b"OK" if command == "SET" else VALUE.encode())

    def dump(self, node: Server) -> int:
        os.kill(node.pid, signal.SIGURG)
        step(node)
        return int((self.folder / f"{node.name}.{self.dumps}").read_text().split("\ntotals:")[1])

    def pass_time(self) -> None:
        for node in [*self.followers, self.leader]:
            os.kill(node.pid, signal.SIGWINCH)
            step(node)

    def sample(self, node: Server, command: str, count: int, is_sparse: bool) -> tuple[int, int]:
        """Returns the instructions of a round at the leader, and at both followers together."""
        for _ in range(ROUNDS):
            if is_sparse:
                self.pass_time()
            self.round(node, command, count)
        self.dumps += 1
        return self.dump(self.leader) // ROUNDS, sum(map(self.dump, self.followers)) // ROUNDS


def measure(cluster: Cluster, profiles: Path | None) -> Iterator[tuple[str, int]]:
    # Writes come first: they create the keys, and a leader that has just written does not poll.
    places = {"leader": cluster.leader, "follower": cluster.followers[0]}
    # While its window of requests opens, the leader announces commits until the clock moves on.
    for _ in range(ROUNDS):
        cluster.round(cluster.leader, "SET", CLIENTS)
    cluster.pass_time()
    dense = itertools.product(("SET", "GET"), places, (CLIENTS, 1), [False])
    for command, place, count, is_sparse in [*dense, ("SET", "leader", 1, True)]:
        _warm_up, *samples = (
            cluster.sample(places[place], command, count, is_sparse) for _ in range(1 + SAMPLES)
        )
        load = f"{'sparse' if is_sparse else count} {command} at the {place}"
        for whose, counts in zip(("leader", "followers"), zip(*samples)):
            yield f"{load}: {whose}", statistics.median_low(counts)
        for role, node in places.items() if profiles else ():
            shutil.copy(
                cluster.folder / f"{node.name}.{cluster.dumps}",
                f"{profiles}/{load.replace(' ', '-')}.{role}",
            )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--record", action="store_true", help="replaces the recorded counts")
    parser.add_argument(
        "--profiles",
        type=Path,
        metavar="DIRECTORY",
        help=f"keeps callgrind's files, each of {ROUNDS} rounds",
    )
    options = parser.parse_args()
    if options.profiles:
        options.profiles.mkdir(parents=True, exist_ok=True)
    with Launcher(build()) as launcher:
        counts = dict(measure(Cluster(launcher), options.profiles))
    toolchain = f"{output('rustc', '--version').split()[1]} on {platform.machine()}"
    if options.record:
        RECORDED.write_text(json.dumps({"rust": toolchain, "counts": counts}, indent=2) + "\n")
    recorded = json.loads(RECORDED.read_text())
    changes = {name: count / recorded["counts"].get(name, 1) - 1 for name, count in counts.items()}
    for name, change in changes.items():
        print(f"{name:36}{counts[name]:9,}{change:+8.1%}")
    if toolchain != recorded["rust"]:
        print(f"The counts were recorded with Rust {recorded['rust']}, but this is {toolchain}.")
    if max(changes.values()) > TOLERANCE:
        sys.exit(
            f"A count has risen by over {TOLERANCE:.0%}. Find the cause with --profiles, or accept it with --record."
        )
