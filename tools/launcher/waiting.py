"""Polls for conditions."""

import time
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")


def until(
    condition: Callable[[], T | None],
    timeout: float = 90,
    interval: float = 0.1,
    *,
    what: str = "",
    ignoring: tuple[type[Exception], ...] = (OSError, IndexError),
) -> T:
    """Polls until the condition returns a true value, and returns that.

    By default, it ignores the errors that come from a server that is starting, or has no leader.
    """
    deadline, error = time.monotonic() + timeout, None
    while time.monotonic() < deadline:
        try:
            if found := condition():
                return found
        except ignoring as failure:
            error = failure
        time.sleep(interval)
    raise TimeoutError(f"not within {timeout} s: {what or condition}") from error


def holds_within(condition: Callable[[], object], timeout: float, interval: float = 0.05) -> bool:
    """Polls for a condition that may never hold. Returns whether it does."""
    deadline = time.monotonic() + timeout
    while not (found := condition()) and time.monotonic() < deadline:
        time.sleep(interval)
    return bool(found)
