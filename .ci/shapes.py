#!/usr/bin/env python3
"""Runs the process tests on each shape of a cluster, every test in a process of its own.

behavioral_tests/processes/shapes.toml lists the opt-outs, the known failures and the gate's sample.
"""

import argparse
import contextlib
import enum
import json
import os
import re
import signal
import subprocess
import sys
import tempfile
import time
import tomllib
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from fnmatch import fnmatchcase
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
TABLE = ROOT / "behavioral_tests/processes/shapes.toml"
LOGS = ROOT / "target/shapes"
SHAPES = ["plain", "witness", "standby", "secure"]
# The reasons of `#[ignore]` that do not keep a test out. The others need further software.
RUNNABLE = re.compile(r"slow|needs redis-(server|cli)(;.*)?|needs the newest released program .*")
TIMEOUT_SECONDS = 600


class Outcome(enum.Enum):
    PASSED = "passed"
    FAILED = "failed"
    KNOWN_FAILURE = "known failures"
    OPTED_OUT = "opted out"
    # The test has passed, but no helper has completed a cluster for it, so it shows nothing here.
    NO_CLUSTER = "without a cluster of this shape"


@dataclass(frozen=True)
class Rule:
    """An opt-out or a known failure."""

    patterns: list[str]
    shapes: list[str]
    reason: str

    def covers(self, test: str, shape: str) -> bool:
        return shape in self.shapes and any(fnmatchcase(test, it) for it in self.patterns)


@dataclass(frozen=True)
class Table:
    sample: list[str]
    opt_outs: list[Rule]
    known_failures: list[Rule]


def read_table(text: str, tests: list[str]) -> Table:
    """Parses the table, and exits if an entry is incomplete or names no existing test."""
    document = tomllib.loads(text)

    def check(patterns: list[str]) -> list[str]:
        for pattern in patterns:
            if not any(fnmatchcase(test, pattern) for test in tests):
                sys.exit(f"{TABLE.name}: no test matches {pattern}")
        return patterns

    def rules(key: str) -> list[Rule]:
        found = []
        for entry in document.get(key, []):
            shapes = entry.get("shapes", SHAPES)
            if not entry.get("reason") or not set(shapes) <= set(SHAPES):
                sys.exit(f"{TABLE.name}: {entry} needs a reason, and shapes among {SHAPES}")
            found.append(Rule(check(entry["tests"]), shapes, entry["reason"]))
        return found

    return Table(check(document["sample"]), rules("opt_out"), rules("known_failure"))


def build() -> str:
    """Builds the test program, and returns its path."""
    command = ["cargo", "test", "--test", "processes", "--no-run", "--message-format=json"]
    lines = subprocess.check_output(command, cwd=ROOT, text=True).splitlines()
    artifacts = [it for it in map(json.loads, lines) if it.get("executable")]
    return str(next(it["executable"] for it in artifacts if it["target"]["name"] == "processes"))


def list_tests(program: str) -> dict[str, str]:
    """Returns each test with the reason why it is ignored, which is empty if it is not."""

    def names(*flags: str) -> list[str]:
        listed = subprocess.check_output([program, "--list", *flags], text=True)
        return re.findall(r"(?m)^(\S+): test$", listed)

    tests, ignored = dict.fromkeys(names(), ""), names("--ignored")
    if ignored:
        # libtest shows a reason only when it skips the test.
        skipped = subprocess.check_output([program, "--exact", *ignored], text=True)
        tests.update(re.findall(r"(?m)^test (\S+) \.\.\. ignored, (.*)$", skipped))
    return tests


def execute(program: str, test: str, shape: str, log: Path) -> bool:
    """Runs one test, ends all processes that it has left, and returns whether it has passed."""
    # With a single thread, libtest would run the test on one that does not have the test's name.
    command = [program, "--exact", test, "--include-ignored", "--nocapture", "--test-threads=2"]
    with (
        log.open("w") as output,
        tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as scratch,
    ):
        process = subprocess.Popen(
            command,
            cwd=ROOT / "raft",
            env=os.environ | {"TEST_SHAPE": shape, "TMPDIR": scratch},
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            process_group=0,
        )
        try:
            return process.wait(TIMEOUT_SECONDS) == 0
        except subprocess.TimeoutExpired:
            print(f"no end within {TIMEOUT_SECONDS} s", file=output)
            return False
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()


def judge(program: str, table: Table, test: str, shape: str) -> Outcome:
    if any(rule.covers(test, shape) for rule in table.opt_outs):
        return Outcome.OPTED_OUT
    log, start = LOGS / shape / f"{test}.log", time.monotonic()
    log.parent.mkdir(parents=True, exist_ok=True)
    has_passed = execute(program, test, shape, log)
    is_known = any(rule.covers(test, shape) for rule in table.known_failures)
    if not has_passed:
        outcome = Outcome.KNOWN_FAILURE if is_known else Outcome.FAILED
    elif f"a cluster runs in the shape {shape}" in log.read_text(errors="replace"):
        outcome = Outcome.PASSED
    else:
        outcome = Outcome.NO_CLUSTER
    note = ", though it is listed as a known failure" if has_passed and is_known else ""
    print(f"{shape} {test}: {outcome.value}{note} ({time.monotonic() - start:.0f} s)", flush=True)
    return outcome


Results = dict[tuple[str, str], Outcome]


def run(program: str, table: Table, tests: list[str], shapes: list[str], jobs: int) -> Results:
    def on_each_shape(test: str) -> Results:
        results: Results = {}
        for shape in shapes:
            # A test that starts no plain cluster would only repeat itself.
            is_pointless = results.get((test, "plain")) == Outcome.NO_CLUSTER
            outcome = Outcome.NO_CLUSTER if is_pointless else judge(program, table, test, shape)
            results[test, shape] = outcome
        return results

    with ThreadPoolExecutor(jobs) as pool:
        return {key: it for each in pool.map(on_each_shape, tests) for key, it in each.items()}


def report(table: Table, results: Results, shapes: list[str]) -> None:
    for title, rules, outcome in [
        ("Opt-out", table.opt_outs, Outcome.OPTED_OUT),
        ("Known failure", table.known_failures, Outcome.KNOWN_FAILURE),
    ]:
        for rule in rules:
            tests = {key[0] for key, it in results.items() if it == outcome and rule.covers(*key)}
            if tests:
                print(f"\n{title} on {', '.join(rule.shapes)}, {len(tests)} tests: {rule.reason}")
                print("".join(f"    {pattern}\n" for pattern in rule.patterns), end="")
    print()
    for shape in shapes:
        counts = Counter(outcome for (_, of), outcome in results.items() if of == shape)
        print(f"{shape}: " + ", ".join(f"{counts[it]} {it.value}" for it in Outcome))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("filters", nargs="*", help="only tests whose name contains one of these")
    parser.add_argument("--shape", action="append", choices=SHAPES, help="only these shapes")
    parser.add_argument("--sample", action="store_true", help="only the gate's sample")
    parser.add_argument("--jobs", type=int, default=6, help="number of tests that run at once")
    parser.add_argument("--program", help="a test program that is already built")
    options = parser.parse_args()

    program = options.program or build()
    reasons = list_tests(program)
    table = read_table(TABLE.read_text(), list(reasons))
    chosen = [it for it in reasons if any(part in it for part in options.filters or [""])]
    if options.sample:
        chosen = [it for it in chosen if any(fnmatchcase(it, pattern) for pattern in table.sample)]
    tests = [it for it in chosen if not reasons[it] or RUNNABLE.fullmatch(reasons[it])]
    # The gate has already run its sample on plain clusters.
    shapes = options.shape or (SHAPES[1:] if options.sample else SHAPES)

    results = run(program, table, tests, shapes, options.jobs)
    failures = [key for key, outcome in results.items() if outcome == Outcome.FAILED]
    for test, shape in failures:
        print(
            f"\n---- {shape} {test}\n{(LOGS / shape / f'{test}.log').read_text(errors='replace')}"
        )
    for reason, count in Counter(reasons[it] for it in chosen if it not in tests).items():
        print(f"Not run, {count} tests: {reason}")
    report(table, results, shapes)
    if failures:
        sys.exit("".join(f"FAILED: {shape} {test}\n" for test, shape in failures).rstrip())
    if Outcome.PASSED not in results.values():
        sys.exit("no test has passed on a cluster")


if __name__ == "__main__":
    main()
