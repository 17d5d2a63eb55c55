"""The replicated classes of the tests, in a module that other processes can import."""

import builtins
import contextlib
import datetime
import enum
import itertools
import json
import os
import re
import time
from dataclasses import dataclass, field
from typing import Any, NamedTuple

import pydantic

import raft_library as raft

# Lets a method reach its own node, which it must not use.
nodes: list[raft.Node[Any]] = []


@raft.register
@dataclass
class Job:
    name: str
    tags: list[str] = field(default_factory=list)


@raft.register
@dataclass(frozen=True, slots=True)
class Point:
    x: int
    y: int = 0


@raft.register
class Colour(enum.Enum):
    RED = enum.auto()
    GREEN = enum.auto()


@raft.register
class Access(enum.IntFlag):
    READ = 1
    WRITE = 2
    RUN = 4


@raft.register
class Pair(NamedTuple):
    first: Any
    second: Any = None


@raft.register
class Guest(pydantic.BaseModel, extra="allow"):
    name: str
    notes: Any = "none"
    _visits: int = 0


@raft.register
class Seat(pydantic.BaseModel, frozen=True):
    row: int


@raft.register
class Names(pydantic.RootModel[list[str]]):
    pass


class SoldOut(Exception):
    def __init__(self, seat: str, *, taken: list[Any]) -> None:
        super().__init__(seat, taken)
        self.taken = taken


class Store(raft.Replicated, name="store"):
    def __init__(self) -> None:
        self.total = 0
        self.items: list[Any] = []
        self.by_name: dict[str, Any] = {}

    @raft.command
    def add(self, amount: int = 1) -> int:
        self.total += amount
        return self.total

    @raft.command
    def add_twice(self, amount: int) -> int:
        self.add(amount)
        return self.add(amount)

    @raft.command
    def append(self, item: Any) -> list[Any]:
        self.items.append(item)
        return self.items

    @raft.command
    def add_and_return(self, size: int) -> tuple[int, bytes]:
        return self.add(), bytes(size)

    @raft.command
    def add_and_raise(self, name: str) -> None:
        self.total += 1
        if name == "SoldOut":
            raise SoldOut("12A", taken=self.items)
        raise getattr(builtins, name)("on purpose")

    @raft.command
    def add_and_return_range(self) -> range:
        return range(self.add())

    @raft.command
    def letters(self, text: str) -> set[str]:
        return set(text)

    @raft.command
    def is_early(self, deadline: float) -> bool:
        return time.time() < deadline

    @raft.command
    def keep_today(self) -> None:
        self.items.append(datetime.date.today())

    @raft.command
    def keep_local_date(self) -> None:
        self.items.append(time.strftime("%F"))

    @raft.command
    def fail_with(self, number: int) -> None:
        raise OSError(number, os.strerror(number))

    @raft.command
    def parse(self, kind: str, value: Any) -> Any:
        if kind == "timestamp":
            return datetime.datetime.fromtimestamp(value, datetime.UTC)
        return json.loads(value)

    @raft.command
    def enqueue(self, name: str) -> None:
        self.by_name[name] = Job(name)
        self.items.append(self.by_name[name])

    @raft.command
    def tag(self, name: str, tag: str) -> None:
        self.by_name[name].tags.append(tag)

    @raft.command
    def keep_set(self, keep: bool) -> None:
        self.by_name["seen"] = {1, 2} if keep else None

    @raft.command
    def keep_local_time(self) -> None:
        self.items.append(time.monotonic_ns())

    @raft.command
    def keep_cluster_time(self) -> float:
        self.items.append(raft.now())
        return raft.now()

    @raft.command
    def keep_unique(self, text: str, as_keys: bool = False) -> None:
        self.items = [dict.fromkeys(set(text))] if as_keys else list(set(text))

    @raft.command
    def deny(self, user: str) -> None:
        raise PermissionError("not the owner", user)

    @raft.command
    def add_despite_interruptions(self) -> int:
        with contextlib.suppress(BaseException):
            while True:
                time.sleep(0.01)
        return self.add()

    @raft.command
    def use_node(self) -> int:
        return int(nodes[0].call.add(1))

    @raft.command
    def sleep_and_add(self, seconds: float) -> int:
        time.sleep(seconds)
        return self.add()

    @raft.command
    def spin(self, how: str) -> None:
        while how == "in Python":
            pass
        re.match(r"(a+)+b", "a" * 64)

    @raft.query
    def get(self) -> int:
        return self.total

    @raft.query(stale=True)
    def get_stale(self) -> int:
        return self.total

    @raft.query
    def get_items(self) -> list[Any]:
        return self.items

    @raft.query
    def get_time(self) -> float:
        return raft.now()

    @raft.query
    def count_among(self, items: set[Any]) -> int:
        return sum(item in items for item in self.items)

    @raft.query
    def lookup(self, name: str) -> Any:
        return self.by_name[name]

    @raft.query
    def pop(self) -> Any:
        return self.items.pop()


class CorrectedStore(Store, name="store"):
    @raft.command
    def spin(self, how: str) -> None:
        self.items.append(how)

    @raft.command
    def fail_with(self, number: int) -> None:
        pass

    @raft.command
    def add_and_raise(self, name: str) -> None:
        self.total += 1


class StoreV2(Store, name="store", version=2):
    def __init__(self) -> None:
        super().__init__()
        self.doublings = 0

    @raft.command(since=2)
    def double(self) -> tuple[int, int]:
        self.total *= 2
        self.doublings += 1
        return self.total, self.doublings


class UndeclaredV2(Store, name="store"):
    @raft.command
    def double(self) -> None:
        self.total *= 2


class Tickets(raft.Replicated):
    """Keeps state outside the instance, which a snapshot misses."""

    NUMBERS = itertools.count()

    @raft.command
    def draw(self) -> int:
        return next(self.NUMBERS)
