"""Three hosts with our nodes, or with Redis and Sentinel. Needs a network namespace of its own."""

import contextlib
import os
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import TypeVar

from connection import Connection
from jobs.network import Network, ip

LOOPBACK = Network()
HOSTS = LOOPBACK.hosts
PORT, SENTINEL_PORT = 7001, 27001
T = TypeVar("T")


def run(*words: str) -> None:
    subprocess.run(words, check=True, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)


def until(holds: Callable[[], T]) -> T:
    end = time.monotonic() + 90
    while time.monotonic() < end:
        try:
            if found := holds():
                return found
        except (OSError, IndexError, subprocess.CalledProcessError):
            pass  # a server is not there yet
        time.sleep(0.1)
    raise TimeoutError(holds)


def enter_namespaces(*more: str) -> None:
    """Starts this program again with a network, mounts and processes of its own, which do not outlive it."""
    if "IN_OWN_NAMESPACES" not in os.environ:
        os.environ["IN_OWN_NAMESPACES"] = "1"
        os.execvp("unshare", ["unshare", *more, "--net", "--pid", "--mount-proc", "--kill-child", sys.executable, *sys.argv])
    ip("link set lo up")


def go_apart(install: Path, variable: str) -> None:
    """Installs, puts the installation's folder in the variable, and enters namespaces that need no root."""
    if variable not in os.environ:
        folder = subprocess.run([install], check=True, stdout=subprocess.PIPE, text=True).stdout.strip()
        os.environ.update({variable: folder, "NODE_PATH": f"{folder}/node_modules"})
    enter_namespaces("--map-root-user")


class Servers:
    def __init__(self, folder: Path, network: Network) -> None:
        self.folder, self.network, self.hosts = folder, network, network.hosts
        self.processes: dict[str, list[subprocess.Popen[bytes]]] = {}
        self.environment = dict(os.environ)

    def data(self, host: str) -> Path:
        return self.folder / host

    def commands(self, host: str) -> list[list[str]]:
        raise NotImplementedError

    def leader(self) -> str:
        """Waits until all three hosts are healthy, and returns the one that takes writes."""
        raise NotImplementedError

    def start(self, host: str) -> None:
        commands = ([*self.network.prefix(host), *words] for words in self.commands(host))
        with (self.folder / f"{host}.log").open("a") as log:
            self.processes[host] = [subprocess.Popen(words, env=self.environment, stdout=log, stderr=log) for words in commands]

    def kill(self, host: str) -> None:
        for process in self.processes.pop(host):
            process.kill()
            process.wait()

    @contextlib.contextmanager
    def killed(self, host: str) -> Iterator[None]:
        self.kill(host)
        yield
        self.start(host)


class Raft(Servers):
    def __init__(self, folder: Path, program: str, network: Network = LOOPBACK) -> None:
        super().__init__(folder, network)
        self.program = program
        self.environment["RAFT_CLIENT_PROTECTED"] = "false"
        run(program, "init", str(folder / "cluster"), "--insecure", "--members", ",".join(f"{host}:{PORT}" for host in self.hosts))

    def data(self, host: str) -> Path:
        return self.folder / f"cluster/n{self.hosts.index(host) + 1}"

    def commands(self, host: str) -> list[list[str]]:
        return [[self.program, "serve", "--config", f"{self.data(host)}.toml"]]

    def leader(self) -> str:
        def leads(host: str) -> bool:
            node = Connection(PORT, host)
            return node.info("raft_leader_address") == f"{host}:{PORT}" and node.info("raft_survives") == "1"

        return until(lambda: next(filter(leads, self.hosts), ""))

    def transfer(self, host: str) -> str:
        def has_taken_over() -> str:
            run(self.program, "transfer", str(self.hosts.index(host) + 1), "--at", f"{host}:{PORT}")
            return host

        return until(has_taken_over)


class WithWitness(Raft):
    """The last host is a witness."""

    def commands(self, host: str) -> list[list[str]]:
        return [[*words, "--witness"] if host == self.hosts[-1] else words for words in super().commands(host)]


class Redis(Servers):
    """Syncs every write, and fails over after a second of silence."""

    def __init__(self, folder: Path, network: Network, settings: str) -> None:
        super().__init__(folder, network)
        first = self.hosts[0]
        for host in self.hosts:
            own = self.data(host)
            own.mkdir()
            both = f"bind {host}\nprotected-mode no\ndir {own}\n"
            (own / "redis.conf").write_text(
                f'{both}port {PORT}\nappendonly yes\nappendfsync always\nsave ""\nrepl-diskless-sync-delay 0\n{settings}'
                + (f"replicaof {first} {PORT}\n" if host != first else "")
            )
            (own / "sentinel.conf").write_text(
                f"{both}port {SENTINEL_PORT}\nsentinel monitor mymaster {first} {PORT} 2\n"
                "sentinel down-after-milliseconds mymaster 1000\nsentinel failover-timeout mymaster 2000\n"
            )

    def commands(self, host: str) -> list[list[str]]:
        own = self.data(host)
        return [["redis-server", str(own / "redis.conf")], ["redis-server", str(own / "sentinel.conf"), "--sentinel"]]

    def leader(self) -> str:
        def master() -> str:
            view, *others = {Connection(SENTINEL_PORT, host).info("master0") for host in self.hosts}
            host = view.split("address=")[1].split(":")[0]
            agreed = not others and view.endswith("slaves=2,sentinels=3")
            return host if agreed and Connection(PORT, host).text("INFO replication").count("state=online") == 2 else ""

        return until(master)
