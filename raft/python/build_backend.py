"""Builds the wheel: maturin's backend, after a build of the `raft` program.

maturin packages either an extension or a program. The program also needs another profile, which
aborts on a panic, so it is built in the project's main workspace and passed to maturin as data.

`pip wheel -C profile=dev` builds both without optimization.
"""

import json
import re
import shutil
import subprocess
from pathlib import Path
from typing import Any

import maturin

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
DATA = HERE / "wheel-data"
MESSAGES = "--message-format=json-render-diagnostics"
HOST_ONLY = "--filter-platform=host-tuple"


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
    artifacts = cargo(ROOT, "build", "--bin", "raft", "--profile", profile, MESSAGES)
    program = next(each["executable"] for each in artifacts if each.get("executable"))
    crates = artifacts + cargo(HERE, "metadata", "--format-version=1", HOST_ONLY)[0]["packages"]
    scripts, documents = DATA / "scripts", DATA / "data/share/doc/raft-library"
    try:
        scripts.mkdir(parents=True, exist_ok=True)
        shutil.copy(program, scripts)
        documents.mkdir(parents=True, exist_ok=True)
        (documents / "THIRD-PARTY-LICENSES").write_bytes(notices(crates))
        return str(maturin.build_wheel(wheel_directory, {"maturin.build-args": arguments}))
    finally:
        shutil.rmtree(DATA)


def build_sdist(sdist_directory: str, config_settings: dict[str, Any] | None = None) -> str:
    """Refuse, since the build needs the whole repository."""
    raise SystemExit("raft-library has no source distribution; build a wheel from a checkout")


def cargo(workspace: Path, *arguments: str) -> list[Any]:
    """Run Cargo, and return the JSON objects that it prints."""
    command = ["cargo", "--locked", *arguments]
    output = subprocess.run(command, cwd=workspace, stdout=subprocess.PIPE, check=True).stdout
    return [json.loads(line) for line in output.splitlines()]


def notices(crates: list[Any]) -> bytes:
    """Collect the licence files of other projects' crates, which must accompany the binaries."""
    directories = {Path(each["manifest_path"]).parent for each in crates if "manifest_path" in each}
    parts = []
    for directory in sorted(each for each in directories if not each.is_relative_to(ROOT)):
        for file in sorted(directory.rglob("*")):
            if (
                re.match(r"(?i)(licen[cs]e|copying|notice)(?!.*\.rs$)", file.name)
                and file.is_file()
            ):
                title = f"==== {file.relative_to(directory.parent)}\n\n"
                parts.append(title.encode() + file.read_bytes())
    return b"\n".join(parts)
