"""The clients in this folder. Each prints its library's version. Then it repeats INCR and a pause of 20 ms,
and prints the reply or the error each time."""

import itertools
import os
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

GAPS = Path(__file__).resolve().parent

USUAL = ["address", "Sentinel", "Cluster"]
CLIENTS = {  # the program, and the ways of finding the cluster
    "redis-py": ("py", USUAL),
    "ioredis": ("cjs", USUAL),
    "node-redis": ("cjs", USUAL),
    "go-redis": ("go", USUAL),
    "redis-rb": ("rb", USUAL),
    "phpredis": ("php", USUAL),
    "Predis": ("php", USUAL),
    "GLIDE": ("py", ["address", "Cluster"]),
    "Jedis": ("java", USUAL),
}


class Client:
    def __init__(self, name: str, way: str, addresses: list[str]) -> None:
        installed, ending = os.environ["GAPS_INSTALLED"], CLIENTS[name][0]
        source = f"{GAPS}/client.{ending}"
        program = {
            "py": [f"{installed}/venv/bin/python", source],
            "cjs": ["node", source],
            "go": [f"{installed}/client-go"],
            "rb": ["ruby", source],
            "php": ["php", source],
            "java": ["java", "-cp", f"{installed}/jars/*", source],
        }[ending]
        self.name, self.version, self.pause = name, "?", "?"
        self.successes: list[float] = []
        self.errors = self.doubled = self.lost = 0
        self.is_stuck = False
        self.output = tempfile.TemporaryFile()  # noqa: SIM115, since it lasts as long as the process
        words = [*program, name, way, *addresses]
        self.process = subprocess.Popen(
            words, stdout=subprocess.PIPE, stderr=self.output, text=True
        )
        threading.Thread(target=self.read, daemon=True).start()

    def read(self) -> None:
        assert self.process.stdout
        self.version = self.process.stdout.readline().strip()
        last = failures = 0
        for line in self.process.stdout:
            if not line.strip().isdigit():
                self.errors, failures = self.errors + 1, failures + 1
                if failures == 1:
                    print(f"{self.name}: {line.strip()[:200]}", file=sys.stderr)
                continue
            # An increment that has failed may have been applied once.
            self.doubled += max(0, int(line) - last - 1 - failures)
            self.lost += max(0, last + 1 - int(line))
            last, failures = int(line), 0
            self.successes.append(time.monotonic())

    def works(self, since: float) -> bool:
        """The first success may be of a command that was answered before."""
        return len(self.successes) > 1 and self.successes[-2] > since

    def stop(self, begun: float) -> None:
        times = [begun, *(moment for moment in self.successes if moment > begun), time.monotonic()]
        longest = max(later - earlier for earlier, later in itertools.pairwise(times))
        self.pause = "stuck" if self.is_stuck else f"{longest:.2f}"
        if self.process.poll() is not None:
            self.output.seek(0)
            print(self.name, "has ended:", self.output.read().decode()[-1000:], file=sys.stderr)
            self.pause = "exits"
        self.process.kill()
        self.process.wait()
