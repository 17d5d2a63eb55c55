"""Rolls back what a discarded run of a transaction has changed in its caller's objects."""

import itertools
import operator
from typing import Any

from ._values import attributes_of


class Undo:
    """The earlier contents of built-in collections, and of instances of registered classes."""

    def __init__(self) -> None:
        # Each object by its id, with the parts that it had when it was first seen.
        self._saved: dict[int, tuple[Any, list[Any]]] = {}

    def save(self, value: object) -> None:
        """Remember the content of a value, and of everything in it."""
        pending = [value]
        while pending:
            value = pending.pop()
            if id(value) not in self._saved and (parts := _parts_of(value)) is not None:
                self._saved[id(value)] = value, parts
                pending += parts

    def forget_unchanged(self) -> None:
        """Call this when the run ends, since other tasks may use its objects during the commit."""
        self._saved = {key: it for key, it in self._saved.items() if _has_changed(*it)}

    def restore(self) -> None:
        """Give the objects their earlier contents, in place."""
        for value, parts in self._saved.values():
            if type(value) is list:
                value[:] = parts
            elif type(value) in (dict, set):
                value.clear()
                is_set = type(value) is set
                value.update(parts if is_set else zip(parts[::2], parts[1::2], strict=True))
            else:
                for name, part in zip(attributes_of(type(value)), parts, strict=True):
                    if getattr(value, name, None) is not part:
                        object.__setattr__(value, name, part)


def _parts_of(value: Any) -> list[Any] | None:
    if type(value) in (list, tuple, set):
        return list(value)
    if type(value) is dict:
        return list(itertools.chain.from_iterable(value.copy().items()))
    return [getattr(value, name, None) for name in attributes_of(type(value))] or None


def _has_changed(value: object, before: list[Any]) -> bool:
    now = _parts_of(value) or []
    return len(now) != len(before) or any(map(operator.is_not, now, before))
