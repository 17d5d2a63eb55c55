"""The applications that send and do jobs."""

import os
import subprocess
import threading
import time
from pathlib import Path

JOBS = Path(__file__).resolve().parent


class Program:
    """A producer or a worker, which prints the name of each job that was accepted or done."""

    def __init__(self, queue: str, *arguments: str) -> None:
        python = f"{os.environ['JOBS_INSTALLED']}/venv/bin/python"
        words = ["node", f"{JOBS}/bull.cjs"] if queue == "BullMQ" else [python, f"{JOBS}/tasks.py"]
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
