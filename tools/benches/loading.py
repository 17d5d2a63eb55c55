"""The time and the memory that `raft restore` takes for an RDB file, beside redis-server, which has written it.

Redis's time ends when it serves. That of `raft restore` ends when the folders of all nodes are on disk, so a plain
write of as many bytes is timed, too. The start of the nodes is not included. The file is in the page cache for both.
The folder needs room for five times the file, and the machine memory for about four times.
"""

import argparse
import os
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from launcher import Launcher, executable, redis_command, release_build

# Lua that makes the key `key`. `text(n)` gives n bytes that hardly compress.
SHAPES = {
    "strings": "redis.call('set', key, text(100))",
    "expiring": "redis.call('set', key, text(100), 'ex', 86400 + i % 1000)",
    "long": "redis.call('set', key, text(4000))",
    "hashes": "for f = 1, 10 do redis.call('hset', key, 'field' .. f, text(30)) end",
    "lists": "for f = 1, 1000 do redis.call('rpush', key, text(50)) end",
    "sets": "for f = 1, 1000 do redis.call('sadd', key, text(30)) end",
    "sorted": "for f = 1, 1000 do redis.call('zadd', key, math.random(1e9), text(30)) end",
    "streams": "for f = 1, 1000 do redis.call('xadd', key, '*', 'a', text(30), 'b', text(30)) end",
}
SCRIPT = """
math.randomseed(ARGV[1])
local bytes = {}
for i = 1, 50000 do bytes[i] = string.char(math.random(0, 255)) end
local pool, made, i = table.concat(bytes), 0, 0
local function text(n) made = made + n; local at = math.random(#pool - n); return pool:sub(at, at + n - 1) end
while made < 4e6 do i = i + 1; local key = 'key:' .. ARGV[1] .. ':' .. i; %s end
"""


def load(launcher: Launcher, program: str) -> subprocess.Popen[bytes]:
    """Starts a Redis on the file. Its log tells when it is ready, more exactly than polling would."""
    server = launcher.spawn(*redis_command(program, launcher.port()), stdout=subprocess.PIPE)
    assert server.stdout
    if not any(b"Ready to accept" in line for line in server.stdout):
        sys.exit(f"{program} has exited")
    return server


def peak(process: subprocess.Popen[bytes]) -> tuple[int, float]:
    """Waits for the end of a process. Returns its exit code, and the most memory that it had, in MB."""
    _, status, usage = os.wait4(process.pid, 0)
    process.returncode = os.waitstatus_to_exitcode(status)
    return process.returncode, usage.ru_maxrss * 1024 / 1e6


def write(launcher: Launcher, program: str, shapes: list[str], size: float) -> None:
    """Lets Redis write a file of about this size, to which the shapes add in turns."""
    server = launcher.redis("--dir", launcher.directory, program=program)
    cli = ["redis-cli", "-e", "-p", str(server.port)]
    rounds, wanted = 0, len(shapes)
    for _ in range(2):  # the first file tells how much a round adds
        while rounds < wanted:
            script = SCRIPT % SHAPES[shapes[rounds % len(shapes)]]
            subprocess.run(
                [*cli, "eval", script, "0", str(rounds)], check=True, stdout=subprocess.DEVNULL
            )
            rounds += 1
        subprocess.run([*cli, "save"], check=True, stdout=subprocess.DEVNULL)
        wanted = round(rounds * size / (launcher.directory / "dump.rdb").stat().st_size)
    server.kill()


def disk_seconds(folder: Path, size: int) -> float:
    block, began = os.urandom(1 << 20), time.monotonic()
    with tempfile.TemporaryFile(dir=folder) as file:
        for _ in range(size >> 20):
            file.write(block)
        file.flush()
        os.fdatasync(file.fileno())
        return time.monotonic() - began


def measure(options: argparse.Namespace, launcher: Launcher, shape: str) -> None:
    folder = launcher.directory
    write(
        launcher,
        options.redis,
        list(SHAPES) if shape == "mixed" else [shape],
        options.megabytes * 1e6,
    )
    file, new = folder / "dump.rdb", folder / "new"
    with file.open("rb") as cached:
        while cached.read(1 << 20):
            pass
    began = time.monotonic()
    server = load(launcher, options.redis)
    theirs = time.monotonic() - began
    server.kill()
    _, their_memory = peak(server)
    members = ",".join(f"127.0.0.1:{7001 + node}" for node in range(options.nodes))
    began = time.monotonic()
    words = [options.raft, "restore", file, new, "--members", members]
    code, memory = peak(launcher.spawn(*words))
    ours = time.monotonic() - began
    if code != 0:
        sys.exit("raft restore has failed")
    written = sum(each.stat().st_size for each in new.glob("*/*.snap"))
    shutil.rmtree(new)
    print(
        f"| {shape} | {file.stat().st_size / 1e6:.0f} MB | {theirs:.1f} s | {ours:.1f} s | {ours / theirs:.2f} "
        f"| {disk_seconds(folder, written):.1f} s | {their_memory:.0f} MB | {memory:.0f} MB |",
        flush=True,
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("raft", type=release_build)
    parser.add_argument(
        "shapes", nargs="*", help=f"among mixed, {', '.join(SHAPES)}; default: mixed strings"
    )
    parser.add_argument("--redis", type=executable, default="redis-server")
    parser.add_argument("--megabytes", type=int, default=1000)
    parser.add_argument("--nodes", type=int, default=3)
    parser.add_argument("--folder", default="/var/tmp")
    options = parser.parse_args()
    print(
        "| keys | file | Redis | `raft restore` | ratio | disk alone | Redis memory | `raft restore` memory |"
    )
    print("|---|---:|---:|---:|---:|---:|---:|---:|")
    for shape in options.shapes or ["mixed", "strings"]:
        with Launcher(options.raft, parent=options.folder) as launcher:
            measure(options, launcher, shape)
