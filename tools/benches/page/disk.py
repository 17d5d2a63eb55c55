"""What the disk takes from writers that sync each write, past the page cache, as the nodes' logs do."""

import mmap
import os
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor

SECONDS = 3
FILE = 32 << 20


def write(size: int, folder: str = "/var/tmp") -> list[float]:
    """Returns the time that each write has taken."""
    with tempfile.NamedTemporaryFile(dir=folder) as file, mmap.mmap(-1, size) as aligned:
        file.write(bytes(FILE))
        os.fsync(file.fileno())
        aligned.write(os.urandom(size))
        direct, end = os.open(file.name, os.O_WRONLY | os.O_DIRECT), time.monotonic() + SECONDS
        times: list[float] = []
        while (begun := time.monotonic()) < end:
            os.pwrite(direct, aligned, len(times) * size % FILE)
            os.fdatasync(direct)
            times.append(time.monotonic() - begun)
        os.close(direct)
        return times


def table() -> Iterator[str]:
    yield "| writers | write size | syncs/s | MB/s | median | p99 | p99.9 |\n|---:|---:|---:|---:|---:|---:|---:|"
    for writers, size in (1, 4 << 10), (3, 4 << 10), (1, 256 << 10), (3, 1 << 20):
        with ProcessPoolExecutor(writers) as pool:
            times = sorted(each for of_one in pool.map(write, [size] * writers) for each in of_one)
        rate, waits = (
            len(times) / SECONDS,
            (f"{times[int(len(times) * share)] * 1e3:.2f} ms" for share in (0.5, 0.99, 0.999)),
        )
        yield f"| {writers} | {size >> 10} KiB | {rate:,.0f} | {rate * size / 1e6:.0f} | {' | '.join(waits)} |"
