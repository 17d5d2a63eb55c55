"""Our nodes and etcd's on three hosts, behind the same operations."""

import base64
import contextlib
import http.client
import json
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Any, Protocol, Self

from connection import Connection
from distant.disks import slow_disk
from jobs.network import Network
from jobs.servers import PORT, Raft, Servers, until
from page.servers import Server, etcd_command, etcd_leads
from repeat import encode

ETCD_PORT = 2379


class Client(Protocol):
    """Each operation raises `ConnectionError` if the server answers with an error."""

    def set(self, key: str, value: str) -> None: ...

    def exists(self, key: str) -> bool: ...

    def revision(self) -> int:
        """How far the node itself has applied the log."""


class RedisClient:
    def __init__(self, host: str) -> None:
        self.connection = Connection(PORT, host)

    def set(self, key: str, value: str) -> None:
        self.connection.stream.sendall(encode("set", key, value))
        self.connection.reply()

    def exists(self, key: str) -> bool:
        return self.connection.text(f"EXISTS {key}") == "1"

    def revision(self) -> int:
        """A read would not tell: a node that loads a snapshot forwards even those after `READONLY`."""
        return int(self.connection.info("raft_applied_index"))


class EtcdClient:
    """Uses etcd's JSON gateway, which is too slow for measuring the rate of small requests."""

    def __init__(self, host: str) -> None:
        self.connection = http.client.HTTPConnection(host, ETCD_PORT)

    def post(self, method: str, options: dict[str, bool], **texts: str) -> dict[str, Any]:
        encoded = {name: base64.b64encode(text.encode()).decode() for name, text in texts.items()}
        self.connection.request("POST", f"/v3/kv/{method}", json.dumps({**options, **encoded}).encode())
        response = self.connection.getresponse()
        body = response.read()
        if response.status != 200:
            raise ConnectionError(body)
        return dict(json.loads(body))

    def set(self, key: str, value: str) -> None:
        self.post("put", {}, key=key, value=value)

    def exists(self, key: str) -> bool:
        return "kvs" in self.post("range", {}, key=key)

    def revision(self) -> int:
        return int(self.post("range", {"serializable": True}, key="none")["header"]["revision"])


class Etcd(Servers):
    def __init__(self, folder: Path, program: str, network: Network) -> None:
        super().__init__(folder, network)
        self.program = program
        for host in self.hosts:
            self.data(host).mkdir(0o700)

    def commands(self, host: str) -> list[list[str]]:
        peers = {f"{each}:{ETCD_PORT}": f"{each}:{ETCD_PORT + 1}" for each in self.hosts}
        return [[*etcd_command(self.program, f"{host}:{ETCD_PORT}", peers), "--data-dir", str(self.data(host))]]

    def leader(self) -> str:
        until(lambda: all(not EtcdClient(host).exists("none") for host in self.hosts))
        return until(lambda: next((host for host in self.hosts if etcd_leads(self.program, f"{host}:{ETCD_PORT}")), ""))


class Cluster(contextlib.ExitStack):
    """A new cluster of "Raft" or "etcd", which runs within a `with`."""

    def __init__(self, name: str, program: str, network: Network, slow_disks: bool = False) -> None:
        super().__init__()
        self.name, self.program, self.network, self.slow_disks = name, program, network, slow_disks
        self.variables: dict[str, str] = {}
        self.client: Callable[[str], Client] = EtcdClient if name == "etcd" else RedisClient

    def __enter__(self) -> Self:
        with contextlib.ExitStack() as stack:
            folder = Path(stack.enter_context(tempfile.TemporaryDirectory(dir="/var/tmp")))
            self.servers = (Etcd if self.name == "etcd" else Raft)(folder, self.program, self.network)
            self.servers.environment |= self.variables
            disks = self.network.hosts if self.slow_disks else ()
            self.written = {host: stack.enter_context(slow_disk(self.servers.data(host))) for host in disks}
            for host in self.network.hosts:
                self.servers.start(host)
                stack.callback(self.servers.kill, host)
            self.leader = self.servers.leader()
            self.push(stack.pop_all())
        return self

    @property
    def follower(self) -> str:
        return next(host for host in self.network.hosts if host != self.leader)

    def as_server(self) -> Server:
        port = ETCD_PORT if self.name == "etcd" else PORT
        return Server(self.name, port, self.servers.processes[self.leader][0].pid, host=self.leader)
