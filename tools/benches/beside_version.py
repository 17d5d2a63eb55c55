"""The speed of one program `raft` as a share of another's, exact to a few per cent. Takes ten minutes.

A shared machine changes its speed within seconds, so the two clusters take turns every tenth of a second.
A young cluster fills ever larger segments, at moments that depend on the size of its entries, so both are
aged first. The first program makes the load for both, and redis-benchmark that of HSET.
"""

import argparse
import contextlib
import http.client
import itertools
import json
import math
import signal
import statistics
import subprocess
import sys
import threading
import time
import urllib.parse
from collections.abc import Callable, Iterator

from launcher import Launcher, Process, RaftCluster, release_build
from page.requests import Load

HEAVIEST: Load = ("set", 256, 16)
# The rows of `raft bench compare`, and HSET.
LOADS: list[Load] = [
    ("set", 1, 1),
    ("set", 50, 1),
    ("set", 256, 1),
    ("set", 50, 16),
    HEAVIEST,
    ("get", 1, 1),
    ("get", 50, 1),
    ("get", 50, 16),
    ("hset", 50, 16),
]
# Requests in a turn of HSET.
HSETS = 30_000
# Where a cluster's memory happens to lie counts, too.
CLUSTERS = 4


@contextlib.contextmanager
def viewers(raft: str, port: int, count: int) -> Iterator[Callable[[bool], None]]:
    """They ask one `raft web` as its page does. Yields what lets them all go on, or stops them."""
    if not count:
        yield lambda _: None
        return
    awake = threading.Event()

    def view(url: str, token: str) -> None:
        address, following = urllib.parse.urlsplit(url).netloc, 0
        # The server is killed at the end.
        with contextlib.suppress(OSError, http.client.HTTPException):
            while awake.wait():
                with contextlib.closing(http.client.HTTPConnection(address)) as page:
                    page.request(
                        "GET", f"/items?{following}", headers={"Authorization": f"Bearer {token}"}
                    )
                    following = json.load(page.getresponse())["next"]
                time.sleep(0.06)

    def switch(is_on: bool) -> None:
        assert all(thread.is_alive() for thread in threads)
        (awake.set if is_on else awake.clear)()
        server.popen.send_signal(signal.SIGCONT if is_on else signal.SIGSTOP)

    with Process(raft, "web", "--at", f"127.0.0.1:{port}", stdout=subprocess.PIPE) as server:
        url_and_token = server.receive().split()[-1].split("#")
        threads = [
            threading.Thread(target=view, args=url_and_token, daemon=True) for _ in range(count)
        ]
        for thread in threads:
            thread.start()
        yield switch


def rate(raft: str, cluster: RaftCluster, load: Load, span: str = "100ms") -> float:
    operation, clients, pipeline = load
    if operation == "hset":
        flags = f"-p {cluster.current_leader().port} -t hset -c {clients} -P {pipeline} -r 10000 -n {HSETS} --csv"
        return float(
            subprocess.check_output(["redis-benchmark", *flags.split()])
            .splitlines()[-1]
            .split(b'"')[3]
        )
    flags = f"--at {cluster.current_leader().address} --op {operation} --clients {clients} --pipeline {pipeline}"
    command = [raft, "bench", *flags.split(), "--time", span, "--warm-up", "30ms", "-o", "json"]
    return float(json.loads(subprocess.check_output(command))["operations_per_second"])


def name(load: Load) -> str:
    return "{}-{}x{}".format(*load)


def measure(options: argparse.Namespace) -> dict[Load, list[tuple[float, float]]]:
    old, new, transport = options.old, options.new, options.transport
    loads = [load for load in LOADS if name(load) in (options.only or [name(load)])]
    rates: dict[Load, list[tuple[float, float]]] = {load: [] for load in loads}
    variables = dict(setting.split("=", 1) for setting in options.set)
    for number in range(CLUSTERS):
        print(f"clusters {number + 1} of {CLUSTERS}", file=sys.stderr)
        with Launcher(old) as launcher:
            olds = launcher.cluster("old", transport=transport)
            news = launcher.cluster("new", program=new, transport=transport, variables=variables)
            for cluster in (olds, news):
                cluster.start()
            for cluster in (olds, news):
                rate(old, cluster, HEAVIEST, "8s")
            with viewers(new, news.current_leader().port, options.viewers) as switch:
                for turn, load in itertools.product(range(options.rounds), loads):
                    found = {}
                    for is_new in (turn % 2 == 0, turn % 2 == 1):
                        switch(is_new)
                        found[is_new] = rate(old, news if is_new else olds, load)
                    rates[load].append((found[False], found[True]))
    return rates


def share(rates: list[tuple[float, float]]) -> str:
    """The ratio of the means, and twice its standard error."""
    olds, news = zip(*rates)
    ratio = sum(news) / sum(olds)
    spread = statistics.stdev(new - ratio * old for old, new in rates) / statistics.mean(olds)
    return (
        f"{ratio:.3f} ± {2 * spread / math.sqrt(len(rates)):.3f} of {statistics.mean(olds):,.0f}/s"
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("old", type=release_build)
    parser.add_argument("new", type=release_build)
    parser.add_argument("--transport", choices=["zeromq", "tcp"], default="tcp")
    parser.add_argument(
        "--set", action="append", default=[], metavar="VARIABLE=VALUE", help="for the new nodes"
    )
    parser.add_argument("--viewers", type=int, default=0, help="of the live page of the new nodes")
    parser.add_argument("--only", action="append", choices=[name(load) for load in LOADS])
    parser.add_argument(
        "--rounds", type=int, default=40, help=f"for each of the {CLUSTERS} pairs of clusters"
    )
    for (operation, clients, pipeline), rates in measure(parser.parse_args()).items():
        print(f"{operation.upper()} {clients} × {pipeline}: {share(rates)}")
