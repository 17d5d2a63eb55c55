"""The applications that send and do jobs."""

import collections
import itertools
import os
import subprocess
import threading
import time
from pathlib import Path

from launcher import Server

JOBS = Path(__file__).resolve().parent

# For each queue, the commands that count the jobs that it has not finished.
QUEUES = {
    "BullMQ": ["LLEN bull:jobs:wait", "LLEN bull:jobs:active"],
    "Celery": ["LLEN celery", "HLEN unacked"],
    "RQ": ["LLEN rq:queue:jobs", "LLEN rq:queue:jobs:intermediate", "ZCARD rq:wip:jobs"],
}
RATE = 15  # jobs a second
JOB_MS = 70  # so the worker is slower than the producer: a queue that is always empty has nothing to lose
IDLE_SECONDS = 10  # after which a worker counts as stuck


class Program:
    """A producer or a worker, which prints the name of each job that was accepted or done."""

    def __init__(self, queue: str, *arguments: str) -> None:
        python = f"{os.environ['JOBS_INSTALLED']}/venv/bin/python"
        words = {
            "BullMQ": [
                "env",
                f"NODE_PATH={os.environ['JOBS_INSTALLED']}/node_modules",
                "node",
                f"{JOBS}/bull.cjs",
            ],
            "Celery": [python, f"{JOBS}/tasks.py"],
            "RQ": [python, f"{JOBS}/rq_tasks.py"],
        }[queue]
        # A worker logs every lost connection.
        errors = subprocess.DEVNULL if arguments[0] == "work" else None
        self.process = subprocess.Popen(
            [*words, *arguments], stdout=subprocess.PIPE, stderr=errors, text=True
        )
        self.jobs: list[tuple[float, str]] = []
        self.is_ready = False
        self.reader = threading.Thread(target=self.read, daemon=True)
        self.reader.start()

    def read(self) -> None:
        for line in self.process.stdout or []:
            self.is_ready |= line == "ready\n"
            if line[:1].isdigit():
                self.jobs.append((time.monotonic(), line))

    def stop(self) -> None:
        self.process.terminate()
        self.reader.join(10)
        self.process.kill()
        self.process.wait()
        self.reader.join()


class Queue:
    """A producer, and a worker that is restarted if it exits, as by a service manager. Nothing else helps it."""

    def __init__(self, name: str, addresses: str) -> None:
        self.name, self.words = name, (name, "work", addresses, str(JOB_MS))
        self.workers = [Program(*self.words)]
        self.producer = Program(name, "produce", addresses, "1", str(10**9), str(RATE))
        self.accepted = self.lost = self.stuck = self.twice = self.exits = 0
        # The longest times in which no job was accepted, and none was done.
        self.pauses = [0.0, 0.0]

    def done(self) -> list[tuple[float, str]]:
        return [job for worker in self.workers for job in worker.jobs]

    def works(self) -> bool:
        return bool(self.done())

    def supervise(self) -> None:
        if self.workers[-1].process.poll() is not None:
            self.exits += 1
            self.workers.append(Program(*self.words))

    def stop_producer(self, begun: float) -> None:
        for side, jobs in enumerate([self.producer.jobs, self.done()]):
            times = [begun, *(moment for moment, _ in jobs if moment > begun), time.monotonic()]
            self.pauses[side] = max(later - earlier for earlier, later in itertools.pairwise(times))
        self.producer.stop()

    def unfinished(self, leader: Server) -> int:
        return sum(
            int(it) for it in leader.connect().send(QUEUES[self.name]) if isinstance(it, bytes)
        )

    def is_drained(self, leader: Server) -> bool:
        return not self.unfinished(leader) or time.monotonic() > self.done()[-1][0] + IDLE_SECONDS

    def stop(self, leader: Server) -> None:
        self.workers[-1].stop()
        done = collections.Counter(job for _, job in self.done())
        missing = sum(job not in done for _, job in self.producer.jobs)
        self.accepted, self.stuck = len(self.producer.jobs), min(missing, self.unfinished(leader))
        self.lost, self.twice = missing - self.stuck, sum(times > 1 for times in done.values())
