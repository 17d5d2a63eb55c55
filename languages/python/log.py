"""The log, in memory and on disk. On disk there are also the term, the vote and a snapshot."""

import base64
import fcntl
import os
from collections.abc import Callable
from pathlib import Path
from typing import Any
from zlib import crc32

from protocol import messages, say

Entries = list[messages.Entry]
MAX_BATCH = 1 << 20


class Stop(Exception):
    """The node cannot go on safely, and has to end."""


def check_operations(entry: messages.Entry) -> None:
    if not all(command.WhichOneof("operation") for command in entry.commands):
        raise Stop(f"entry {entry.index} has an operation that this version does not know")


def has_gaps(request: messages.AppendEntries) -> bool:
    expected = enumerate(request.entries, request.previous_index + 1)
    return any(entry.index != index for index, entry in expected)


class Log:
    def __init__(self, entries: Entries) -> None:
        # The first one stands for all that were removed. Only its position counts, at first 0.
        self.entries = entries

    @property
    def base(self) -> int:
        return int(self.entries[0].index)

    @property
    def last(self) -> messages.Entry:
        return self.entries[-1]

    def __getitem__(self, index: int) -> messages.Entry:
        return self.entries[index - self.base]

    def has(self, index: int, term: int) -> bool:
        """Whether the log has this position. What was removed is committed, so all have it."""
        return index < self.base or (index <= self.last.index and self[index].term == term)

    def last_not_above(self, index: int, term: int) -> int:
        """The last index that is not above this one and has no higher term."""
        index = min(index, self.last.index)
        while index >= self.base and self[index].term > term:
            index -= 1
        return index

    def batch(self, index: int) -> Entries:
        """The entries from this one on, as many as fit into a message. One always does."""
        batch: Entries = []
        size, start = 0, index - self.base
        for entry in self.entries[start : start + 1000]:
            size += entry.ByteSize()
            if size > MAX_BATCH and batch:
                break
            batch.append(entry)
        return batch


class Disk:
    """A file with a line for each write: checksum, term, vote, members, and a message in base64."""

    def __init__(self, folder: Path, node: str, members: list[str]) -> None:
        if not folder.exists():
            folder.mkdir(parents=True)
            os.sync()
        self.path = folder / "log"
        self.owner = f"{node} of {','.join(members)}"
        self.lock = (folder / "lock").open("w")
        try:
            fcntl.flock(self.lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise Stop(f"another process uses {folder}") from None

    def load(self) -> tuple[int, str, messages.Snapshot, Entries]:
        term, vote, snapshot, entries = 0, "", messages.Snapshot(), [messages.Entry()]
        for number, line in enumerate(self.read_lines() if self.path.exists() else []):
            _, state, vote, owner, message = line.decode().split("\t")
            term, content = int(state), base64.b64decode(message)
            if owner != self.owner:
                raise Stop(f"{self.path} belongs to {owner}, but this is {self.owner}")
            if number == 0:  # All other lines have entries.
                snapshot, entries = messages.Snapshot.FromString(content), []
                continue
            for entry in messages.AppendEntries.FromString(content).entries:
                if entries:  # An entry replaces all from its index on.
                    del entries[entry.index - entries[0].index :]
                    check_operations(entry)
                entries.append(entry)
        self.replace(term, vote, entries, lambda: snapshot)  # Without a torn end.
        return term, vote, snapshot, entries

    def read_lines(self) -> list[bytes]:
        lines = self.path.read_bytes().removesuffix(b"\n").split(b"\n")
        bad = [number for number, line in enumerate(lines) if line[:8] != b"%08x" % crc32(line[8:])]
        # If the node died while it wrote, the last line is torn. But the first two never are.
        if bad and bad[0] < max(2, len(lines) - 1):
            raise Stop(f"{self.path} is damaged in line {bad[0] + 1}")
        if bad:
            say(f"cuts off the torn end of {self.path}, {len(lines.pop())} bytes")
        return lines

    def append(self, term: int, vote: str, entries: Entries) -> None:
        write(self.path, "ab", self.line(term, vote, messages.AppendEntries(entries=entries)))

    def replace(self, term: int, vote: str, entries: Entries, snapshot: Callable[[], Any]) -> None:
        """Writes a new file. After a crash there is the old one or the new one."""
        new, rest = self.path.with_name("log.new"), messages.AppendEntries(entries=entries)
        write(new, "wb", self.line(term, vote, snapshot()) + self.line(term, vote, rest))
        new.replace(self.path)
        folder = os.open(self.path.parent, os.O_RDONLY)
        os.fsync(folder)
        os.close(folder)

    def line(self, term: int, vote: str, message: Any) -> bytes:
        content = base64.b64encode(message.SerializeToString()).decode()
        line = f"\t{term}\t{vote}\t{self.owner}\t{content}".encode()
        return b"%08x%b\n" % (crc32(line), line)


def write(path: Path, mode: str, data: bytes) -> None:
    with path.open(mode) as file:
        file.write(data)
        file.flush()
        os.fsync(file.fileno())
