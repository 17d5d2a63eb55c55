#!/usr/bin/env python3
"""Prints the filter with which cargo-nextest selects the process tests for a shape of a cluster."""

import argparse
import subprocess
import sys
import tomllib
from fnmatch import fnmatchcase
from pathlib import Path

TABLE = Path(__file__).resolve().parent.parent / "behavioral_tests/processes/shapes.toml"
SHAPES = ["witness", "standby", "secure"]
PROCESS_TESTS = "binary(processes)"


def list_tests() -> list[str]:
    command = ["cargo", "nextest", "list", "--run-ignored=all", "--message-format=oneline"]
    listed = subprocess.check_output(
        [*command, "-E", PROCESS_TESTS], cwd=TABLE.parents[2], text=True
    )
    return [line.split()[-1] for line in listed.splitlines()]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("shape", choices=SHAPES)
    shape = parser.parse_args().shape

    tests = list_tests()
    excluded = []
    for entry in tomllib.loads(TABLE.read_text())["opt_out"]:
        shapes = entry.get("shapes", SHAPES)
        if not entry.get("reason") or not set(shapes) <= set(SHAPES):
            sys.exit(f"{TABLE.name}: {entry} needs a reason, and shapes among {SHAPES}")
        for pattern in entry["tests"]:
            if not any(fnmatchcase(test, pattern) for test in tests):
                sys.exit(f"{TABLE.name}: no test matches {pattern}")
            if shape in shapes:
                excluded.append(f"test(#{pattern})")
    print(" - ".join([PROCESS_TESTS, *excluded]))


if __name__ == "__main__":
    main()
