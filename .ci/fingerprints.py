#!/usr/bin/env python3
"""Prints a hash of the inputs of each slow check, committed or not. It is the same in any clone.

A check's script declares what it runs, and `cargo metadata` supplies the dependencies:

    # packages: NAME...           with all their features
    # minimal-packages: NAME...   without their own optional dependencies
    # tests: TARGET...            with their packages and dev-dependencies
    # paths: PATTERN...           other files; `*` also matches `/`

A Markdown page counts only if `paths` names it exactly, and then only by its code blocks.
"""

import fnmatch
import functools
import hashlib
import json
import os
import re
import subprocess
import sys
from pathlib import Path

DRIVER = {".ci/run", ".ci/helpers.sh"}
# Any manifest can turn on features of the dependencies that the workspace shares.
BUILD_CONFIGURATION = ["Cargo.lock", "*Cargo.toml", ".cargo/*"]


def output(*command: str) -> str:
    return subprocess.check_output(command, text=True)


def directory_of(path: str) -> str:
    return os.path.relpath(os.path.dirname(path))


@functools.cache
def content(file: str) -> bytes:
    data = Path(file).read_bytes()
    return b"".join(re.findall(rb"(?s)```.*?```", data)) if file.endswith(".md") else data


@functools.cache
def with_modules(file: str) -> set[str]:
    """Returns a file and those that it includes by `#[path]`, which Cargo does not report."""
    paths = re.findall(rb'#\[path = "(.+)"\]', content(file)) if file.endswith(".rs") else []
    modules = (os.path.relpath(Path(file).parent / path.decode()) for path in paths)
    return {file}.union(*map(with_modules, modules))


class Workspace:
    def __init__(self) -> None:
        listed = output("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard")
        self.files = [file for file in listed.split("\0") if os.path.isfile(file)]
        metadata = json.loads(output("cargo", "metadata", "--no-deps", "--format-version=1"))
        self.packages = {package["name"]: package for package in metadata["packages"]}
        self.sources = {name: self.sources_of(name) for name in self.packages}

    def matching(self, pattern: str) -> set[str]:
        files = fnmatch.filter(self.files, pattern)
        if not files:
            raise LookupError(pattern)
        return {file for file in files if file == pattern or not file.endswith(".md")}

    def sources_of(self, name: str) -> set[str]:
        package = self.packages[name]
        root = directory_of(package["manifest_path"])
        if package["publish"] == []:  # a package of tests, whose directory holds many other things
            return self.matching(f"{root}/src/*")
        roots = (directory_of(other["manifest_path"]) for other in self.packages.values())
        nested = tuple(f"{other}/" for other in roots if other.startswith(f"{root}/"))
        unused = (*nested, f"{root}/tests/", f"{root}/examples/")
        return {file for file in self.matching(f"{root}/*") if not file.startswith(unused)}

    def dependencies(self, name: str, optional: bool = True, dev: bool = False) -> set[str]:
        return {
            each["name"]
            for each in self.packages[name]["dependencies"]
            if "path" in each
            and (optional or not each["optional"])
            and (dev or each["kind"] != "dev")
        }

    def package(self, name: str, optional: bool = True, dev: bool = False) -> set[str]:
        reached, pending = {name}, self.dependencies(name, optional, dev)
        while pending:
            reached |= pending
            pending = set().union(*map(self.dependencies, pending)) - reached
        sources = (self.sources[each] for each in reached)
        return set().union(*sources, *map(self.matching, BUILD_CONFIGURATION))

    def test(self, name: str) -> set[str]:
        for package in self.packages.values():
            for target in package["targets"]:
                if target["name"] == name and target["kind"] == ["test"]:
                    sources = self.matching(f"{directory_of(target['src_path'])}/*")
                    return sources | self.package(package["name"], dev=True)
        raise LookupError(name)

    def inputs(self, script: Path) -> set[str]:
        files = DRIVER | {str(script)}
        for kind, names in re.findall(r"(?m)^# ([a-z-]+): (.+)", script.read_text()):
            for name in names.split():
                match kind:
                    case "packages" | "minimal-packages":
                        files |= self.package(name, optional=kind == "packages")
                    case "tests":
                        files |= self.test(name)
                    case "paths":
                        files |= self.matching(name)
                    case _:
                        raise LookupError(kind)
        return set().union(*map(with_modules, files))


@functools.cache
def digest(file: str) -> str:
    return f"{file} {hashlib.sha256(content(file)).hexdigest()}"


def main() -> None:
    os.chdir(Path(__file__).resolve().parent.parent)
    workspace, compiler = Workspace(), output("rustc", "--version")
    for script in sorted(Path(".ci/slow").glob("*.sh")):
        try:
            lines = [compiler, *map(digest, sorted(workspace.inputs(script)))]
        except LookupError as error:
            sys.exit(f"{script} names {error}, which does not exist")
        print(script.stem, hashlib.sha256("\n".join(lines).encode()).hexdigest())


if __name__ == "__main__":
    main()
