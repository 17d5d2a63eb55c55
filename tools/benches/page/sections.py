"""The generated sections of the manual's pages."""

import datetime
import os
import platform
import re
from pathlib import Path

from launcher import output

DOCS = Path(__file__).resolve().parents[3] / "docs"


def version(program: str) -> str:
    # deploy/build leaves the profile there.
    build = " with PGO" if Path(f"{program}.profdata").exists() else ""
    return str(re.findall(r"\d+\.\d+\.\d+", output(program, "--version"))[0]) + build


def write(page: str, mark: str, text: str, programs: dict[str, str]) -> None:
    """Replaces what is between two marks. Each section names its own run, since the others may be older."""
    processor = re.findall(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())[:1] or [
        platform.machine()
    ]
    facts = [f"{name} {version(program)}" for name, program in programs.items()]
    facts += [
        f"{os.cpu_count()} cores ({processor[0]})",
        f"Linux {platform.release().split('-')[0]}",
        str(datetime.date.today()),
    ]
    begin, end = f"<!-- {mark} -->\n", f"<!-- end of {mark} -->"
    before, rest = (DOCS / page).read_text().split(begin)
    _, after = rest.split(end)
    (DOCS / page).write_text(
        f"{before}{begin}\n{text.strip()}\n\n*{', '.join(facts)}.*\n\n{end}{after}"
    )
