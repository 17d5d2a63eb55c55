"""Stores the attributes of a replica, and restores them without losing any."""

from typing import Any

from . import _native
from ._records import ADVICE_ON_LOSS, Tolerance, is_empty


def encode(attributes: dict[str, Any], marks_defaults: bool) -> bytes:
    """Encode a state."""
    # The order in which attributes were created differs after a restore, so it must not count.
    return _native.encode_state(dict(sorted(attributes.items())), marks_defaults)


def approximate(attributes: dict[str, Any]) -> bytes:
    """Encode as much as possible of a state that cannot be stored, so that nodes can compare it."""

    def comparable(value: object) -> object:
        try:
            _native.encode_state({"": value}, marks_defaults=True, approximates=True)
        except TypeError:
            return "cannot be compared"
        return value

    kept = {name: comparable(value) for name, value in sorted(attributes.items())}
    return _native.encode_state(kept, marks_defaults=True, approximates=True)


def _is_same(value: object, first: object) -> bool:
    try:
        return type(value) is type(first) and bool(value == first)
    except RecursionError:  # they have cycles
        return encode({"": value}, False) == encode({"": first}, False)


def declare(attributes: dict[str, Any], initial: dict[str, Any]) -> bytes:
    """Encode the attributes that a new instance has, each with whether it has its first value."""
    declared = {
        name: name not in attributes or _is_same(attributes[name], first)
        for name, first in initial.items()
    }
    return _native.encode(declared, "the attributes")


def restore(
    attributes: dict[str, Any],
    in_class: dict[str, Any],
    snapshot: bytes,
    declaration: bytes | None,
    accepts_losses: bool,
    removed: tuple[str, ...],
) -> None:
    """Give the attributes of a new instance their stored values. Its class provides `in_class`.

    An attribute that the writer's new instances had, and this one lacks, was removed or renamed.
    Others were made by commands, and stay. A snapshot from before level 14 has no `declaration`.

    Raises:
        TypeError: The program has no place for a stored value.
    """
    stored = _native.decode(snapshot, Tolerance.ANY if accepts_losses else Tolerance.EMPTY)
    declared: dict[str, bool] = _native.decode(declaration) if declaration else {}
    for name in sorted(declared.keys() & stored.keys() - attributes.keys() - in_class.keys()):
        value = stored.pop(name)
        if not (accepts_losses or declared[name] or is_empty(value) or name in removed):
            raise TypeError(f"this program makes no attribute {name}. {ADVICE_ON_LOSS}")
    for name in removed:
        if name not in attributes:
            stored.pop(name, None)
    attributes.update(stored)
