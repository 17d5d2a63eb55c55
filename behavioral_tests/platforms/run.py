#!/usr/bin/env python3
"""Runs a cluster whose nodes are built for different processors, which must agree in everything.

    run.py FIRST SECOND

Each argument is a command that runs the program, such as "qemu-aarch64 ./raft".
"""

import os
import random
import re
import shlex
import subprocess
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "tools"))

from launcher import Connection, Launcher, encode, forget_settings, until

ROOT = Path(__file__).resolve().parents[2]
DEADLINE = 180  # seconds
# An emulated node without optimization is slow.
SETTINGS = {"RAFT_ELECTION": "10s", "RAFT_CLIENT_TIMEOUT": f"{DEADLINE}s"}
OK = [b"+OK\r\n"]

Command = Sequence[object]

# The examples whose replies depend on the time, or on the position in the log.
UNREPEATABLE = r"rand|spop|freq|idle|raft|xinfo.(stream|consumers)|xadd x \*|expire . N|px N"

# Its cost depended on the sign of 0/0, so only one processor reached the limit of a script's work.
NAN_LOOKUPS = """
local numbers = {}
for i = 1, 2000 do
  numbers[struct.unpack('>d', struct.pack('>I4I4', 0x40000000 + i, 0x3ff80000 - i))] = true
end
local nan = tonumber('0') / 0
for i = 1, 100000 do local _ = numbers[nan] end
return redis.call('set', 'nan', 'written')
"""
# What C leaves to the processor: rounding, the sign of NaN, and conversions that overflow.
ARITHMETIC = """
local a, b = tonumber(ARGV[1]), tonumber(ARGV[2])
local results = {}
local function add(f, ...)
  local _, value = pcall(f, ...)
  results[#results + 1] = type(value) == 'number' and struct.pack('>d', value) or tostring(value)
end
for _, x in ipairs({a + b, a * b, a / b, a % b, a ^ b, a * b + a, -a}) do
  add(tostring, x)
  add(cmsgpack.pack, x)
  add(cjson.encode, x)
  for _, format in ipairs({'%d', '%x', '%c', '%.17g', '%5.2f'}) do add(string.format, format, x) end
  for _, format in ipairs({'b', 'I', 'l', 'f', 'd'}) do add(struct.pack, format, x) end
end
for _, name in ipairs({'sin', 'tan', 'exp', 'log', 'sqrt', 'floor', 'fmod', 'atan2', 'ldexp'}) do
  add(math[name], a, b)
end
for _, name in ipairs({'tobit', 'bxor', 'lshift', 'arshift', 'tohex'}) do add(bit[name], a, b) end
add(string.sub, 'abcdef', a, b)
redis.call('rpush', 'results', unpack(results))
return {results, a / b}
"""
# `char` is unsigned on ARM.
CHARACTERS = """
local c = string.char(ARGV[1])
local results = {c:upper(), c:lower(), ('%q'):format(c), cjson.encode(c), tostring(c < 'a')}
for class in ('acdlpsuwx'):gmatch('.') do results[#results + 1] = c:find('%' .. class) or 0 end
redis.call('rpush', 'results', unpack(results))
return {results, struct.unpack('b', c)}
"""
RANDOM_PICKS = """
for i = 1, 200 do redis.call('sadd', 'members', i, 'm' .. i) end
for i = 1, 100 do
  redis.call('rpush', 'picks', redis.call('spop', 'members'), redis.call('zrandmember', 'places'))
end
"""


def pipeline(client: Connection, commands: Sequence[Command]) -> list[list[bytes]]:
    replies = []
    for start in range(0, len(commands), 50):
        batch = commands[start : start + 50]
        client.stream.sendall(b"".join(encode(*command) for command in batch))
        replies += [client.raw_reply() for _ in batch]
    return replies


class Cluster:
    """Three nodes. The first two run different programs."""

    def __init__(self, launcher: Launcher, first: list[str], second: list[str]) -> None:
        self.programs = {1: first, 2: second, 3: first}
        self.nodes = {
            node: launcher.add(launcher.place(f"node {node}", 1)[0]) for node in (1, 2, 3)
        }
        members = ",".join(server.address for server in self.nodes.values())
        self.run(1, "init", "cluster", "--insecure", "--members", members)

    def connect(self, node: int) -> Connection:
        return self.nodes[node].connect(DEADLINE)

    def run(self, node: int, *arguments: str) -> None:
        """Runs a subcommand with a node's program, against that node."""
        environment = os.environ | {"RAFT_AT": self.nodes[node].address}
        command = [*self.programs[node], *arguments]
        subprocess.run(command, env=environment, check=True, timeout=DEADLINE)

    def start(self) -> None:
        """Starts each node with its present program, after killing it if it runs."""
        for server in self.nodes.values():
            server.kill()
        for node, server in self.nodes.items():
            file = Path.cwd() / f"cluster/n{node}.toml"
            server.commands = [[*self.programs[node], "serve", "--config", file]]
            server.start()
        self.await_all()

    def await_all(self) -> None:
        def serves(node: int) -> bool:
            return self.connect(node).call("del", "ready") == b"0"

        until(lambda: all(map(serves, self.nodes)), DEADLINE, what="all nodes serve")

    def lead(self, node: int) -> Connection:
        """Makes a node the leader, which computes the replies, and connects to it."""
        self.run(node, "transfer", str(node))
        client = self.connect(node)
        assert pipeline(client, [["role"]])[0][1] == b"$6\r\nmaster\r\n"
        return client

    def verify(self) -> None:
        def compare() -> bool:
            command = [*self.programs[1], "verify", "--at", self.nodes[1].address]
            done = subprocess.run(command, capture_output=True, check=False)
            output = done.stdout + done.stderr
            # The emulated node may still be far behind.
            assert done.returncode == 0 or b"not all members have answered" in output, output
            return done.returncode == 0

        until(compare, DEADLINE, 0.2, what="all nodes have compared their data")
        # A node that has differed is repaired, after which `raft verify` would pass.
        for server in self.nodes.values():
            assert not re.search(r"different data|data differs", server.log())


def examples() -> Iterator[Command]:
    """Yields the example of each command in the store's table, as the comparison with Redis does."""
    tests = (ROOT / "unit_tests/tests/redis/examples.rs").read_text()
    data, questions = (
        [line.split() for line in re.findall(rf'{name}: &str = "([^"]*)"', tests)[0].splitlines()]
        for name in ("DATA", "QUESTIONS")
    )
    table = "".join(file.read_text() for file in sorted(ROOT.glob("kv/store/src/**/*.rs")))
    rows = re.findall(r'\brow\("([a-z_|.-]+)", -?\d+,[^"]*"([^"]*)"\)', table)
    assert len(rows) > 200, "the format of the table has changed"
    placeholders = {"K": "a", "N": "2", "T": "4000000000", "M": "4000000000000"}
    for name, alternatives in rows:
        for example in alternatives.split(" | "):
            if not re.search(UNREPEATABLE, f"{name} {example}"):
                arguments = [placeholders.get(word, word) for word in example.split()]
                yield from [*data, [*name.split("|"), *arguments], *questions]


def computations() -> Iterator[Command]:
    generator = random.Random(1)
    edges = ["0", "-0", "1", "-1", "0.1", "-2.5", "1e308", "5e-324", "inf", "-inf", "nan"]
    edges += [str(sign * 2**bits) for bits in (31, 32, 53, 63, 64) for sign in (1, -1)]

    def number() -> str:
        anything = generator.uniform(-1, 1) * 10 ** generator.randint(-12, 20)
        return generator.choice([generator.choice(edges), repr(anything)])

    yield ["flushall"]
    for script in (ROOT / "unit_tests/tests/redis/scripts.txt").read_text().splitlines():
        yield ["eval", script, 1, "a", "b"]
    yield ["eval", NAN_LOOKUPS, 0]
    for code in range(256):
        yield ["eval", CHARACTERS, 0, code]
    for index in range(200):
        yield ["eval", ARITHMETIC, 0, number(), number()]
        yield ["incrbyfloat", f"float:{index % 20}", number()]
        yield ["zincrby", f"scores:{index % 2}", number(), index % 25]
        yield ["pfadd", "visitors", *(generator.random() for _ in range(30))]
        yield ["pfcount", "visitors"]
        yield ["geoadd", "places", generator.uniform(-180, 180), generator.uniform(-85, 85), index]
        yield ["geodist", "places", index, index // 2]
    # Only the comparison of the data sees which members these pick.
    yield ["eval", RANDOM_PICKS, 0]
    for weight in edges:
        yield ["zunionstore", "union", 2, "scores:0", "scores:1", "weights", weight, number()]
        yield ["zrange", "union", 0, -1, "withscores"]
    area = ["frommember", 0, "byradius", 9000, "km"]
    yield ["geosearch", "places", *area, "asc", "withcoord", "withdist", "withhash"]
    for key in "results", "visitors", "places":
        yield ["memory", "usage", key]


def compare_replies(cluster: Cluster) -> None:
    commands = [*examples(), *computations()]
    scripts = {ARITHMETIC, CHARACTERS, RANDOM_PICKS}
    replies = []
    for node in 1, 2:
        client = cluster.lead(node)
        replies.append(pipeline(client, commands))
        # A script that fails on both processors would compare nothing.
        for command, reply in zip(commands, replies[-1], strict=True):
            assert not (scripts.intersection(command) and reply[0].startswith(b"-")), reply
        cluster.verify()
    different = [each for each in zip(commands, *replies, strict=True) if each[1] != each[2]]
    assert not different, f"{len(different)} replies differ, first: {different[:5]}"
    values = sum(not re.match(rb"\*\d", part) for reply in replies[0] for part in reply)
    print(f"{len(commands)} commands have the same replies, with {values} values")


def evict(cluster: Cluster, node: int, policy: str) -> None:
    client = cluster.lead(node)
    limit = ["config", "set", "maxmemory", "1mb", "maxmemory-policy", policy]
    assert pipeline(client, [["flushall"], limit]) == [OK, OK]
    commands: list[Command] = []
    for index in range(600):
        commands += [["set", index, "x" * 4000, "ex", 9000 + index % 97], ["get", index // 3]]
    assert all(reply == OK for reply in pipeline(client, commands)[::2])
    until(lambda: 0 < int(client.text("dbsize")) < 300, DEADLINE, what="eviction", ignoring=())
    cluster.verify()
    print(f"With node {node} leading, all have evicted the same keys by {policy}")


def contents(cluster: Cluster) -> dict[object, list[bytes]]:
    """Returns the data, on which the nodes must agree."""
    cluster.await_all()
    cluster.verify()
    client = cluster.connect(2)
    keys = client.call("keys", "*")
    assert isinstance(keys, list)
    return dict(zip(keys, pipeline(client, [["dump", key] for key in keys]), strict=True))


def restore(cluster: Cluster) -> None:
    """Each program opens the backup, and then the data directory, that the other has written."""
    expected = contents(cluster)
    for writer, reader in (1, 2), (2, 1):
        cluster.run(writer, "backup", f"{writer}.raft")
        assert cluster.connect(reader).call("flushall") == b"OK"
        cluster.run(reader, "restore", f"{writer}.raft", "--cluster", "--yes")
        assert contents(cluster) == expected
    cluster.programs |= {1: cluster.programs[2], 2: cluster.programs[1]}
    cluster.start()
    assert contents(cluster) == expected
    print(f"{len(expected)} keys have survived two restores, and a swap of the processors")


def main() -> None:
    first, second = map(shlex.split, sys.argv[1:])
    forget_settings()
    os.environ.update(SETTINGS)
    with Launcher(parent=None) as launcher:
        os.chdir(launcher.directory)
        cluster = Cluster(launcher, first, second)
        cluster.start()
        compare_replies(cluster)
        restore(cluster)
        for node in 1, 2:
            for policy in "allkeys-lru", "allkeys-lfu", "volatile-random":
                evict(cluster, node, policy)


if __name__ == "__main__":
    main()
