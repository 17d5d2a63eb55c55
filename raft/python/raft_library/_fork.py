"""Releases a node's descriptors in a forked child.

The child would otherwise keep the node's ports and the lock of its directory after the parent has
died, and hide that death from the other nodes. The library does not list its descriptors, so they
are recognized by what they point to.
"""

import contextlib
import os
import socket
import stat
from dataclasses import dataclass
from pathlib import Path

# The distance from a member's address to its port for replication.
PEER_OFFSET = 10_000


@dataclass(frozen=True)
class Resources:
    """What tells a node's descriptors from those of the application."""

    directory: Path
    local_ports: frozenset[int]
    remote_ports: frozenset[int]

    def release(self) -> None:
        """Point the descriptors at /dev/null. Closing them would let their numbers be reused."""
        with open(os.devnull, "rb") as null:
            for descriptor in map(int, os.listdir("/proc/self/fd")):
                with contextlib.suppress(OSError):  # that of the listing, or an unconnected socket
                    if descriptor > 2 and self._includes(descriptor):
                        os.dup2(null.fileno(), descriptor, inheritable=False)

    def _includes(self, descriptor: int) -> bool:
        if not stat.S_ISSOCK(os.fstat(descriptor).st_mode):
            return Path(os.readlink(f"/proc/self/fd/{descriptor}")).is_relative_to(self.directory)
        # With a default timeout, wrapping a socket would make it non-blocking in the parent too.
        timeout = socket.getdefaulttimeout()
        socket.setdefaulttimeout(None)
        try:
            wrapper = socket.socket(fileno=descriptor)
        finally:
            socket.setdefaulttimeout(timeout)
        try:
            return (
                wrapper.family in (socket.AF_INET, socket.AF_INET6)
                and wrapper.type == socket.SOCK_STREAM
                and (
                    wrapper.getsockname()[1] in self.local_ports
                    or wrapper.getpeername()[1] in self.remote_ports
                )
            )
        finally:
            wrapper.detach()
