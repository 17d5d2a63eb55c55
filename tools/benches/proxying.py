"""Compares the throughput of `raft proxy` with that of HAProxy, and measures its CPU time, pauses and memory.

Writes a section of docs/internals/benchmarks.md. Needs haproxy, redis-server, redis-benchmark, redis-cli, iproute2, and the right to make user namespaces.
"""

import argparse
import asyncio
import contextlib
import resource
import signal
import statistics
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

from launcher import Launcher, Proxy, Server, encode, executable, output, release_build, until
from launcher.network import RoutedNetwork, enter_namespaces
from page import sections

# The command, the number of clients, the depth of their pipelines, and the requests of one measurement.
LOADS = [
    ("GET", 1, 1, 5_000),
    ("GET", 50, 1, 60_000),
    ("GET", 50, 16, 500_000),
    ("SET", 1, 1, 1_500),
    ("SET", 50, 1, 40_000),
    ("SET", 50, 16, 300_000),
    ("GET and SET in turn", 1, 0, 300_000),
]
IDLE_CONNECTIONS = 10_000


def rate(server: Server, command: str, clients: int, depth: int, count: int) -> float:
    address = ["-h", server.host, "-p", str(server.port)]
    if depth:
        flags = ["-t", command, "-c", clients, "-P", depth, "-n", count, "-d", 64, "-r", 10_000]
        report = output("redis-benchmark", *address, *flags, "--csv", check=True)
        return float(report.splitlines()[-1].split(",")[1].strip('"'))
    pairs = (encode("GET", it) + encode("SET", it, "v" * 64) for it in range(1_000))
    requests, begun = b"".join(pairs) * (count // 2_000), time.monotonic()
    subprocess.run(
        ["redis-cli", *address, "--pipe"], input=requests, capture_output=True, check=True
    )
    return count / (time.monotonic() - begun)


def throughput(raft: str, rounds: int) -> str:
    with Launcher(raft) as launcher:
        cluster = launcher.cluster()
        leader, proxy = cluster.start(), launcher.proxy(cluster)
        until(lambda: proxy.node_in_use() is leader)
        _idle = proxy.server.connect()  # keeps the proxy at this node
        haproxy = Server("HAProxy", launcher.port())
        launcher.add(haproxy, [executable("haproxy"), "-db", "-f", "haproxy.cfg"])
        lines = ["global", "maxconn 1000", "listen raft", "mode tcp", f"bind {haproxy.address}"]
        (haproxy.directory / "haproxy.cfg").write_text(
            "\n".join([*lines, f"server a {leader.address}\n"])
        )
        haproxy.start()
        until(lambda: haproxy.connect().call("PING"))
        rows = [
            "| load | HAProxy, requests/s | `raft proxy`, requests/s | ratio |",
            "| -- | -: | -: | -: |",
        ]
        for load in LOADS:
            pairs = [(rate(haproxy, *load), rate(proxy.server, *load)) for _ in range(rounds)]
            theirs, ours = (statistics.median(side) for side in zip(*pairs))
            ratios = sorted(own / other for other, own in pairs)
            name = f"{load[0]} {load[1]} × {load[2]}" if load[2] else f"{load[0]}, as one pipeline"
            ratio = f"{statistics.median(ratios):.2f} ({ratios[0]:.2f}–{ratios[-1]:.2f})"
            rows.append(f"| {name} | {theirs:,.0f} | {ours:,.0f} | {ratio} |")
            print(rows[-1], flush=True)
        return "\n".join(rows)


def cpu_micros(entry: Server, measured: list[Server], command: str) -> list[float]:
    """Returns the CPU time that each server takes for a request from one of 50 clients of `entry`."""
    count, before = 60_000, [server.cpu() for server in measured]
    rate(entry, command, 50, 1, count)
    return [1e6 * (server.cpu() - used) / count for server, used in zip(measured, before)]


def cpu_time(raft: str, rounds: int) -> str:
    with Launcher(raft) as launcher:
        cluster, redis = launcher.cluster(), launcher.durable_redis()
        leader, proxy = cluster.start(), launcher.proxy(cluster)
        until(lambda: proxy.node_in_use() is leader)
        rows = [
            "| CPU time of a request | Redis | leader, direct | leader, through the proxy | the proxy |",
            "| -- | -: | -: | -: | -: |",
        ]
        for command in "GET", "SET":
            runs = [(redis, [redis]), (leader, [leader]), (proxy.server, [leader, proxy.server])]
            times = [
                [it for run in runs for it in cpu_micros(*run, command)] for _ in range(rounds)
            ]
            cells = [f"{statistics.median(each[0] for each in times):.1f} µs"]
            for column in 1, 2, 3:
                ratio = statistics.median(each[column] / each[0] for each in times)
                cells.append(f"{ratio:.2f} × that")
            rows.append(f"| {command} 50 × 1 | {' | '.join(cells)} |")
            print(rows[-1], flush=True)
        return "\n".join(rows)


async def longest_pause(
    proxy: Proxy, clients: int, interval: float, fault: Callable[[], None]
) -> float:
    """Returns the longest wait for a reply while the clients count, and the fault runs."""
    longest, is_over = 0.0, False

    async def count(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, key: str) -> None:
        nonlocal longest
        expected = 0
        while not is_over:
            sent, expected = time.monotonic(), expected + 1
            writer.write(encode("INCR", key))
            assert (reply := await reader.readline()) == b":%d\r\n" % expected, reply
            longest = max(longest, time.monotonic() - sent)
            await asyncio.sleep(interval)
        writer.close()

    streams = [
        await asyncio.open_connection(proxy.server.host, proxy.server.port) for _ in range(clients)
    ]
    async with asyncio.TaskGroup() as tasks:
        for number, (reader, writer) in enumerate(streams):
            tasks.create_task(count(reader, writer, f"{time.monotonic()}:{number}"))
        await asyncio.sleep(1.5)
        longest = 0
        await asyncio.to_thread(fault)
        is_over = True
    return longest


def resident_megabytes(server: Server) -> float:
    return int(Path(f"/proc/{server.pid}/status").read_text().split("VmRSS:")[1].split()[0]) / 1e3


def moves(raft: str, rounds: int) -> str:
    network = RoutedNetwork()
    with Launcher(raft, network) as launcher:
        cluster = launcher.cluster(variables={"RAFT_CLIENT_MAX_CLIENTS": "11000"})
        cluster.start()
        proxy = launcher.proxy(cluster)

        def victim() -> Server:
            node = proxy.node_in_use()
            return node if cluster.leader() is node else cluster.transfer(node)

        def silence() -> None:
            with network.silenced((node := victim()).host):
                node.kill()
                time.sleep(2)
            node.start()

        def kill() -> None:
            with victim().killed():
                time.sleep(2)

        def restart_all() -> None:
            for node in cluster.nodes:
                cluster.leader()
                node.kill(signal.SIGTERM)
                node.start()
                time.sleep(0.5)

        rows = ["| measure | median | worst |", "| -- | -: | -: |"]
        for what, clients, interval, fault in [
            ("pause of 50 connections when their host goes silent", 50, 0.01, silence),
            ("pause of 50 connections in a rolling restart", 50, 0.01, restart_all),
            ("pause of 1,000 connections when their node is killed", 1_000, 0.1, kill),
        ]:
            pauses = [
                asyncio.run(longest_pause(proxy, clients, interval, fault)) for _ in range(rounds)
            ]
            rows.append(f"| {what} | {statistics.median(pauses):.2f} s | {max(pauses):.2f} s |")
        with contextlib.ExitStack() as stack:
            for _ in range(IDLE_CONNECTIONS):
                stack.enter_context(contextlib.closing(proxy.server.connect())).call("PING")
            memory = resident_megabytes(proxy.server)
        rows.append(f"| memory with {IDLE_CONNECTIONS:,} idle connections | {memory:.0f} MB | |")
        return "\n".join(rows)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("raft", type=release_build)
    parser.add_argument("--rounds", type=int, default=5)
    options = parser.parse_args()
    enter_namespaces("--map-root-user")
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    text = "\n\n".join(it(options.raft, options.rounds) for it in (throughput, cpu_time, moves))
    print(text)
    sections.write(
        "internals/benchmarks.md", "proxy", text, {"Raft": options.raft, "Redis": "redis-server"}
    )
