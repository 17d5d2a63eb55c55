#!/usr/bin/env python3
"""Formats the Markdown files with mdformat. With --check, it only lists those that would change.

mdformat cannot skip a part of a file, so this hides the generated sections from it.
"""

import argparse
import re
import subprocess
import sys
from pathlib import Path

import mdformat  # type: ignore[import-not-found]

ROOT = Path(__file__).resolve().parents[1]
OPTIONS = {"wrap": 100, "number": True, "compact_tables": True}
# Tests and benchmarks write what is between such marks.
GENERATED = re.compile(r"(?ms)^<!-- ([^\n]+) -->\n.*?^<!-- end of \1 -->$")
PLACEHOLDER = "<!-- a generated section -->"


def pages() -> list[Path]:
    # The files in src are input for rustdoc, whose links to items mdformat would escape.
    command = "git ls-files -z --cached --others --exclude-standard *.md :!*/src/*"
    names = subprocess.check_output(command.split(), cwd=ROOT, text=True).split("\0")
    return [ROOT / name for name in names if (ROOT / name).is_file()]


def formatted(text: str) -> str:
    sections = (match[0] for match in GENERATED.finditer(text))
    result = mdformat.text(GENERATED.sub(PLACEHOLDER, text), options=OPTIONS, extensions=["gfm"])
    return re.sub(PLACEHOLDER, lambda _: next(sections), result)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--check", action="store_true")
    is_check = parser.parse_args().check
    has_changes = False
    for page in pages():
        old = page.read_text(encoding="utf-8")
        new = formatted(old)
        if new != old:
            has_changes = True
            print(page.relative_to(ROOT))
            if not is_check:
                page.write_text(new, encoding="utf-8")
    if is_check and has_changes:
        sys.exit("These files are not formatted. Run: FIX=1 .ci/run markdown")


if __name__ == "__main__":
    main()
