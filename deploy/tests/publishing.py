"""The script publish-crates, with substitutes for Cargo and for sleep. Nothing reaches a registry."""

import os
import subprocess
import tempfile
import time
import unittest
from email.utils import formatdate
from pathlib import Path

SCRIPT = Path(__file__).parents[1] / "publish-crates"
CRATES = ["a", "b", "c", "d"]

# Each upload takes one line of the file `allowance`, and each sleep adds $REFILL lines.
CARGO = """#!/bin/bash
cd "$(dirname "$0")"
if [ "$1" = info ]; then
    crate=${*: -1}
    exec grep -qxF "${crate%@1.0.0}" published
fi
for crate in $(printf '%s\\n' "$@" | sed -n 's/^--package=//p'); do
    [ -s allowance ] || { echo "error: failed to publish: $REFUSAL" >&2 && exit 101; }
    sed -i 1d allowance
    echo "$crate" >>published
done
"""
SLEEP = """#!/bin/bash
cd "$(dirname "$0")"
echo "$1" >>slept
seq "$REFILL" >>allowance
"""
LIMITED = "the remote server responded with an error (status 429 Too Many Requests): too many new crates."


class PublishCrates(unittest.TestCase):
    def publish(self, refusal: str, refill: int = 1) -> tuple[int, list[str], list[int]]:
        """Returns the exit code, the crates in the registry, and the seconds of each wait."""
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        files = {"cargo": CARGO, "sleep": SLEEP, "published": "a\n", "allowance": "1\n", "slept": ""}
        for name, text in files.items():
            (folder / name).write_text(text)
            (folder / name).chmod(0o700)
        env = {"PATH": f"{folder}:{os.environ['PATH']}", "REFUSAL": refusal, "REFILL": str(refill)}
        done = subprocess.run([SCRIPT, folder, "1.0.0", *CRATES], env=env, capture_output=True, timeout=60, check=False)
        published, slept = ((folder / name).read_text().split() for name in ("published", "slept"))
        return done.returncode, published, [int(seconds) for seconds in slept]

    def test_it_waits_until_the_time_that_the_registry_names(self) -> None:
        soon = formatdate(time.time() + 300, usegmt=True)
        code, published, waits = self.publish(f"{LIMITED} Please try again after {soon} and see the documentation.")
        self.assertEqual((code, published, len(waits)), (0, CRATES, 2))
        self.assertTrue(all(240 < seconds <= 305 for seconds in waits), waits)

    def test_it_waits_ten_minutes_if_no_time_is_named(self) -> None:
        self.assertEqual(self.publish(LIMITED), (0, CRATES, [600, 600]))

    def test_it_gives_up_if_waiting_does_not_help(self) -> None:
        self.assertEqual(self.publish(LIMITED, refill=0), (1, ["a", "b"], [600] * 5))

    def test_another_error_ends_it_at_once(self) -> None:
        self.assertEqual(self.publish("status 403 Forbidden"), (1, ["a", "b"], []))
