#!/usr/bin/env python3
"""Crosses pairs of releases with ways to deploy them, on real processes.

See docs/internals/deploys.md. The directed cases come first, and a seed decides each later one.
"""

import argparse
import contextlib
import random
import shutil
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "tools"))

from launcher import claim_port
from nodes import Node
from releases import EDITS, FIRST

from deploy import Deploy, Violation

# A step is an action, a node or `all`, and a release or a kind of write.
_ONE, _CHEAP, _COSTLY = (1, False), (3, False), (3, True)
DIRECTED = [
    ("validator", _ONE, "write 0 odd, kill 0, start 0 1"),
    ("validator", _COSTLY, "stop 2, write 0 odd, start 2 1"),
    ("validator", _CHEAP, "refill 2 1, refill 0 1, write+stop 1 odd"),
    ("interpreter or setting", _CHEAP, "deploy 0 1, write all odd"),
    ("interpreter or setting", _CHEAP, "write 2 odd, kill all, deploy 0 1, deploy 2 1"),
    ("interpreter or setting", _COSTLY, "deploy 0 1, write all odd"),
    ("reworded reply", _CHEAP, "deploy 2 1, write 2 odd, write all new, unrepaired all"),
    ("reworded reply", _COSTLY, "write 1 new, kill 2, deploy 2 1"),
    ("fee", _CHEAP, "deploy 1 1, write all put"),
    ("fee", _COSTLY, "deploy 1 1, deploy 2 1, leads 0, write+stop 0 put"),
    ("fee and a new field", _COSTLY, "deploy 1 1, deploy 2 1, leads 0, write+stop 0 put"),
    ("fee", _COSTLY, "write 0 put, checked all, kill all, start all 1"),
    ("fee in a setting", _CHEAP, "deploy 1 1, write 1 put, write 0 put"),
    ("fee in a setting", _CHEAP, "stop 2, write 0 odd, kill 1, start 1 1"),
    ("fee in a setting", _CHEAP, "write+stop 2 put, kill all, start all 1"),
    ("fee in a setting", _COSTLY, "stop 2, write 0 odd, start 2 1"),
    ("fee in a setting", _COSTLY, "transfer 0, deploy 1 1, write+transfer 0 put"),
    (
        "fee in a setting",
        _COSTLY,
        "transfer 0, stop 2, write+stop 1 put, kill 0, start 1 1, start 2 1",
    ),
    ("validator", _COSTLY, "write 0 odd, kill all, power 1, start 1 1, start 2 1"),
    ("initial state", _COSTLY, "refill 0 1"),
    ("initial state", _ONE, "kill 0, start 0 1"),
    ("new field with a default", _CHEAP, "deploy 1 1, write 0 put, deploy 1 0"),
    ("nested field with a default", _CHEAP, "deploy 1 1, write all put, deploy 1 0"),
    ("branched fix", _ONE, "deploy 0 1, write 0 odd, kill 0, start 0 2"),
    ("deleted field of a reply", _COSTLY, "deploy all 1, write 0 put, deploy 0 2, write all put"),
    ("migrated rename", _CHEAP, "write 0 odd, backup 0, restore all 2"),
    ("converted unit", _ONE, "write 0 odd, backup 0, restore all 2"),
    ("converted unit", _CHEAP, "stop 1, stop 0, start 0 1, deploy 2 1, write all odd"),
    ("rename", _CHEAP, "write 2 put, deploy all 1"),
    ("removal", _CHEAP, "deploy 1 1, write+stop 1 odd, write 2 new"),
    ("narrower type", _CHEAP, "stop 0, write 1 odd, stop all, start 1 1, start 0 1"),
    ("random default", _CHEAP, "deploy 2 1, refill 2 1"),
    ("unmarked command", _CHEAP, "deploy 2 1, write 2 new, unrepaired all"),
    ("unmarked command", _CHEAP, "stop 2, deploy 0 1, deploy 1 1, start 2 0, leads 2, write 0 new"),
    ("unmarked memo", _CHEAP, "refill 0 1, deploy 2 1, write all new"),
]
ACTIONS = 4 * ["write", "deploy"] + 2 * ["start", "kill"]
ACTIONS += ["stop", "write+stop", "refill", "backup", "restore"]


@dataclass(frozen=True)
class Case:
    """An edit, a cluster, and the steps between its first write and the rest of the rollout."""

    edit: str
    size: int
    is_costly: bool
    steps: str


def directed(language: str) -> list[Case]:
    """Return the cases that seeds rarely reach, or that need one particular protection."""
    cases = (Case(edit, *cluster, steps) for edit, cluster, steps in DIRECTED)
    # The Python package has no call that transfers the leadership.
    possible = (case for case in cases if language == "rust" or "transfer" not in case.steps)
    return [case for case in possible if language in EDITS[case.edit].languages]


def generate(number: int, language: str) -> Case:
    """Return the case with this number."""
    if number < len(directed(language)):
        return directed(language)[number]
    edits = [name for name, it in EDITS.items() if language in it.languages]
    edit, draw = edits[number % len(edits)], random.Random(number)

    def step() -> str:
        action, where = draw.choice(ACTIONS), draw.choice(["0", "1", "2", "0", "1", "2", "all"])
        arguments = ["put", "odd", "new"] if action.startswith("write") else ["0", "1", "1", "2"]
        where = "0" if (action, where) == ("refill", "all") else where
        return f"{action} {where} {draw.choice(arguments)}"

    is_costly = draw.random() < 0.5
    steps = ", ".join(step() for _ in range(draw.randint(3, 7)))
    return Case(edit, draw.choice([1, 3, 3, 3]), is_costly, steps)


def run(case: Case, program: list[str], directory: Path) -> None:
    """Run a case, and raise `Violation` if it fails."""
    with contextlib.ExitStack() as stack:
        names = [f"node{number}" for number in range(case.size)]
        members = ",".join(f"{name}=127.0.0.1:{claim_port(stack)}" for name in names)
        nodes = [Node(program, directory / name, members, case.is_costly) for name in names]
        for node in nodes:
            stack.callback(node.kill)
            node.start(FIRST)
        deploy = Deploy(EDITS[case.edit], nodes, directory / "backup")
        # Only the first snapshot, a moment after the cluster has formed, keeps the starting values.
        deploy.await_condition(lambda: all(map(Node.has_new_snapshot, nodes)))
        while not deploy.rows:
            deploy.take("write", "0", "put")
        for number, step in enumerate([*case.steps.split(", "), "roll-out"], 1):
            try:
                if step == "roll-out":
                    deploy.roll_out()
                else:
                    deploy.take(*step.split())
            except Violation as violation:
                raise Violation(f"at step {number}, {step}: {violation}") from None


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    which = parser.add_mutually_exclusive_group(required=True)
    which.add_argument("--rust", metavar="PROGRAM", help="the program `ledger`")
    which.add_argument("--python", metavar="INTERPRETER", help="one that has the package")
    parser.add_argument("--first", type=int, default=0, help="the number of the first case")
    parser.add_argument("--cases", type=int, default=300)
    parser.add_argument("--directed", action="store_true", help="run only the directed cases")
    parser.add_argument("--jobs", type=int, default=6, help="cases that run at the same time")
    options = parser.parse_args()
    language = "rust" if options.rust else "python"
    script = str(Path(__file__).with_name("ledger.py"))
    program = [options.rust] if options.rust else [options.python, script]

    def passes(number: int) -> bool:
        case, directory = generate(number, language), Path(tempfile.mkdtemp(prefix="deploy-"))
        try:
            run(case, program, directory)
        except Violation as violation:
            print(f"case {number} FAILED {violation}\n  {case}\n  logs: {directory}", flush=True)
            return False
        shutil.rmtree(directory)
        print(f"case {number} passed: {case.edit}", flush=True)
        return True

    count = len(directed(language)) if options.directed else options.cases
    with ThreadPoolExecutor(options.jobs) as pool:
        results = list(pool.map(passes, range(options.first, options.first + count)))
    print(f"{results.count(False)} of {len(results)} cases have failed")
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
