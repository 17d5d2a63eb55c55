"""Takes a cluster through the steps of a deploy, reads every node after each, and judges."""

import functools
import itertools
import time
from collections.abc import Callable, Iterable
from pathlib import Path

from launcher import holds_within
from nodes import Answer, Node
from releases import FIRST, Edit, Kind, Release

# Seconds within which a cluster that must serve does so, on a busy machine too.
DEADLINE = 40
# Seconds for which a cluster that may refuse is given the chance to serve.
PATIENCE = 3
WARNINGS = {"set-aside", "result-differed", "differs"}


class Violation(Exception):
    """The cluster has broken the promise."""


class Deploy:
    """A cluster, and all that it has acknowledged and served."""

    def __init__(self, edit: Edit, nodes: list[Node], backup: Path) -> None:
        self.edit, self.nodes, self.releases = edit, nodes, (FIRST, *edit.later)
        self.backup, self.rows_in_backup, self.version_in_backup = backup, 0, 1
        self.rows: list[tuple[int, float]] = []
        self.version = 1
        self.last_id = 0
        self.refilled: set[Node] = set()
        # For each answered write, the amounts that a running program would store; none if refused.
        self.promised: dict[int, set[float]] = {}
        self.last_served = {node: FIRST for node in nodes}
        # When the last write was sent, if only a check can compare what it has stored.
        self.unchecked_write: float | None = None
        self.last_sent = 0.0

    def take(self, action: str, where: str, argument: str = "0") -> None:
        """Take one step at the node with this number, or at all."""
        nodes = self.nodes if where == "all" else [self.nodes[int(where) % len(self.nodes)]]
        if action.startswith("write"):
            for node in filter(Node.is_running, nodes):
                self.write(node, argument)
                # What the leader has stored must survive what follows, although no check was awaited.
                if action != "write" and (answer := node.ask("read")).get("is_leader"):
                    self.judge(node, answer, len(self.rows))
            if action == "write+transfer":
                self.transfer(self.nodes[int(where) + 1])
        elif action == "transfer":
            self.transfer(nodes[0])
        elif action == "leads":
            self.await_condition(lambda: bool(nodes[0].ask("read").get("is_leader")))
        elif action == "checked":
            self.await_condition(lambda: self.have_snapshots(all, self.last_sent))
        elif action == "unrepaired":
            self.await_condition(lambda: True)
            if any("result-differed" in node.ask("read")["warnings"] for node in nodes):
                raise Violation("a node has needed a repair")
        elif action == "power":
            nodes[0].kill()
            (nodes[0].data / "outcomes").unlink()  # the only file that is never synced
        elif action == "backup":
            self.take_backup(nodes[0])
        elif action == "restore":
            self.restore(self.releases[int(argument) % len(self.releases)])
        elif action == "refill":
            # Only a healthy cluster can spare a directory, and it readmits a node once an hour.
            if len(self.nodes) == 1 or nodes[0] in self.refilled or not self.read_all(PATIENCE):
                return
            self.refilled.add(nodes[0])
        if action in ("stop", "write+stop", "deploy", "kill", "refill"):
            stop = {"kill": Node.kill, "refill": Node.erase}.get(action, Node.stop)
            for node in nodes:
                stop(node)
        if action in ("start", "deploy", "refill"):
            for node in nodes:
                if not node.is_running():
                    node.start(self.allowed(self.releases[int(argument) % len(self.releases)]))
        self.await_check()
        self.check()

    def await_check(self) -> None:
        """Wait for the check of the last write. Reads and crashes before it are not protected."""
        written, self.unchecked_write = self.unchecked_write, None
        if written and 2 * len(self.started()) > len(self.nodes):
            for which, seconds in (any, DEADLINE), (all, PATIENCE):
                stored = functools.partial(self.have_snapshots, which, written)
                holds_within(stored, seconds, 0.05)

    def have_snapshots(self, which: Callable[[Iterable[bool]], bool], after: float) -> bool:
        return which(node.has_snapshot_after(after) for node in self.started())

    def allowed(self, release: Release) -> Release:
        """Return the nearest release that follows the rules, unless this edit breaks them anyway."""
        if self.edit.kind is not Kind.GOOD:
            return release
        # Once all members were seen with version 2, it may be in force at any moment.
        may_have_risen = self.version > 1 or all(it.release.version > 1 for it in self.nodes)
        is_too_old = may_have_risen and release.version == 1
        return self.releases[1] if is_too_old or release.oldest > self.version else release

    def write(self, node: Node, kind: str) -> None:
        self.last_id += 1 + (self.last_id % 2 == (kind == "odd"))
        fees = {FIRST.fee} | {it.release.fee for it in self.nodes if it.is_running()}
        if self.edit.kind is Kind.HIDDEN:
            fees = {it.release.fee for it in self.nodes if it.is_running()}
        self.last_sent = time.time()
        answer = node.ask(f"write {self.last_id} {kind}")
        memo = 10 if kind == "new" and node.release.addition else 0
        if "lost" in answer:
            raise Violation(f"the caller has lost its result: {answer}")
        if answer.get("reply") == "refused" or "not_applied" in answer:
            self.promised[self.last_id] = set()
        elif "reply" in answer:
            self.promised[self.last_id] = {round(0.1 + fee + memo, 12) for fee in fees}
            has_other_fields = self.edit.later[0].shape != FIRST.shape
            if self.edit.changes_state and (node.is_costly or has_other_fields):
                self.unchecked_write = self.last_sent

    def transfer(self, to: Node) -> None:
        """Make this node the leader, without reading any other."""
        if not holds_within(lambda: to.ask(f"transfer {to.data.name}")["error"] is None, DEADLINE):
            raise Violation(f"{to.data.name} cannot become the leader")

    def take_backup(self, node: Node) -> None:
        if not self.backup.exists() and self.read_all(PATIENCE):
            if node.ask(f"backup {self.backup}")["error"] is None:
                self.rows_in_backup, self.version_in_backup = len(self.rows), self.version
            elif self.edit.kind is Kind.GOOD:
                raise Violation("a healthy cluster has refused a backup")

    def restore(self, release: Release) -> None:
        """Start a new cluster from the backup. If that release is refused, the next one is tried."""
        if not self.rows_in_backup:
            return
        del self.rows[self.rows_in_backup :]
        self.promised = {number: {amount} for number, amount in self.rows}
        self.version = self.version_in_backup
        for node in self.nodes:
            node.erase()
        for each in release, *self.releases[:2]:
            for node in self.nodes:
                node.start(each, self.backup)
            if self.read_all(DEADLINE):
                return
        raise Violation("no release can restore the backup")

    def check(self) -> None:
        running = sum(map(Node.is_running, self.nodes))
        must_serve = self.edit.kind is Kind.GOOD and 2 * running > len(self.nodes)
        patience = PATIENCE if 2 * running > len(self.nodes) else 0
        serves = self.read(self.started(), DEADLINE if must_serve else patience)
        if self.edit.kind is Kind.GOOD and any(map(Node.has_failed, self.nodes)):
            raise Violation("a release that follows the rules has ended")
        if must_serve and not serves:
            raise Violation("a release that follows the rules does not serve")

    def started(self) -> list[Node]:
        return [node for node in self.nodes if node.is_running()]

    def read_all(self, seconds: float) -> bool:
        return self.read(self.nodes, seconds)

    def read(self, nodes: list[Node], seconds: float) -> bool:
        """Read until all these nodes answer, and return whether they have done so in time."""
        end = time.monotonic() + seconds
        while True:
            asked = self.started()
            for node in asked:
                node.send("read")
            answers = {node: node.receive() for node in asked}
            known = len(self.rows)
            served = {node for node, answer in answers.items() if self.judge(node, answer, known)}
            if served >= set(nodes):
                return True
            if time.monotonic() >= end or not all(map(Node.is_running, nodes)):
                return False
            time.sleep(0.05)

    def judge(self, node: Node, answer: Answer, known: int) -> bool:
        """Check a node's answer, and return whether it has served. It must show the `known` rows."""
        warnings = WARNINGS.intersection(answer.get("warnings", ()))
        if warnings and self.edit.kind is Kind.GOOD:
            raise Violation(f"a release that follows the rules warns: {warnings}")
        if "state" not in answer:
            return False
        base, stored = answer["state"]
        rows = [(number, round(amount, 12)) for number, amount in stored]
        common, amounts = min(len(rows), len(self.rows)), dict(rows)
        if base != FIRST.base or len(rows) < known or rows[:common] != self.rows[:common]:
            raise Violation(f"{node.data.name} serves {base} and {rows}, after {self.rows}")
        for number, promised in self.promised.items():
            if amounts.get(number) not in promised and (promised or number in amounts):
                raise Violation(f"{node.data.name} serves {rows}, but {number} was {promised}")
        self.rows = max(rows, self.rows, key=len)
        if (answer["version"] or 1) > self.version:
            self.version = answer["version"]
            # Only the snapshot after the rise lets a release without the old branch follow a kill.
            holds_within(lambda: all(map(Node.has_new_snapshot, self.started())), PATIENCE, 0.01)
        self.last_served[node] = node.release
        return True

    def roll_out(self) -> None:
        """Bring all nodes back, and then finish the deploy with clean stops, if it must be possible."""
        self.recover()
        if self.edit.kind is Kind.TYPE:
            return
        for release in self.edit.later:
            self.await_version(release.oldest)
            for node in self.nodes:
                if node.release not in self.releases[self.releases.index(release) :]:
                    node.stop()
                    node.start(release)
                    if not self.read_all(DEADLINE):
                        raise Violation("after clean stops, the new release cannot take over")
            self.write(self.nodes[-1], "odd")
            self.await_check()
        self.await_version(self.releases[-1].version)

    def await_version(self, version: int) -> None:
        self.await_condition(lambda: self.version >= version)

    def await_condition(self, holds: Callable[[], bool]) -> None:
        if not holds_within(lambda: self.read_all(DEADLINE) and holds(), DEADLINE):
            raise Violation("the cluster does not reach the expected version, snapshot or leader")

    def recover(self) -> None:
        """Find releases with which all nodes serve: first the likely ones, then any."""
        is_good = self.edit.kind is Kind.GOOD
        likely = [[it.release for it in self.nodes], list(self.last_served.values())]
        others = itertools.product(self.releases[:2], repeat=len(self.nodes))
        for choice in likely[:1] if is_good else (*likely, *others):
            for node, release in zip(self.nodes, choice, strict=True):
                if node.release != release or not node.is_running():
                    node.stop()
                    node.start(self.allowed(release))
            if self.read_all(DEADLINE if is_good else 2 * PATIENCE):
                return
        raise Violation("no releases bring all nodes back")
