"""Prepares our nodes, Redis, Sentinel and etcd, and cleans up after them."""

import contextlib
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path
from types import TracebackType
from typing import Any

from .clusters import Cluster, EtcdCluster, Proxy, RaftCluster, SentinelCluster
from .network import Network
from .ports import ETCD_PORT, LOCALHOST, PEER_OFFSET, PORT, SENTINEL_PORT, claim_port
from .processes import Process, Server, Variables, output
from .waiting import until


def redis_command(program: str, port: int, *settings: object) -> list[object]:
    return [program, "--bind", LOCALHOST, "--port", port, "--save", "", *settings]


class Launcher(contextlib.ExitStack):
    """Owns a temporary directory and processes. Leaving its `with` kills and removes them all.

    With a network, each node of a cluster runs on one of its hosts. Without one, all servers use
    free ports of localhost. Clusters and nodes are returned before their start, so that the caller
    can change their commands, environments and disks.
    """

    def __init__(
        self, raft: str = "raft", network: Network | None = None, parent: str | None = "/var/tmp"
    ) -> None:
        """The default parent directory is on a disk, whereas that of `None` may be in memory."""
        super().__init__()
        self.raft, self.network = raft, network
        self.directory = Path(self.enter_context(tempfile.TemporaryDirectory(dir=parent))).resolve()
        self.servers: list[Server] = []
        self.tools: list[Process] = []

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        # Processes go first, because the stack may hold their disks and cgroups.
        for tool in self.tools:
            tool.kill()
        for server in self.servers:
            server.kill()
        if isinstance(error, Exception):
            self.print_logs()
        super().__exit__(kind, error, trace)

    def print_logs(self) -> None:
        for server in self.servers:
            lines = server.log().splitlines()[-30:]
            print(f"{server.name} at {server.address}:", *lines, sep="\n  ", file=sys.stderr)

    def port(self) -> int:
        """Claims a free port of localhost."""
        return claim_port(self)

    def spawn(
        self,
        *words: object,
        variables: Variables | None = None,
        stdout: int | None = subprocess.DEVNULL,
    ) -> subprocess.Popen[bytes]:
        """Starts a program that needs no restart, such as a tool or a load generator."""
        self.tools.append(Process(*words, variables=variables, cwd=self.directory, stdout=stdout))
        return self.tools[-1].popen

    def run(self, *words: object, **options: Any) -> Process:
        """Starts a program with a log of its own. The options are those of `Process`."""
        log = self.directory / f"{len(self.tools)}.log"
        self.tools.append(Process(*words, log=log, cwd=self.directory, **options))
        return self.tools[-1]

    def add(self, server: Server, *commands: Sequence[object]) -> Server:
        """Gives a server its commands, a working directory and a log."""
        network = self.network if server.host != LOCALHOST else None
        prefix = network.prefix(server.host) if network else ()
        server.commands = [[*prefix, *command] for command in commands]
        server.directory = Path(tempfile.mkdtemp(dir=self.directory))
        server.log_file = server.directory / "log"
        self.servers.append(server)
        return server

    def place(self, name: str, count: int = 3, port: int = PORT) -> list[Server]:
        """Chooses the addresses of a cluster's nodes."""
        if self.network:
            return [Server(name, port, host=host) for host in self.network.hosts[:count]]
        return [Server(name, self.port()) for _ in range(count)]

    def certificate(self, name: str) -> list[Path]:
        """Returns the files of a new certificate, its key and its CA."""

        def make(name: str, more: str) -> None:
            new = f"openssl req -x509 -noenc -newkey ec -pkeyopt ec_paramgen_curve:P-256 -subj /CN={name}"
            words = f"{new} -keyout {name}.key -out {name}.crt -addext {more}".split()
            subprocess.run(words, cwd=self.directory, check=True, capture_output=True)

        if not (self.directory / "ca.crt").exists():
            make("ca", "keyUsage=critical,keyCertSign")
        names = f"subjectAltName=DNS:{name}.raft.internal,DNS:raft.internal"
        make(name, f"{names} -addext basicConstraints=CA:FALSE -CA ca.crt -CAkey ca.key")
        return [self.directory / file for file in (f"{name}.crt", f"{name}.key", "ca.crt")]

    def node(self, server: Server, *flags: object, program: str = "") -> Server:
        """Prepares one of our nodes, which its environment and these flags configure."""
        return self.add(server, [program or self.raft, "serve", *flags])

    def cluster(
        self,
        name: str = "Raft",
        count: int = 3,
        *,
        program: str = "",
        port: int = PORT,
        transport: str = "",
        secret: bool = False,
        tls: bool = False,
        variables: Variables | None = None,
    ) -> RaftCluster:
        """Prepares a cluster of our nodes with `raft init`."""
        cluster = RaftCluster(program or self.raft, self.place(name, count, port))
        directory = Path(tempfile.mkdtemp(dir=self.directory))
        flags = ["--transport", transport] if transport else []
        # Versions before 0.6.0 generate no secret, and do not have this flag.
        if not secret and "--insecure" in output(cluster.program, "init", "--help"):
            flags.append("--insecure")
        output(
            cluster.program, "init", directory, "--members", cluster.addresses, *flags, check=True
        )
        for number, node in enumerate(cluster.nodes, 1):
            self.node(node, "--config", directory / f"n{number}.toml", program=cluster.program)
            node.data = directory / f"n{number}"
            node.environment |= variables or {}
            if self.network:
                node.environment["RAFT_CLIENT_PROTECTED"] = "false"
            if tls:
                certificate, key, ca = map(str, self.certificate(str(number)))
                settings = {
                    "CERTIFICATE": certificate,
                    "KEY": key,
                    "AUTHORITY": ca,
                    "CLIENTS": "required",
                    "PEERS": "required",
                }
                node.environment |= {
                    f"RAFT_TLS_{setting}": value for setting, value in settings.items()
                }
                node.client_variables = {"RAFT_CACERT": ca}
        return cluster

    def proxy(self, cluster: Cluster) -> Proxy:
        """Starts `raft proxy` on localhost, and waits until it is ready."""
        proxy = Proxy(Server("proxy", self.port()), self.port(), cluster)
        flags = ["--listen", proxy.address, "--http", f"{LOCALHOST}:{proxy.http_port}"]
        self.add(proxy.server, [self.raft, "proxy", "--at", cluster.addresses, *flags]).start()
        until(lambda: proxy.page("readyz"))
        return proxy

    def redis(
        self,
        *settings: object,
        name: str = "Redis",
        program: str = "redis-server",
        port: int = 0,
        tls: bool = False,
    ) -> Server:
        """Starts a Redis on localhost that takes no snapshots, and waits until it serves."""
        server = Server(name, port or self.port())
        command = redis_command(program, 0 if tls else server.port, *settings)
        if tls:
            certificate, key, ca = self.certificate("redis")
            command += ["--tls-port", server.port, "--tls-auth-clients", "no"]
            command += ["--tls-cert-file", certificate, "--tls-key-file", key]
            command += ["--tls-ca-cert-file", ca]
            server.client_variables = {"RAFT_CACERT": str(ca)}
        self.add(server, command).start()
        if tls:
            until(lambda: "master" in server.cli(self.raft, "role"))
        else:
            until(lambda: b"master" in server.connect().raw_call("role"))
        return server

    def durable_redis(
        self,
        name: str = "Redis",
        program: str = "redis-server",
        tls: bool = False,
        fsync: str = "always",
    ) -> Server:
        """Starts a Redis with an append-only file, which it never rewrites."""
        settings = f"--appendonly yes --appendfsync {fsync} --auto-aof-rewrite-percentage 0"
        return self.redis(*settings.split(), name=name, program=program, tls=tls)

    def sentinel_cluster(self, settings: str) -> SentinelCluster:
        """Prepares a Redis and a Sentinel on each host of the network.

        They sync every write, and fail over after a second of silence.
        """
        assert self.network, "each Sentinel needs a host of its own"
        cluster = SentinelCluster("redis-server", self.place("Redis"))
        first = cluster.nodes[0].host
        for node in cluster.nodes:
            self.add(
                node,
                [cluster.program, "./redis.conf"],
                [cluster.program, "./sentinel.conf", "--sentinel"],
            )
            both = f"bind {node.host}\nprotected-mode no\ndir {node.directory}\n"
            (node.directory / "redis.conf").write_text(
                f'{both}port {PORT}\nappendonly yes\nappendfsync always\nsave ""\n'
                f"repl-diskless-sync-delay 0\n{settings}"
                + (f"replicaof {first} {PORT}\n" if node.host != first else "")
            )
            (node.directory / "sentinel.conf").write_text(
                f"{both}port {SENTINEL_PORT}\nsentinel monitor mymaster {first} {PORT} 2\n"
                "sentinel down-after-milliseconds mymaster 1000\n"
                "sentinel failover-timeout mymaster 2000\n"
            )
        return cluster

    def etcd_cluster(self, program: str) -> EtcdCluster:
        """Prepares three nodes of etcd with its defaults."""
        cluster = EtcdCluster(program, self.place("etcd", port=ETCD_PORT))
        peers = {node: f"http://{node.host}:{node.port + PEER_OFFSET}" for node in cluster.nodes}
        members = ",".join(f"{node.address}={peer}" for node, peer in peers.items())
        for node, peer in peers.items():
            node.data = Path(tempfile.mkdtemp(dir=self.directory))
            url = f"http://{node.address}"
            command: list[object] = [program, "--name", node.address, "--data-dir", node.data]
            command += ["--listen-client-urls", url, "--advertise-client-urls", url]
            command += ["--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer]
            self.add(node, [*command, "--initial-cluster", members])
        return cluster
