"""cache.py hits PORT REDIS_PORT | flush PORT: what a cache needs, for the series `cache` of beside_redis."""

import itertools
import random
import sys
import threading
import time

from connection import Connection

KEYS = 200_000
ROOM = 20_000
READS = 400_000
IN_FLIGHT = 50
VALUE = "v" * 200


def fill(server: Connection, count: int, value: str) -> None:
    for first in range(0, count, 1000):
        server.send([f"SET old:{key:07} {value}" for key in range(first, first + 1000)])


def hit_rate(port: int, keys: list[int]) -> tuple[float, int]:
    """Reads each key, and writes it if it is missing. Returns the hits of the second half, and the keys held."""
    server = Connection(port)
    fill(server, ROOM, VALUE)
    server.send([f"CONFIG SET maxmemory {server.info('used_memory')} maxmemory-policy allkeys-lru", "FLUSHALL"])
    misses = []
    for first in range(0, len(keys), IN_FLIGHT):
        names = [f"key:{key:07}" for key in keys[first : first + IN_FLIGHT]]
        missing = [name for name, value in zip(names, server.send([f"GET {name}" for name in names])) if value is None]
        server.send([f"SET {name} {VALUE}" for name in missing])
        misses.append(len(missing))
    return 1 - sum(misses[len(misses) // 2 :]) / (len(keys) / 2), int(server.text("DBSIZE"))


def hits(ports: list[int]) -> None:
    weights = list(itertools.accumulate(1 / rank**0.99 for rank in range(1, KEYS + 1)))
    keys = random.Random(1).choices(range(KEYS), cum_weights=weights, k=READS)
    (here, held), (there, held_there) = (hit_rate(port, keys) for port in ports)
    print(f"allkeys-lru hits {here:.3f} with {held} keys, Redis {there:.3f} with {held_there}: {here / there:.3f} of it")


def flush(port: int) -> None:
    server, other = Connection(port), Connection(port)
    fill(server, 1_000_000, "v")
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
