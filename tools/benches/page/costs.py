"""What expensive commands cost, compared with Redis: the CPU time or the memory of a process, and the rate of a job queue."""

import os
import socket
import subprocess
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from statistics import median

from launcher import Connection, Launcher, Server, encode

MILLION = 1_000_000
JOBS = Path(__file__).resolve().parents[1] / "jobs"
JOB_ROUNDS = 3


def cpu(server: Server, requests: list[bytes]) -> float:
    """Sends requests in one pipeline. Returns the CPU time until the last reply."""
    connection, before = Connection(server.port), server.cpu()
    sender = threading.Thread(target=send, args=(connection.stream, requests))
    sender.start()
    for _ in requests:
        connection.reply()
    sender.join()
    return server.cpu() - before


def send(stream: socket.socket, requests: list[bytes]) -> None:
    for first in range(0, len(requests), 100):
        stream.sendall(b"".join(requests[first : first + 100]))


def calm(server: Server) -> Server:
    """Waits until the snapshot is over that earlier writes have caused."""
    before = -1.0
    while server.cpu() > before + 0.03:
        before = server.cpu()
        time.sleep(1.2)
    return server


def rows(server: Server) -> Iterator[tuple[str, float, str]]:
    scored = [
        encode("zadd", "z", str(number * 7919 % MILLION), f"member:{number}")
        for number in range(MILLION)
    ]
    yield "`ZADD` of a million members, one by one", cpu(server, scored), "s"
    yield "peak memory during those writes", server.peak(), "MiB"
    yield (
        "`ZREMRANGEBYSCORE` of them all",
        cpu(calm(server), [encode("zremrangebyscore", "z", "0", "inf")]),
        "s",
    )
    for key, first in ("a", 0), ("b", MILLION // 2):
        starts = range(first, first + MILLION, 1000)
        cpu(
            server,
            [
                encode("sadd", key, *(f"member:{at + more}" for more in range(1000)))
                for at in starts
            ],
        )
    yield (
        "`SUNIONSTORE` of two sets of a million",
        cpu(calm(server), [encode("sunionstore", "c", "a", "b")]),
        "s",
    )
    cpu(server, [encode("flushall")])
    long = [encode("set", f"key:{number}", "v" * 10_000) for number in range(100_000)]
    yield "`SET` of 100,000 new values of 10 kB", cpu(calm(server), long), "s"


def ratio(rounds: list[tuple[float, float]]) -> str:
    ratios = [own / peer for own, peer in rounds]
    return f"{median(ratios):.2f} ({min(ratios):.2f}–{max(ratios):.2f})"


def table(raft: str) -> Iterator[str]:
    with Launcher(raft) as launcher:
        ours = list(rows(launcher.cluster(count=1).start()))
    with Launcher(raft) as launcher:
        theirs = list(rows(launcher.durable_redis()))
    yield "| work | Raft | Redis | ratio |\n|---|---:|---:|---:|"
    for (name, one, unit), (_, other, _) in zip(ours, theirs):
        yield f"| {name} | {one:.3g} {unit} | {other:.3g} {unit} | {one / other:.2f} |"


def jobs(raft: str) -> Iterator[str]:
    modules = Path(subprocess.check_output([JOBS / "install"], text=True).strip(), "node_modules")

    def rate(server: Server) -> float:
        cpu(server, [encode("flushall")])
        words = ["node", str(JOBS / "bull.cjs"), "rate", server.address]
        return float(
            subprocess.check_output(
                words, env=os.environ | {"NODE_PATH": str(modules)}, timeout=120
            )
        )

    with Launcher(raft) as launcher:
        ours, theirs = launcher.cluster().start(), launcher.durable_redis()
        rounds = [(rate(ours), rate(theirs)) for _ in range(JOB_ROUNDS)]
    one, other = map(median, zip(*rounds))
    yield "| load | Raft | Redis | ratio |\n|---|---:|---:|---|"
    yield f"| BullMQ jobs per second | {one:,.0f} | {other:,.0f} | {ratio(rounds)} |"
