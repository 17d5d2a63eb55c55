"""Builds the wheel and the source distribution, with the help of maturin's backend.

maturin packages either an extension or a program. The program also needs another profile, which
aborts on a panic, so it is built in the project's main workspace and passed to maturin as data.

`pip wheel -C profile=dev` builds both without optimization, and `-C program=FILE` takes a program
that is built already. `deploy/package wheel` builds a wheel that runs on other systems.
"""

import io
import json
import shutil
import subprocess
import sys
import tarfile
import tempfile
from collections.abc import Iterator
from contextlib import chdir, contextmanager
from pathlib import Path
from typing import Any

import maturin

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
DATA = HERE / "wheel-data"


def build_wheel(
    wheel_directory: str,
    config_settings: dict[str, Any] | None = None,
    metadata_directory: str | None = None,
) -> str:
    """Build the wheel and return its file name, as PEP 517 specifies."""
    output = str(Path(wheel_directory).resolve())
    settings = config_settings or {}
    profile = settings.get("profile", "release")
    arguments = [*maturin.get_maturin_pep517_args(settings), "--profile", profile]
    with maturin_project():
        scripts, documents = DATA / "scripts", DATA / "data/share/doc/raft-library"
        scripts.mkdir(exist_ok=True)
        shutil.copy(settings.get("program") or build_program(profile), scripts / "raft")
        documents.mkdir(parents=True, exist_ok=True)
        notices = [sys.executable, str(ROOT / "deploy/notices"), str(ROOT / "raft"), str(HERE)]
        (documents / "THIRD-PARTY-LICENSES").write_bytes(subprocess.check_output(notices))
        return str(maturin.build_wheel(output, {"maturin.build-args": arguments}))


def build_sdist(sdist_directory: str, config_settings: dict[str, Any] | None = None) -> str:
    """Build the source distribution and return its file name, as PEP 517 specifies.

    It has the whole repository, because Cargo reads every member of the program's workspace.
    """
    with tempfile.TemporaryDirectory() as scratch, maturin_project():
        information = Path(scratch, maturin.prepare_metadata_for_build_wheel(scratch))
        metadata = (information / "METADATA").read_bytes()
    # Installers look for the backend at the top. The rest of that file is maturin's, and stays here.
    build_system = (HERE / "pyproject.toml").read_text().partition("\n\n")[0]
    pyproject = build_system.replace('["."]', json.dumps([HERE.relative_to(ROOT).as_posix()]))
    generated = {"PKG-INFO": metadata, "pyproject.toml": f"{pyproject}\n".encode()}
    name, files = information.stem, source_files()
    with tarfile.open(Path(sdist_directory, f"{name}.tar.gz"), "w:gz", dereference=True) as archive:
        for file in files:
            if file not in generated:
                archive.add(ROOT / file, f"{name}/{file}")
        for file, content in generated.items():
            entry = archive.gettarinfo(HERE / "pyproject.toml", f"{name}/{file}")
            entry.size = len(content)
            archive.addfile(entry, io.BytesIO(content))
    return f"{name}.tar.gz"


@contextmanager
def maturin_project() -> Iterator[None]:
    """Provide what maturin needs: Cargo, the package's directory, and the one for data."""
    if shutil.which("cargo") is None:
        raise SystemExit("Building raft-library from source needs Rust: https://rustup.rs")
    DATA.mkdir(exist_ok=True)
    try:
        with chdir(HERE):
            yield
    finally:
        shutil.rmtree(DATA)


def build_program(profile: str) -> str:
    """Build the `raft` program, and return its path."""
    command = ["cargo", "build", "--locked", "--bin", "raft", "--profile", profile]
    output = subprocess.check_output(
        [*command, "--message-format=json-render-diagnostics"], cwd=ROOT
    )
    artifacts = map(json.loads, output.splitlines())
    return str(next(each["executable"] for each in artifacts if each.get("executable")))


def source_files() -> list[str]:
    """List the files that Git tracks, or in a copy without Git all but the results of builds."""
    if (ROOT / ".git").exists():
        listing = subprocess.check_output(["git", "ls-files", "-z"], cwd=ROOT, text=True)
        paths = [Path(name) for name in listing.split("\0")]
    else:
        paths = [path.relative_to(ROOT) for path in sorted(ROOT.rglob("*"))]
        paths = [path for path in paths if {"target", "__pycache__"}.isdisjoint(path.parts)]
    return [path.as_posix() for path in paths if (ROOT / path).is_file()]
