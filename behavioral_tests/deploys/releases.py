"""The pairs of releases of the ledger. Each begins with `FIRST`, and some have further releases."""

from dataclasses import dataclass, replace
from enum import Enum


@dataclass(frozen=True)
class Release:
    """A program of the ledger, whose commands store a row with an id and an amount."""

    version: int = 1
    oldest: int = 1
    shape: str = "items"  # the fields of the state and of its rows
    base: int = 10  # a starting value, which no command changes
    fee: float = 2.0  # a part of the amount, which no reply shows
    unit: float = 1.0
    is_strict: bool = False  # odd ids are refused
    word: str = "done"
    branches: bool = False  # its changes wait until version 2 is in force
    hook: str | None = None
    addition: str | None = None  # a new command, or a new field of a command
    marks_addition: bool = False


class Kind(Enum):
    """What an edit may lead to."""

    GOOD = "follows the rules, so nothing is refused and nothing warns"
    LOGIC = "gives other replies, and must be able to take over after clean stops"
    HIDDEN = "like LOGIC, but only the state differs"
    TYPE = "has other types, and may be refused"


@dataclass(frozen=True)
class Edit:
    """The releases after the first one."""

    kind: Kind
    later: tuple[Release, ...]
    languages: tuple[str, ...] = ("rust", "python")
    # It changes what a command stores, though not its reply.
    changes_state: bool = False


FIRST = Release()
_SECOND = Release(version=2)
_CLEANED = Release(version=2, oldest=2)
_BRANCHED = Release(version=2, branches=True)


def _good(*later: Release) -> Edit:
    return Edit(Kind.GOOD, later)


EDITS = {
    "rebuild": _good(FIRST),
    "initial state": _good(Release(base=0)),
    "new field": _good(replace(_SECOND, shape="items and zero")),
    "new field with a default": _good(replace(_SECOND, shape="items and five")),
    "nested field": _good(replace(_SECOND, shape="rows with zero")),
    "nested field with a default": _good(replace(_SECOND, shape="rows with five")),
    "nested field, same version": Edit(Kind.GOOD, (Release(shape="rows with five"),), ("python",)),
    "marked command": _good(replace(_SECOND, addition="command", marks_addition=True)),
    "marked memo": Edit(
        Kind.GOOD, (replace(_SECOND, addition="memo", marks_addition=True),), ("rust",)
    ),
    "branched fix": _good(
        replace(_BRANCHED, is_strict=True, fee=5), replace(_CLEANED, is_strict=True, fee=5)
    ),
    "migrated rename": _good(
        replace(_BRANCHED, shape="both", hook="move"),
        replace(_CLEANED, shape="moved"),
        replace(_CLEANED, shape="moved and five", version=3),
    ),
    "deleted field of a reply": _good(replace(_SECOND, shape="rows with zero"), _CLEANED),
    "converted unit": _good(replace(_BRANCHED, unit=64, hook="scale"), replace(_CLEANED, unit=64)),
    "validator": Edit(Kind.LOGIC, (replace(_SECOND, is_strict=True),)),
    "interpreter or setting": Edit(Kind.LOGIC, (Release(is_strict=True),)),
    "reworded reply": Edit(Kind.LOGIC, (Release(word="fine"),)),
    "fee": Edit(Kind.HIDDEN, (replace(_SECOND, fee=5),), changes_state=True),
    "fee in a setting": Edit(Kind.HIDDEN, (Release(fee=5),), changes_state=True),
    "fee and a new field": Edit(
        Kind.HIDDEN, (replace(_SECOND, fee=5, shape="rows with five"),), changes_state=True
    ),
    "rename": Edit(Kind.TYPE, (Release(shape="moved"),)),
    "removal": Edit(Kind.TYPE, (replace(_SECOND, shape="neither"),), changes_state=True),
    "narrower type": Edit(Kind.TYPE, (replace(_SECOND, shape="narrow rows"),), ("rust",), True),
    "random default": Edit(Kind.TYPE, (replace(_SECOND, shape="rows with an id"),), ("python",)),
    "unmarked command": Edit(Kind.TYPE, (replace(_SECOND, addition="command"),)),
    "unmarked memo": Edit(Kind.TYPE, (replace(_SECOND, addition="memo"),)),
}
