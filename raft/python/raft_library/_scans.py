"""Reads dictionaries in pages, so that no step takes long and none reads much more than is needed."""

import math
from collections.abc import Callable, Generator, Iterator
from typing import Any, TypeVar

from . import _native
from ._calls import Call, checked, monotonic

R = TypeVar("R")

_MAX_PAGE_KEYS = 256
_MAX_PAGE_BYTES = 1 << 20
# Seconds for which a scan may keep the event loop.
_TIME_SLICE = 0.002


def check_range(prefix: str, after: str | None, limit: int | None) -> None:
    """Check the arguments of a scan."""
    checked("prefix", prefix, str)
    checked("key", after, str, type(None))
    if limit is not None and checked("limit", limit, int) < 0:
        raise ValueError(f"the limit must not be negative, but is {limit}")


def entries(
    snapshot: Callable[[], _native.Transaction],
    name: str,
    prefix: str = "",
    after: str | None = None,
    limit: int | None = None,
) -> Iterator[tuple[str, bytes]]:
    """Yield keys and encoded values. The pages grow, since the caller may want only the first."""
    size, left = 1, math.inf if limit is None else limit
    while size := int(min(size, left)):
        yield from (page := snapshot().scan(name, prefix, after, size))
        if len(page) < size:
            return
        fitting = _MAX_PAGE_BYTES * size // sum(len(value) for _, value in page)
        after, left = page[-1][0], left - size
        size = min(8 * size, _MAX_PAGE_KEYS, max(fitting, 1))


def keys(snapshot: _native.Transaction, name: str, after: str | None = None) -> Iterator[str]:
    """Yield only the keys."""
    size = 1
    while page := snapshot.scan_keys(name, after, size):
        yield from page
        after, size = page[-1], min(8 * size, _MAX_PAGE_KEYS)


class Scanning(Call[list[R]]):
    """A call that reads rows from one snapshot. While it is awaited, other tasks run too."""

    __slots__ = ("_read", "_rows", "_snapshot")

    def __init__(
        self, node: _native.Node, read: Callable[[_native.Transaction], Iterator[R]]
    ) -> None:
        self._snapshot, self._read = _native.Transaction(node), read
        self._rows: list[R] | None = None
        super().__init__(self._snapshot.begin())

    def __await__(self) -> Generator[Any, None, list[R]]:
        yield from self._wait()
        if self._rows is None:
            super()._unwrap()
            rows, end = [], monotonic() + _TIME_SLICE
            for row in self._read(self._snapshot):
                rows.append(row)
                if monotonic() > end:
                    yield  # as in asyncio.sleep(0)
                    end = monotonic() + _TIME_SLICE
            self._rows = rows
        return self._rows

    def _unwrap(self) -> list[R]:
        if self._rows is None:
            super()._unwrap()
            self._rows = list(self._read(self._snapshot))
        return self._rows
