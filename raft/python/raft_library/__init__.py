"""Replicates Python data across several processes or hosts, with the Raft consensus algorithm.

Example::

    import raft_library as raft

    def book(transaction: raft.Transaction, seat: str, guest: str) -> bool:
        return transaction.dict("seats").setdefault(seat, guest) == guest

    with raft.start(address="127.0.0.1:7001", data="data") as node:
        print(node.transact(book, "12A", "Ada"))

The manual is `docs/python.md` in the project's repository.
"""

from ._calls import Call, Method
from ._dicts import Dict
from ._errors import Conflict, Error, LeaseExpired, OutcomeUnknown, ResultLost, Stopped, Unavailable
from ._locks import Hold, Lock
from ._node import Member, Node, Status, start, start_async
from ._objects import Counter
from ._queues import Delivery, Queue
from ._replicated import Replicated, command, now, on_upgrade, query, version_in_force
from ._transactions import Transaction, TransactionDict, TransactionQueue
from ._values import register
from ._watches import Change, Watch

__all__ = [
    "Call",
    "Change",
    "Conflict",
    "Counter",
    "Delivery",
    "Dict",
    "Error",
    "Hold",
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
    "Transaction",
    "TransactionDict",
    "TransactionQueue",
    "Unavailable",
    "Watch",
    "command",
    "now",
    "on_upgrade",
    "query",
    "register",
    "start",
    "start_async",
    "version_in_force",
]
