#!/usr/bin/env python3
"""Prints the test programs of the workspace's members that are not among its default members."""

import json
import subprocess


def main() -> None:
    words = ["cargo", "metadata", "--no-deps", "--format-version", "1"]
    workspace = json.loads(subprocess.check_output(words))
    for package in workspace["packages"]:
        if package["id"] in workspace["workspace_default_members"]:
            continue
        for target in package["targets"]:
            if target["kind"] == ["test"] and not target.get("required-features"):
                print(target["name"])


if __name__ == "__main__":
    main()
