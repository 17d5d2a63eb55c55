#!/usr/bin/env python3
"""Holds the public API of the crate `raft` against a released version. Run it in the workspace's
root. Exits 1 if the API has changed in a way that is not allowed, and 2 if it cannot be read."""

import argparse
import gc
import sys
from pathlib import Path

from crates import Unreadable, Workspace
from listing import Listing
from rules import violations
from walk import Walk

RELEASED = Path("behavioral_tests/released/d0e0c67")
CARGO = ["clippy", "--workspace", "--all-targets"]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--list", action="store_true", help="print the API, as for a new release")
    parser.add_argument(
        "cargo",
        nargs=argparse.REMAINDER,
        help=f"the cargo command that checks or builds the workspace (default: {' '.join(CARGO)})",
    )
    options = parser.parse_args()
    released = Listing() if options.list else Listing.parse((RELEASED / "api.txt").read_text())
    try:
        present = Walk(Workspace(options.cargo or CARGO), released).run("raft")
    except Unreadable as error:
        print(f"cannot read the API: {error}", file=sys.stderr)
        return 2
    if options.list:
        print(present.text(), end="")
        return 0
    listed = RELEASED / "api_additions.txt"
    additions = {line for line in listed.read_text().splitlines() if line and line[0] != "#"}
    found = list(violations(released, present, additions))
    for violation in found:
        print(violation)
    if found:
        print(f"\nThe API of {RELEASED.name} is not kept. Additions for users belong in {listed}.")
        return 1
    print(f"The API of {RELEASED.name} is kept: {len(released.signatures)} paths.")
    return 0


if __name__ == "__main__":
    gc.disable()  # Nothing that is read becomes garbage, and looking for it takes most of the time.
    sys.exit(main())
