"""What a nearly idle cluster costs, and how fast a full cache takes large values."""

import re
import statistics
import subprocess
import threading
import time
from collections.abc import Iterator
from pathlib import Path

from launcher import Connection, Launcher, Server

WRITES_PER_SECOND = 5
SECONDS = 8
SMALL_KEYS = b"for i = ARGV[1], ARGV[1] + 4999 do redis.call('set', 'session:' .. i, 'token') end"
PAGE = b"x" * 1_000_000


def wake_ups(server: Server) -> int:
    texts = (file.read_text() for file in Path(f"/proc/{server.pid}/task").glob("*/status"))
    return sum(
        int(found)
        for text in texts
        for found in re.findall(r"(?m)^voluntary_ctxt_switches:\s*(\d+)", text)
    )


def idle(servers: list[Server]) -> list[float]:
    """Returns the wake-ups per second of each."""
    time.sleep(4)  # for the work that follows a start
    before = [wake_ups(server) for server in servers]
    time.sleep(SECONDS)
    return [(wake_ups(server) - count) / SECONDS for server, count in zip(servers, before)]


def write_sparsely(server: Server) -> float:
    """Returns the median time of a write, in milliseconds."""
    connection, times = Connection(server.port), []
    for _ in range(WRITES_PER_SECOND * SECONDS):
        begun = time.perf_counter()
        connection.send([f"SET key {'v' * 64}"])
        times.append(time.perf_counter() - begun)
        time.sleep(max(0.0, 1 / WRITES_PER_SECOND - times[-1]))
    return statistics.median(times) * 1000


def syncs_per_write(server: Server) -> float:
    words = ["strace", "-f", "-q", "-e", "trace=fsync,fdatasync", "-p", str(server.pid)]
    with subprocess.Popen(words, stderr=subprocess.PIPE, text=True) as tracer:
        time.sleep(0.5)
        write_sparsely(server)
        tracer.terminate()
        return len(re.findall(r"sync\(", tracer.communicate()[1])) / (WRITES_PER_SECOND * SECONDS)


def encoded(*words: bytes) -> bytes:
    return b"*%d\r\n" % len(words) + b"".join(
        b"$%d\r\n%s\r\n" % (len(word), word) for word in words
    )


def write_pages(server: Server, each: int) -> float | None:
    """Eight clients pipeline values of 1 MB under new keys. Returns MB per second, or None after an error."""
    answered: list[int] = []

    def write(client: int) -> None:
        connection = Connection(server.port)
        try:
            for number in range(each):
                connection.stream.sendall(
                    encoded(b"SET", b"page:%d:%d:%d" % (time.time_ns(), client, number), PAGE)
                )
            answered.append(sum(connection.reply() == b"OK" for _ in range(each)))
        except OSError:
            answered.append(0)

    threads, begun = (
        [threading.Thread(target=write, args=[client]) for client in range(8)],
        time.perf_counter(),
    )
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    return 8 * each / (time.perf_counter() - begun) if sum(answered) == 8 * each else None


def cache_rates(server: Server) -> list[float | None]:
    """Returns the rates for a cache with room, one that is full of small keys, and one that is full of such values."""
    connection = Connection(server.port)
    connection.send(["CONFIG SET maxmemory 1gb maxmemory-policy allkeys-lru"])
    write_pages(server, 20)  # a young log is still filling its files
    with_room = write_pages(server, 20)
    connection.send(["FLUSHALL", "CONFIG SET maxmemory 64mb"])
    first = 0
    while connection.info("evicted_keys") == "0":
        connection.stream.sendall(encoded(b"EVAL", SMALL_KEYS, b"0", b"%d" % first))
        connection.reply()
        first += 5000
    return [with_room, write_pages(server, 20), write_pages(server, 20)]


def column(leader: Server, nodes: list[Server]) -> list[str]:
    follower = next((node for node in nodes if node is not leader), None)
    rates = [f"{rate:.0f}" for rate in idle([leader, follower] if follower else [leader])]
    cpu, latency = leader.cpu(), write_sparsely(leader)
    cpu = (leader.cpu() - cpu) / SECONDS
    cells = [", ".join(rates), f"{latency:.2f} ms", f"{cpu:.2%}", f"{syncs_per_write(leader):.2f}"]
    with_room, *full = cache_rates(leader)
    assert with_room, f"{leader.name} fails although it has room"
    return [
        *cells,
        f"{with_room:.0f} MB/s",
        *(f"{rate / with_room:.2f}" if rate else "errors" for rate in full),
    ]


def table(raft: str, previous: tuple[str, str] | None) -> Iterator[str]:
    """`previous` is the name and the program of an earlier version."""
    columns = {}
    for name, program in [("Raft", raft), *([previous] if previous else [])]:
        with Launcher(raft) as launcher:
            cluster = launcher.cluster(name, program=program)
            columns[name] = column(cluster.start(), cluster.nodes)
    with Launcher(raft) as launcher:
        columns["Redis `always`"] = column(launcher.durable_redis(), [])
    rows = [
        "wake-ups per second of an idle leader and follower",
        f"time of a write, at {WRITES_PER_SECOND} writes per second",
        "the leader's CPU at that rate",
        "its syncs per write",
        "pipelined values of 1 MB into a cache with room",
        "relative to that, into a cache full of small keys",
        "into a cache full of such values",
    ]
    yield f"| | {' | '.join(columns)} |"
    yield f"|---|{'---:|' * len(columns)}"
    for row, *cells in zip(rows, *columns.values()):
        yield f"| {row} | {' | '.join(cells)} |"
