#!/usr/bin/env python3
"""Times the procedures for disasters on a large dataset, and prints a table.
Needs redis-benchmark, 8 GiB of memory, and 25 GiB of disk space under /var/tmp.
"""

import argparse
import json
import os
import shutil
import signal
import statistics
import subprocess
import time
from collections.abc import Callable

from connection import Connection
from page.servers import FREE, Bed, output
from release_build import release_build

TIMEOUT_SECONDS = 600


def wait_until(holds: Callable[[], bool]) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while time.monotonic() < deadline:
        try:
            if holds():
                return
        except OSError:
            pass  # The node is starting, or has no leader.
        time.sleep(0.05)
    raise TimeoutError(f"not reached within {TIMEOUT_SECONDS} s")


def timed(*words: object, variables: dict[str, str] | None = None) -> float:
    """Runs a command that must succeed, and returns its time in seconds."""
    os.sync()
    begun = time.monotonic()
    subprocess.run(list(map(str, words)), env=os.environ | (variables or {}), check=True, stdout=subprocess.DEVNULL)
    return time.monotonic() - begun


def fill(port: int, keys: int, size: int) -> str:
    """Writes random keys. Returns their number, as `DBSIZE` gives it."""
    output("redis-benchmark", "-p", port, "-t", "set", "-r", 2 * 10**9, "-n", keys, "-d", size, "-c", 8, "-P", 32)
    count = Connection(port).text("DBSIZE")
    assert int(count) >= 0.99 * keys, "writes were refused"
    return count


def take_over(program: str, keys: int) -> list[float]:
    """Loses the only voter. Returns the seconds until the first standby serves, and until the command is done."""
    ports = {name: next(FREE) for name in "adef"}
    with Bed(program) as bed:
        shared = {
            "RAFT_CLUSTER_MEMBERS": ",".join(f"{name}=127.0.0.1:{port}" for name, port in ports.items()),
            "RAFT_CLUSTER_SECRET": "the secret of both sites",
            "RAFT_MEMORY": "5GiB",
        }
        variables = {
            name: shared | {"RAFT_NAME": name, "RAFT_DATA": str(bed.folder / name), "RAFT_STANDBY": str(name != "a").lower()}
            for name in ports
        }
        voter, *_ = [bed.start([program, "serve"], own) for own in variables.values()]

        def have_caught_up() -> bool:
            lags = json.loads(Connection(ports["a"]).text("RAFT.STATUS")).get("standby_lag_ms", {})
            return list(lags.values()) == [0, 0, 0]

        wait_until(have_caught_up)
        count = fill(ports["a"], keys, 1024)
        wait_until(have_caught_up)
        for name in "def":
            timed(program, "snapshot", "--at", f"127.0.0.1:{ports[name]}", variables=variables[name])
        os.kill(voter, signal.SIGKILL)
        command = [program, "takeover", "--force"]
        wait_until(lambda: "nothing was changed" in output(*command, "--plan", variables=variables["d"]))
        os.sync()
        begun = time.monotonic()
        with subprocess.Popen([*command, "--yes"], env=os.environ | variables["d"], stdout=subprocess.DEVNULL) as running:
            wait_until(lambda: Connection(ports["d"]).text("DBSIZE") == count)
            serves = time.monotonic() - begun
        assert running.returncode == 0
        return [serves, time.monotonic() - begun]


def compare_takeovers(options: argparse.Namespace) -> None:
    programs, keys = (options.old, options.new), options.keys or 1_000_000
    rounds = [[take_over(program, keys) for program in programs] for _ in range(options.rounds)]
    print("| a forced takeover | old | new |\n|---|---:|---:|")
    for place, name in enumerate(["until the founder serves", "until all three vote"]):
        old, new = (statistics.median(times[place] for times in of_program) for of_program in zip(*rounds))
        print(f"| {name} | {old:.1f} s | {new:.1f} s |")


def time_backups(program: str, keys: int, rounds: int) -> dict[str, float]:
    """Returns the median seconds of each command on an idle cluster of three nodes."""
    times: dict[str, list[float]] = {}
    has_drills = "--drill" in output(program, "restore", "--help")
    with Bed(program) as bed:
        leader, place, data = bed.ours("raft"), bed.folder / "backups", bed.folder / "restored"
        count, at = fill(leader.port, keys, 250), ("--at", f"127.0.0.1:{leader.port}")
        place.mkdir()

        def measure(name: str, *words: object) -> None:
            Connection(leader.port).text("SET key:changed 1")  # An unchanged state needs no new snapshot or digest.
            times.setdefault(name, []).append(timed(program, *words))

        for _ in range(rounds):
            measure("`raft verify`", "verify", *at)
            measure("`raft backup`", "backup", "--to", place, "--keep", 1, *at)
            if has_drills:
                measure("`raft restore --drill`", "restore", place, "--drill", *at)
            measure("`raft restore`, and a start", "restore", next(place.glob("*.raft")), "--data", data)
            port, begun = next(FREE), time.monotonic()
            node = bed.start([program, "serve", "--standalone", "--data", data], {"RAFT_CLIENT_LISTEN": f"127.0.0.1:{port}"})
            wait_until(lambda port=port: int(Connection(port).text("DBSIZE")) >= int(count))
            times["`raft restore`, and a start"][-1] += time.monotonic() - begun
            os.kill(node, signal.SIGKILL)
            shutil.rmtree(data)
    return {name: statistics.median(each) for name, each in times.items()}


def compare_backups(options: argparse.Namespace) -> None:
    old, new = (time_backups(it, options.keys or 2_000_000, options.rounds) for it in (options.old, options.new))
    print("| | old | new |\n|---|---:|---:|")
    for name, seconds in new.items():
        print(f"| {name} | {f'{old[name]:.1f} s' if name in old else ''} | {seconds:.1f} s |")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("old", type=release_build)
    parser.add_argument("new", type=release_build)
    parser.add_argument("figure", choices=["takeover", "backups"])
    parser.add_argument("--keys", type=int, help="by default, a million of 1 KiB for a takeover, and two million of 250 bytes for backups")
    parser.add_argument("--rounds", type=int, default=3, help="number of measurements")
    options = parser.parse_args()
    (compare_takeovers if options.figure == "takeover" else compare_backups)(options)


if __name__ == "__main__":
    main()
