"""The program installs outside the checkout: from the crates in a local registry, and from a git URL."""

import json
import os

from common import PACKAGES, ROOT, VERSION, Site, run

CONFIGURATION = """
[source.crates-io]
replace-with = "local"
[source.local]
directory = "registry"
"""


class Cargo(Site):
    def setUp(self):
        """Makes a registry of the dependencies."""
        super().setUp()
        self.registry = self.folder / "registry"
        run("cargo", "vendor", "--offline", "--locked", "--respect-source-config", self.registry, cwd=ROOT)
        (self.folder / "home").mkdir()
        (self.folder / "home/config.toml").write_text(CONFIGURATION)

    def install(self, *source):
        env = os.environ | {"CARGO_HOME": str(self.folder / "home"), "CARGO_PROFILE_DEV_DEBUG": "false"}
        flags = ["--locked", "--debug", "--root", self.folder]
        run("cargo", "install", *flags, *source, cwd=self.folder, env=env, timeout=1800)
        demo = run(self.folder / "bin/raft", "demo", "-e", "incr hits", "-e", "kill leader", "-e", "incr hits")
        self.assertIn("2", demo.split())

    def test_from_the_crates(self):
        for crate in (PACKAGES / "crates").glob("*.crate"):
            run("tar", "-C", self.registry, "-xf", crate)
            checksums = {"files": {}, "package": run("sha256sum", crate).split()[0]}
            (self.registry / crate.stem / ".cargo-checksum.json").write_text(json.dumps(checksums))
        self.install("--version", VERSION, "raft-kv")

    def test_from_a_git_url(self):
        self.install("--git", ROOT.as_uri(), "raft")
