"""Compares with Redis, Valkey and etcd, and updates the tables of the manual.

docs/internals/benchmarks.md says what this needs.
"""

import argparse
import json
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

from launcher import Launcher, Server, release_build
from page import costs, disk, quiet, requests, sections

HERE = Path(__file__).resolve().parent
Options = argparse.Namespace
FAULTS = {
    "stop": "shuts down cleanly (`SIGTERM`)",
    "kill": "is killed, and its host stays up (`SIGKILL`)",
    "pause": "goes silent, like a dead host (`SIGSTOP`)",
}
LARGE_DATA_COLUMNS = "work | time | Redis time | ratio | memory | Redis memory | throughput kept | by Redis | p99 factor | in Redis"


def benchmark(name: str, *words: str) -> str:
    return subprocess.check_output([sys.executable, HERE / "run.py", name, *words], text=True)


def growth(options: Options, *words: str) -> str:
    cargo = [
        "cargo",
        "run",
        "--quiet",
        "--profile",
        "optimized",
        "--package",
        "benches",
        "--bin",
        "growth",
        "--",
    ]
    return subprocess.check_output([*cargo, *words, "--raft", options.raft], cwd=HERE, text=True)


def small(options: Options) -> Iterator[str]:
    with Launcher(options.raft) as launcher:
        baselines = [
            launcher.durable_redis(f"Redis `{fsync}`", fsync=fsync)
            for fsync in ("always", "everysec")
        ]
        others = [launcher.cluster().start()]
        leased = launcher.cluster("Raft with a lease of 25 ms")
        others.append(leased.start())
        subprocess.check_output([options.raft, "set", "lease", "25ms", "--at", leased.addresses])
        others.append(launcher.cluster("Raft with TLS", tls=True).start())
        if options.previous:
            name = f"Raft {sections.version(options.previous)}"
            others.append(launcher.cluster(name, program=options.previous).start())
        others.append(launcher.durable_redis("Redis `always` with TLS", tls=True))
        others.append(launcher.durable_redis("Valkey `always`", options.valkey))
        if options.etcd:
            others.append(launcher.etcd_cluster(options.etcd).start())
        others += [Server(name, int(port), int(pid)) for name, port, pid in options.peer]
        yield from requests.table(options.raft, baselines, others)


def sparse(options: Options) -> Iterator[str]:
    previous = (
        (f"Raft {sections.version(options.previous)}", options.previous)
        if options.previous
        else None
    )
    yield from quiet.table(options.raft, previous)


def failover(options: Options) -> Iterator[str]:
    yield "| the leader | failover: median | p90 | worst | longest client wait: median | worst | errors |"
    yield "|---|---:|---:|---:|---:|---:|---:|"
    for fault, name in FAULTS.items():
        found = json.loads(
            subprocess.check_output(
                [options.raft, "bench", "failover", "--times", "20", "--fault", fault, "-o", "json"]
            )
        )
        waits = found["longest_wait_ms"]
        times = (
            found["median_ms"],
            found["p90_ms"],
            found["worst_ms"],
            waits["median"],
            waits["worst"],
        )
        yield f"| {name} | {' | '.join(f'{time:.0f} ms' for time in times)} | {sum(found['errors'].values())} |"


def markdown(head: str, report: str) -> str:
    """Converts the table in a report of `growth series`, whose columns are at least two spaces apart."""
    _, *rows = (re.sub(" {2,}", " | ", line) for line in report.splitlines() if "  " in line)
    assert {row.count("|") for row in rows} == {head.count("|")}, report
    return f"| {head} |\n|---|{'---:|' * head.count('|')}\n" + "".join(
        f"| {row} |\n" for row in rows
    )


def large(options: Options) -> Iterator[str]:
    yield markdown(LARGE_DATA_COLUMNS, growth(options, "series", "--only", "gigabyte"))


def distance(options: Options) -> Iterator[str]:
    yield benchmark("distance", options.raft, *([f"--etcd={options.etcd}"] if options.etcd else []))


def migration(options: Options) -> Iterator[str]:
    yield f"Importing an RDB file into the data directories of three nodes:\n\n{benchmark('loading', options.raft)}"
    yield f"Replicating from a running Redis with `raft follow`:\n\n```text\n{benchmark('following', options.raft)}```\n"
    yield f"Switching over and rolling back while a client writes:\n\n{benchmark('switching', options.raft, 'pause')}"


# Each section's tables, and the programs in them. Failover comes before those that leave the disk with gigabytes to free.
SECTIONS: dict[str, tuple[Callable[[Options], Iterator[str]], list[str]]] = {
    "disk": (lambda _: disk.table(), []),
    "failover": (failover, ["Raft"]),
    "small": (small, ["Raft", "Redis", "Valkey", "etcd"]),
    "sparse": (sparse, ["Raft", "Redis"]),
    "expensive": (lambda options: costs.table(options.raft), ["Raft", "Redis"]),
    "jobs": (lambda options: costs.jobs(options.raft), ["Raft", "Redis"]),
    "archive": (lambda options: iter([benchmark("archiving", options.raft)]), ["Raft"]),
    "large": (large, ["Raft", "Redis"]),
    "migration": (migration, ["Raft", "Redis"]),
    "distance": (distance, ["Raft", "etcd"]),  # last, since it alone fails without root or etcd
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("raft", type=release_build)
    parser.add_argument(
        "--only", action="append", choices=SECTIONS, help="leaves the other sections as they are"
    )
    valkey = shutil.which("valkey-server")
    parser.add_argument("--valkey", type=os.path.abspath, default=valkey, help="valkey-server")
    parser.add_argument(
        "--etcd",
        type=os.path.abspath,
        default=shutil.which("etcd"),
        help="with etcdctl in the same directory",
    )
    parser.add_argument(
        "--previous",
        type=release_build,
        metavar="RAFT",
        help="an earlier version, for the sections small and sparse",
    )
    running = (
        "a server of Redis's protocol that runs on this machine, such as the leader of RedisRaft"
    )
    parser.add_argument(
        "--peer",
        action="append",
        default=[],
        nargs=3,
        metavar=("NAME", "PORT", "PID"),
        help=running,
    )
    options = parser.parse_args()
    if "small" in (options.only or SECTIONS) and not options.valkey:
        parser.error("the section small needs valkey-server: install it, or pass --valkey")
    paths = {
        "Raft": options.raft,
        "Redis": "redis-server",
        "Valkey": options.valkey,
        "etcd": options.etcd,
    }
    for name in options.only or SECTIONS:
        print(f"measuring: {name}", file=sys.stderr)
        measure, programs = SECTIONS[name]
        page = "figures.md" if name in ("small", "failover") else "internals/benchmarks.md"
        sections.write(
            page,
            name,
            "\n".join(measure(options)),
            {each: paths[each] for each in programs if paths[each]},
        )
