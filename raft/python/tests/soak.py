"""Kills and pauses nodes while their threads and tasks count, lock, transfer money and ship orders.

    python tests/soak.py --seconds 300
    python tests/soak.py --kills 100 --victim leader

Each node's clients append what they were told to a journal, which is checked at the end.
"""

import argparse
import asyncio
import collections
import contextlib
import itertools
import json
import math
import os
import random
import signal
import tempfile
import threading
import time
import uuid
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from harness import TIMEOUT, Process, Site, until

import raft_library as raft

# Seconds between the calls of one client, so that the run leaves CPU time to others.
PAUSE = 0.005
ACCOUNTS = [f"account {number}" for number in range(10)]
OPENING_BALANCE = 100


def transfer(transaction: raft.Transaction, name: str, source: str, target: str) -> int:
    """Move a random amount, and note that. A second application would show in the note's length."""
    accounts, transfers = transaction.dict("accounts"), transaction.dict("transfers")
    amount = random.randint(0, accounts.setdefault(source, OPENING_BALANCE))
    accounts[source] -= amount
    accounts[target] = accounts.get(target, OPENING_BALANCE) + amount
    transfers.setdefault(name, []).append((source, target, amount))
    return amount


def audit(transaction: raft.Transaction) -> int:
    return sum(transaction.dict("accounts").get(it, OPENING_BALANCE) for it in ACCOUNTS)


def place(transaction: raft.Transaction, name: str) -> None:
    transaction.dict("orders")[name] = []
    transaction.queue("shipments").put(name)


def ship(transaction: raft.Transaction, delivery: raft.Delivery, hold: raft.Hold) -> None:
    """Add the holder's token to an order, and to the list of all that have shipped."""
    transaction.require(hold)
    transaction.acknowledge(delivery)
    transaction.dict("orders")[delivery.item].append(hold.token)
    shippers = transaction.dict("shippers").setdefault("tokens", [])
    if hold.token not in shippers[-1:]:
        shippers.append(hold.token)


class Ledger(raft.Replicated):
    def __init__(self) -> None:
        self.counts: dict[str, int] = {}
        self.total = 0

    @raft.command
    def add(self, client: str) -> tuple[int, int]:
        self.counts[client] = self.counts.get(client, 0) + 1
        self.total += 1
        return self.counts[client], self.total

    @raft.query
    def get_counts(self) -> dict[str, int]:
        return self.counts


class Clients:
    """The threads and tasks of one process. They stop it at any unexpected exception."""

    def __init__(self, node: raft.Node[Ledger]) -> None:
        self.node = node
        self.counter, self.lock = node.counter("counter"), node.lock("lock", lease=0.5)
        self.journal = os.open("journal", os.O_WRONLY | os.O_APPEND | os.O_CREAT)

    def note(self, *record: object) -> None:
        os.write(self.journal, f"{json.dumps(record)}\n".encode())

    def in_thread(self, client: str) -> None:
        while True:
            self.note("added", client, *self.node.call.add(client))
            self.note("counting")
            self.note("counted", self.counter.add(1))
            start = time.monotonic()
            with contextlib.suppress(TimeoutError, raft.Unavailable):
                token = self.lock.acquire(timeout=PAUSE)
                self.note("locked", token, start, time.monotonic())
                self.lock.release(token)
            name = uuid.uuid4().hex
            self.note(
                "moved", name, self.node.transact(transfer, name, *random.sample(ACCOUNTS, 2))
            )
            self.note("audited", self.node.transact(audit))
            time.sleep(PAUSE)

    async def in_task(self, client: str) -> None:
        while True:
            self.note("added", client, *await self.node.call.add.aio(client))
            self.note("counting")
            self.note("counted", await self.counter.add.aio(1))
            start = time.monotonic()
            with contextlib.suppress(TimeoutError, raft.Unavailable):
                token = await self.lock.acquire.aio(timeout=PAUSE)
                self.note("locked", token, start, time.monotonic())
                await self.lock.release.aio(token)
            name, pair = uuid.uuid4().hex, random.sample(ACCOUNTS, 2)
            self.note("moved", name, await self.node.transact.aio(transfer, name, *pair))
            await self.node.transact.aio(place, name)
            self.note("ordered", name)
            await asyncio.sleep(PAUSE)

    async def ship_orders(self, hold: raft.Hold) -> None:
        async def work() -> None:
            while True:
                delivery = await self.node.queue("shipments").take.aio(lease=1)
                await self.node.transact.aio(ship, delivery, hold)

        async with asyncio.TaskGroup() as group:
            for _ in range(8):
                group.create_task(work())

    async def run(self) -> None:
        names = (f"{os.getpid()}-{time.monotonic_ns()}-{number}" for number in itertools.count())
        threads = [asyncio.to_thread(self.in_thread, next(names)) for _ in range(2)]
        shipping = self.node.run_exclusively.aio("shipping", self.ship_orders, lease=1)
        await asyncio.gather(shipping, *threads, *(self.in_task(next(names)) for _ in range(2)))


def serve(options: str) -> None:
    node = raft.start(Ledger, **json.loads(options), settings={"storage.snapshot": "1MiB"})
    node.ready()
    print("ready")

    def watch() -> None:
        for is_leader, _ in itertools.groupby(iter(leads, None)):
            print("leads" if is_leader else "follows")

    def leads() -> bool:
        time.sleep(0.02)
        return bool((status := node.status()) and status.is_leader)

    threading.Thread(target=watch, daemon=True).start()
    asyncio.new_event_loop().run_until_complete(Clients(node).run())


@dataclass
class Summary:
    kills: int
    pauses: int
    increments: int
    tokens: int
    transfers: int
    shipped_during_faults: int


def run(
    directory: Path, *, seconds: float = math.inf, kills: float = math.inf, victim: str = "any"
) -> Summary:
    with contextlib.ExitStack() as stack:
        site = Site(directory, stack)
        site.size = 3

        def spawn(number: int) -> Process:
            code = "import sys, soak; soak.serve(sys.argv[1])"
            return site.run(code, json.dumps(site.options(number)))

        def leaders() -> list[int]:
            roles = [it.output().rfind("leads\n") > it.output().rfind("follows\n") for it in nodes]
            return [number for number, leads in enumerate(roles) if leads]

        def kill(number: int) -> None:
            nodes[number].kill()
            output = nodes[number].output()
            assert nodes[number].popen.returncode == -signal.SIGKILL, output
            assert "Traceback" not in output and "differ" not in output, output

        nodes = [spawn(number) for number in range(3)]
        end, killed, paused = time.monotonic() + seconds, 0, 0
        while True:
            for node in nodes:
                node.expect("ready\n")
            time.sleep(random.uniform(0.2, 1))
            if killed >= kills or time.monotonic() >= end:
                break
            some = random.sample(range(3), random.choice([1, 1, 1, 2, 3]))
            victims = until(leaders) if victim == "leader" else some
            if victim == "any" and random.random() < 0.4:
                for number in victims:
                    nodes[number].popen.send_signal(signal.SIGSTOP)
                time.sleep(random.uniform(0, 2))
                for number in victims:
                    nodes[number].popen.send_signal(signal.SIGCONT)
                paused += len(victims)
                continue
            for number in victims:
                kill(number)
            killed += len(victims)
            time.sleep(random.uniform(0, 0.5))
            for number in victims:
                nodes[number] = spawn(number)
        for number in range(3):
            kill(number)
        final = site.cluster(Ledger, timeout=TIMEOUT)[0]
        counts, counted = final.call.get_counts(), final.counter("counter").get()
        balances, transfers = (dict(final.dict(it).items()) for it in ("accounts", "transfers"))
        shipped_during_faults = sum(map(len, final.dict("orders").values()))
        orders = ship_the_rest(final)
    records: dict[str, list[Any]] = collections.defaultdict(list)
    for line in (directory / "journal").read_text().splitlines():
        kind, *fields = json.loads(line)
        records[kind].append(fields)
    check_bank(records, balances, transfers)
    assert all(len(orders.get(name, ())) == 1 for (name,) in records["ordered"])
    assert all(len(tokens) == 1 for tokens in orders.values()), "an order was not shipped once"
    checked = check(records, counts, counted)
    return Summary(killed, paused, *checked, len(records["moved"]), shipped_during_faults)


def ship_the_rest(node: raft.Node[Ledger]) -> dict[str, list[int]]:
    """Empty the queue, and return the tokens of each order's shippers."""
    with node.lock("shipping", lease=TIMEOUT).hold() as hold:
        while "shipments" in node.names():
            node.transact(ship, node.queue("shipments").take(lease=TIMEOUT, timeout=TIMEOUT), hold)
    tokens = node.dict("shippers")["tokens"]
    assert tokens == sorted(set(tokens)), "a former holder has shipped an order"
    return dict(node.dict("orders").items())


def check_bank(
    records: dict[str, list[Any]], balances: dict[str, int], transfers: dict[str, list[Any]]
) -> None:
    totals = {total for (total,) in records["audited"]}
    assert totals == {len(ACCOUNTS) * OPENING_BALANCE}, f"audits have seen the totals {totals}"
    for name, amount in records["moved"]:
        assert [it[2] for it in transfers.get(name, [])] == [amount], f"{name} was lost or doubled"
    expected = dict.fromkeys(balances, OPENING_BALANCE)
    for [(source, target, amount)] in transfers.values():
        expected[source] -= amount
        expected[target] += amount
    assert balances == expected and min(balances.values()) >= 0


def check(records: dict[str, list[Any]], counts: dict[str, int], counted: int) -> tuple[int, int]:
    """Return the numbers of acknowledged increments and of tokens."""
    acknowledged: collections.Counter[str] = collections.Counter()
    for client, count, _ in records["added"]:
        acknowledged[client] += 1
        assert count == acknowledged[client], f"an increment of {client} was lost or doubled"
    for client in counts | acknowledged:
        # One more call may have been under way when the client was killed.
        assert counts.get(client, 0) - acknowledged[client] in (0, 1), client
    totals = [total for _, _, total in records["added"]]
    assert len(set(totals)) == len(totals), "two increments have returned the same total"

    values = [value for (value,) in records["counted"]]
    assert len(set(values)) == len(values), "two increments have returned the same value"
    assert max(values) <= counted <= len(records["counting"])

    latest_start, last_token = 0.0, 0
    for token, start, end in sorted(records["locked"]):
        assert token > last_token and end >= latest_start, f"the token {token} is out of order"
        latest_start, last_token = max(latest_start, start), token
    assert records["locked"], "nobody has got the lock"
    return len(totals) + len(values), len(records["locked"])


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    limit = parser.add_mutually_exclusive_group(required=True)
    limit.add_argument("--seconds", type=float, default=math.inf)
    limit.add_argument("--kills", type=int, default=math.inf)
    parser.add_argument("--victim", choices=["any", "leader"], default="any")
    with tempfile.TemporaryDirectory() as temporary:
        print(run(Path(temporary), **vars(parser.parse_args())))
