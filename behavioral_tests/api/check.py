#!/usr/bin/env python3
"""Holds the public API of the crate `raft` against each released version. Run it in the
workspace's root. Exits 1 if the API has changed in a way that is not allowed, and 2 if it cannot
be read."""

import argparse
import gc
import sys
from pathlib import Path

from crates import Unreadable, Workspace
from listing import Listing
from rules import violations
from walk import Walk

# Oldest first. Each lists in api_additions.txt what was added between it and the next.
VERSIONS = ("d0e0c67", "a6e9e4e", "4d9b2fab", "55fd454a")
RELEASED = [Path("behavioral_tests/released", version) for version in VERSIONS]
CARGO = ["clippy", "--workspace", "--all-targets"]


def additions_since(version: Path) -> set[str]:
    files = [each / "api_additions.txt" for each in RELEASED[RELEASED.index(version) :]]
    lines = [line for file in files for line in file.read_text().splitlines()]
    return {line for line in lines if line and line[0] != "#"}


def is_kept(version: Path, workspace: Workspace) -> bool:
    released = Listing.parse((version / "api.txt").read_text())
    present = Walk(workspace, released).run("raft")
    found = list(violations(released, present, additions_since(version)))
    for violation in found:
        print(violation)
    if found:
        listed = RELEASED[-1] / "api_additions.txt"
        print(f"\nThe API of {version.name} is not kept. Additions for users belong in {listed}.")
    else:
        print(f"The API of {version.name} is kept: {len(released.signatures)} paths.")
    return not found


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--list", action="store_true", help="print the API, as for a new release")
    parser.add_argument(
        "cargo",
        nargs=argparse.REMAINDER,
        help=f"the cargo command that checks or builds the workspace (default: {' '.join(CARGO)})",
    )
    options = parser.parse_args()
    try:
        workspace = Workspace(options.cargo or CARGO)
        if options.list:
            print(Walk(workspace, Listing()).run("raft").text(), end="")
            return 0
        kept = [is_kept(version, workspace) for version in RELEASED]
    except Unreadable as error:
        print(f"cannot read the API: {error}", file=sys.stderr)
        return 2
    return 0 if all(kept) else 1


if __name__ == "__main__":
    gc.disable()  # Nothing that is read becomes garbage, and looking for it takes most of the time.
    sys.exit(main())
