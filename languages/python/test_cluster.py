"""Three nodes as users start them, and the client."""

import sys
import unittest
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "tools"))

from launcher import Launcher, Process, holds_within

from protocol import FOLDER, messages
from raft_client import Client, NoReply, Refused

# A node whose machine keeps something else than the others' for one key.
ODD_NODE = """
import machine, raft_server
replace = machine.Machine.replace
machine.Machine.replace = lambda self, key, new: replace(self, key, new + b"!" if key == b"odd" else new)
raft_server.main()
"""


class ClusterTest(unittest.TestCase):
    def setUp(self) -> None:
        self.launcher = self.enterContext(Launcher(parent=None))
        *self.members, proxy = sorted(f"127.0.0.1:{self.launcher.port()}" for _ in range(4))
        self.proxy = {"https_proxy": f"http://{proxy}", "no_proxy": ""}  # Nodes must ignore it.
        self.nodes: dict[str, Process] = {}

    def start_all(self) -> None:
        for node in [self.start(member) for member in self.members]:
            node.expect("starts in")

    def start(self, member: str, *peers: str, program: str = "") -> Process:
        others = peers or [other for other in self.members if other != member]
        python = ["-c", program] if program else [str(FOLDER / "raft_server.py")]
        words = [sys.executable, *python, "test", member, *others]
        variables = self.proxy | {"PYTHONPATH": str(FOLDER)}
        self.nodes[member] = self.launcher.run(*words, variables=variables, stderr=None)
        return self.nodes[member]

    def test_writes_survive_the_leader(self) -> None:
        self.start_all()
        with Client(self.members[0]) as client:
            self.assertEqual([client.increment("n") for _ in range(10)], list(range(1, 11)))
            leader = client.status(self.members[0]).leader
            self.nodes[leader].kill()
            self.assertEqual(client.increment("n"), 11)
            self.assertEqual(client.get("n"), b"11")
            self.assertIsNone(client.get("m"))
            with self.assertRaisesRegex(Refused, "KEY"):
                client.set("", "1")
            with self.assertRaisesRegex(ValueError, "unknown"):
                client.execute()
            self.start(leader).expect("leads term")
            self.assert_same()

            for member in self.members[1:]:
                self.nodes[member].kill()
            client.timeout = 0.5
            with self.assertRaisesRegex(NoReply, "may have been executed"):
                client.increment("n")

    def assert_same(self) -> None:
        """All members get to the same state."""
        client = self.enterContext(Client())

        def states() -> set[tuple[int, int]]:
            return {(state.applied, state.digest) for state in map(client.status, self.members)}

        self.assertTrue(holds_within(lambda: len(states()) == 1, 10), states())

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
            odd.expect("differs from most others")
            self.assertEqual(odd.wait(), 1)
            self.assertEqual(client.increment("n"), 1001)

    def test_refuses_to_start(self) -> None:
        node = self.start(self.members[0])
        node.expect("starts")
        second = self.start(self.members[0])
        second.expect("Perhaps the port is taken")
        self.assertEqual(second.wait(), 1)

        node.popen.terminate()
        self.assertEqual(node.wait(), 0)
        other = self.start(self.members[0], self.members[1])
        other.expect("belongs to")
        self.assertEqual(other.wait(), 1)

    def test_refuses_a_peer_with_other_members(self) -> None:
        first, second = self.start(self.members[0]), self.start(*self.members[1::-1])
        first.expect("members differ")
        second.expect("members differ")


if __name__ == "__main__":
    unittest.main()
