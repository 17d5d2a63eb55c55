"""Stores the attributes of a replica, and restores them without losing any."""

from typing import Any

from . import _native
from ._records import ADVICE_ON_LOSS, is_empty


def encode(attributes: dict[str, Any], marks_defaults: bool) -> bytes:
    """Encode a state."""
    # The order in which attributes were created differs after a restore, so it must not count.
    return _native.encode_state(dict(sorted(attributes.items())), marks_defaults)


def _is_same(value: object, first: object) -> bool:
    return type(value) is type(first) and bool(value == first)


def declare(attributes: dict[str, Any], initial: dict[str, Any]) -> bytes:
    """Encode the attributes that `__init__` makes, each with whether it still has its first value."""
    declared = {name: _is_same(attributes.get(name), first) for name, first in initial.items()}
    return _native.encode(declared, "the attributes")


def restore(
    attributes: dict[str, Any], snapshot: bytes, declaration: bytes | None, accepts_losses: bool
) -> None:
    """Give the attributes of a new instance their stored values.

    An attribute that the writer's `__init__` made, and this one does not, was removed or renamed.
    Others were made by commands, and stay. A snapshot from before level 14 has no `declaration`.

    Raises:
        TypeError: The program has no place for a stored value.
    """
    stored = _native.decode(snapshot, accepts_losses)
    declared: dict[str, bool] = _native.decode(declaration) if declaration else {}
    invented = [name for name, it in attributes.items() if name not in stored and not is_empty(it)]
    for name in sorted(declared.keys() - attributes.keys()):
        value = stored.pop(name, None)
        if accepts_losses:
            continue
        if not (declared[name] or is_empty(value)):
            raise TypeError(f"this program's __init__ makes no attribute {name}. {ADVICE_ON_LOSS}")
        if invented:
            raise TypeError(
                f"this program lacks the attribute {name}, and has the new attribute "
                f"{invented[0]}, which may be the same one renamed. {ADVICE_ON_LOSS}"
            )
    attributes.update(stored)
