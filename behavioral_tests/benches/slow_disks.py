#!/usr/bin/env python3
"""Counts the elections of each given program `raft` under load, while all three disks are equally slow. Needs root."""

import argparse
import concurrent.futures
import contextlib
import os
import sys
import tempfile
import time
from pathlib import Path

from connection import Connection
from distant.disks import slow_disk
from jobs.servers import HOSTS, PORT, Raft, enter_namespaces
from release_build import release_build

CLIENTS = 12


def write_until(host: str, end: float) -> int:
    """Returns the number of writes that succeeded."""
    connection, written = Connection(PORT, host), 0
    while time.monotonic() < end:
        try:
            connection.text(f"SET key{written % 100} {'x' * 1000}")
            written += 1
        except ConnectionError:
            time.sleep(0.05)
            connection = Connection(PORT, host)
    return written


def term() -> int:
    return max(int(Connection(PORT, host).info("raft_term")) for host in HOSTS)


def measure(program: str, seconds: float, sync: float) -> str:
    with tempfile.TemporaryDirectory(dir="/var/tmp") as folder, contextlib.ExitStack() as stack:
        servers = Raft(Path(folder), program)
        # The disks become slow only after the first election, which 0.4.0 could not finish otherwise.
        slow = Path(folder) / "slow"
        for host in HOSTS:
            stack.enter_context(slow_disk(servers.data(host), lambda: sync if slow.exists() else 0))
            servers.start(host)
            stack.callback(servers.kill, host)
        servers.leader()
        slow.touch()
        stack.callback(slow.unlink)
        first, end = term(), time.monotonic() + seconds
        with concurrent.futures.ThreadPoolExecutor(CLIENTS) as pool:
            written = sum(pool.map(lambda client: write_until(HOSTS[client % len(HOSTS)], end), range(CLIENTS)))
        return f"{term() - first} elections, {written:,} writes"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=release_build, nargs="+", metavar="RAFT")
    parser.add_argument("--seconds", type=float, default=600, help="of load for each program")
    parser.add_argument("--sync", type=float, default=0.3, help="seconds that each flush of a disk takes")
    options = parser.parse_args()
    if os.geteuid():
        sys.exit("slow_disks.py needs root, to mount its disks")
    enter_namespaces()
    for program in options.programs:
        print(f"{program}: {measure(program, options.seconds, options.sync)}", flush=True)


if __name__ == "__main__":
    main()
