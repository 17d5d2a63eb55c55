"""Copies the arguments of a transaction, so that its runs share no values."""

import copy
import functools
import types
from collections.abc import AsyncIterator, Iterator
from typing import Any, TypeVar

from ._queues import Delivery
from ._values import IMMUTABLE, attributes_of
from ._watches import Change

T = TypeVar("T")


def fresh_copy(value: T) -> T:
    """Copy built-in collections and instances of registered classes, and keep all other objects.

    Raises:
        TypeError: It contains an iterator.
    """
    copied: T = _copy(value, {})
    return copied


def _copy(value: Any, copies: dict[int, Any]) -> Any:
    cls = type(value)
    if cls in IMMUTABLE:
        return value
    if id(value) in copies:
        return copies[id(value)]
    if cls is dict or cls is list:
        new = copies[id(value)] = value.copy()
        if not IMMUTABLE.issuperset(map(type, new.values() if cls is dict else new)):
            for key, part in new.items() if cls is dict else enumerate(new):
                new[key] = _copy(part, copies)
    elif cls is set:
        new = value.copy()
    elif isinstance(value, tuple) and (cls is tuple or attributes_of(cls)):
        new = tuple.__new__(cls, [_copy(part, copies) for part in value])
    elif attributes := ("__dict__",) if cls in (Delivery, Change) else attributes_of(cls):
        new = copies[id(value)] = copy.copy(value)
        for name in attributes:
            part = getattr(value, name, None)
            if (own := _copy(part, copies)) is not part:
                object.__setattr__(new, name, own)
    elif cls is functools.partial:
        function, args, kwargs = (
            _copy(it, copies) for it in (value.func, value.args, value.keywords)
        )
        new = cls(function, *args, **kwargs)
    elif cls is types.MethodType:
        new = cls(value.__func__, _copy(value.__self__, copies))
    elif isinstance(value, Iterator | AsyncIterator):
        raise TypeError(
            f"a transaction may run again, but its first run would use up the {cls.__name__} among "
            "its arguments; pass list(...) of it"
        )
    else:
        return value
    return copies.setdefault(id(value), new)
