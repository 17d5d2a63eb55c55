"""Delay and limited bandwidth between hosts. A process relays their packets, since not every kernel has netem."""

import collections
import contextlib
import ctypes
import fcntl
import heapq
import multiprocessing
import os
import select
import socket
import struct
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from launcher.network import RoutedNetwork, ip

TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x0001, 0x1000  # linux/if_tun.h
DEVICE = "distance"
# Jumbo frames, as within a cloud's network. With smaller ones the relay could not carry a gigabit.
MTU = 9000
# A link drops the packets that would wait longer than this many seconds.
BUFFER = 0.1
GIGABIT = 125e6


def relay(device: int, delay: float, rate: float) -> None:
    """Returns each packet to the kernel when it would arrive. Each direction between two hosts is a link of its own."""
    travelling: list[tuple[float, bytes]] = []
    busy_until: dict[bytes, float] = collections.defaultdict(float)
    while True:
        now = time.monotonic()
        while travelling and travelling[0][0] <= now:
            os.write(device, heapq.heappop(travelling)[1])
        try:
            packet = os.read(device, MTU)
        except BlockingIOError:
            select.select(
                [device],
                [],
                [],
                max(0, travelling[0][0] - time.monotonic()) if travelling else None,
            )
            continue
        addresses = packet[12:20]
        if busy_until[addresses] <= now + BUFFER:
            busy_until[addresses] = max(busy_until[addresses], now) + len(packet) / rate
            heapq.heappush(travelling, (busy_until[addresses] + delay, packet))


class DistantNetwork(RoutedNetwork):
    """Hosts that can be moved apart. Clients stay next to every host."""

    def __init__(self) -> None:
        # Relayed packets come from another device than their sender's.
        for devices in ("all", "default"):
            Path(f"/proc/sys/net/ipv4/conf/{devices}/rp_filter").write_text("0")
        super().__init__()
        for number, host in enumerate(self.hosts, 1):
            # The routing table is empty unless they are apart.
            ip(f"link set host{number} mtu {MTU}", f"rule add iif host{number} lookup 1")
            ip(f"link set eth0 mtu {MTU}", prefix=self.prefix(host))

    @contextlib.contextmanager
    def apart(self, round_trip: float, rate: float = GIGABIT) -> Iterator[None]:
        """Gives all links this round-trip time in seconds, and this rate in bytes a second."""
        with open("/dev/net/tun", "r+b", buffering=0) as device:
            fcntl.ioctl(
                device, TUNSETIFF, struct.pack("16sH22x", DEVICE.encode(), IFF_TUN | IFF_NO_PI)
            )
            os.set_blocking(device.fileno(), False)
            process = multiprocessing.get_context("fork").Process(
                target=relay, args=(device.fileno(), round_trip / 2, rate)
            )
            process.start()
            try:
                ip(
                    f"link set {DEVICE} up mtu {MTU} txqueuelen 10000",
                    f"route add default dev {DEVICE} table 1",
                )
                yield
                assert process.is_alive(), "the relay has failed"
            finally:
                process.kill()
                process.join()

    def sent(self) -> int:
        """Returns the bytes that the hosts have sent to each other since they were moved apart, with TCP's headers and repeats."""
        return int(Path("/proc/net/dev").read_text().split(f"{DEVICE}:")[1].split()[8])

    def socket_at(self, host: str) -> socket.socket:
        def create() -> socket.socket:
            with open(f"/run/netns/{host}") as namespace:
                if ctypes.CDLL(None, use_errno=True).setns(namespace.fileno(), 0):
                    raise OSError(ctypes.get_errno(), "setns")
            return socket.socket()

        with ThreadPoolExecutor(1) as thread:  # only that thread changes its namespace
            return thread.submit(create).result()

    def transfer_time(self, size: int) -> float:
        """Returns the seconds from sending so many bytes over a new TCP connection until the receiver has confirmed them."""
        with (
            self.socket_at(self.hosts[0]) as sender,
            self.socket_at(self.hosts[1]) as listener,
            ThreadPoolExecutor(1) as thread,
        ):
            listener.bind((self.hosts[1], 0))
            listener.listen()
            sender.connect(listener.getsockname())
            with listener.accept()[0] as receiver:
                begun, left = time.monotonic(), size
                thread.submit(sender.sendall, bytes(size))
                while left:
                    left -= len(receiver.recv(1 << 20))
            sender.recv(1)  # the end of the stream
            return time.monotonic() - begun
