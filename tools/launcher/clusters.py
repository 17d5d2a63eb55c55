"""Finds the leaders of clusters: ours, Redis with Sentinel, and etcd."""

import json
import re
import urllib.request
from dataclasses import dataclass

from .connection import Connection
from .ports import SENTINEL_PORT
from .processes import Server, output
from .waiting import until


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
            info = node.cli(self.program, "info", "raft")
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
        words = self.program, "transfer", self.nodes.index(node) + 1, "--at", node.address

        def has_taken_over() -> Server:
            output(*words, check=True)
            return node

        return until(has_taken_over)


@dataclass
class Proxy:
    """A running `raft proxy`."""

    server: Server
    http_port: int
    cluster: Cluster

    @property
    def address(self) -> str:
        return self.server.address

    def page(self, path: str) -> str:
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(f"http://{self.server.host}:{self.http_port}/{path}") as response:
            return str(response.read().decode())

    def metric(self, name: str) -> int:
        return int(re.findall(rf"(?m)^raft_proxy_{re.escape(name)} (\d+)", self.page("metrics"))[0])

    def node_in_use(self) -> Server:
        """Waits until the proxy knows that all nodes are ready, and returns the one that it uses."""

        def having(name: str) -> list[Server]:
            return [
                it for it in self.cluster.nodes if self.metric(f'{name}{{address="{it.address}"}}')
            ]

        until(lambda: having("node_ready") == self.cluster.nodes, interval=0.05)
        return having("node_in_use")[0]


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
