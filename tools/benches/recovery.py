"""Times backups, imports, catch-up and the procedures for disasters on a large dataset, and prints a table.
Needs redis-benchmark, 8 GiB of memory, and 25 GiB of disk space under /var/tmp.
"""

import argparse
import functools
import json
import os
import shutil
import statistics
import subprocess
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from launcher import Connection, Launcher, Server, output, release_build, until

# Nodes free memory and files in the background, which must not count for the next measurement.
SETTLING_SECONDS = 2


def wait_until(holds: Callable[[], bool]) -> None:
    until(holds, timeout=600, interval=0.02)


def timed(*words: object, variables: dict[str, str] | None = None) -> float:
    """Runs a command that must succeed, and returns its time in seconds."""
    os.sync()
    begun = time.monotonic()
    output(*words, variables=variables, check=True)
    return time.monotonic() - begun


def fill(port: int, keys: int, size: int) -> str:
    """Writes random keys. Returns their number, as `DBSIZE` gives it."""
    output(
        *f"redis-benchmark -p {port} -t set -r {2 * 10**9} -n {keys} -d {size} -c 8 -P 32".split()
    )
    count = Connection(port).text("DBSIZE")
    assert int(count) >= 0.99 * keys, "writes were refused"
    return count


def prepare(launcher: Launcher, names: str) -> dict[str, Server]:
    """Prepares a node for each letter, all with one list of members."""
    nodes = {name: launcher.node(Server(name, launcher.port())) for name in names}
    for name, node in nodes.items():
        node.environment = {
            "RAFT_NAME": name,
            "RAFT_DATA": str(launcher.directory / name),
            "RAFT_MEMORY": "5GiB",
            "RAFT_CLUSTER_MEMBERS": ",".join(f"{it.name}={it.address}" for it in nodes.values()),
            "RAFT_CLUSTER_SECRET": "the secret of all nodes",
        }
    return nodes


def take_over(program: str, keys: int, size: int) -> list[float]:
    """Loses the only voter. Returns the seconds until the first standby serves, and until the command is done."""
    with Launcher(program) as launcher:
        nodes = prepare(launcher, "adef")
        for name, node in nodes.items():
            node.environment["RAFT_STANDBY"] = str(name != "a").lower()
            node.start()

        def have_caught_up() -> bool:
            lags = json.loads(nodes["a"].connect().text("RAFT.STATUS")).get("standby_lag_ms", {})
            return list(lags.values()) == [0, 0, 0]

        wait_until(have_caught_up)
        count = fill(nodes["a"].port, keys, size)
        wait_until(have_caught_up)
        for name in "def":
            timed(
                program, "snapshot", "--at", nodes[name].address, variables=nodes[name].environment
            )
        nodes["a"].kill()
        command = [program, "takeover", "--force"]
        wait_until(
            lambda: (
                "nothing was changed"
                in output(*command, "--plan", variables=nodes["d"].environment)
            )
        )
        os.sync()
        begun = time.monotonic()
        with subprocess.Popen(
            [*command, "--yes"], env=os.environ | nodes["d"].environment, stdout=subprocess.DEVNULL
        ) as running:
            wait_until(lambda: nodes["d"].connect().text("DBSIZE") == count)
            serves = time.monotonic() - begun
        assert running.returncode == 0
        return [serves, time.monotonic() - begun]


def compare_takeovers(options: argparse.Namespace) -> None:
    rounds = [
        [take_over(it, options.keys, options.size) for it in (options.old, options.new)]
        for _ in range(options.rounds)
    ]
    print("| a forced takeover | old | new |\n|---|---:|---:|")
    for place, name in enumerate(["until the founder serves", "until all three vote"]):
        old, new = (
            statistics.median(times[place] for times in of_program) for of_program in zip(*rounds)
        )
        print(f"| {name} | {old:.1f} s | {new:.1f} s |")


class ThreeHosts:
    """Three filled nodes with one list of members, on which the manual's procedures run."""

    def __init__(self, launcher: Launcher, keys: int, size: int) -> None:
        self.launcher, self.nodes = launcher, prepare(launcher, "abc")
        for node in self.nodes.values():
            node.start()
        wait_until(lambda: self.serves("a", "0"))
        self.count = fill(self.nodes["a"].port, keys, size)
        self.take_snapshots()

    def take_snapshots(self) -> None:
        """Otherwise the nodes would take them during a measurement."""
        for node in self.nodes.values():
            self.run("snapshot", "--at", node.address)

    def run(self, *words: object) -> None:
        output(self.launcher.raft, *words, variables=self.nodes["a"].environment, check=True)

    def serves(self, name: str, count: str) -> bool:
        """A node that has not applied anything would forward the read to the leader."""
        connection = self.nodes[name].connect()
        return connection.info("raft_applied_index") != "0" and connection.text("DBSIZE") == count

    def status(self) -> dict[str, object]:
        return dict(json.loads(self.nodes["a"].connect().text("RAFT.STATUS")))

    def lose_disk(self, name: str) -> None:
        self.nodes[name].kill()
        shutil.rmtree(self.launcher.directory / name)

    def time(self, procedure: Callable[[], None], has_ended: Callable[[], bool] | None) -> float:
        """Returns the seconds until `has_ended` holds, or without it until the procedure returns."""
        time.sleep(SETTLING_SECONDS)
        os.sync()
        begun = time.monotonic()
        with ThreadPoolExecutor() as pool:
            running = pool.submit(procedure)
            if has_ended:
                wait_until(has_ended)
            else:
                running.result()
            seconds = time.monotonic() - begun
            running.result()
        return seconds


def time_bulk_work(program: str, keys: int, size: int) -> dict[str, float]:
    with Launcher(program) as kept:
        backup, rdb = kept.directory / "monday.raft", kept.directory / "monday.rdb"
        with Launcher(program) as launcher:
            hosts = ThreeHosts(launcher, keys, size)
            count = hosts.count

            def back_up() -> None:
                # Without a change, the node would send the snapshot that it already has.
                hosts.nodes["a"].connect().send(["SET key:changed 1", "DEL key:changed"])
                hosts.run("backup", backup)

            seconds = {"`backup`": hosts.time(back_up, None)}
            hosts.run("backup", rdb, "--format", "rdb")
        # The cluster that wrote the files would get its keys in the order of its own hash table.
        with Launcher(program) as launcher:
            return seconds | time_loading(ThreeHosts(launcher, keys, size), backup, rdb, count)


def time_loading(hosts: ThreeHosts, backup: Path, rdb: Path, count: str) -> dict[str, float]:
    seconds, first = {}, hosts.nodes["a"]

    def measure(name: str, procedure: Callable[[], None], until_served_by: str = "") -> None:
        has_ended = functools.partial(hosts.serves, until_served_by, count)
        seconds[name] = hosts.time(procedure, has_ended if until_served_by else None)
        wait_until(lambda: all(hosts.serves(each, count) for each in hosts.nodes))

    for name, file in [("a backup", backup), ("an RDB file", rdb)]:
        words = "import", file, "--replace", "--at", first.address
        measure(f"`import --replace` of {name}", functools.partial(hosts.run, *words))
        hosts.take_snapshots()
    follower = "b" if hosts.status()["leader"] != "b" else "c"
    hosts.lose_disk(follower)
    measure("catch-up of an empty node", hosts.nodes[follower].start, follower)
    first.connect().text("SET key:wrong 1")
    measure("`restore --cluster`", lambda: hosts.run("restore", backup, "--cluster", "--yes"), "a")
    for name in "bc":
        hosts.lose_disk(name)
    for name in "bc":
        hosts.nodes[name].start()
    wait_until(lambda: not hosts.status().get("leader"))
    measure("`recover` from two lost disks", lambda: hosts.run("recover", "--yes"), "a")
    return seconds


def compare_bulk_work(options: argparse.Namespace) -> None:
    rounds = [
        [time_bulk_work(it, options.keys, options.size) for it in (options.old, options.new)]
        for _ in range(options.rounds)
    ]
    print("| work | old | new | ratio |\n| -- | -: | -: | -- |")
    for name in rounds[0][0]:
        old, new = (statistics.median(each[name] for each in it) for it in zip(*rounds))
        ratios = sorted(new[name] / old[name] for old, new in rounds)
        spread = f"{statistics.median(ratios):.2f} ({ratios[0]:.2f}–{ratios[-1]:.2f})"
        print(f"| {name} | {old:.1f} s | {new:.1f} s | {spread} |")


def main() -> None:
    figures = {"bulk": compare_bulk_work, "takeover": compare_takeovers}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("old", type=release_build)
    parser.add_argument("new", type=release_build)
    parser.add_argument("figure", choices=list(figures))
    parser.add_argument("--keys", type=int, default=1_000_000, help="number of keys")
    parser.add_argument("--size", type=int, default=250, help="bytes of a value")
    parser.add_argument("--rounds", type=int, default=3, help="number of measurements")
    options = parser.parse_args()
    figures[options.figure](options)
