"""Notifications of changes, in a dictionary or in the result of a query."""

import collections
import contextlib
import math
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Generic, Literal, Self, TypeVar

from . import _native
from ._calls import Call, monotonic, refuse_nested_call
from ._client import Client
from ._errors import Stopped, Unavailable
from ._waiting import Wait, procedure

R = TypeVar("R")


@dataclass(frozen=True)
class Change:
    """A change of a dictionary. After a `"reset"`, any key may have changed, so read it again.

    Attributes:
        kind: What has happened.
        key: The key that was set or deleted.
        value: The value that was set.
    """

    kind: Literal["set", "deleted", "reset"]
    key: str = ""
    value: Any = None


class Watch(Generic[R]):
    """A stream of notifications, for one thread or task. Iterate over it with `for` or `async for`.

    It continues across failovers, and ends when it is closed or its node stops.
    """

    def __init__(self, subscription: _native.Subscription) -> None:
        refuse_nested_call()
        self._subscription: _native.Subscription | None = subscription
        # It outlasts a timeout or a cancellation, so that those lose no notification.
        self._call: Call[Any] | None = None

    def get(self, timeout: float | None = None) -> R:
        """Wait for the next notification.

        Raises:
            TimeoutError: There was none for `timeout` seconds.
            Stopped: The watch is closed, or its node has stopped.
        """
        notification: R = self._get(timeout)
        return notification

    def close(self) -> None:
        """End the stream. Any thread may do so."""
        self._subscription = None
        if call := self._call:
            call._abandon()

    def __del__(self) -> None:
        if hasattr(self, "_call"):
            self.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> R:
        with contextlib.suppress(Stopped):
            return self.get()
        raise StopIteration

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> R:
        with contextlib.suppress(Stopped):
            notification: R = await self._get.aio(None)
            return notification
        raise StopAsyncIteration

    @procedure
    async def _get(self, wait: Wait, timeout: float | None) -> Any:
        end = math.inf if timeout is None else monotonic() + timeout
        while not self._has_notification():
            if self._call is None and (subscription := self._subscription):
                self._call = self._next_call(subscription)
            if self._subscription is None or (call := self._call) is None:
                self.close()
                raise Stopped("the watch is closed")
            with contextlib.suppress(Exception):
                await wait(call, None if timeout is None else end - monotonic())
            if not call.done():
                raise TimeoutError(f"no change for {timeout} s")
            self._call = None
            self._on_completed(call)
        return self._take_notification()

    def _next_call(self, subscription: _native.Subscription) -> Call[Any]:
        return Call(subscription.next())

    def _on_completed(self, call: Call[Any]) -> None:
        raise NotImplementedError

    def _has_notification(self) -> bool:
        raise NotImplementedError

    def _take_notification(self) -> R:
        raise NotImplementedError


class DictWatch(Watch[Change]):
    """The changes of a dictionary."""

    def __init__(self, client: Client, name: str) -> None:
        super().__init__(_native.Subscription.to_entries(client.native, name))
        self._client = client
        self._rows = collections.deque[tuple[str | None, bytes | None]]()

    def _on_completed(self, call: Call[Any]) -> None:
        self._rows.extend(call.result())

    def _has_notification(self) -> bool:
        return bool(self._rows)

    def _take_notification(self) -> Change:
        key, value = self._rows.popleft()
        if key is None:
            return Change("reset")
        if value is None:
            return Change("deleted", key)
        try:
            return Change("set", key, self._client.decode(value))
        except Unavailable:
            self._rows.appendleft((key, value))
            raise


class QueryWatch(Watch[R]):
    """The results of a query, which is repeated whenever they may have changed."""

    def __init__(self, subscription: _native.Subscription, submit: Callable[[], Call[R]]) -> None:
        super().__init__(subscription)
        self._submit = submit
        self._must_query = False  # the subscription begins with a reset
        self._last: bytes | None = None
        self._results: list[R] = []

    def _next_call(self, subscription: _native.Subscription) -> Call[Any]:
        return self._submit() if self._must_query else super()._next_call(subscription)

    def _on_completed(self, call: Call[Any]) -> None:
        was_query, self._must_query = self._must_query, not self._must_query
        try:
            result = call.result()
        except Unavailable:
            self._must_query = True
            return
        if (
            was_query
            and (encoded := _native.encode_state({"result": result}, approximates=True))
            != self._last
        ):
            self._last = encoded
            self._results.append(result)

    def _has_notification(self) -> bool:
        return bool(self._results)

    def _take_notification(self) -> R:
        return self._results.pop()
