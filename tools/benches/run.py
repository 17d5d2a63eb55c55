#!/usr/bin/env python3
"""Runs a benchmark. `run.py NAME --help` shows its arguments and what it needs."""

import signal
import sys
from pathlib import Path
from types import ModuleType

sys.path.append(str(Path(__file__).resolve().parents[2] / "tools"))

import archiving
import beside_version
import congestion
import distance
import failover
import figures
import following
import instructions
import loading
import memory_limit
import overload
import proxying
import recovery
import switching
import two_sites
import witness

BENCHMARKS: dict[ModuleType, str] = {
    figures: "throughput, failover and more, compared with Redis and etcd; updates the manual",
    failover: "what clients and job queues see when their host fails; updates the manual",
    proxying: "the cost of `raft proxy` compared with HAProxy, and the time of a move",
    instructions: "instructions per request, compared with the recorded counts",
    beside_version: "throughput of one build or setting, relative to another",
    overload: "recovery and goodput under overload",
    congestion: "goodput on overloaded links, and the time of a burst",
    memory_limit: "nodes under a memory limit",
    distance: "slow links and disks, compared with etcd",
    witness: "two data nodes and a witness, compared with three data nodes",
    two_sites: "latency, lag and takeovers with a standby site",
    recovery: "the time of takeovers, backups and restores",
    archiving: "the cost and lag of continuous backup",
    loading: "importing an RDB file",
    following: "the lag behind a Redis that the cluster follows",
    switching: "switching over from Redis, and rolling back",
}


def main() -> None:
    modules = {module.__name__: module for module in BENCHMARKS}
    rows = (f"  {module.__name__:16}{summary}" for module, summary in BENCHMARKS.items())
    usage = "\n".join([f"usage: run.py NAME [ARGUMENT...]\n\n{__doc__}\n", *rows])
    name = sys.argv[1] if len(sys.argv) > 1 else "--help"
    if name in ("-h", "--help"):
        print(usage)
    elif name in modules:
        # Exit by an exception, so that the launcher stops its servers.
        signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
        sys.argv[:2] = [f"run.py {name}"]
        modules[name].main()
    else:
        sys.exit(f"there is no benchmark `{name}`\n\n{usage}")


if __name__ == "__main__":
    main()
