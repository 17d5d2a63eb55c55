"""Builds the wheel: maturin's backend, after a build of the `raft` program.

maturin packages either an extension or a program. The program also needs another profile, which
aborts on a panic, so it is built in the project's main workspace and passed to maturin as data.

`pip wheel -C profile=dev` builds both without optimization.
"""

import json
import shutil
import subprocess
from pathlib import Path
from typing import Any

import maturin

HERE = Path(__file__).resolve().parent
DATA = HERE / "wheel-data"


def build_wheel(
    wheel_directory: str,
    config_settings: dict[str, Any] | None = None,
    metadata_directory: str | None = None,
) -> str:
    """Build the wheel and return its file name, as PEP 517 specifies."""
    if shutil.which("cargo") is None:
        raise SystemExit("Building raft-library from source needs Rust: https://rustup.rs")
    profile = (config_settings or {}).get("profile", "release")
    arguments = [*maturin.get_maturin_pep517_args(config_settings), "--profile", profile]
    program = build_program(profile)
    (DATA / "scripts").mkdir(parents=True, exist_ok=True)
    try:
        shutil.copy(program, DATA / "scripts")
        return str(maturin.build_wheel(wheel_directory, {"maturin.build-args": arguments}))
    finally:
        shutil.rmtree(DATA)


def build_program(profile: str) -> str:
    """Build the `raft` program and return its path."""
    command = ["cargo", "build", "--locked", "--bin", "raft", "--profile", profile]
    command.append("--message-format=json-render-diagnostics")
    output = subprocess.run(command, cwd=HERE.parents[1], stdout=subprocess.PIPE, check=True).stdout
    paths = (json.loads(line).get("executable") for line in output.splitlines())
    return str(next(path for path in paths if path))
