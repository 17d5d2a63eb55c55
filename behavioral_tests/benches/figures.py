#!/usr/bin/env python3
"""Measures beside Redis, Valkey and etcd, and prints a page of figures. docs/internals/benchmarks.md says what it needs."""

import argparse
import datetime
import os
import platform
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

from page import costs, disk, requests
from page.servers import Bed, Server, output
from release_build import release_build

HERE = Path(__file__).resolve().parent
Options = argparse.Namespace


def version(program: str) -> str:
    return str(re.findall(r"\d+\.\d+\.\d+", output(program, "--version"))[0])


def script(name: str, *words: str) -> str:
    return subprocess.check_output([HERE / name, *words], text=True)


def bench(options: Options, *lines: str) -> str:
    said = (f"$ raft bench {line}\n{script(options.raft, 'bench', *line.split()).strip()}" for line in lines)
    return "```console example\n" + "\n\n".join(said) + "\n```"


def machine(options: Options) -> Iterator[str]:
    """The machine"""
    processor = re.findall(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())[:1] or [platform.machine()]
    peers = [("Redis", "redis-server"), ("Valkey", options.valkey), ("etcd", options.etcd)]
    yield f"All servers and the load share {os.cpu_count()} cores ({processor[0]}) and one disk, under Linux {platform.release().split('-')[0]}."
    yield f"The others are {', '.join(f'{name} {version(program)}' for name, program in peers if program)}. The disk takes:\n"
    yield from disk.table()


def small(options: Options) -> Iterator[str]:
    """Small requests"""
    yield "Raft and etcd have three nodes, Redis and Valkey one. The CPU time is that of the leader alone.\n"
    with Bed(options.raft) as bed:
        servers = [bed.redis("Redis"), bed.redis("Valkey", options.valkey), bed.ours("Raft")]
        servers += [bed.ours("Raft with a lease of 25 ms", lease="25ms"), bed.ours("Raft with TLS", tls=True)]
        servers += [bed.redis("Redis with TLS", tls=True), *([bed.etcd(options.etcd)] if options.etcd else [])]
        servers += [Server(name, int(port), int(pid)) for name, port, pid in options.peer]
        yield from requests.table(options.raft, servers)


def dear(options: Options) -> Iterator[str]:
    """Dear commands"""
    yield "Times are those of the CPU, on a single node. They include its snapshots; Redis takes none here.\n"
    yield from costs.table(options.raft)


def gigabytes(options: Options) -> Iterator[str]:
    """Gigabytes"""
    yield bench(options, "growth --only gigabyte,gigabytes")


def failover(options: Options) -> Iterator[str]:
    """Fail-over"""
    yield bench(options, *(f"failover --times 20 --fault {fault}" for fault in ("kill", "stop", "pause")))


def moving(options: Options) -> Iterator[str]:
    """Moving from Redis"""
    yield f"An RDB file becomes the folders of three nodes:\n\n{script('loading.py', options.raft)}"
    yield f"Three nodes follow a Redis:\n\n```text\n{script('following.py', options.raft)}```\n"
    yield f"A client writes during the switch and the way back:\n\n{script('switching.py', options.raft, 'pause').strip()}"


def main() -> None:
    # Fail-over comes before the sections that leave the disk with gigabytes to free.
    sections = {each.__name__: each for each in (machine, small, failover, dear, gigabytes, moving)}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("raft", type=release_build)
    parser.add_argument("--only", action="append", choices=sections)
    valkey = shutil.which("valkey-server")
    parser.add_argument("--valkey", type=os.path.abspath, default=valkey, required=not valkey, help="valkey-server")
    parser.add_argument("--etcd", type=os.path.abspath, default=shutil.which("etcd"), help="with etcdctl beside it")
    running = "a server of Redis's protocol that runs on this machine, such as the leader of RedisRaft"
    parser.add_argument("--peer", action="append", default=[], nargs=3, metavar=("NAME", "PORT", "PID"), help=running)
    options = parser.parse_args()
    print(f"# Figures\n\nThese are of one run of `behavioral_tests/benches/figures.py`, on {datetime.date.today():%B %-d, %Y}.")
    print("[Benchmarks](benchmarks.md) has the method, and says what bounds them.")
    for name in options.only or sections:
        print(f"measuring: {name}", file=sys.stderr)
        print(f"\n## {sections[name].__doc__}\n", *sections[name](options), sep="\n", flush=True)


if __name__ == "__main__":
    main()
