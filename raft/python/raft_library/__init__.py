"""Replicates a Python class across several processes or hosts, with the Raft consensus algorithm.

Example::

    import raft_library as raft

    class Seats(raft.Replicated, name="seats"):
        def __init__(self) -> None:
            self.owners: dict[str, str] = {}

        @raft.command
        def book(self, seat: str, guest: str) -> bool:
            return self.owners.setdefault(seat, guest) == guest

    with raft.start(Seats, address="127.0.0.1:7001", data="data") as node:
        print(node.call.book("12A", "Ada"))

The manual is `docs/python.md` in the project's repository.
"""

from ._calls import Call, Method
from ._errors import Error, LeaseExpired, OutcomeUnknown, ResultLost, Stopped, Unavailable
from ._node import Member, Node, Status, start
from ._objects import Counter, Dict, Lock, Queue
from ._replicated import Replicated, command, now, on_upgrade, query, version_in_force
from ._values import register

__all__ = [
    "Call",
    "Counter",
    "Dict",
    "Error",
    "LeaseExpired",
    "Lock",
    "Member",
    "Method",
    "Node",
    "OutcomeUnknown",
    "Queue",
    "Replicated",
    "ResultLost",
    "Status",
    "Stopped",
    "Unavailable",
    "command",
    "now",
    "on_upgrade",
    "query",
    "register",
    "start",
    "version_in_force",
]
