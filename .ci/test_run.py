#!/usr/bin/env python3
"""Tests `.ci/run` in a copy of the project: which checks are due, and what a run records."""

import os
import re
import shutil
import subprocess
import tempfile
import tomllib
import unittest
from pathlib import Path
from unittest import mock

ROOT = Path(__file__).resolve().parent.parent
GATE = {script.stem for script in ROOT.glob(".ci/gate/*.sh")}
SLOW = {script.stem for script in ROOT.glob(".ci/slow/*.sh")}


def awaiting(condition: str) -> str:
    """Returns a line of a check that waits for a shell condition, and fails if it never holds."""
    return f"timeout 30 sh -c 'until {condition}; do sleep 0.05; done'\n"


class Project(unittest.TestCase):
    """A copy in which all checks are recorded as passed, with the original's fingerprints."""

    root: Path

    @classmethod
    def setUpClass(cls) -> None:
        cls.root = Path(cls.enterClassContext(tempfile.TemporaryDirectory())) / "a copy"
        listing = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
        for file in subprocess.check_output(listing, cwd=ROOT, text=True).split("\0"):
            if (ROOT / file).is_file():
                (cls.root / file).parent.mkdir(parents=True, exist_ok=True)
                shutil.copy(ROOT / file, cls.root / file, follow_symlinks=False)
        subprocess.run(["git", "init", "-q"], cwd=cls.root, check=True)
        fingerprints = subprocess.check_output([ROOT / ".ci/fingerprints.py"], text=True)
        (cls.root / ".ci/passed").write_text(fingerprints)

    def write(self, file: str, text: str, mode: str = "w") -> None:
        """Changes a file until the test ends."""
        path = self.root / file
        if path.exists():
            self.addCleanup(path.write_bytes, path.read_bytes())
        else:
            self.addCleanup(path.unlink)
        path.parent.mkdir(exist_ok=True)
        with path.open(mode) as opened:
            opened.write(text)

    def stub(self, program: str, script: str) -> None:
        self.write(f"stubs/{program}", f"#!/bin/sh\n{script}\n")
        (self.root / "stubs" / program).chmod(0o755)

    def ci(self, *arguments: str, status: int = 0) -> str:
        result = subprocess.run(
            [self.root / ".ci/run", *arguments],
            env=os.environ | {"PATH": f"{self.root}/stubs:{os.environ['PATH']}"},
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
        )
        self.assertEqual(result.returncode, status, result.stdout)
        return result.stdout

    def due(self) -> set[str]:
        return set(self.ci("due").split())


class Due(Project):
    def test_a_change_of_its_own_files_makes_a_check_due(self) -> None:
        for file, expected in {
            ".ci/slow/newer.sh": {"newer"},
            "deploy/compose.yaml": {"deploy"},
            "behavioral_tests/models/src/lib.rs": {"other_packages", "worlds"},
            "behavioral_tests/released/make.py": {"releases"},
            "tools/simulation/src/lib.rs": {"seeds"},
            "messages/src/lib.rs": {"other_packages", "seeds", "worlds"},
            "states/src/lib.rs": {"other_packages", "seeds", "worlds"},
            "servers/src/lib.rs": {"other_packages", "seeds"},
        }.items():
            with self.subTest(file):
                self.assertTrue((ROOT / file).exists())
                self.write(file, "true\n", "a")
                self.assertEqual(self.due(), expected)
            self.doCleanups()

    def test_the_rest_of_the_product_the_build_and_prose_make_none_due(self) -> None:
        product = ["host/admin/src/lib.rs", "kv/store/src/lib.rs"]
        build = ["Cargo.lock", "examples/Cargo.lock", "unit_tests/fuzz/Cargo.toml"]
        pages = ["README.md", "docs/production.md", "languages/README.md"]
        for file in [*product, *build, *pages, ".ci/run", ".ci/helpers.sh", ".ci/slow/newer.sh"]:
            self.write(file, "\n# more\n", "a")
        self.assertEqual(self.due(), set())

    def test_a_new_version_makes_none_due(self) -> None:
        manifest = tomllib.loads((ROOT / "Cargo.toml").read_text())
        version = manifest["workspace"]["package"]["version"]
        for file in ["deploy/compose.yaml", "docs/kubernetes.md", "docs/production.md"]:
            text = (ROOT / file).read_text()
            self.assertIn(version, text)
            self.write(file, text.replace(version, "9.10.0"))
        self.assertEqual(self.due(), set())

    def test_commands_that_a_check_takes_from_a_page_count(self) -> None:
        self.write("docs/production.md", "```console deploy\n$ raft status\n```\n", "a")
        self.assertEqual(self.due(), {"deploy"})

    def test_a_path_that_does_not_exist_is_an_error(self) -> None:
        self.write(".ci/slow/fuzz.sh", "# paths: gone\n")
        self.assertIn("fuzz.sh names gone", self.ci("due", status=1))

    def test_a_committed_failure_is_rejected_even_if_the_file_is_replaced(self) -> None:
        git = ["git", "-c", "user.name=test", "-c", "user.email=test@example.com"]
        for outcome, status in [("failed", 1), ("0123", 0)]:
            self.write(".ci/passed", f"seeds {outcome}\n")
            for words in [["add", ".ci/passed"], ["commit", "-qm", outcome]]:
                subprocess.run([*git, *words], cwd=self.root, check=True)
            self.write(".ci/passed", "")
            self.assertEqual("as failed: seeds" in self.ci("records", status=status), bool(status))

    def test_upgrades_fail_without_the_history(self) -> None:
        self.assertIn("git fetch --unshallow", self.ci("upgrades", status=1))


class Driver(Project):
    """Each check only prints its name."""

    def setUp(self) -> None:
        self.write(".ci/passed", "")
        for script in self.root.glob(".ci/*/*.sh"):
            script.write_text(f"step 'ran {script.stem}'\n")

    def ran(self, *arguments: str, status: int = 0) -> set[str]:
        return set(re.findall(r"s of CPU: ran (\w+)", self.ci(*arguments, status=status)))

    def test_the_gate_runs_what_is_due_and_records_nothing(self) -> None:
        self.assertEqual(self.ran("full"), GATE | SLOW)
        self.write(".ci/slow/fuzz.sh", "true\n", "a")
        self.assertEqual(self.ran(), GATE | {"fuzz"})
        self.assertEqual(self.due(), {"fuzz"})

    def test_a_full_run_continues_after_failures_and_lists_them(self) -> None:
        self.write(".ci/gate/tests.sh", "false | true\n")
        self.write(".ci/slow/faults.sh", "false\ntrue\n")
        self.write(".ci/slow/seeds.sh", "defer false\ndefer true\n")
        self.write(".ci/slow/worlds.sh", "defer test 'a b' = 'a b'\n")
        self.assertEqual(self.ci("full", status=1).splitlines()[-1], "FAILED: tests faults seeds")
        self.assertEqual(self.due(), {"faults", "seeds"})

    def test_deferred_work_runs_while_the_gate_waits(self) -> None:
        self.write("events", "")
        self.write(".ci/slow/seeds.sh", "defer sh -c 'echo simulated >>events'\n")
        self.write(".ci/gate/slow_tests.sh", awaiting("grep -q simulated events"))
        self.ci("full")

    def test_defects_run_during_deploy_and_end_before_the_next_check(self) -> None:
        self.write("events", "")
        deploy = awaiting("grep -q began events") + "echo deployed >>events\n"
        defects = "echo began >>events\n" + awaiting("grep -q deployed events")
        self.write(".ci/slow/deploy.sh", deploy)
        self.write(".ci/slow/defects.sh", defects + "sleep 1\necho ended >>events\n")
        self.write(".ci/slow/portable.sh", "echo next >>events\n")
        self.ci("full")
        events = (self.root / "events").read_text().split()
        self.assertEqual(events, ["began", "deployed", "ended", "next"])

    def test_deploy_and_defects_are_chosen_and_judged_separately(self) -> None:
        self.assertEqual(self.ran("deploy"), {"deploy"})
        self.write(".ci/slow/defects.sh", "false\n")
        self.assertEqual(self.ci("full", status=1).splitlines()[-1], "FAILED: defects")
        self.assertEqual(self.due(), set())

    def test_the_gate_stops_at_a_failure(self) -> None:
        self.write(".ci/gate/format.sh", "false\n", "a")
        self.assertEqual(self.ran(status=1), {"format"})

    def test_a_failure_withdraws_an_earlier_pass(self) -> None:
        self.write(".ci/slow/faults.sh", "[ ! -f broken ]\n")
        self.ci("faults")
        self.write("broken", "")
        self.ci("faults", status=1)
        self.assertIn("faults", self.due())

    def test_old_fingerprints_fail_nothing_and_never_start_the_longest_checks(self) -> None:
        self.write(".ci/passed", "".join(f"{check} old\n" for check in [*SLOW, "removed"]))
        self.assertEqual(self.ran(), GATE | SLOW - {"defects", "shapes", "platforms"})

    def test_checks_build_with_the_developers_settings(self) -> None:
        self.enterContext(mock.patch.dict(os.environ)).pop("CARGO_INCREMENTAL", None)
        self.write(".ci/gate/tests.sh", '[ -z "${CARGO_INCREMENTAL:-}" ]\n')
        self.ci("tests")

    def test_an_unknown_check_runs_nothing(self) -> None:
        self.assertEqual(self.ran("format", "sedes", status=2), set())

    def test_an_installation_is_announced_and_uses_sudo(self) -> None:
        self.stub("id", "echo 1000")
        self.stub("sudo", 'echo "sudo $*"')
        self.stub("apt-get", "exit 1")
        self.write(".ci/gate/format.sh", "debian absent\n")
        self.assertRegex(self.ci("format"), r"(?s)Installing .*absent\n.*\nsudo .*install .*absent")


if __name__ == "__main__":
    unittest.main()
