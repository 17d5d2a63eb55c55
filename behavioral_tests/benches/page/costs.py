"""What expensive commands cost, compared with Redis: the CPU time or the memory of a process, and the rate of a job queue."""

import os
import socket
import subprocess
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from statistics import median

from connection import Connection
from page.servers import Bed, Server
from repeat import TEN, VALUE, call, encode

MILLION = 1_000_000
ROUNDS = 7
JOBS = Path(__file__).resolve().parents[1] / "jobs"
JOB_ROUNDS = 3
# The standard functions that the scripts of job queues call most.
LOOPS = """local numbers, sum = {}, 0
for i = 1, 100 do numbers[i] = math.floor(tonumber(ARGV[1]) * i / 7) end
for i, number in ipairs(numbers) do sum = sum + number + #string.sub(KEYS[1], 1, i) end
return sum"""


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
    scored = [encode("zadd", "z", str(number * 7919 % MILLION), f"member:{number}") for number in range(MILLION)]
    yield "`ZADD` of a million members, one by one", cpu(server, scored), "s"
    yield "peak memory during those writes", server.peak(), "MiB"
    yield "`ZREMRANGEBYSCORE` of them all", cpu(calm(server), [encode("zremrangebyscore", "z", "0", "inf")]), "s"
    for key, first in ("a", 0), ("b", MILLION // 2):
        starts = range(first, first + MILLION, 1000)
        cpu(server, [encode("sadd", key, *(f"member:{at + more}" for more in range(1000))) for at in starts])
    yield "`SUNIONSTORE` of two sets of a million", cpu(calm(server), [encode("sunionstore", "c", "a", "b")]), "s"
    cpu(server, [encode("flushall")])
    long = [encode("set", f"key:{number}", "v" * 10_000) for number in range(100_000)]
    yield "`SET` of 100,000 new values of 10 kB", cpu(calm(server), long), "s"


def short_requests() -> Iterator[tuple[str, list[bytes]]]:
    """The requests of one round. Each load takes Redis a few tenths of a second, since CPU time is counted in hundredths."""
    yield "an empty script", [call("return 1", ["k"], "a")] * 100_000
    yield "a script of ten `SET`", [call(TEN, [f"key:{number}" for number in range(10)], VALUE)] * 20_000
    yield "a script that loops over standard functions", [call(LOOPS, ["key"], "42")] * 4_000
    keys = [f"visitors:{number}" for number in range(100)]
    visits = [encode("pfadd", keys[number % len(keys)], f"visitor:{number}") for number in range(100_000)]
    yield "`PFADD`, until a key has seen 1,000 members", [encode("del", *keys), *visits]


def ratio(rounds: list[tuple[float, float]]) -> str:
    ratios = [own / peer for own, peer in rounds]
    return f"{median(ratios):.2f} ({min(ratios):.2f}–{max(ratios):.2f})"


def repeated(ours: Server, theirs: Server) -> Iterator[str]:
    """The servers take turns, because a shared machine changes its speed within seconds."""
    yield "| one call of | Raft | Redis | ratio |\n|---|---:|---:|---|"
    for server in ours, theirs:
        cpu(server, [encode("script", "load", script) for script in (TEN, LOOPS, "return 1")])
    for name, requests in short_requests():
        rounds = [(cpu(calm(ours), requests), cpu(theirs, requests)) for _ in range(ROUNDS)]
        one, other = (median(times) * MILLION / len(requests) for times in zip(*rounds))
        yield f"| {name} | {one:.3g} µs | {other:.3g} µs | {ratio(rounds)} |"


def table(raft: str) -> Iterator[str]:
    with Bed(raft) as bed:
        ours = list(rows(bed.ours("Raft", nodes=1)))
    with Bed(raft) as bed:
        theirs = list(rows(bed.redis("Redis")))
    yield "| work | Raft | Redis | ratio |\n|---|---:|---:|---:|"
    for (name, one, unit), (_, other, _) in zip(ours, theirs):
        yield f"| {name} | {one:.3g} {unit} | {other:.3g} {unit} | {one / other:.2f} |"
    yield ""
    with Bed(raft) as bed:
        yield from repeated(bed.ours("Raft", nodes=1), bed.redis("Redis"))


def jobs(raft: str) -> Iterator[str]:
    modules = Path(subprocess.check_output([JOBS / "install"], text=True).strip(), "node_modules")

    def rate(server: Server) -> float:
        cpu(server, [encode("flushall")])
        words = ["node", str(JOBS / "bull.cjs"), "rate", f"{server.host}:{server.port}"]
        return float(subprocess.check_output(words, env=os.environ | {"NODE_PATH": str(modules)}, timeout=120))

    with Bed(raft) as bed:
        ours, theirs = bed.ours("Raft"), bed.redis("Redis")
        rounds = [(rate(ours), rate(theirs)) for _ in range(JOB_ROUNDS)]
    one, other = map(median, zip(*rounds))
    yield "| load | Raft | Redis | ratio |\n|---|---:|---:|---|"
    yield f"| BullMQ jobs per second | {one:,.0f} | {other:,.0f} | {ratio(rounds)} |"
