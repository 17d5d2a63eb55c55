"""cache.py hits PORT REDIS_PORT | flush PORT: what a cache needs, for the series `cache` of beside_redis."""

import itertools
import random
import socket
import sys
import threading
import time

KEYS = 200_000
ROOM = 20_000
READS = 400_000
IN_FLIGHT = 50
VALUE = "v" * 200


class Connection:
    def __init__(self, port: int) -> None:
        self.stream = socket.create_connection(("127.0.0.1", port))
        self.replies = self.stream.makefile("rb")

    def reply(self) -> bytes | None:
        line = self.replies.readline()
        if line[:1] not in (b"+", b":", b"$"):
            sys.exit(f"unexpected reply: {line!r}")
        if line[:1] != b"$":
            return line[1:-2]
        return None if line == b"$-1\r\n" else self.replies.read(int(line[1:]) + 2)

    def send(self, lines: list[str]) -> list[bytes | None]:
        self.stream.sendall("".join(line + "\r\n" for line in lines).encode())
        return [self.reply() for _ in lines]

    def fill(self, count: int, value: str) -> None:
        for first in range(0, count, 1000):
            self.send([f"SET old:{key:07} {value}" for key in range(first, first + 1000)])

    def used(self) -> int:
        return int((self.send(["INFO memory"])[0] or b"").split(b"used_memory:")[1].split()[0])


def hit_rate(port: int, keys: list[int]) -> tuple[float, int]:
    """Reads each key, and writes it if it is missing. Returns the hits of the second half, and the keys held."""
    server = Connection(port)
    server.fill(ROOM, VALUE)
    server.send([f"CONFIG SET maxmemory {server.used()} maxmemory-policy allkeys-lru", "FLUSHALL"])
    misses = []
    for first in range(0, len(keys), IN_FLIGHT):
        names = [f"key:{key:07}" for key in keys[first : first + IN_FLIGHT]]
        missing = [name for name, value in zip(names, server.send([f"GET {name}" for name in names])) if value is None]
        server.send([f"SET {name} {VALUE}" for name in missing])
        misses.append(len(missing))
    return 1 - sum(misses[len(misses) // 2 :]) / (len(keys) / 2), int(server.send(["DBSIZE"])[0] or 0)


def hits(ports: list[int]) -> None:
    weights = list(itertools.accumulate(1 / rank**0.99 for rank in range(1, KEYS + 1)))
    keys = random.Random(1).choices(range(KEYS), cum_weights=weights, k=READS)
    (here, held), (there, held_there) = (hit_rate(port, keys) for port in ports)
    print(f"allkeys-lru hits {here:.3f} with {held} keys, Redis {there:.3f} with {held_there}: {here / there:.3f} of it")


def flush(port: int) -> None:
    server, other = Connection(port), Connection(port)
    server.fill(1_000_000, "v")
    time.sleep(8)  # for the snapshots that are due
    flushing = threading.Timer(0.2, server.send, [["FLUSHALL ASYNC"]])
    flushing.start()
    longest, end = 0.0, time.monotonic() + 1
    while (begun := time.monotonic()) < end:
        other.send(["GET a"])
        longest = max(longest, time.monotonic() - begun)
    flushing.join()
    print(f"the longest GET around a FLUSHALL ASYNC of a million keys takes {longest * 1000:.1f} ms")


if sys.argv[1] == "hits":
    hits([int(port) for port in sys.argv[2:]])
else:
    flush(int(sys.argv[2]))
