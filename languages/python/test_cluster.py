"""Three nodes as users start them, and the client."""

import os
import socket
import subprocess
import sys
import tempfile
import threading
import time
import unittest

from protocol import FOLDER, messages
from raft_client import Client, NoReply, Refused


def free_addresses(count: int) -> list[str]:
    sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
    ports = [each.getsockname()[1] for each in sockets]
    for each in sockets:
        each.close()
    return sorted(f"127.0.0.1:{port}" for port in ports)


# A node whose machine keeps something else than the others' for one key.
ODD_NODE = """
import machine, raft_server
replace = machine.Machine.replace
machine.Machine.replace = lambda self, key, new: replace(self, key, new + b"!" if key == b"odd" else new)
raft_server.main()
"""


class ClusterTest(unittest.TestCase):
    def setUp(self) -> None:
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder = folder.name
        *self.members, proxy = free_addresses(4)
        self.proxy = {"https_proxy": f"http://{proxy}", "no_proxy": ""}  # Nodes must ignore it.
        self.nodes: dict[str, subprocess.Popen[str]] = {}

    def start_all(self) -> None:
        nodes = [self.start(member) for member in self.members]
        for node in nodes:
            self.assertTrue(self.wait_for(node, "starts in"))

    def start(self, member: str, *peers: str, program: str = "") -> subprocess.Popen[str]:
        others = peers or [other for other in self.members if other != member]
        python = ["-c", program] if program else [str(FOLDER / "raft_server.py")]
        node = subprocess.Popen(
            [sys.executable, *python, "test", member, *others],
            cwd=self.folder,
            env={**os.environ, **self.proxy, "PYTHONPATH": str(FOLDER)},
            stdout=subprocess.PIPE,
            text=True,
        )
        limit = threading.Timer(60, node.kill)  # Otherwise `wait_for` could wait for ever.
        limit.start()
        self.addCleanup(limit.cancel)
        self.nodes[member] = node
        self.addCleanup(self.stop, node)
        return node

    def stop(self, node: subprocess.Popen[str]) -> None:
        node.kill()
        node.wait()
        assert node.stdout
        node.stdout.close()

    def wait_for(self, node: subprocess.Popen[str], text: str) -> str:
        """The first line with this text that the node prints."""
        assert node.stdout
        return next((line for line in node.stdout if text in line), "")

    def test_writes_survive_the_leader(self) -> None:
        self.start_all()
        with Client(self.members[0]) as client:
            self.assertEqual([client.increment("n") for _ in range(10)], list(range(1, 11)))
            leader = client.status(self.members[0]).leader
            self.stop(self.nodes[leader])
            self.assertEqual(client.increment("n"), 11)
            self.assertEqual(client.get("n"), b"11")
            self.assertIsNone(client.get("m"))
            with self.assertRaisesRegex(Refused, "KEY"):
                client.set("", "1")
            with self.assertRaisesRegex(ValueError, "unknown"):
                client.execute()
            self.assertTrue(self.wait_for(self.start(leader), "leads term"))
            self.assert_same()

            for member in self.members[1:]:
                self.stop(self.nodes[member])
            client.timeout = 0.5
            with self.assertRaisesRegex(NoReply, "may have been executed"):
                client.increment("n")

    def assert_same(self) -> None:
        """All members get to the same state."""
        client, deadline = Client(), time.monotonic() + 10
        self.addCleanup(client.close)
        while True:
            states = [client.status(member) for member in self.members]
            if len({(state.applied, state.digest) for state in states}) == 1:
                return
            self.assertLess(time.monotonic(), deadline, states)
            time.sleep(0.02)

    def test_pipeline_keeps_the_order(self) -> None:
        self.start_all()
        with Client(*self.members) as client:
            client.set("a", "")
            leader = client.status(self.members[0]).leader or self.members[0]
            append = messages.Append(key=b"a", value=b"x")
            request = messages.Commands(commands=[messages.Command(append=append)] * 2)
            replies = client.stub(leader).Pipeline(iter([request] * 100), timeout=10)
            lengths = [reply.number for each in replies for reply in each.replies]
            self.assertEqual(lengths, list(range(1, 201)))

    def test_node_with_another_machine_ends(self) -> None:
        odd = self.start(self.members[0], program=ODD_NODE)
        for member in self.members[1:]:
            self.start(member)
        with Client(*self.members) as client:
            client.set("odd", "1")
            for _ in range(1000):  # After so many entries, nodes compare what they have.
                client.increment("n")
            self.assertTrue(self.wait_for(odd, "differs from most others"))
            self.assertEqual(odd.wait(), 1)
            self.assertEqual(client.increment("n"), 1001)

    def test_refuses_to_start(self) -> None:
        node = self.start(self.members[0])
        self.assertTrue(self.wait_for(node, "starts"))
        second = self.start(self.members[0])
        self.assertTrue(self.wait_for(second, "Perhaps the port is taken"))
        self.assertEqual(second.wait(), 1)

        node.terminate()
        self.assertEqual(node.wait(), 0)
        other = self.start(self.members[0], self.members[1])
        self.assertTrue(self.wait_for(other, "belongs to"))
        self.assertEqual(other.wait(), 1)

    def test_refuses_a_peer_with_other_members(self) -> None:
        first, second = self.start(self.members[0]), self.start(*self.members[1::-1])
        self.assertTrue(self.wait_for(first, "members differ"))
        self.assertTrue(self.wait_for(second, "members differ"))


if __name__ == "__main__":
    unittest.main()
