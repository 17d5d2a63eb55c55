"""Finds free ports, which parallel tests in Python and in Rust then leave alone."""

import contextlib
import random
import socket
import sys

LOCALHOST = "127.0.0.1"
# The client port of a server that has a host to itself.
PORT, ETCD_PORT = 7001, 2379
# A node's ports for peers and for Sentinel clients are this far above its client port.
PEER_OFFSET, SENTINEL_OFFSET = 10_000, 20_000
SENTINEL_PORT = PORT + SENTINEL_OFFSET
# All three ports of a node stay below those that the system assigns itself, from 32768 on.
CLIENT_PORTS = range(10_000, 32_768 - SENTINEL_OFFSET)


def claim_port(stack: contextlib.ExitStack) -> int:
    """Returns a free client port. It stays claimed until the stack closes, even while unused."""
    for port in random.SystemRandom().sample(CLIENT_PORTS, len(CLIENT_PORTS)):
        with contextlib.suppress(OSError), contextlib.ExitStack() as locks:
            # The locks of the Python package, and of raft/testbed/src/ports.rs.
            locks.enter_context(socket.socket(type=socket.SOCK_DGRAM)).bind((LOCALHOST, port))
            if sys.platform == "linux":
                locks.enter_context(socket.socket(socket.AF_UNIX)).bind(f"\0raft demo {port}")
            for offset in 0, PEER_OFFSET, SENTINEL_OFFSET:
                socket.create_server((LOCALHOST, port + offset)).close()
            stack.push(locks.pop_all())
            return port
    raise OSError("found no free port")
