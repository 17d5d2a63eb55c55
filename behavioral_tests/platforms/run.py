#!/usr/bin/env python3
"""Runs a cluster whose nodes are built for different processors, which must agree in everything.

    run.py FIRST SECOND

Each argument is a command that runs the program, such as "qemu-aarch64 ./raft".
"""

import os
import random
import re
import shlex
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
DEADLINE = 180  # seconds
# An emulated node without optimization is slow.
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith("RAFT_")}
ENVIRONMENT |= {"RAFT_ELECTION": "10s", "RAFT_CLIENT_TIMEOUT": f"{DEADLINE}s"}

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


def until(what: str, look: Callable[[], object]) -> None:
    deadline = time.monotonic() + DEADLINE
    while not look():
        assert time.monotonic() < deadline, f"never: {what}"
        time.sleep(0.2)


def encode(command: Command) -> bytes:
    words = [word if isinstance(word, bytes) else str(word).encode() for word in command]
    return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(it), it) for it in words)


class Client:
    def __init__(self, port: int) -> None:
        self.stream = socket.create_connection(("127.0.0.1", port), DEADLINE).makefile("rwb")

    def read(self) -> Any:
        """Returns a bulk string as bytes, an array as a list, and anything else as its line."""
        line = self.stream.readline().decode("latin-1").removesuffix("\r\n")
        assert line, "the node has closed the connection"
        if line[0] not in "$*" or line[1] == "-":
            return line
        if line[0] == "$":
            return self.stream.read(int(line[1:]) + 2)[:-2]
        return [self.read() for _ in range(int(line[1:]))]

    def pipeline(self, commands: Sequence[Command]) -> list[Any]:
        replies = []
        for start in range(0, len(commands), 50):
            batch = commands[start : start + 50]
            self.stream.write(b"".join(map(encode, batch)))
            self.stream.flush()
            replies += [self.read() for _ in batch]
        return replies

    def call(self, *command: object) -> Any:
        return self.pipeline([command])[0]


def is_free(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) != 0


class Cluster:
    """Three nodes. The first two run different programs."""

    def __init__(self, first: list[str], second: list[str]) -> None:
        self.programs = {1: first, 2: second, 3: first}
        candidates = random.sample(range(2000, 6000), 100)
        free = (port for port in candidates if is_free(port) and is_free(port + 10000))
        self.ports = dict(zip(self.programs, free))
        self.processes: list[subprocess.Popen[bytes]] = []
        members = ",".join(map(self.address, self.ports))
        self.run(1, "init", "cluster", "--insecure", "--members", members)

    def address(self, node: int) -> str:
        return f"127.0.0.1:{self.ports[node]}"

    def run(self, node: int, *arguments: str) -> None:
        """Runs a subcommand with a node's program, against that node."""
        environment = ENVIRONMENT | {"RAFT_AT": self.address(node)}
        command = [*self.programs[node], *arguments]
        subprocess.run(command, env=environment, check=True, timeout=DEADLINE)

    def start(self) -> None:
        for node, program in self.programs.items():
            with open(f"{node}.log", "ab") as log:
                command = [*program, "serve", "--config", f"cluster/n{node}.toml"]
                self.processes.append(subprocess.Popen(command, env=ENVIRONMENT, stderr=log))
        self.await_all()

    def await_all(self) -> None:
        def serves(port: int) -> bool:
            try:
                return bool(Client(port).call("del", "ready") == ":0")
            except OSError:
                return False

        until("all nodes serve", lambda: all(map(serves, self.ports.values())))

    def stop(self) -> None:
        for process in self.processes:
            process.kill()
            process.wait()

    def lead(self, node: int) -> Client:
        """Makes a node the leader, which computes the replies, and connects to it."""
        self.run(node, "transfer", str(node))
        client = Client(self.ports[node])
        assert client.call("role")[0] == b"master"
        return client

    def verify(self) -> None:
        def compare() -> bool:
            command = [*self.programs[1], "verify", "--at", self.address(1)]
            done = subprocess.run(command, env=ENVIRONMENT, capture_output=True, check=False)
            output = done.stdout + done.stderr
            # The emulated node may still be far behind.
            assert done.returncode == 0 or b"not all members have answered" in output, output
            return done.returncode == 0

        until("all nodes have compared their data", compare)
        # A node that has differed is repaired, after which `raft verify` would pass.
        for node in self.programs:
            assert not re.search(r"different data|data differs", Path(f"{node}.log").read_text())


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


def count_values(reply: Any) -> int:
    return sum(map(count_values, reply)) if isinstance(reply, list) else 1


def compare_replies(cluster: Cluster) -> None:
    commands = [*examples(), *computations()]
    scripts = {ARITHMETIC, CHARACTERS, RANDOM_PICKS}
    replies = []
    for node in 1, 2:
        client = cluster.lead(node)
        replies.append(client.pipeline(commands))
        # A script that fails on both processors would compare nothing.
        for command, reply in zip(commands, replies[-1], strict=True):
            assert not (scripts.intersection(command) and reply[0] == "-"), reply
        cluster.verify()
    different = [each for each in zip(commands, *replies, strict=True) if each[1] != each[2]]
    assert not different, f"{len(different)} replies differ, first: {different[:5]}"
    print(f"{len(commands)} commands have the same replies, with {count_values(replies[0])} values")


def evict(cluster: Cluster, node: int, policy: str) -> None:
    client = cluster.lead(node)
    limit = ["config", "set", "maxmemory", "1mb", "maxmemory-policy", policy]
    assert client.pipeline([["flushall"], limit]) == ["+OK", "+OK"]
    commands: list[Command] = []
    for index in range(600):
        commands += [["set", index, "x" * 4000, "ex", 9000 + index % 97], ["get", index // 3]]
    assert set(client.pipeline(commands)[::2]) == {"+OK"}
    until("keys are evicted", lambda: 0 < int(client.call("dbsize")[1:]) < 300)
    cluster.verify()
    print(f"With node {node} leading, all have evicted the same keys by {policy}")


def contents(cluster: Cluster) -> list[Any]:
    """Returns the data, on which the nodes must agree."""
    cluster.await_all()
    cluster.verify()
    client = Client(cluster.ports[2])
    keys = sorted(client.call("keys", "*"))
    return [keys, client.pipeline([["dump", key] for key in keys])]


def restore(cluster: Cluster) -> None:
    """Each program opens the backup, and then the data directory, that the other has written."""
    expected = contents(cluster)
    for writer, reader in (1, 2), (2, 1):
        cluster.run(writer, "backup", f"{writer}.raft")
        assert Client(cluster.ports[reader]).call("flushall") == "+OK"
        cluster.run(reader, "restore", f"{writer}.raft", "--cluster", "--yes")
        assert contents(cluster) == expected
    cluster.stop()
    cluster.programs |= {1: cluster.programs[2], 2: cluster.programs[1]}
    cluster.start()
    assert contents(cluster) == expected
    print(f"{len(expected[0])} keys have survived two restores, and a swap of the processors")


def main() -> None:
    first, second = map(shlex.split, sys.argv[1:])
    with tempfile.TemporaryDirectory() as directory:
        os.chdir(directory)
        cluster = Cluster(first, second)
        try:
            cluster.start()
            compare_replies(cluster)
            restore(cluster)
            for node in 1, 2:
                for policy in "allkeys-lru", "allkeys-lfu", "volatile-random":
                    evict(cluster, node, policy)
        except BaseException:
            for log in sorted(Path().glob("*.log")):
                print(f"==== {log}", *log.read_text().splitlines()[-30:], sep="\n")
            raise
        finally:
            cluster.stop()


if __name__ == "__main__":
    main()
