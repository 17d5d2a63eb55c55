"""Runs the code blocks of docs/sharding.md as they are, while leaders are killed.

    sudo unshare --net --mount --pid --fork --kill-child python run.py RAFT

It needs those namespaces: it takes the page's ports, and replaces /etc/hosts.
"""

import itertools
import os
import re
import runpy
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from redis import Redis, RedisError

sys.path.append(str(Path(__file__).resolve().parents[2] / "tools"))

from launcher import PORT, Launcher, Server, forget_settings, holds_within, until

PAGE = (Path(__file__).parents[2] / "docs/sharding.md").read_text()
CLUSTERS = {"a": 6381, "b": 6382}
NODES = [f"{cluster}{number}" for cluster in CLUSTERS for number in (1, 2, 3)]
KILLS = 10
WRITERS = 8
READERS = 16
INCREMENTS_PER_KEY = 5
# So many successes in a row involve both clusters.
STREAK = 100


def blocks(language: str) -> list[str]:
    return re.findall(rf"(?s)```{language}\n(.*?)```", PAGE)


def wait(what: str, look: Callable[[], Any]) -> Any:
    return until(look, 60, 0.05, what=what, ignoring=(RedisError,))


def address(node: str) -> str:
    return f"127.0.1.{NODES.index(node) + 1}"


def connect(host: str, port: int) -> Any:
    return Redis(host, port, password="PASSWORD", decode_responses=True, protocol=2)


def prepare(launcher: Launcher, node: str) -> Server:
    settings = {
        "RAFT_NAME": node,
        "RAFT_CLUSTER_MEMBERS": ",".join(f"{it}.example" for it in members(node[0])),
        "RAFT_CLUSTER_SECRET": f"the secret of the cluster {node[0]}",
        "RAFT_CLIENT_PASSWORD": "PASSWORD",
        "RAFT_CLIENT_LISTEN": address(node),
        "RAFT_PEER_LISTEN": address(node),
    }
    server = Server(node, PORT, host=address(node), environment=settings)
    return launcher.node(server, "--data", node)


def members(cluster: str) -> list[str]:
    return [node for node in NODES if node.startswith(cluster)]


def await_leader(cluster: str) -> str:
    """Waits until all nodes of a cluster serve, and returns the one that leads."""

    def look() -> str | None:
        clients = {node: connect(address(node), PORT) for node in members(cluster)}
        for client in clients.values():
            client.get("health")
        return next((node for node, it in clients.items() if it.role()[0] == "master"), None)

    return str(wait(f"cluster {cluster} is complete", look))


@dataclass
class Counter:
    """A key with one writer, which leaves it at the first error. So its value is known exactly,
    but for that one increment."""

    key: str
    replies: list[int] = field(default_factory=list)
    has_failed: bool = False


class Route:
    """The page's ring, with clients that increment counters through it."""

    def __init__(self, ring: Any) -> None:
        self.ring = ring
        self.counters: list[Counter] = []
        self.streak = self.errors = 0
        self.numbers = itertools.count()
        self.stopping = threading.Event()
        self.writers = [threading.Thread(target=self.write, daemon=True) for _ in range(WRITERS)]
        for writer in self.writers:
            writer.start()

    def write(self) -> None:
        while not self.stopping.is_set():
            counter = Counter(f"counter:{next(self.numbers)}")
            self.counters.append(counter)
            try:
                for _ in range(INCREMENTS_PER_KEY):
                    counter.replies.append(self.ring[counter.key].incr(counter.key))
                    self.streak += 1
            except RedisError:
                counter.has_failed, self.streak = True, 0
                self.errors += 1
                time.sleep(0.02)

    def await_service(self) -> None:
        self.streak = 0
        wait("both clusters serve", lambda: self.streak >= STREAK)

    def await_errors(self, count: int) -> None:
        """A route that ejects a cluster stops failing, so this does not insist."""
        wanted = self.errors + count
        holds_within(lambda: self.errors >= wanted, 10)

    def stop(self) -> None:
        self.stopping.set()
        for writer in self.writers:
            writer.join()

    def value(self, key: str) -> int:
        (value,) = wait(f"a read of {key}", lambda: [self.ring[key].get(key)])
        return int(value or 0)

    def judge(self) -> bool:
        acknowledged = lost = doubled = misnumbered = 0
        with ThreadPoolExecutor(READERS) as pool:
            values = list(pool.map(self.value, [counter.key for counter in self.counters]))
        for counter, value in zip(self.counters, values, strict=True):
            count = len(counter.replies)
            acknowledged += count
            lost += max(0, count - value)
            doubled += max(0, value - count - counter.has_failed)
            misnumbered += counter.replies != list(range(1, count + 1))
        print(
            f"{acknowledged} acknowledged increments, {lost} lost, {doubled} doubled, "
            f"{misnumbered} counters with wrong replies, {self.errors} errors"
        )
        for port in CLUSTERS.values():
            assert connect("127.0.0.1", port).keys("counter:*"), "a cluster got no keys"
        return not (lost or doubled or misnumbered)


def allowed_with_several_keys(port: int) -> set[str]:
    """Asks the cluster, so that a new command cannot be forgotten on the page."""
    client, allowed = connect("127.0.0.1", port), set()
    for name, command in client.command().items():
        is_single = command["first_key_pos"] == command["last_key_pos"]
        if (is_single and "movablekeys" not in command["flags"]) or "pubsub" in command["flags"]:
            continue
        arguments = ["1"] * (abs(command["arity"]) - 1)
        if "no permissions" not in client.acl_dryrun("default", name, *arguments):
            allowed.add(name)
    return allowed


def check_denials(script: str) -> None:
    subprocess.run(["sh", "-ec", script], check=True, stdout=subprocess.DEVNULL)
    for port in CLUSTERS.values():
        allowed = allowed_with_several_keys(port)
        assert allowed == {"del", "unlink"}, allowed


def start_proxies(launcher: Launcher, script: str) -> None:
    commands = ([launcher.raft, *line.split()[1:-1]] for line in script.splitlines())
    launcher.add(Server("proxies", CLUSTERS["a"]), *commands).start()
    for port in CLUSTERS.values():
        wait("the proxy serves", connect("127.0.0.1", port).ping)


def run_example(code: str) -> dict[str, Any]:
    Path("example.py").write_text(code)
    return dict(wait("the example runs", lambda: runpy.run_path("example.py")))


def check(launcher: Launcher) -> bool:
    nodes = {node: prepare(launcher, node) for node in NODES}
    for node in NODES:
        nodes[node].start()
    for cluster in CLUSTERS:
        await_leader(cluster)
    proxies, denials = blocks("sh")
    start_proxies(launcher, proxies)
    check_denials(denials)
    route = Route(run_example(*blocks("python"))["ring"])

    route.await_service()
    for cluster in itertools.islice(itertools.cycle(CLUSTERS), KILLS):
        leader = await_leader(cluster)
        nodes[leader].kill()
        route.await_service()
        nodes[leader].start()

    for node in members("a"):
        nodes[node].kill()
    route.await_errors(WRITERS)
    for node in members("a"):
        nodes[node].start()
    await_leader("a")
    route.await_service()

    route.stop()
    print(f"killed {KILLS} leaders, and then a whole cluster")
    return route.judge()


def main() -> None:
    if os.getpid() != 1:
        sys.exit(__doc__)
    forget_settings()
    with Launcher(os.path.abspath(sys.argv[1]), parent=None) as launcher:
        os.chdir(launcher.directory)
        Path("hosts").write_text("".join(f"{address(node)} {node}.example\n" for node in NODES))
        subprocess.run(["mount", "--bind", "hosts", "/etc/hosts"], check=True)
        subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
        assert check(launcher), "acknowledged increments were lost or doubled"


if __name__ == "__main__":
    main()
