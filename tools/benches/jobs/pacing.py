"""The loop of the producers in Python."""

import itertools
import time
from collections.abc import Callable


def produce(
    send: Callable[[str], object],
    errors: tuple[type[Exception], ...],
    name: str,
    count: str,
    rate: str,
) -> None:
    """Sends jobs until so many are accepted, and prints their names. Goes on after these errors."""
    due, numbers, left = time.monotonic(), itertools.count(), int(count)
    while left:
        due = max(due + 1 / int(rate), time.monotonic() - 0.1)
        time.sleep(max(due - time.monotonic(), 0))
        try:
            send(own := f"{name}.{next(numbers)}")
        except errors:
            continue
        print(own, flush=True)
        left -= 1
