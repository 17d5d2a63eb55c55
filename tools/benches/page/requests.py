"""SET and GET on several servers in turn: the rate, the leader's CPU for a request, and the p99."""

import json
import os
import statistics
import tempfile
from collections.abc import Iterator
from pathlib import Path

from launcher import Server, output

# The operation, the number of clients, and the requests in flight on each.
Load = tuple[str, int, int]
LOADS: list[Load] = [
    ("set", 1, 1),
    ("set", 50, 1),
    ("set", 256, 1),
    ("set", 50, 16),
    ("get", 1, 1),
    ("get", 50, 1),
    ("get", 50, 16),
]
ROUNDS = 3
# Requests a second, microseconds of CPU for each, and the p99 in microseconds.
Sample = tuple[float, float, float]


def of_redis_protocol(raft: str, server: Server, load: Load, seconds: int) -> Sample:
    flags = "--op {} --clients {} --pipeline {} --warm-up 100ms -o json".format(*load).split()
    flags += [f"--at={server.address}", f"--pid={server.pid}", f"--time={seconds}"]
    found = json.loads(output(raft, "bench", *flags, variables=server.client_variables))
    assert not (found["errors"] or found["lost"] or found["unanswered"]), (server.name, found)
    return (
        found["operations_per_second"],
        found["servers"]["cpu_us_per_operation"],
        found["latency_us"]["p99"],
    )


def of_etcd(server: Server, load: Load, seconds: int) -> Sample:
    """h2load repeats one message of gRPC, so there is only one key."""
    operation, clients, pipeline = load
    method, message = (
        ("Put", b"\x0a\x03key\x12\x40" + b"v" * 64)
        if operation == "set"
        else ("Range", b"\x0a\x03key")
    )
    with tempfile.TemporaryDirectory() as folder:
        body, log, before = Path(folder, "body"), Path(folder, "log"), server.cpu()
        body.write_bytes(len(message).to_bytes(5, "big") + message)
        flags = f"-D {seconds} -c {clients} -m {pipeline} -d {body} --log-file {log} -H content-type:application/grpc -H te:trailers"
        said = output("h2load", *flags.split(), f"http://{server.address}/etcdserverpb.KV/{method}")
        times = sorted(
            int(line.split()[2])
            for line in log.read_text().splitlines()
            if line.split()[1] == "200"
        )
    # An error of gRPC has the status 200, too, but no message.
    assert int(said.split(") data")[0].rsplit("(", 1)[1]) >= 20 * len(times) > 0, said
    return (
        len(times) / seconds,
        (server.cpu() - before) * 1e6 / len(times),
        times[len(times) * 99 // 100],
    )


def sample(raft: str, server: Server, load: Load, seconds: int = 1) -> Sample:
    os.sync()  # or this server would pay for what `appendfsync everysec` has left in the page cache
    return (
        of_etcd(server, load, seconds)
        if server.name == "etcd"
        else of_redis_protocol(raft, server, load, seconds)
    )


def ratio(samples: list[Sample], baseline: list[Sample]) -> str:
    ratios = [one[0] / other[0] for one, other in zip(samples, baseline)]
    return f"{statistics.median(ratios):.2f} ({min(ratios):.2f}–{max(ratios):.2f})"


def table(raft: str, baselines: list[Server], others: list[Server]) -> Iterator[str]:
    servers = baselines + others
    for server in servers:
        if server.name != "etcd":
            # A young log is still filling its files.
            of_redis_protocol(raft, server, ("set", 256, 16), 4)
    yield f"| load | server | requests/s | {' | '.join(f'ratio to {it.name}' for it in baselines)} | CPU per request | CPU ratio | p99 |"
    yield f"|---|---|---:|{'---|' * len(baselines)}---:|---:|---:|"
    for load in LOADS:
        some = [it for it in servers if load[0] == "get" or "lease" not in it.name]
        samples: list[list[Sample]] = [[] for _ in some]
        for _ in range(ROUNDS):
            for server, own in zip(some, samples):
                own.append(sample(raft, server, load))
        for server, own in zip(some, samples):
            rate, cpu, p99 = map(statistics.median, zip(*own))
            name = f"**{load[0].upper()} {load[1]} × {load[2]}**" if server is some[0] else ""
            ratios = " | ".join(
                "" if base is own else ratio(own, base) for base in samples[: len(baselines)]
            )
            cpu_ratio = statistics.median(one[1] / other[1] for one, other in zip(own, samples[0]))
            yield f"| {name} | {server.name} | {rate:,.0f} | {ratios} | {cpu:.1f} µs | {cpu_ratio:.2f} | {p99 / 1000:.2f} ms |"
