"""The crates of the workspace, as rustdoc describes them in JSON.

rustdoc is called directly, on what a cargo command has left. `cargo doc` would check the workspace
once more, and RUSTC_BOOTSTRAP in cargo's environment would make it build the dependencies anew.
"""

import json
import os
import subprocess
import tomllib
from dataclasses import dataclass
from pathlib import Path
from typing import Any

Json = Any

FORMAT_VERSION = 57

# This feature adds a variant to `config`. Only that crate gets it, which saves compiling libzmq.
FURTHER_FEATURES = {"config": ["libzmq"]}


class Unreadable(Exception):
    """The API cannot be read, so nothing can be said about it."""


@dataclass(frozen=True, eq=False)
class Item:
    """A definition. Each exists once, however many crates refer to it."""

    crate: "Crate"
    name: str
    kind: str
    inner: Json
    public: bool
    hidden: bool
    non_exhaustive: bool


class Crate:
    def __init__(self, described: Json) -> None:
        if described["format_version"] != FORMAT_VERSION:
            raise Unreadable(
                f"rustdoc writes format {described['format_version']}, and only {FORMAT_VERSION} "
                "is known: use Rust 1.95, or adapt this tool and its FORMAT_VERSION"
            )
        self.paths = {int(number): path for number, path in described["paths"].items()}
        self.items: dict[int, Item] = {}
        for item in described["index"].values():
            if item["crate_id"] == 0:
                ((kind, inner),) = item["inner"].items()
                public = item["visibility"] == "public"
                hidden = {"other": "#[doc(hidden)]"} in item["attrs"]
                grows = "non_exhaustive" in item["attrs"]
                self.items[item["id"]] = Item(
                    self, item["name"], kind, inner, public, hidden, grows
                )
        self.root = self.items[described["root"]]
        self.defined = {
            (path["kind"], *path["path"]): self.items[number]
            for number, path in self.paths.items()
            if number in self.items
        }

    def all(self, numbers: list[int]) -> list[Item]:
        return [self.items[number] for number in numbers]


class Workspace:
    """The workspace of the current folder. A crate is described when it is first asked for."""

    def __init__(self, cargo: list[str]) -> None:
        self.libraries = built_libraries(cargo)
        self.members = {
            each["target"]["name"]: each
            for each in self.libraries
            if each["package_id"].startswith("path+")
        }
        self.crates: dict[str, Crate] = {}

    def crate(self, name: str) -> Crate:
        if name not in self.crates:
            self.crates[name] = Crate(json.loads(self.describe(name).read_bytes()))
        return self.crates[name]

    def find(self, crate: Crate, number: int) -> Item | None:
        """Returns the definition that a crate refers to, or None if it is outside the workspace."""
        if number in crate.items:
            return crate.items[number]
        path = crate.paths[number]
        if path["path"][0] not in self.members:
            return None
        return self.crate(path["path"][0]).defined[path["kind"], *path["path"]]

    def describe(self, name: str) -> Path:
        if name not in self.members:
            raise Unreadable(f"the cargo command did not build the library {name}")
        library = self.members[name]
        built = Path(library["filenames"][0])
        described = built.parent / "api" / built.stem / f"{name}.json"
        changed = max(built.stat().st_mtime, Path(__file__).stat().st_mtime)
        if described.exists() and described.stat().st_mtime > changed:
            return described
        target = library["target"]
        deps = built.parent if built.parent.name == "deps" else built.parent / "deps"
        command = ["rustdoc", target["src_path"], "--crate-name", name, "--crate-type=lib"]
        command += ["--edition", target["edition"], "-L", f"dependency={deps}"]
        command += ["-Zunstable-options", "--output-format=json", "-o", str(described.parent)]
        # Without these, a type that only a signature names would be described without its impls.
        command += ["--document-private-items", "--document-hidden-items", "--cap-lints=allow"]
        for feature in library["features"] + FURTHER_FEATURES.get(name, []):
            command += ["--cfg", f'feature="{feature}"']
        for dependency in self.dependencies(name):
            for extern in {dependency["target"]["name"], *aliases(package(dependency)[0])}:
                command += ["--extern", f"{extern}={dependency['filenames'][0]}"]
        version = package(library)[1]
        environment = os.environ | {"RUSTC_BOOTSTRAP": "1", "CARGO_PKG_VERSION": version}
        if subprocess.run(command, env=environment, check=False).returncode != 0:
            raise Unreadable(f"rustdoc failed on {name}")
        return described

    def dependencies(self, name: str) -> list[Json]:
        locked = tomllib.loads(Path("Cargo.lock").read_text())["package"]
        own = package(self.members[name])
        (entry,) = (each for each in locked if (each["name"], each["version"]) == own)
        wanted = set(entry.get("dependencies", []))
        found: dict[str, Json] = {}
        for library in self.libraries:
            its_name, version = package(library)
            # A crate that a build script uses is there twice, and only the script's is linked.
            preferred = its_name not in found or library["filenames"][0].endswith(".rmeta")
            if wanted & {its_name, f"{its_name} {version}"} and preferred:
                found[its_name] = library
        return list(found.values())


def aliases(name: str) -> list[str]:
    """Returns the other names that the workspace gives to a package."""
    workspace = tomllib.loads(Path("Cargo.toml").read_text()).get("workspace", {})
    tables = workspace.get("dependencies", {}).items()
    return [key for key, it in tables if isinstance(it, dict) and it.get("package") == name]


def built_libraries(cargo: list[str]) -> list[Json]:
    command = ["cargo", cargo[0], "--message-format=json-render-diagnostics", *cargo[1:]]
    done = subprocess.run(command, stdout=subprocess.PIPE, check=False)
    if done.returncode != 0:
        raise Unreadable(f"cargo {' '.join(cargo)} failed")
    return [
        message
        for message in map(json.loads, done.stdout.splitlines())
        if message["reason"] == "compiler-artifact"
        and {"lib", "rlib", "proc-macro"} & set(message["target"]["kind"])
        and not message["profile"]["test"]
    ]


def package(library: Json) -> tuple[str, str]:
    """Returns name and version. Cargo leaves the name out if the folder has the same."""
    source, _, rest = library["package_id"].partition("#")
    name, _, version = rest.rpartition("@")
    return name or source.rpartition("/")[2], version
