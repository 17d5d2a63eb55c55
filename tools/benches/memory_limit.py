"""Three nodes in cgroups of their own, under all workloads that strain memory at once. Needs root.

Fails if the kernel kills a node, if the digests differ afterwards, or if writes do not work after FLUSHALL.
With --figures, measures the memory of idle connections, and that after the sizes of values have shifted.
"""

import argparse
import collections
import contextlib
import itertools
import random
import resource
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path

from launcher import SENTINEL_OFFSET, Connection, Launcher, Server, encode, release_build, until

MIB = 1 << 20
SIZES = [40, 700, 100, 1000, 300, 1500, 2000, 3000, 6000, 20_000]
# How each type adds and removes the element `n` of the family `k`, with the value `v`.
TYPES = {
    "strings": ("'set', k..n, v", "'del', k..n"),
    "small hashes": ("'hset', k..n, 'body', v", "'del', k..n"),
    "one hash": ("'hset', k, n, v", "'hdel', k, n"),
    "one sorted set": ("'zadd', k, n, v..n", "'zrem', k, v..n"),
    "one stream": ("'xadd', k, n + 1, 'job', v", "'xdel', k, n + 1"),
}


def connect(port: int) -> Connection:
    return Connection(port, timeout=30)


def retry(node: Server, *words: object) -> object:
    return until(lambda: connect(node.port).call(*words), timeout=120, interval=0.5)


def confine(launcher: Launcher, node: Server, memory: int) -> None:
    """Makes a node start in a cgroup of its own, with this memory limit."""
    own = dict(line.split(":")[1:] for line in Path("/proc/self/cgroup").read_text().split())
    is_old = "memory" in own
    cgroup = (
        Path(f"/sys/fs/cgroup/memory{own['memory']}" if is_old else "/sys/fs/cgroup")
        / f"raft-{node.port}"
    )
    cgroup.mkdir()
    launcher.callback(cgroup.rmdir)
    (cgroup / ("memory.limit_in_bytes" if is_old else "memory.max")).write_text(str(memory))
    node.commands[0][:0] = ["sh", "-c", 'echo $$ > "$0/cgroup.procs" && exec "$@"', cgroup]


def resident(node: Server) -> int:
    status = Path(f"/proc/{node.pid}/status").read_text()
    if "RssAnon:" not in status:
        sys.exit(
            f"{node.log()[-3000:]}\nthe node at {node.port} has exited with {node.processes[0].wait()}"
        )
    return int(status.split("RssAnon:")[1].split()[0]) << 10


def shift(client: Connection, kind: str, size: int) -> None:
    """Fills the store to nine tenths with values of one size, and deletes nine of ten."""
    room = int(client.info("maxmemory")) * 9 // 10 - int(client.info("used_memory"))
    count, step, family = (
        min(room // (size + 160), 400_000),
        min(2000, MIB // size),
        f"{random.getrandbits(32):x}:",
    )
    for command, least in zip(TYPES[kind], (0, 1), strict=True):
        loop = (
            f"for n = ARGV[3], ARGV[4] do if n % 10 >= {least} then redis.call({command}) end end"
        )
        for first in range(0, count, step):
            script = "local k, v = ARGV[1], ('x'):rep(ARGV[2]) " + loop
            client.call("eval", script, 0, family, size, first, first + step - 1)


def shifting_sizes(port: int) -> None:
    client = connect(port)
    if (
        int(client.info("used_memory")) > int(client.info("maxmemory")) * 0.85
        and random.random() < 0.3
    ):
        client.call("flushall")
    shift(client, random.choice(list(TYPES)), random.choice(SIZES))


def shrunk_collections(port: int) -> None:
    script = """local b = ('x'):rep(8300) for n = ARGV[1], ARGV[1] + 2000 do
        redis.call('rpush', 'l'..n, b, 'e') redis.call('ltrim', 'l'..n, -1, -1)
        redis.call('hset', 'job'..n, 'body', b) redis.call('hset', 'job'..n, 'body', 'done') end"""
    connect(port).call("eval", script, 0, random.randrange(40_000))


def stream_workers(port: int) -> None:
    script = """redis.pcall('xgroup', 'create', 'jobs', 'all', 0, 'mkstream')
        for n = 1, 1000 do redis.pcall('xadd', 'jobs', 'maxlen', 3000, '*', 'job', ('j'):rep(1000)) end"""
    client = connect(port)
    client.call("eval", script, 0)
    client.call("xreadgroup", "group", "all", "worker", "count", 500, "streams", "jobs", ">")
    client.call("xautoclaim", "jobs", "all", "other", 0, 0, "count", 500)


def crowd(count: int, requests: bytes, offset: int = 0) -> Callable[[int], None]:
    """Clients that each send these requests, read nothing, and stay for a while."""

    def gather(port: int) -> None:
        with contextlib.ExitStack() as streams:
            for _ in range(count):
                stream = streams.enter_context(
                    socket.create_connection(("127.0.0.1", port + offset), 10)
                )
                with contextlib.suppress(OSError):
                    stream.sendall(requests)
            time.sleep(random.uniform(5, 25))

    return gather


def workloads() -> dict[str, Callable[[int], None]]:
    prefixes = itertools.chain.from_iterable(("prefix", f"p{n:05}") for n in range(20_000))
    channels = b"".join(
        encode(("subscribe", "psubscribe")[n % 2], f"{n:16000}") for n in range(128)
    )
    streams = ["streams", *range(10_000)]
    return {
        "shifting sizes": shifting_sizes,
        "shrunk collections": shrunk_collections,
        "stream workers": stream_workers,
        "idle connections": crowd(3000, encode("get", "k" * 48) * 300),
        "Sentinel's channels": crowd(100, channels, SENTINEL_OFFSET),
        "a long group": crowd(
            1, encode("xreadgroup", "group", "g" * 50_000, "c", "block", 0, *streams, *">" * 10_000)
        ),
        "many streams": crowd(5, encode("xread", "block", 0, *streams, *"$" * 10_000)),
        "many lists": crowd(1, encode("blpop", *range(900_000), 0)),
        "prefixes": crowd(100, encode("client", "tracking", "on", "bcast", *prefixes)),
        "subscriptions": crowd(
            3, encode("subscribe", *range(30_000)) + encode("subscribe", *range(500_000))
        ),
        "own replies": crowd(1, encode("multi") + encode("info") * 100_000 + encode("exec")),
        "unread replies": crowd(
            100, encode("setrange", "large", 2 * MIB, "x") + encode("get", "large") * 3
        ),
        "monitors": crowd(1, encode("monitor")),
    }


def strain(raft: str, nodes: list[Server], minutes: float) -> None:
    end, rounds, peak = time.time() + 60 * minutes, collections.Counter[str](), 0

    def repeat(name: str, workload: Callable[[int], None]) -> None:
        while time.time() < end:
            with contextlib.suppress(OSError):  # also any error reply
                workload(random.choice(nodes).port)
                rounds[name] += 1
            time.sleep(random.uniform(0, 6))

    threads = [
        threading.Thread(target=repeat, args=each, daemon=True) for each in workloads().items()
    ]
    for thread in threads:
        thread.start()
    while (left := end - time.time()) > 0:
        for _ in range(int(10 * min(left, 45))):
            peak = max(peak, *(resident(node) for node in nodes))
            time.sleep(0.1)
        for node in random.sample(nodes, random.choice([1, 1, 1, 3])):
            node.kill()
            node.start()
            rounds["restarts"] += 1
        print(
            f"{max(end - time.time(), 0):.0f} s left; at most {peak // MIB} MiB resident",
            flush=True,
        )
        time.sleep(1)
    for thread in threads:
        thread.join()
    for node in nodes:
        resident(node)
        retry(node, "dbsize")
    print(
        dict(rounds), "pressure:", [node.log().count("has enough memory again") for node in nodes]
    )
    if missing := workloads().keys() - rounds.keys():
        sys.exit(f"these workloads never ran to their end: {missing}")
    subprocess.run([raft, "verify", "--at", f"127.0.0.1:{nodes[0].port}"], check=True)
    retry(nodes[0], "flushall")
    print("after FLUSHALL:", [retry(node, "set", "a", 1) for node in nodes])


def figures(nodes: list[Server]) -> None:
    client, count = connect(nodes[0].port), 5000
    client.call("set", "k" * 48, "v" * 60)
    before = resident(nodes[0])
    idle = [connect(nodes[0].port) for _ in range(count)]
    for each in idle:
        each.send(["get " + "k" * 48] * 300)
    print(f"an idle connection: {(resident(nodes[0]) - before) / count / 1024:.1f} KiB", flush=True)
    idle.clear()
    for kind in TYPES:
        client.call("flushall")
        for size in SIZES:
            shift(client, kind, size)
        time.sleep(60)
        used, most = int(client.info("used_memory")), max(resident(node) for node in nodes)
        print(
            f"{kind}: {most // MIB} MiB resident for {used // MIB}: {most / used:.2f}", flush=True
        )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("raft", type=release_build)
    parser.add_argument("--memory", type=int, default=256, help="of each node, in MiB")
    parser.add_argument("--minutes", type=float, default=15)
    parser.add_argument("--figures", action="store_true")
    options = parser.parse_args()
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    with Launcher(options.raft) as launcher:
        nodes = launcher.cluster(secret=True).nodes
        for node in nodes:
            confine(launcher, node, options.memory * MIB)
            node.start()
        retry(nodes[0], "set", "a", 1)
        if options.figures:
            figures(nodes)
        else:
            strain(options.raft, nodes, options.minutes)
