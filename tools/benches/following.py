"""How far three nodes are behind a Redis that `raft follow` follows, at a steady rate of writes.

The lag is what a reader sees: every 50 ms the time is written to Redis, and read at our leader until it is there.
"""

import argparse
import random
import socket
import statistics
import sys
import threading
import time

from launcher import Connection, Launcher, release_build

# Batches of writes in a second.
BATCHES = 200
KEYS = 100_000


def batch(size: int) -> bytes:
    forms = ["SET s:{0} {1}", "INCR c:{0}", "HSET h:{0} field {1}", "SET e:{0} {1} EX 3600"]
    lines = (random.choice(forms).format(random.randrange(KEYS), "x" * 64) for _ in range(size))
    return "".join(line + "\r\n" for line in lines).encode()


def load(port: int, rate: int, seconds: int) -> None:
    batches = [batch(rate // BATCHES) for _ in range(2 * BATCHES)]
    with socket.create_connection(("127.0.0.1", port)) as stream:
        stream.sendall(b"CLIENT REPLY OFF\r\n")
        start = time.monotonic()
        for number in range(seconds * BATCHES):
            time.sleep(max(0, start + number / BATCHES - time.monotonic()))
            stream.sendall(batches[number % len(batches)])
        print(f"{rate * seconds / (time.monotonic() - start):,.0f} writes a second")


def lag(old: Connection, ours: Connection) -> float:
    now = time.monotonic()
    old.send([f"SET probe {now}"])
    while ours.send(["GET probe"]) != [str(now).encode()]:
        if time.monotonic() > now + 60:
            sys.exit("a write has not arrived in a minute")
        time.sleep(0.002)
    return time.monotonic() - now


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("raft", type=release_build)
    parser.add_argument("--rate", type=int, default=50_000, help="writes a second")
    parser.add_argument("--seconds", type=int, default=30)
    parser.add_argument("--keys", type=int, default=1_000_000, help="in the full copy")
    options = parser.parse_args()
    with Launcher(options.raft) as launcher:
        settings = (
            "--enable-debug-command yes --repl-diskless-sync-delay 0 --repl-backlog-size 256mb"
        )
        redis, cluster = launcher.redis(*settings.split()), launcher.cluster(transport="tcp")
        ours, old = cluster.start().connect(), redis.connect()
        old.send([f"DEBUG POPULATE {options.keys} key 64"])
        began = time.monotonic()
        follower = launcher.spawn(
            options.raft,
            "follow",
            f"redis://{redis.address}",
            "--at",
            cluster.addresses,
            stdout=None,
        )
        while (
            old.send(["SET probe 0", "WAIT 1 1000"])[1] != b"1"
            or ours.info("link_phase") != "following"
        ):
            if follower.poll() is not None:
                sys.exit("raft follow has ended")
        print(f"the copy of {options.keys:,} keys took {time.monotonic() - began:.1f} s")
        writer = threading.Thread(
            target=load, args=(redis.port, options.rate, options.seconds), daemon=True
        )
        writer.start()
        lags = []
        while writer.is_alive():
            lags.append(1000 * lag(old, ours))
            time.sleep(0.05)
        print(
            f"replication lag: median {statistics.median(lags):.0f} ms, maximum {max(lags):.0f} ms"
        )
