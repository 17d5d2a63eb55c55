#!/usr/bin/env python3
"""Prints a hash of each slow check's own files, committed or not. It is the same in any clone.

These are the check's script, and the tests and tools that its first lines name:

    # paths: PATTERN...    where `*` also matches `/`

Manifests, lock files and the script's comments do not count. A Markdown page counts only if it is
named exactly, and then only by its code blocks.
"""

import fnmatch
import hashlib
import os
import re
import subprocess
import sys
from pathlib import Path

# Pages and Compose files name the project's version, whose change must not make a check due.
VERSION = rb"(?<![\d.])\d+\.\d+\.\d+(?!\.?\d)"


def content(file: Path) -> bytes:
    data = file.read_bytes()
    if file.suffix == ".md":
        data = b"".join(re.findall(rb"(?s)```.*?```", data))
    return re.sub(VERSION, b"", data) if file.suffix in (".md", ".yaml") else data


def own_files(script: Path, files: list[str]) -> set[str]:
    own: set[str] = set()
    for pattern in " ".join(re.findall(r"(?m)^# paths: (.+)", script.read_text())).split():
        matching = fnmatch.filter(files, pattern)
        if not matching:
            sys.exit(f"{script} names {pattern}, which does not exist")
        skipped = (".md", "Cargo.toml", "Cargo.lock")
        own.update(file for file in matching if file == pattern or not file.endswith(skipped))
    return own


def fingerprint(script: Path, files: list[str]) -> str:
    commands = re.sub(rb"(?m)^\s*(#.*)?\n", b"", script.read_bytes())
    digest = hashlib.sha256(commands)
    for file in sorted(own_files(script, files)):
        digest.update(file.encode() + hashlib.sha256(content(Path(file))).digest())
    return digest.hexdigest()


def main() -> None:
    os.chdir(Path(__file__).resolve().parent.parent)
    listing = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    files = list(filter(os.path.isfile, subprocess.check_output(listing, text=True).split("\0")))
    for script in sorted(Path(".ci/slow").glob("*.sh")):
        print(script.stem, fingerprint(script, files))


if __name__ == "__main__":
    main()
