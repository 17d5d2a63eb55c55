"""A node of the ledger in Python. It takes the same argument and requests as `src/bin/ledger`."""

import dataclasses
import json
import logging
import os
import sys
import threading
import uuid
from types import SimpleNamespace
from typing import Any

import raft_library as raft

RELEASE = SimpleNamespace(**json.loads(sys.argv[1]))
FIRST_FEE = 2.0

ADDED_TO_ROWS = {
    "rows with zero": dataclasses.field(default=0),
    "rows with five": dataclasses.field(default=5),
    "rows with an id": dataclasses.field(default_factory=lambda: uuid.uuid4().hex),
}
_note = [("note", Any, ADDED_TO_ROWS[RELEASE.shape])] if RELEASE.shape in ADDED_TO_ROWS else []
_memo = [("memo", Any, dataclasses.field(default=None))] if RELEASE.addition == "memo" else []
Row: Any = raft.register(dataclasses.make_dataclass("Row", ["id", "amount", *_note, *_memo]))


def has_new_logic() -> bool:
    return not RELEASE.branches or raft.version_in_force() >= 2


def unit() -> float:
    return RELEASE.unit if has_new_logic() else 1.0


class Ledger(
    raft.Replicated, name="ledger", version=RELEASE.version, oldest_version=RELEASE.oldest
):
    def __init__(self) -> None:
        self.base, self.ballast = RELEASE.base, list(range(RELEASE.ballast))
        if RELEASE.shape not in ("moved", "moved and five", "neither"):
            self.items: list[Any] = []
        if RELEASE.shape in ("moved", "moved and five", "both"):
            self.moved: list[Any] = []
        if RELEASE.shape in ("items and zero", "items and five", "moved and five"):
            self.extra = 0 if RELEASE.shape == "items and zero" else 5

    def rows(self) -> list[Any]:
        has_moved = has_new_logic() and hasattr(self, "moved")
        return self.moved if has_moved else getattr(self, "items", [])

    @raft.command
    def put(self, row: Any) -> tuple[str, Any]:
        if row.id % 2 == 1 and RELEASE.is_strict and has_new_logic():
            raise ValueError("refused")
        fee = RELEASE.fee if has_new_logic() else FIRST_FEE
        amount = 0.1 + fee + row.amount + (10 if getattr(row, "memo", None) else 0)
        self.rows().append(dataclasses.replace(row, amount=amount * unit()))
        return RELEASE.word, row

    if RELEASE.addition == "command":

        @raft.command(since=2 if RELEASE.marks_addition else 1)
        def memo(self, row: Any) -> tuple[str, Any]:
            return self.put(dataclasses.replace(row, amount=10))

    if RELEASE.hook:

        @raft.on_upgrade(2)
        def convert(self) -> None:
            rows, self.items = self.items, []
            self.rows().extend(dataclasses.replace(it, amount=it.amount * unit()) for it in rows)

    @raft.query
    def all(self) -> tuple[int, list[tuple[int, float]]]:
        return self.base, [(row.id, row.amount / unit()) for row in self.rows()]


def write(node: raft.Node[Ledger], number: int, is_new: bool) -> dict[str, Any]:
    row = Row(number, 0, **({"memo": "memo"} if is_new and _memo else {}))
    method = node.call.memo if is_new and RELEASE.addition == "command" else node.call.put
    try:
        return {"reply": method(row)[0]}
    except ValueError as error:
        return {"reply": str(error)}
    except raft.Unavailable as error:
        return {"not_applied": str(error)}
    except (raft.ResultLost, TypeError) as error:
        return {"lost": str(error)}


def answer(node: raft.Node[Ledger], request: str, *arguments: str) -> dict[str, Any]:
    status = node.status()
    answer: dict[str, Any] = {"warnings": list(status.warnings) if status else []}
    answer["is_leader"] = status and status.is_leader
    try:
        if request == "write":
            return write(node, int(arguments[0]), arguments[1] == "new")
        if request == "backup":
            node.backup(arguments[0])
            return {"error": None}
        return answer | {"state": node.call.all(), "version": status and status.version}
    except raft.Error as error:
        return answer | {"error": str(error)}


def exit_with(node: raft.Node[Ledger]) -> None:
    try:
        node.wait()
    except raft.Stopped as error:
        print(error, file=sys.stderr, flush=True)
        os._exit(1)


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO)
    with raft.start(Ledger, restore=RELEASE.restore, timeout=1) as running:
        threading.Thread(target=exit_with, args=(running,), daemon=True).start()
        for line in sys.stdin:
            print(json.dumps(answer(running, *line.split())), flush=True)
