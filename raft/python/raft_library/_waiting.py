"""Lets an operation of several steps be written once, for callers that block and for asyncio."""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, Concatenate, Generic, ParamSpec, Protocol, TypeVar

from ._calls import Call

P = ParamSpec("P")
R = TypeVar("R")


class Wait(Protocol):
    """Returns the result of a call, or raises `TimeoutError`. The call goes on in that case."""

    def __call__(self, call: Call[R], timeout: float | None = None) -> Awaitable[R]:
        """Wait for a call."""


async def blocking(call: Call[R], timeout: float | None = None) -> R:
    """Wait without ever suspending the coroutine."""
    return call.result(timeout)


async def awaiting(call: Call[R], timeout: float | None = None) -> R:
    """Wait in the running event loop."""
    if timeout is None:
        return await call
    async with asyncio.timeout(timeout):
        return await call


async def finish(wait: Wait, call: Call[R]) -> R:
    """Wait for a call that nobody else needs, and give it up if the wait is interrupted."""
    try:
        return await wait(call)
    finally:
        call._abandon()


async def wait_despite_cancellations(*futures: asyncio.Future[Any]) -> None:
    """Wait until all are done, and only then pass on a cancellation. AnyIO repeats its own."""
    cancellation = None
    while not all(future.done() for future in futures):
        try:
            await asyncio.wait(futures)
        except asyncio.CancelledError as error:
            cancellation = error
    if cancellation:
        raise cancellation


def complete(coroutine: Coroutine[Any, Any, R]) -> R:
    """Run a coroutine that only waits with `blocking`."""
    try:
        coroutine.send(None)
    except StopIteration as end:
        result: R = end.value
        return result
    except RuntimeError as error:
        # Python replaces a StopIteration that leaves a coroutine, which a blocking caller cannot know.
        if isinstance(error.__cause__, StopIteration) and str(error).startswith("coroutine raised"):
            raise error.__cause__ from None
        raise
    raise AssertionError("a blocking operation has suspended itself")


class Procedure(Generic[P, R]):
    """An operation of several steps. Calling it blocks until it has ended."""

    def __init__(self, run: Callable[Concatenate[Wait, P], Coroutine[Any, Any, R]]) -> None:
        self._run = run
        self.__doc__ = run.__doc__

    def __call__(self, /, *args: P.args, **kwargs: P.kwargs) -> R:
        """Run the operation, and wait for its result."""
        return complete(self._run(blocking, *args, **kwargs))

    async def aio(self, /, *args: P.args, **kwargs: P.kwargs) -> R:
        """Run the operation without blocking the event loop."""
        return await self._run(awaiting, *args, **kwargs)


class procedure(Generic[P, R]):
    """Turns an asynchronous method whose first parameter is a `Wait` into a `Procedure`."""

    def __init__(self, run: Callable[Concatenate[Any, Wait, P], Coroutine[Any, Any, R]]) -> None:
        self._run: Any = run
        self.__doc__ = run.__doc__

    def __get__(self, instance: object, owner: type | None = None) -> Procedure[P, R]:
        return self if instance is None else Procedure(self._run.__get__(instance))  # type: ignore[return-value]
