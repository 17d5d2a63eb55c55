#!/usr/bin/env python3
"""Draws what Prometheus scrapes from three nodes under load while their leader is killed.

usage: dashboard.py PROGRAM > dashboard.svg

Needs prometheus and redis-benchmark.
"""

import json
import math
import random
import socket
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path
from urllib.parse import urlencode
from urllib.request import ProxyHandler, build_opener

PANELS = {
    "Leader": "etcd_server_is_leader",
    "Applied index": "etcd_server_proposals_applied_total",
    "Failures that the cluster survives": "raft_survives",
    "Requests a second": "rate(raft_request_duration_seconds_count[4s])",
    "Latency, 99th percentile, ms":
        "1000 * histogram_quantile(0.99, rate(raft_request_duration_seconds_bucket[4s]))",
    "Memory, MiB": "process_resident_memory_bytes / 2^20",
}
COLOURS = {"1": "#0072b2", "2": "#e69f00", "3": "#009e73"}
PHASE = 15  # seconds before the kill, until the restart, and after it
WIDTH, HEIGHT = 230, 120


def free_address():
    """Returns a free address whose ports for peers and Sentinel are free, too."""
    while True:
        port = random.randrange(8000, 12000)
        try:
            for offset in 0, 10000, 20000:
                socket.create_server(("127.0.0.1", port + offset)).close()
            return f"127.0.0.1:{port}"
        except OSError:
            continue


def ask(prometheus, path, **parameters):
    url = f"http://{prometheus}/api/v1/{path}?{urlencode(parameters)}"
    with build_opener(ProxyHandler({})).open(url) as response:
        return json.load(response)["data"]["result"]


def await_leader(prometheus):
    for _ in range(60):
        try:
            return ask(prometheus, "query", query="etcd_server_is_leader == 1")[0]["metric"]["node"]
        except (OSError, IndexError):
            time.sleep(1)
    sys.exit("Prometheus sees no leader")


def record(program, stack):
    """Returns the time of the beginning, and the series of each panel."""
    folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
    clients, http = ({node: free_address() for node in COLOURS} for _ in range(2))
    prometheus = free_address()

    def start(*command, env=None):
        quiet = subprocess.DEVNULL
        process = stack.enter_context(subprocess.Popen(command, env=env, stdout=quiet, stderr=quiet))
        stack.callback(process.kill)
        return process

    def serve(node):
        file = folder / f"cluster/n{node}.toml"
        return start(program, "serve", "--config", file, env={"RAFT_HTTP_LISTEN": http[node]})

    start(program, "init", folder / "cluster", "--members", ",".join(clients.values())).wait()
    nodes = {node: serve(node) for node in COLOURS}
    targets = [{"targets": [http[node]], "labels": {"node": node}} for node in nodes]
    job = {"job_name": "raft", "scrape_interval": "1s", "static_configs": targets}
    (folder / "scrape.yml").write_text(json.dumps({"scrape_configs": [job]}))
    start("prometheus", f"--config.file={folder}/scrape.yml", f"--storage.tsdb.path={folder}/series",
          f"--web.listen-address={prometheus}")
    await_leader(prometheus)
    for address in clients.values():
        port = address.split(":")[1]
        start("redis-benchmark", "-p", port, *"-c 1 -n 100000000 -r 100000 -t set".split())
    begin = int(time.time())
    time.sleep(PHASE)
    leader = await_leader(prometheus)
    nodes[leader].kill()
    time.sleep(PHASE)
    serve(leader)
    time.sleep(PHASE)
    span = {"start": begin, "end": begin + 3 * PHASE, "step": 1}
    return begin, [ask(prometheus, "query_range", query=query, **span) for query in PANELS.values()]


def draw_panel(title, series, begin):
    lines = {
        each["metric"]["node"]: {at - begin: float(y) for at, y in each["values"] if y != "NaN"}
        for each in series
    }
    highest = max(1, *(y for line in lines.values() for y in line.values()))
    unit = 10 ** int(math.log10(highest))
    top = math.ceil(highest / unit) * unit
    print(f'<text y="-12" font-weight="bold">{title}</text>')
    for value, y in (top, 0), (0, HEIGHT):
        print(f'<text x="-6" y="{y + 4}" text-anchor="end">{value}</text>')
        print(f'<path d="M0 {y}h{WIDTH}" stroke="#ddd"/>')
    for phase, label in enumerate(["0 s", "kill", "restart", f"{3 * PHASE} s"]):
        x = phase * WIDTH // 3
        print(f'<text x="{x}" y="{HEIGHT + 18}" text-anchor="middle">{label}</text>')
        print(f'<path d="M{x} 0v{HEIGHT}" stroke="#ddd"/>')
    for node, line in lines.items():
        path = "".join(
            f"{'L' if at - 1 in line else 'M'}{at * WIDTH / 3 / PHASE:.0f} {HEIGHT * (1 - y / top):.0f}"
            for at, y in line.items()
        )
        print(f'<path d="{path}" fill="none" stroke="{COLOURS[node]}" stroke-width="2"/>')


def draw(begin, panels):
    print('<svg xmlns="http://www.w3.org/2000/svg" width="920" height="410" font-family="sans-serif" font-size="12">')
    print('<rect width="920" height="410" fill="white"/>')
    for number, (title, series) in enumerate(zip(PANELS, panels)):
        print(f'<g transform="translate({60 + number % 3 * 300} {40 + number // 3 * 190})">')
        draw_panel(title, series, begin)
        print("</g>")
    for number, (node, colour) in enumerate(COLOURS.items()):
        print(f'<text x="{380 + number * 70}" y="398" fill="{colour}" font-weight="bold">node {node}</text>')
    print("</svg>")


if __name__ == "__main__":
    if len(sys.argv) != 2 or not Path(sys.argv[1]).is_file():
        sys.exit(__doc__)
    with ExitStack() as running:
        draw(*record(Path(sys.argv[1]).resolve(), running))
