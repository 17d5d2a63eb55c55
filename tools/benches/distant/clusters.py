"""Our nodes and etcd's on three hosts, behind the same operations."""

import base64
import contextlib
import http.client
import json
from collections.abc import Callable, Iterator
from typing import Any, Protocol, Self

from distant.disks import slow_disk
from launcher import ETCD_PORT, PORT, Connection, Launcher, until
from launcher.network import Network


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
        self.connection.call("set", key, value)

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
        self.connection.request(
            "POST", f"/v3/kv/{method}", json.dumps({**options, **encoded}).encode()
        )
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


class Cluster:
    """A new cluster of "Raft" or "etcd"."""

    def __init__(self, name: str, program: str, network: Network, slow_disks: bool = False) -> None:
        self.name, self.program, self.network, self.slow_disks = name, program, network, slow_disks
        self.variables: dict[str, str] = {}
        self.client: Callable[[str], Client] = EtcdClient if name == "etcd" else RedisClient

    @contextlib.contextmanager
    def running(self) -> Iterator[Self]:
        with Launcher(self.program, self.network) as launcher:
            is_etcd = self.name == "etcd"
            cluster = (
                launcher.etcd_cluster(self.program)
                if is_etcd
                else launcher.cluster(variables=self.variables)
            )
            disks = cluster.nodes if self.slow_disks else []
            self.written = {node: launcher.enter_context(slow_disk(node.data)) for node in disks}
            self.leader = cluster.start()
            self.follower = next(node for node in cluster.nodes if node is not self.leader)
            if is_etcd:  # It can have a leader before all nodes serve.
                until(
                    lambda: all(not EtcdClient(node.host).exists("none") for node in cluster.nodes)
                )
            yield self
