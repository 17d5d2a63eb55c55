"""A slow disk: ext4 on a loop device, whose file a process serves from memory through FUSE. Needs root."""

import contextlib
import errno
import mmap
import multiprocessing
import os
import shutil
import stat
import struct
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path

SIZE = 4 << 30
SYNC = 0.002  # seconds
RATE = 125e6  # bytes a second

# The protocol is that of linux/fuse.h, version 7.28.
GETATTR, OPEN, READ, WRITE, FSYNC, INIT = 3, 14, 15, 16, 20, 26
WITHOUT_REPLY = 2, 36, 42  # FORGET, INTERRUPT, BATCH_FORGET
BIG_WRITES, MAX_PAGES = 1 << 5, 1 << 22
HEADER, ARGUMENTS = 40, 40  # the sizes of fuse_in_header, and of fuse_read_in or fuse_write_in
LARGEST = 1 << 20


def answer(operation: int, body: memoryview, content: mmap.mmap) -> tuple[bytes | None, float]:
    """Returns the reply to a request, or None if it is not supported, and the seconds that the disk needs for it."""
    if operation in (READ, WRITE):
        offset, size = struct.unpack_from("8xQI", body)
        if operation == READ:
            return content[offset : offset + size], size / RATE
        content[offset : offset + size] = body[ARGUMENTS:]
        return struct.pack("I4x", size), size / RATE
    replies = {
        INIT: struct.pack(
            "4I4x2IH34x", 7, 28, 0, BIG_WRITES | MAX_PAGES, LARGEST, 1, LARGEST // mmap.PAGESIZE
        ),
        GETATTR: struct.pack("Q8x2Q44x2I20x", 86400, 1, SIZE, stat.S_IFREG | 0o600, 1),
        OPEN: bytes(16),
        FSYNC: b"",
    }
    return replies.get(operation), SYNC if operation == FSYNC else 0


def serve(device: int) -> None:
    """Serves a file system that is a single file, one request at a time."""
    content, request = (
        mmap.mmap(-1, SIZE, flags=mmap.MAP_PRIVATE),
        memoryview(bytearray(LARGEST + mmap.PAGESIZE)),
    )
    while True:
        length, begun = os.readv(device, [request]), time.monotonic()
        operation, number = struct.unpack_from("4xIQ", request)
        if operation not in WITHOUT_REPLY:
            reply, seconds = answer(operation, request[HEADER:length], content)
            if (left := begun + seconds - time.monotonic()) > 0:
                time.sleep(left)
            error, reply = (-errno.ENOSYS, b"") if reply is None else (0, reply)
            os.writev(device, [struct.pack("IiQ", 16 + len(reply), error, number), reply])


def run(*words: str | Path, descriptors: tuple[int, ...] = ()) -> str:
    return subprocess.check_output(words, text=True, pass_fds=descriptors).strip()


@contextlib.contextmanager
def slow_disk(folder: Path) -> Iterator[Callable[[], int]]:
    """Mounts a new disk over a folder, with a copy of its content. Yields a function that returns the bytes written to the disk."""
    with contextlib.ExitStack() as stack:
        scratch = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        file, copy = scratch / "disk", shutil.copytree(folder, scratch / "copy")
        file.touch()
        with open("/dev/fuse", "r+b", buffering=0) as device:
            options = f"fd={device.fileno()},rootmode={stat.S_IFREG:o},user_id=0,group_id=0"
            run(
                "mount",
                "--internal-only",
                "-t",
                "fuse",
                "-o",
                options,
                "disk",
                file,
                descriptors=(device.fileno(),),
            )
            server = multiprocessing.get_context("fork").Process(
                target=serve, args=(device.fileno(),)
            )
            server.start()
        stack.callback(run, "umount", "--lazy", file)
        stack.callback(server.join)
        stack.callback(server.kill)
        loop = run("losetup", "--find", "--show", "--direct-io=on", file)
        try:
            # Lazy initialization would write during the measurement.
            run(
                "mkfs.ext4",
                "-q",
                "-N",
                "1000",
                "-E",
                "nodiscard,lazy_itable_init=0,lazy_journal_init=0",
                loop,
            )
            run("mount", loop, folder)
        finally:
            # The detachment takes effect with the unmount, also if this process is killed.
            run("losetup", "--detach", loop)
        stack.callback(run, "umount", folder)
        (folder / "lost+found").rmdir()
        shutil.copytree(copy, folder, dirs_exist_ok=True)
        os.sync()
        yield lambda: 512 * int(Path(f"/sys/block/{Path(loop).name}/stat").read_text().split()[6])
