"""Measures three nodes under overload. Takes four minutes.

Needs redis-server. The method is in docs/internals/benchmarks.md.
"""

import argparse
import asyncio
import contextlib
import itertools
import time

from launcher import Launcher, release_build

SLOW_WRITE = ("EVAL", "for i = 1, 2e6 do end return redis.call('incr', KEYS[1])", "1", "count")
ENDLESS = ("EVAL", "while true do end", "0")
# Seconds after which a client gives up.
PATIENCE = 1.0


async def call(port: int, words: tuple[str, ...], patience: float) -> bool:
    """Sends one request on a new connection. Returns whether it succeeds in time."""
    request = f"*{len(words)}\r\n" + "".join(f"${len(word)}\r\n{word}\r\n" for word in words)
    with contextlib.suppress(OSError):
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        with contextlib.closing(writer):
            writer.write(request.encode())
            return (await asyncio.wait_for(reader.readline(), patience))[:1] in (b"+", b":")
    return False


async def seconds_until_served(port: int) -> float:
    begun = time.monotonic()
    while not await call(port, ("SET", "probe", "1"), 30) and time.monotonic() < begun + 60:
        await asyncio.sleep(0.001)
    return time.monotonic() - begun


async def recovery(ports: list[int]) -> float:
    """Abandons 300 endless scripts in three seconds, and then waits for a light write."""
    for port in itertools.islice(itertools.cycle(ports), 300):
        await call(port, ENDLESS, 0.01)
    return await seconds_until_served(ports[0])


async def recovery_after_quick_calls(ports: list[int]) -> float:
    """Abandons 120 endless calls of a script that was quick just before, after three seconds."""
    script = ("EVAL", "if ARGV[1] then while true do end end return 1", "0")
    for port in ports * 100:
        await call(port, script, 30)
    calls = (call(port, (*script, "slow"), 3) for port in ports * (120 // len(ports)))
    await asyncio.gather(*calls)
    return await seconds_until_served(ports[0])


async def peak_rate(ports: list[int], seconds: float = 5) -> float:
    end = time.monotonic() + seconds

    async def client(port: int) -> int:
        served = 0
        while time.monotonic() < end:
            served += await call(port, SLOW_WRITE, 30)
        return served

    return sum(await asyncio.gather(*map(client, ports * (9 // len(ports))))) / seconds


async def overloaded_rate(ports: list[int], offered: float, seconds: float = 20) -> float:
    """Returns the successes per second in the second half. Each client that fails retries once."""
    begun, clients = time.monotonic(), []

    async def client(port: int) -> bool:
        is_served = await call(port, SLOW_WRITE, PATIENCE) or await call(port, SLOW_WRITE, PATIENCE)
        return is_served and seconds / 2 <= time.monotonic() - begun < seconds

    for number, port in zip(range(int(offered * seconds)), itertools.cycle(ports)):
        await asyncio.sleep(begun + number / offered - time.monotonic())
        clients.append(asyncio.create_task(client(port)))
    return sum(await asyncio.gather(*clients)) / (seconds / 2)


def show_goodput(name: str, ports: list[int]) -> None:
    peak = asyncio.run(peak_rate(ports))
    rate = asyncio.run(overloaded_rate(ports, 3 * peak))
    print(
        f"{name}: {rate:.0f} writes/s at three times the peak of {peak:.0f}, a share of {rate / peak:.2f}"
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("raft", type=release_build)
    floods = {"recovery": recovery, "recovery-after-quick-calls": recovery_after_quick_calls}
    parts = [*floods, "goodput"]
    parser.add_argument("--only", action="append", choices=parts)
    options = parser.parse_args()
    chosen = options.only or parts
    for through, part in itertools.product(("the leader", "all nodes"), chosen):
        with Launcher(options.raft) as launcher:
            cluster = launcher.cluster(transport="tcp")
            leader = cluster.start()
            targets = (
                [leader.port] if through == "the leader" else [node.port for node in cluster.nodes]
            )
            asyncio.run(seconds_until_served(targets[-1]))
            if part == "goodput":
                show_goodput(f"through {through}", targets)
            else:
                seconds, begun = asyncio.run(floods[part](targets)), time.monotonic()
                asyncio.run(call(targets[0], ENDLESS, 60))
                limit = f"one endless script takes {time.monotonic() - begun:.1f} s"
                print(f"{part} through {through}: served in {seconds:.1f} s; {limit}")
    if "goodput" in chosen:
        with Launcher(options.raft) as launcher:
            show_goodput(
                "Redis", [launcher.redis("--appendonly", "yes", "--appendfsync", "always").port]
            )
