"""Starts and stops the servers of all benchmarks: our nodes, Redis, Sentinel and etcd."""

import contextlib
import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from types import TracebackType
from typing import TypeVar

from connection import Connection
from network import Network

LOCALHOST = "127.0.0.1"
# The client port of a server that has a host to itself.
PORT, ETCD_PORT = 7001, 2379
# A node's ports for peers and for Sentinel clients are this far above its client port.
PEER_OFFSET, SENTINEL_OFFSET = 10_000, 20_000
SENTINEL_PORT = PORT + SENTINEL_OFFSET

T = TypeVar("T")
Variables = dict[str, str]


def executable(program: str) -> str:
    """Returns a program's absolute path, because servers start in other directories."""
    return os.path.abspath(
        shutil.which(program) or sys.exit(f"{program} is not an executable file")
    )


def release_build(program: str) -> str:
    """Returns the program's absolute path. Refuses a debug build, whose figures would mislead."""
    path = shutil.which(os.path.abspath(program)) or shutil.which(program)
    advice = "run `cargo build --release`, and pass target/release/raft"
    if not path:
        sys.exit(f"{program} is not an executable file: {advice}")
    if b"debug build" in subprocess.check_output([path, "--version"], stderr=subprocess.STDOUT):
        sys.exit(f"{program} is a debug build: {advice}")
    return os.path.realpath(path)


def output(*words: object, variables: Variables | None = None, check: bool = False) -> str:
    """Returns what a program prints. Without `check`, it may fail."""
    environment = os.environ | (variables or {})
    done = subprocess.run(
        list(map(str, words)), env=environment, capture_output=True, text=True, check=False
    )
    if check and done.returncode:
        raise ChildProcessError(f"{done.args} exited with {done.returncode}: {done.stderr}")
    return done.stdout


def until(condition: Callable[[], T | None], timeout: float = 90, interval: float = 0.1) -> T:
    """Polls until the condition returns a true value, and returns that."""
    deadline, error = time.monotonic() + timeout, None
    while time.monotonic() < deadline:
        try:
            if found := condition():
                return found
        except (OSError, IndexError) as failure:  # A server is starting, or has no leader.
            error = failure
        time.sleep(interval)
    raise TimeoutError(f"{condition} did not hold within {timeout} s") from error


def is_free(port: int) -> bool:
    try:
        for offset in 0, PEER_OFFSET, SENTINEL_OFFSET:
            socket.create_server((LOCALHOST, port + offset)).close()
    except OSError:
        return False
    return True


FREE_PORTS = filter(is_free, range(7700, 9000))


@dataclass(eq=False)
class Server:
    """A server that can be killed and started again. The first command serves the clients."""

    name: str
    port: int
    pid: int = 0
    host: str = LOCALHOST
    commands: list[list[object]] = field(default_factory=list)
    environment: Variables = field(default_factory=dict)
    # What `raft cli` and `raft bench` need to connect.
    client_variables: Variables = field(default_factory=dict)
    # The working directory, which has the output in the file `log`.
    directory: Path = Path()
    data: Path = Path()
    processes: list[subprocess.Popen[bytes]] = field(default_factory=list)

    @property
    def address(self) -> str:
        return f"{self.host}:{self.port}"

    def start(self) -> None:
        environment = os.environ | self.environment
        with (self.directory / "log").open("a") as log:
            for command in self.commands:
                words = list(map(str, command))
                self.processes.append(
                    subprocess.Popen(
                        words, env=environment, cwd=self.directory, stdout=log, stderr=log
                    )
                )
        self.pid = self.processes[0].pid

    def kill(self, how: signal.Signals = signal.SIGKILL) -> None:
        """Sends the signal, and waits until the server has exited."""
        for process in self.processes:
            process.send_signal(how)
            process.wait()
        self.processes.clear()

    @contextlib.contextmanager
    def killed(self) -> Iterator[None]:
        self.kill()
        yield
        self.start()

    def connect(self) -> Connection:
        return Connection(self.port, self.host)

    def log(self) -> str:
        file = self.directory / "log"
        return file.read_text(errors="replace") if file.exists() else ""

    def cpu(self) -> float:
        """Returns the CPU seconds of all threads, including those that have exited."""
        times = Path(f"/proc/{self.pid}/stat").read_text().rsplit(")", 1)[1].split()[11:13]
        return sum(map(int, times)) / os.sysconf("SC_CLK_TCK")

    def peak(self) -> float:
        """Returns the peak resident memory in MiB."""
        return (
            int(Path(f"/proc/{self.pid}/status").read_text().split("VmHWM:")[1].split()[0]) / 1024
        )


@dataclass
class Cluster:
    program: str
    nodes: list[Server]

    @property
    def addresses(self) -> str:
        return ",".join(node.address for node in self.nodes)

    def leads(self, node: Server) -> bool:
        raise NotImplementedError

    def leader(self) -> Server:
        """Waits for the node that takes writes."""
        return until(lambda: next(filter(self.leads, self.nodes), None))

    def start(self) -> Server:
        """Starts all nodes, and waits for the leader."""
        for node in self.nodes:
            node.start()
        return self.leader()


class RaftCluster(Cluster):
    def leads(self, node: Server) -> bool:
        """Whether the node is the leader, and all nodes are healthy."""
        if node.client_variables:
            info = output(
                self.program,
                "cli",
                "--at",
                node.address,
                "info",
                "raft",
                variables=node.client_variables,
            )
        else:
            info = node.connect().text("INFO raft")
        survives = (len(self.nodes) - 1) // 2
        return {f"raft_leader_address:{node.address}", f"raft_survives:{survives}"} <= set(
            info.split()
        )

    def current_leader(self) -> Server:
        """Returns the leader at once, even if a follower lags."""

        def is_leader(node: Server) -> bool:
            return "role:master" in node.connect().text("INFO replication")

        return until(lambda: next(filter(is_leader, self.nodes), None), interval=0.05)

    def transfer(self, node: Server) -> Server:
        """Makes this node the leader."""

        def has_taken_over() -> Server:
            output(
                self.program,
                "transfer",
                self.nodes.index(node) + 1,
                "--at",
                node.address,
                check=True,
            )
            return node

        return until(has_taken_over)


class SentinelCluster(Cluster):
    def leads(self, node: Server) -> bool:
        """Whether all Sentinels name this node, and both of its replicas are online."""
        view, *others = {
            Connection(SENTINEL_PORT, each.host).info("master0") for each in self.nodes
        }
        is_agreed = not others and view.endswith(f"address={node.address},slaves=2,sentinels=3")
        return is_agreed and node.connect().text("INFO replication").count("state=online") == 2


class EtcdCluster(Cluster):
    def leads(self, node: Server) -> bool:
        report = output(
            f"{self.program}ctl", f"--endpoints={node.address}", "endpoint", "status", "-w", "json"
        )
        states = [each["Status"] for each in json.loads(report or "null") or []]
        return any(state.get("leader") == state["header"]["member_id"] for state in states)


def redis_command(program: str, port: int, *settings: object) -> list[object]:
    return [program, "--bind", LOCALHOST, "--port", port, "--save", "", *settings]


class Launcher(contextlib.ExitStack):
    """Owns a temporary directory and processes. Leaving its `with` kills and removes them all.

    With a network, each node of a cluster runs on one of its hosts. Without one, all servers use
    free ports of localhost. Clusters and nodes are returned before their start, so that the caller
    can change their commands, environments and disks.
    """

    def __init__(self, raft: str, network: Network | None = None, parent: str = "/var/tmp") -> None:
        """The default parent directory is on a disk, whereas /tmp may be in memory."""
        super().__init__()
        self.raft, self.network = raft, network
        self.directory = Path(self.enter_context(tempfile.TemporaryDirectory(dir=parent))).resolve()
        self.servers: list[Server] = []
        self.tools: list[subprocess.Popen[bytes]] = []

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
            for server in self.servers:
                print(
                    f"{server.name} at {server.address}:",
                    *server.log().splitlines()[-12:],
                    sep="\n  ",
                    file=sys.stderr,
                )
        super().__exit__(kind, error, trace)

    def spawn(
        self,
        *words: object,
        variables: Variables | None = None,
        stdout: int | None = subprocess.DEVNULL,
    ) -> subprocess.Popen[bytes]:
        """Starts a program that needs no restart, such as a tool or a load generator."""
        environment = os.environ | (variables or {})
        process = subprocess.Popen(
            list(map(str, words)), env=environment, cwd=self.directory, stdout=stdout
        )
        self.tools.append(self.enter_context(process))
        return process

    def add(self, server: Server, *commands: Sequence[object]) -> Server:
        """Gives a server its commands and a working directory."""
        prefix = self.network.prefix(server.host) if self.network else ()
        server.commands = [[*prefix, *command] for command in commands]
        server.directory = Path(tempfile.mkdtemp(dir=self.directory))
        self.servers.append(server)
        return server

    def place(self, name: str, count: int = 3, port: int = PORT) -> list[Server]:
        """Chooses the addresses of a cluster's nodes."""
        if self.network:
            return [Server(name, port, host=host) for host in self.network.hosts[:count]]
        return [Server(name, next(FREE_PORTS)) for _ in range(count)]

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
        transport: str = "",
        secret: bool = False,
        tls: bool = False,
        variables: Variables | None = None,
    ) -> RaftCluster:
        """Prepares a cluster of our nodes with `raft init`."""
        cluster = RaftCluster(program or self.raft, self.place(name, count))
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

    def redis(
        self,
        *settings: object,
        name: str = "Redis",
        program: str = "redis-server",
        port: int = 0,
        tls: bool = False,
    ) -> Server:
        """Starts a Redis on localhost that takes no snapshots, and waits until it serves."""
        server = Server(name, port or next(FREE_PORTS))
        command = redis_command(program, 0 if tls else server.port, *settings)
        if tls:
            certificate, key, ca = self.certificate("redis")
            command += [
                "--tls-port",
                server.port,
                "--tls-cert-file",
                certificate,
                "--tls-key-file",
                key,
            ]
            command += ["--tls-ca-cert-file", ca, "--tls-auth-clients", "no"]
            server.client_variables = {"RAFT_CACERT": str(ca)}
        self.add(server, command).start()
        until(
            lambda: (
                "master"
                in output(
                    self.raft,
                    "cli",
                    "--at",
                    server.address,
                    "role",
                    variables=server.client_variables,
                )
            )
        )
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
