#!/usr/bin/env python3
"""Measures three nodes under overload, and what admission costs without one. Takes five minutes.

Needs redis-server and redis-benchmark. The method is in docs/internals/benchmarks.md.
"""

import argparse
import asyncio
import contextlib
import itertools
import os
import signal
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from beside_version import cluster, is_free, leader
from release_build import release_build

SLOW_WRITE = ("EVAL", "for i = 1, 2e6 do end return redis.call('incr', KEYS[1])", "1", "count")
ENDLESS = ("EVAL", "while true do end", "0")
# The arguments of redis-benchmark.
SMALL_REQUESTS = {
    "SET": ["SET", "key:__rand_int__", "x" * 64],
    "GET": ["GET", "key:__rand_int__"],
    "cheap script": ["EVAL", "return redis.call('incr', KEYS[1])", "1", "count"],
}
REQUESTS = 40_000
# Seconds after which a client gives up.
PATIENCE = 1.0


async def call(port: int, words: tuple[str, ...], patience: float) -> bool:
    """Sends one request on a new connection. Returns whether it succeeds in time."""
    request = f"*{len(words)}\r\n" + "".join(f"${len(word)}\r\n{word}\r\n" for word in words)
    with contextlib.suppress(OSError):
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        with contextlib.closing(writer):
            writer.write(request.encode())
            return (await asyncio.wait_for(reader.readline(), patience))[:1] in (b"+", b":")
    return False


async def seconds_until_served(port: int) -> float:
    begun = time.monotonic()
    while not await call(port, ("SET", "probe", "1"), 30) and time.monotonic() < begun + 60:
        await asyncio.sleep(0.001)
    return time.monotonic() - begun


async def recovery(ports: list[int]) -> float:
    """Abandons 300 endless scripts in three seconds, and then waits for a light write."""
    for port in itertools.islice(itertools.cycle(ports), 300):
        await call(port, ENDLESS, 0.01)
    return await seconds_until_served(ports[0])


async def peak_rate(ports: list[int], seconds: float = 5) -> float:
    end = time.monotonic() + seconds

    async def client(port: int) -> int:
        served = 0
        while time.monotonic() < end:
            served += await call(port, SLOW_WRITE, 30)
        return served

    return sum(await asyncio.gather(*map(client, ports * (9 // len(ports))))) / seconds


async def overloaded_rate(ports: list[int], offered: float, seconds: float = 20) -> float:
    """Returns the successes per second in the second half. Each client that fails retries once."""
    begun, clients = time.monotonic(), []

    async def client(port: int) -> bool:
        is_served = await call(port, SLOW_WRITE, PATIENCE) or await call(port, SLOW_WRITE, PATIENCE)
        return is_served and seconds / 2 <= time.monotonic() - begun < seconds

    for number, port in zip(range(int(offered * seconds)), itertools.cycle(ports)):
        await asyncio.sleep(begun + number / offered - time.monotonic())
        clients.append(asyncio.create_task(client(port)))
    return sum(await asyncio.gather(*clients)) / (seconds / 2)


def show_goodput(name: str, ports: list[int]) -> None:
    peak = asyncio.run(peak_rate(ports))
    rate = asyncio.run(overloaded_rate(ports, 3 * peak))
    print(f"{name}: {rate:.0f} writes/s at three times the peak of {peak:.0f}, a share of {rate / peak:.2f}")


def process_of(port: int) -> int:
    info = subprocess.check_output(["redis-cli", "-p", str(port), "info", "server"], text=True)
    return int(info.split("process_id:")[1].split()[0])


def cpu_seconds(process: int) -> float:
    threads = Path(f"/proc/{process}/task").glob("*/schedstat")
    return sum(int(thread.read_text().split()[0]) for thread in threads) / 1e9


def cost(port: int, request: list[str]) -> tuple[float, float]:
    """Returns the server's CPU time for a run of 50 clients, and the duration of that run."""
    process = process_of(port)
    benchmark = ["redis-benchmark", "-p", str(port), "-c", "50", "-n", str(REQUESTS), "-r", "10000", "-q"]
    used, begun = cpu_seconds(process), time.monotonic()
    subprocess.run(benchmark + request, check=True, capture_output=True)
    return cpu_seconds(process) - used, time.monotonic() - begun


def show_costs(redis_port: int, old: int, new: int) -> None:
    for name, request in SMALL_REQUESTS.items():
        rounds = [[cost(port, request) for port in (redis_port, old, new)] for _ in range(11)]
        before, after = (statistics.median(it[side][0] / it[0][0] for it in rounds) for side in (1, 2))
        share = statistics.median(it[1][1] / it[2][1] for it in rounds)
        print(f"{name}: the leader needs {after:.2f} of Redis's CPU (old: {before:.2f}); {share:.2f} of the old rate")


@contextlib.contextmanager
def synced_redis(port: int) -> Iterator[int]:
    with tempfile.TemporaryDirectory() as folder:
        command = ["redis-server", "--port", str(port), "--bind", "127.0.0.1", "--dir", folder, "--save", ""]
        command += ["--appendonly", "yes", "--appendfsync", "always"]
        with subprocess.Popen(command, stdout=subprocess.DEVNULL) as server:
            try:
                yield leader([port])
            finally:
                server.kill()


def failover(raft: str, free: Iterator[int]) -> float:
    with cluster(raft, "tcp", free, []) as ports:
        first = leader(ports)
        follower = next(port for port in ports if port != first)
        asyncio.run(seconds_until_served(follower))
        time.sleep(1)
        os.kill(process_of(first), signal.SIGKILL)
        return asyncio.run(seconds_until_served(follower))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("old", type=release_build)
    parser.add_argument("new", type=release_build)
    parts = ["recovery", "goodput", "costs", "failover"]
    parser.add_argument("--only", action="append", choices=parts)
    options = parser.parse_args()
    free, chosen = filter(is_free, range(12_000, 13_000)), options.only or parts
    for through in ("the leader", "all nodes"):
        for part in {"recovery", "goodput"}.intersection(chosen):
            with cluster(options.new, "tcp", free, []) as ports:
                targets = [leader(ports)] if through == "the leader" else [*ports]
                asyncio.run(seconds_until_served(targets[-1]))
                if part == "goodput":
                    show_goodput(f"through {through}", targets)
                else:
                    print(f"after a flood through {through}: served in {asyncio.run(recovery(targets)):.1f} s")
    if "goodput" in chosen:
        with synced_redis(next(free)) as port:
            show_goodput("Redis", [port])
    if "costs" in chosen:
        with (
            synced_redis(next(free)) as port,
            cluster(options.old, "tcp", free, []) as old,
            cluster(options.new, "tcp", free, []) as new,
        ):
            show_costs(port, leader(old), leader(new))
    if "failover" in chosen:
        rounds = [[failover(raft, free) for raft in (options.old, options.new)] for _ in range(9)]
        before, after = (statistics.median(side) * 1e3 for side in zip(*rounds, strict=True))
        print(f"failover: {after:.0f} ms (old: {before:.0f} ms)")


if __name__ == "__main__":
    main()
