"""The queue, which the Rust library implements, and its leased items."""

import functools
import queue
import threading
from typing import Any

from ._calls import Call, Releasing, Taking
from ._errors import Unavailable
from ._objects import Object, end_lease, lease_of, operation, reading, timeout_of
from ._values import encode_readable
from ._waiting import Wait, awaiting, blocking, complete


class Queue(Object):
    """A first-in, first-out queue. Get one from `Node.queue`."""

    _kind = "Queue"

    @operation
    def put(self, item: Any) -> Call[None]:
        """Append an item."""
        return self._call("QueuePut", encode_readable(item, "item"))

    @operation
    def get(self, timeout: float | None = None) -> Call[Any]:
        """Wait for an item, and remove it. A cancelled call leaves it in the queue.

        Raises:
            queue.Empty: There was no item for `timeout` seconds.
            TypeError: This program cannot decode the item, and has put it back at the end.
        """
        give_back = functools.partial(self._client.native.put_back, self._name)
        failures: list[Exception] = []  # the result can be requested more than once

        def convert(item: bytes | None) -> Any:
            if item is None:
                raise queue.Empty
            if not failures:
                try:
                    return self._client.decode(item)
                except Unavailable as error:
                    failures.append(error)
                    give_back(item)
                except TypeError as error:
                    failures.append(error)
                    try:
                        self._call("QueuePut", item).result()
                    except Unavailable:
                        give_back(item)
            raise failures[0]

        return Taking(self._start("QueueGet", timeout_of(timeout)), convert, give_back)

    @operation
    def take(self, *, lease: float, timeout: float | None = None) -> Call["Delivery"]:
        """Wait for an item, and borrow it. It returns to the front of the queue unless it is
        acknowledged within `lease` seconds, so it survives its consumer. A cancelled call leaves
        it in the queue.

        Raises:
            queue.Empty: There was no item for `timeout` seconds.
        """

        def convert(taken: tuple[bytes, bytes, int] | None) -> Delivery:
            if taken is None:
                raise queue.Empty
            return Delivery(self, *taken)

        taking = self._start("QueueTake", lease_of(lease), timeout_of(timeout))
        return Taking(taking, convert, lambda it: self._client.native.give_back(self._name, it[1]))

    @reading
    def size(self) -> Call[int]:
        """Return the number of items, without the borrowed ones."""
        return self._call("QueueSize")


class Delivery:
    """An item from `Queue.take`.

    `with delivery as item` and `async with` acknowledge it, unless the block raises an exception or
    has acknowledged or released it. They raise `LeaseExpired` if that came too late.

    Attributes:
        attempts: How often the item has been taken, including this time.
    """

    def __init__(self, source: Queue, encoded: bytes, receipt: bytes, attempts: int) -> None:
        self.attempts = attempts
        self._queue, self._encoded, self._receipt = source, encoded, receipt
        self._settled = threading.Event()  # the copies for transactions share it

    @functools.cached_property
    def item(self) -> Any:
        """The item. If reading it raises `TypeError`, you can still acknowledge or release it."""
        return self._queue._client.decode(self._encoded)

    @operation
    def acknowledge(self) -> Call[bool]:
        """Remove the item for good. Return `False` if its lease has ended."""
        return self._queue._call("QueueAcknowledge", self._receipt, convert=self._on_settled)

    @operation
    def release(self) -> Call[bool]:
        """Return the item to the front of the queue now. Return `False` if its lease has ended."""
        return Releasing(self._queue._start("QueueRelease", self._receipt), self._on_settled)

    @operation
    def extend(self, lease: float) -> Call[bool]:
        """Let the lease end `lease` seconds from now. Return `False` if it has ended."""
        return self._queue._call("QueueExtend", self._receipt, lease_of(lease))

    def _on_settled(self, was_leased: bool) -> bool:
        if was_leased:
            self._settled.set()
        return was_leased

    def __enter__(self) -> Any:
        return self.item

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        complete(self._exit(blocking, kind))

    async def __aenter__(self) -> Any:
        return self.item

    async def __aexit__(self, kind: type[BaseException] | None, *_: object) -> None:
        await self._exit(awaiting, kind)

    async def _exit(self, wait: Wait, raised: type[BaseException] | None) -> None:
        if raised is None and not self._settled.is_set():
            lease = f"the lease on an item of {self._queue._name!r}"
            await end_lease(wait, self.acknowledge.submit, lease, None)
