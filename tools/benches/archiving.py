"""What `raft archive` costs three nodes under pipelined SET, how far it is behind, and how fast it is replayed."""

import argparse
import json
import os
import statistics
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from launcher import Launcher, Server, release_build
from page.requests import of_redis_protocol


def rate(raft: str, leader: Server, seconds: int) -> float:
    os.sync()
    return of_redis_protocol(raft, leader, ("set", 50, 16), seconds)[0]


def reach(place: Path) -> float:
    return max(
        (json.loads(head.read_text())["reach"] / 1e6 for head in place.glob("*/head.json")),
        default=0,
    )


def catch_up(place: Path) -> None:
    now = time.time()
    while reach(place) < now:
        assert time.time() < now + 60, "the archive does not catch up"
        time.sleep(0.05)


def archived(raft: str, leader: Server, seconds: int) -> tuple[float, float, float]:
    """The rate of writes while the leader is archived, the longest lag, and the seconds for a restore."""
    with Launcher(raft) as launcher, ThreadPoolExecutor() as pool:
        place, address, lag = launcher.directory / "archive", leader.address, 0.0
        launcher.add(Server("raft archive", 0), [raft, "archive", place, "--at", address]).start()
        catch_up(place)
        load = pool.submit(rate, raft, leader, seconds)
        while not load.done():
            lag = max(lag, time.time() - reach(place))
            time.sleep(0.05)
        catch_up(place)
        assert len(list(place.glob("*/*.raft"))) == 1, "there was a gap"
        begun = time.monotonic()
        subprocess.check_output(
            [raft, "restore", place, launcher.directory / "restored", "--members", address]
        )
        return load.result(), lag, time.monotonic() - begun


def measure(raft: str, rounds: int, seconds: int) -> None:
    rows = []
    with Launcher(raft) as launcher:
        leader = launcher.cluster().start()
        rate(raft, leader, seconds)  # a young log is still filling its files
        after = rate(raft, leader, seconds)
        for _ in range(rounds):
            before, (own, lag, restore), after = (
                after,
                archived(raft, leader, seconds),
                rate(raft, leader, seconds),
            )
            alone = (before + after) / 2
            rows.append((alone, own, own / alone, lag, own * seconds / restore))
    names = {"SET/s without an archiver": ",.0f", "SET/s with one": ",.0f", "ratio": ".2f"}
    names |= {"longest lag in seconds": ".1f", "SET/s replayed by `raft restore`": ",.0f"}
    print("| | median | lowest | highest |\n|---|---:|---:|---:|")
    for (name, form), values in zip(names.items(), zip(*rows)):
        print(
            f"| {name} | {statistics.median(values):{form}} | {min(values):{form}} | {max(values):{form}} |"
        )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("raft", type=release_build)
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--seconds", type=int, default=6, help="of each load")
    measure(**vars(parser.parse_args()))
