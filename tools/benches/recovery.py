"""Times the procedures for disasters on a large dataset, and prints a table.
Needs redis-benchmark, 8 GiB of memory, and 25 GiB of disk space under /var/tmp.
"""

import argparse
import functools
import json
import os
import shutil
import signal
import statistics
import subprocess
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from launcher import Connection, Launcher, Server, output, release_build, until


def wait_until(holds: Callable[[], bool]) -> None:
    until(holds, timeout=600, interval=0.05)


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


def take_over(program: str, keys: int) -> list[float]:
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
        count = fill(nodes["a"].port, keys, 1024)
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
    programs, keys = (options.old, options.new), options.keys or 1_000_000
    rounds = [[take_over(program, keys) for program in programs] for _ in range(options.rounds)]
    print("| a forced takeover | old | new |\n|---|---:|---:|")
    for place, name in enumerate(["until the founder serves", "until all three vote"]):
        old, new = (
            statistics.median(times[place] for times in of_program) for of_program in zip(*rounds)
        )
        print(f"| {name} | {old:.1f} s | {new:.1f} s |")


def has_keys(node: Server, count: int) -> bool:
    return int(node.connect().text("DBSIZE")) >= count


def time_backups(program: str, keys: int, rounds: int) -> dict[str, float]:
    """Returns the median seconds of each command on an idle cluster of three nodes."""
    times: dict[str, list[float]] = {}
    has_drills = "--drill" in output(program, "restore", "--help")
    with Launcher(program) as launcher:
        leader, place, data = (
            launcher.cluster().start(),
            launcher.directory / "backups",
            launcher.directory / "restored",
        )
        count, at = fill(leader.port, keys, 250), ("--at", f"127.0.0.1:{leader.port}")
        place.mkdir()

        def measure(name: str, *words: object) -> None:
            # An unchanged state needs no new snapshot or digest.
            Connection(leader.port).text("SET key:changed 1")
            times.setdefault(name, []).append(timed(program, *words))

        for _ in range(rounds):
            measure("`raft verify`", "verify", *at)
            measure("`raft backup`", "backup", "--to", place, "--keep", 1, *at)
            if has_drills:
                measure("`raft restore --drill`", "restore", place, "--drill", *at)
            measure(
                "`raft restore`, and a start", "restore", next(place.glob("*.raft")), "--data", data
            )
            port = launcher.port()
            listen = {"RAFT_CLIENT_LISTEN": f"127.0.0.1:{port}"}
            node = launcher.node(
                Server("restored", port, environment=listen), "--standalone", "--data", data
            )
            begun = time.monotonic()
            node.start()
            wait_until(functools.partial(has_keys, node, int(count)))
            times["`raft restore`, and a start"][-1] += time.monotonic() - begun
            node.kill()
            shutil.rmtree(data)
    return {name: statistics.median(each) for name, each in times.items()}


def compare_backups(options: argparse.Namespace) -> None:
    old, new = (
        time_backups(it, options.keys or 2_000_000, options.rounds)
        for it in (options.old, options.new)
    )
    print("| | old | new |\n|---|---:|---:|")
    for name, seconds in new.items():
        print(f"| {name} | {f'{old[name]:.1f} s' if name in old else ''} | {seconds:.1f} s |")


class ThreeHosts:
    """Three nodes with one list of members, on which the manual's procedures run."""

    def __init__(self, launcher: Launcher) -> None:
        self.launcher, self.commands = launcher, 0
        self.nodes = prepare(launcher, "abc")

    def run(self, name: str, *words: object) -> None:
        self.commands += 1
        output(self.launcher.raft, *words, variables=self.nodes[name].environment, check=True)

    def restore_host_by_host(self, file: Path) -> None:
        """Works on all hosts at the same time, which is the fastest way to follow that procedure."""

        def restore(name: str) -> None:
            if self.nodes[name].processes:
                self.nodes[name].kill(signal.SIGTERM)
                self.commands += 1
            self.run(name, "restore", file)
            self.nodes[name].start()
            self.commands += 1

        with ThreadPoolExecutor() as pool:
            list(pool.map(restore, self.nodes))

    def time_until_served(self, count: str, procedure: Callable[[], None]) -> tuple[int, float]:
        """Returns the number of commands, and the seconds from the first until a node has this many keys."""
        os.sync()
        self.commands, begun = 0, time.monotonic()
        with ThreadPoolExecutor() as pool:
            running = pool.submit(procedure)
            wait_until(lambda: self.nodes["a"].connect().text("DBSIZE") == count)
            seconds = time.monotonic() - begun
            running.result()
        wait_until(lambda: all(it.connect().text("DBSIZE") == count for it in self.nodes.values()))
        return self.commands, seconds


def time_disasters(program: str, keys: int) -> list[tuple[int, float]]:
    """Restores a backup, and then recovers from two lost disks, in the way that this version's manual gives."""
    has_one_command = "--cluster" in output(program, "restore", "--help")
    with Launcher(program) as launcher:
        hosts, backup, recovered = (
            ThreeHosts(launcher),
            launcher.directory / "monday.raft",
            launcher.directory / "recovered.raft",
        )
        for name in "abc":
            hosts.nodes[name].start()
        wait_until(lambda: hosts.nodes["a"].connect().text("DBSIZE") == "0")
        count = fill(hosts.nodes["a"].port, keys, 250)
        hosts.run("a", "backup", backup)
        hosts.nodes["a"].connect().text("SET key:wrong 1")

        def restore() -> None:
            if has_one_command:
                hosts.run("a", "restore", backup, "--cluster", "--yes")
            else:
                hosts.restore_host_by_host(backup)

        def recover() -> None:
            if has_one_command:
                hosts.run("a", "recover", "--yes")
            else:
                hosts.nodes["a"].kill(signal.SIGTERM)
                hosts.commands += 1
                hosts.run("a", "recover", "--from", launcher.directory / "a", "--save", recovered)
                hosts.restore_host_by_host(recovered)

        restored = hosts.time_until_served(count, restore)
        for name in "bc":
            hosts.nodes[name].kill()
            shutil.rmtree(launcher.directory / name)
            if has_one_command:
                hosts.nodes[name].start()
        wait_until(
            lambda: not json.loads(hosts.nodes["a"].connect().text("RAFT.STATUS")).get("leader")
        )
        return [restored, hosts.time_until_served(count, recover)]


def compare_disasters(options: argparse.Namespace) -> None:
    programs, keys = (options.old, options.new), options.keys or 1_000_000
    rounds = [
        [time_disasters(program, keys) for program in programs] for _ in range(options.rounds)
    ]
    print("| until clients are served | old | new |\n|---|---:|---:|")
    for place, name in enumerate(["a restore", "a lost quorum"]):
        results = ([each[place] for each in of_program] for of_program in zip(*rounds))
        old, new = (
            f"{statistics.median(time for _, time in it):.1f} s, {it[0][0]} commands"
            for it in results
        )
        print(f"| {name} | {old} | {new} |")


def main() -> None:
    figures = {
        "takeover": compare_takeovers,
        "backups": compare_backups,
        "disasters": compare_disasters,
    }
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("old", type=release_build)
    parser.add_argument("new", type=release_build)
    parser.add_argument("figure", choices=list(figures))
    parser.add_argument("--keys", type=int, help="by default, a million, or two for backups")
    parser.add_argument("--rounds", type=int, default=3, help="number of measurements")
    options = parser.parse_args()
    figures[options.figure](options)
