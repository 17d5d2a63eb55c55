#!/usr/bin/env python3
"""Follows the code blocks of docs/tutorial.md in a temporary directory: by a local git URL, and
with `--packaged` also from the packaged crates, which Cargo verifies.

Needs CARGO_TARGET_DIR, and PORT, above which the nodes listen.
"""

import argparse
import contextlib
import os
import re
import select
import shlex
import shutil
import subprocess
import tarfile
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
TARGET = Path(os.environ["CARGO_TARGET_DIR"])
REPOSITORY = TARGET / "raft-tutorial.git"
CARGO_HOME = Path(os.environ.get("CARGO_HOME", Path.home() / ".cargo"))


def publish() -> None:
    """Commits the working tree. The same files give the same commit, which Cargo builds once."""
    subprocess.run(["git", "init", "-q", "--bare", REPOSITORY], check=True)
    identity = {"NAME": "tutorial", "EMAIL": "", "DATE": "2000-01-01T00:00:00Z"}
    env = os.environ | {"GIT_DIR": str(REPOSITORY), "GIT_WORK_TREE": str(ROOT)}
    for role in "AUTHOR", "COMMITTER":
        env |= {f"GIT_{role}_{key}": value for key, value in identity.items()}
    script = "git add -A && git update-ref HEAD $(git commit-tree -m tutorial $(git write-tree))"
    subprocess.run(script, shell=True, check=True, cwd=ROOT, env=env)


def package(directory: Path) -> Path:
    """Packages the library and all below it, and unpacks them. Returns the library's directory."""
    tree = "cargo tree --package raft-library --all-features --edges normal --prefix none"
    lines = subprocess.check_output(tree.split(), cwd=ROOT, text=True)
    crates = dict(re.findall(r"(?m)^(raft-\S+) v(\S+)", lines))
    packages = [f"--package={name}" for name in crates]
    # Cargo verifies through a local registry, and assumes that a version there never changes.
    for name, version in crates.items():
        for unpacked in CARGO_HOME.glob(f"registry/src/-*/{name}-{version}"):
            shutil.rmtree(unpacked)
    subprocess.run(["cargo", "clean", "--locked", *packages], check=True, cwd=ROOT)
    subprocess.run(
        ["cargo", "package", "--locked", "--allow-dirty", *packages], check=True, cwd=ROOT
    )
    patches = ["[patch.crates-io]"]
    for name, version in crates.items():
        with tarfile.open(TARGET / f"package/{name}-{version}.crate") as crate:
            crate.extractall(directory)
        for file in "README.md", "LICENSE-MIT", "LICENSE-APACHE":
            assert (directory / f"{name}-{version}" / file).is_file(), f"{name} lacks {file}"
        if name != "raft-library":
            patches.append(f'{name}.path = "{name}-{version}"')
    (directory / ".cargo").mkdir()
    (directory / ".cargo/config.toml").write_text("\n".join(patches))
    return directory / f"raft-library-{crates['raft-library']}"


def first_lines(commands: list[list[str]]) -> list[str]:
    """Runs the commands side by side, until each has printed a line."""
    with contextlib.ExitStack() as stack:
        outputs = []
        for command in commands:
            node = stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE, text=True))
            stack.callback(node.kill)
            assert node.stdout
            outputs.append(node.stdout)
        assert all(select.select([output], [], [], 60)[0] for output in outputs), "a node is silent"
        return [output.readline().strip() for output in outputs]


def check_nodes(commands: list[list[str]]) -> str:
    """Checks that exactly one node gets the seat, also after a restart. Returns its holder."""
    lines = first_lines(commands)
    print(*lines, sep="\n")
    booked, holders = zip(*(line.split(", ") for line in lines), strict=True)
    assert sorted(booked) == ["booked: false", "booked: false", "booked: true"]
    assert set(holders) == {f'holder: Some("{commands[booked.index("booked: true")][-1]}")'}
    losers = [index for index, result in enumerate(booked) if result == "booked: false"]
    assert first_lines([commands[index] for index in losers]) == [lines[index] for index in losers]
    return str(holders[0])


def apply_diff(diff: str, file: Path) -> None:
    lines = diff.splitlines(keepends=True)
    old, new = ("".join(line[1:] for line in lines if line[0] != sign) for sign in "+-")
    assert old in file.read_text(), f"{file} lacks {old}"
    file.write_text(file.read_text().replace(old, new))


def follow(page: str) -> None:
    terminals, diffs, output = [], [], ""
    for kind, block in re.findall(r"(?s)```(.*?)\n(.*?)```", page):
        if kind == "rust":
            file = Path(block.splitlines()[0].removeprefix("// "))
            file.parent.mkdir(exist_ok=True)
            file.write_text(block)
            continue
        if kind == "diff":
            diffs.append(block)
            continue
        for line in block.splitlines():
            print(line, flush=True)
            command = shlex.split(line.removeprefix("$ "), comments=True)
            if "# terminal" in line:
                terminals.append(command)
            elif command[0] == "cd":
                os.chdir(command[1])
            else:
                output += subprocess.check_output(command, text=True)
    assert "1 passed" in output, output
    holder = check_nodes(terminals)
    for diff in diffs:
        apply_diff(diff, Path("src/lib.rs"))
    subprocess.run(["cargo", "build"], check=True)
    assert all(line.endswith(holder) for line in first_lines(terminals)), "the deploy lost the seat"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--packaged", action="store_true")
    options = parser.parse_args()
    page = (ROOT / "docs/tutorial.md").read_text()
    page = re.sub(r"\b710(\d)\b", lambda port: str(int(os.environ["PORT"]) + int(port[1])), page)
    try:
        publish()
        with tempfile.TemporaryDirectory() as directory, contextlib.chdir(directory):
            follow(page.replace("URL", REPOSITORY.as_uri()))
        if options.packaged:
            with tempfile.TemporaryDirectory() as directory, contextlib.chdir(directory):
                follow(page.replace("--git URL", f"--path {package(Path(directory))}"))
    finally:
        for copy in [REPOSITORY, *CARGO_HOME.glob(f"git/*/{REPOSITORY.stem}-{'[0-9a-f]' * 16}")]:
            shutil.rmtree(copy)


if __name__ == "__main__":
    main()
