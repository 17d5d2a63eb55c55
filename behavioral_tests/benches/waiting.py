"""waiting.py LOAD PORT...: waiters, groups and subscribers, for the series `queues` of beside_redis."""

import re
import select
import statistics
import subprocess
import sys
import time
from collections.abc import Callable

from connection import Connection

VALUE = "v" * 64


def hand_over(first: int, second: int) -> None:
    """Prints the time from a push at one port to the pop's reply at another, and that of a write at each."""
    pusher, waiter = Connection(first), Connection(second)
    handed, written = [], []
    for _ in range(500):
        waiter.write(["BRPOP handed 0"])
        time.sleep(0.003)
        begun = time.perf_counter()
        pusher.write(["LPUSH handed job"])
        assert waiter.reply() == [b"handed", b"job"]
        handed.append(time.perf_counter() - begun)
        pusher.reply()
        time.sleep(0.003)
        begun = time.perf_counter()
        pusher.send(["SET a 1"])
        waiter.send(["SET a 2"])
        written.append(time.perf_counter() - begun)
    print(f"a hand-over takes {statistics.median(handed) * 1e3:.2f} ms, two writes {statistics.median(written) * 1e3:.2f}")


def receive(connections: list[Connection], is_done: Callable[[Connection, bytes], bool]) -> None:
    """Hands what each connection receives to a function, until that says that the connection is done."""
    poll, left = select.epoll(), {each.stream.fileno(): each for each in connections}
    for descriptor in left:
        poll.register(descriptor, select.EPOLLIN)
    while left:
        for descriptor, _ in poll.poll(30) or sys.exit("nothing has come for 30 s"):
            if is_done(left[descriptor], left[descriptor].stream.recv(1 << 16) or sys.exit("a connection was closed")):
                poll.unregister(descriptor)
                del left[descriptor]


def group(port: int) -> None:
    """Prints how many entries 50 consumers read and acknowledge in a second, 16 at a time."""
    count, server = 160_000, Connection(port)
    server.send(["DEL jobs", "XGROUP CREATE jobs workers 0 MKSTREAM"])
    for _ in range(count // 1000):
        server.send([f"XADD jobs * job {VALUE}"] * 1000)
    consumers = {Connection(port): f"XREADGROUP GROUP workers {name} COUNT 16 STREAMS jobs >" for name in range(50)}
    received = dict.fromkeys(consumers, b"")

    def go_on(consumer: Connection, more: bytes) -> bool:
        received[consumer] += more
        if received[consumer] == b":16\r\n":
            received[consumer] = b""
            consumer.write([consumers[consumer]])
        elif received[consumer].count(f"{VALUE}\r\n".encode()) == 16:
            ids, received[consumer] = re.findall(rb"\n(\d+-\d+)\r", received[consumer]), b""
            consumer.write([f"XACK jobs workers {b' '.join(ids).decode()}"])
        return received[consumer] == b"*-1\r\n"

    begun = time.perf_counter()
    for consumer, request in consumers.items():
        consumer.write([request])
    receive(list(consumers), go_on)
    print(round(count / (time.perf_counter() - begun)))
    assert server.send(["XPENDING jobs workers"]) == [[b"0", None, None, None]]


def deliveries(*ports: int) -> None:
    """Prints how many messages 1,000 subscribers get in a second. 50 clients publish, each one at a time."""
    count, subscribers = 3000, [Connection(ports[number % len(ports)]) for number in range(1000)]
    for subscriber in subscribers:
        subscriber.send(["SUBSCRIBE news"])
    missing = dict.fromkeys(subscribers, count * len(f"*3\r\n$7\r\nmessage\r\n$4\r\nnews\r\n$64\r\n{VALUE}\r\n"))

    def has_all(subscriber: Connection, more: bytes) -> bool:
        missing[subscriber] -= len(more)
        return missing[subscriber] <= 0

    begun = time.perf_counter()
    publishers = ["redis-benchmark", "-p", str(ports[0]), "-n", str(count), "-c", "50", "publish", "news", VALUE]
    with subprocess.Popen(publishers, stdout=subprocess.DEVNULL):
        receive(subscribers, has_all)
        print(round(count * len(subscribers) / (time.perf_counter() - begun)))


def idle(port: int) -> None:
    """Keeps 5,000 waiters and 5,000 subscribers, each with a name of its own, until stdin ends."""
    server, clients = Connection(port), [Connection(port) for _ in range(10_000)]
    for number, client in enumerate(clients):
        client.write([f"SUBSCRIBE channel:{number}" if number % 2 else f"BRPOP list:{number} 0"])
    for client in clients[1::2]:
        client.reply()
    while server.info("blocked_clients") != "5000":
        time.sleep(0.1)
    print("ready", flush=True)
    sys.stdin.read()


LOADS: dict[str, Callable[..., None]] = {load.__name__: load for load in (hand_over, group, deliveries, idle)}
LOADS[sys.argv[1]](*map(int, sys.argv[2:]))
