#!/usr/bin/env python3
"""Draws what Prometheus scrapes from three nodes under load while their leader is killed.

usage: dashboard.py PROGRAM > dashboard.svg

Needs prometheus and redis-benchmark.
"""

import json
import math
import sys
import time
from pathlib import Path
from urllib.parse import urlencode
from urllib.request import ProxyHandler, build_opener

sys.path.append(str(Path(__file__).resolve().parents[2] / "tools"))

from launcher import Launcher, forget_settings, until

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


def ask(prometheus, path, **parameters):
    url = f"http://{prometheus}/api/v1/{path}?{urlencode(parameters)}"
    with build_opener(ProxyHandler({})).open(url) as response:
        return json.load(response)["data"]["result"]


def await_leader(prometheus):
    query = "etcd_server_is_leader == 1"
    leaders = until(lambda: ask(prometheus, "query", query=query), 60, 1, what="Prometheus sees a leader")
    return leaders[0]["metric"]["node"]


def record(launcher):
    """Returns the time of the beginning, and the series of each panel."""
    nodes = dict(zip(COLOURS, launcher.cluster(secret=True).nodes))
    prometheus, targets = f"127.0.0.1:{launcher.port()}", []
    for name, node in nodes.items():
        http = node.environment["RAFT_HTTP_LISTEN"] = f"127.0.0.1:{launcher.port()}"
        targets.append({"targets": [http], "labels": {"node": name}})
        node.start()
    job = {"job_name": "raft", "scrape_interval": "1s", "static_configs": targets}
    (launcher.directory / "scrape.yml").write_text(json.dumps({"scrape_configs": [job]}))
    launcher.run("prometheus", "--config.file=scrape.yml", "--storage.tsdb.path=series",
                 f"--web.listen-address={prometheus}")
    await_leader(prometheus)
    for node in nodes.values():
        launcher.run("redis-benchmark", "-p", node.port, *"-c 1 -n 100000000 -r 100000 -t set".split())
    begin = int(time.time())
    time.sleep(PHASE)
    with nodes[await_leader(prometheus)].killed():
        time.sleep(PHASE)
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
    forget_settings()
    with Launcher(str(Path(sys.argv[1]).resolve()), parent=None) as launcher:
        draw(*record(launcher))
