#!/usr/bin/env python3
"""release_build.py RAFT: prints the program's absolute path, or fails if it is a debug build, whose figures would mislead."""

import os
import shutil
import subprocess
import sys


def release_build(program: str) -> str:
    path = shutil.which(os.path.abspath(program)) or shutil.which(program)
    advice = "run `cargo build --release`, and pass target/release/raft"
    if not path:
        sys.exit(f"{program} is not an executable file: {advice}")
    if b"debug build" in subprocess.check_output([path, "--version"], stderr=subprocess.STDOUT):
        sys.exit(f"{program} is a debug build: {advice}")
    return os.path.realpath(path)


if __name__ == "__main__":
    print(release_build(sys.argv[1]) if len(sys.argv) == 2 else sys.exit(__doc__))
