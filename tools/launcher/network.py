"""Three hosts on one machine. Call `enter_namespaces` first, so that the machine's own network stays untouched."""

import contextlib
import itertools
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path


def ip(*commands: str, prefix: tuple[str, ...] = ()) -> None:
    subprocess.run([*prefix, "ip", "-batch", "-"], input="\n".join(commands), text=True, check=True)


def enter_namespaces(*flags: str) -> None:
    """Starts this program again with a network, mounts and processes of its own, which do not outlive it."""
    if "IN_OWN_NAMESPACES" not in os.environ:
        os.environ["IN_OWN_NAMESPACES"] = "1"
        os.execvp(
            "unshare",
            [
                "unshare",
                *flags,
                "--net",
                "--pid",
                "--mount-proc",
                "--kill-child",
                sys.executable,
                *sys.orig_argv[1:],
            ],
        )
    ip("link set lo up")


def install_and_isolate(install: Path, variable: str) -> None:
    """Installs clients, puts their directory in the variable, and enters namespaces that need no root."""
    if variable not in os.environ:
        directory = subprocess.check_output([install], text=True).strip()
        os.environ.update({variable: directory, "NODE_PATH": f"{directory}/node_modules"})
    enter_namespaces("--map-root-user")


class Network:
    """Hosts that are only loopback addresses."""

    hosts: tuple[str, ...] = ("127.0.1.1", "127.0.1.2", "127.0.1.3")

    def prefix(self, host: str) -> tuple[str, ...]:
        """Returns the words that make a command run on this host."""
        return ()


class RoutedNetwork(Network):
    """Each host is a network namespace. The caller's namespace routes between them, and holds the clients."""

    hosts: tuple[str, ...] = ("10.0.1.2", "10.0.2.2", "10.0.3.2")
    ROUTED = "10.0.0.0/16"

    def __init__(self) -> None:
        # `ip netns` writes there.
        subprocess.run(["mount", "-t", "tmpfs", "tmpfs", "/run"], check=True)
        Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
        for number, host in enumerate(self.hosts, 1):
            link, router = f"host{number}", f"10.0.{number}.1"
            ip(
                f"netns add {host}",
                f"link add {link} up type veth peer name eth0 netns {host}",
                f"address add {router}/24 dev {link}",
            )
            setup = (
                "link set lo up",
                "link set eth0 up",
                f"address add {host}/24 dev eth0",
                f"route add default via {router}",
            )
            ip(*setup, prefix=self.prefix(host))

    def prefix(self, host: str) -> tuple[str, ...]:
        return "nsenter", f"--net=/run/netns/{host}"

    @contextlib.contextmanager
    def partitioned(self, host: str) -> Iterator[None]:
        """Silently drops all packets between this host and the others. Clients still reach every host."""
        rules = [
            f"from {one} to {other} blackhole"
            for one, other in itertools.permutations(self.hosts, 2)
            if host in (one, other)
        ]
        ip(*(f"rule add {rule}" for rule in rules))
        yield
        ip(*(f"rule del {rule}" for rule in rules))

    @contextlib.contextmanager
    def silenced(self, host: str) -> Iterator[None]:
        """Drops all packets from this host without an error to anyone, as after a loss of power."""
        rule = f"to {self.ROUTED} blackhole"
        ip(f"rule add {rule}", prefix=self.prefix(host))
        yield
        ip(f"rule del {rule}", prefix=self.prefix(host))
