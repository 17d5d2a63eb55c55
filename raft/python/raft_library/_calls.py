"""Calls that are under way, and the three ways to make one: blocking, asyncio and `submit`."""

import asyncio
import contextlib
import functools
import itertools
import math
import threading
import time
import weakref
from collections.abc import Callable, Generator
from typing import Any, Generic, ParamSpec, TypeVar

from . import _errors, _native
from ._records import Tolerance

P = ParamSpec("P")
R = TypeVar("R")

# A blocking call returns to the interpreter this often, in seconds, so that signal handlers run.
SIGNAL_INTERVAL = 0.05

# Unlike `time.monotonic`, this keeps running while a test freezes the time.
monotonic = functools.partial(time.clock_gettime, time.CLOCK_MONOTONIC)


class _Context(threading.local):
    # The cluster's time while this thread runs a replicated method, and otherwise None.
    time: float | None = None
    version = 1  # the one in force during that method
    is_in_transaction = False


context = _Context()


def refuse_inside_method() -> None:
    """Prevent a deadlock: the node does nothing else while it runs a method."""
    if context.time is not None:
        raise RuntimeError("a replicated method must not use a node; call self.method() instead")


def refuse_nested_call() -> None:
    """Also refuse a call in a transaction, which would not be part of it, and might be repeated."""
    if context.time is not None or context.is_in_transaction:
        refuse_inside_method()
        raise RuntimeError(
            "a transaction must not use a node; use the dictionaries and queues of its argument"
        )


def checked(name: str, value: R, *types: type) -> R:
    """Return an argument if it has exactly one of these types."""
    if type(value) not in types:
        raise TypeError(f"the {name} must be {types[0].__name__}, not {type(value).__name__}")
    return value


class Call(Generic[R]):
    """A call that is under way. Get its result with `result`, or await it.

    A timeout or a cancellation only ends the wait. The call goes on, and you can wait again. If it
    fails and nobody asks for its result, that is logged.
    """

    __slots__ = ("_convert", "_pending")

    def __init__(self, pending: _native.Pending, convert: Callable[[Any], R] | None = None) -> None:
        self._pending = pending
        self._convert = convert

    def done(self) -> bool:
        """Return whether `result` would return or raise at once."""
        return self._pending.wait(0)

    def result(self, timeout: float | None = None) -> R:
        """Wait for the call, and return its result or raise its exception.

        Raises:
            TimeoutError: The call has not completed after `timeout` seconds.
        """
        end = math.inf if timeout is None else monotonic() + timeout
        while not self._pending.wait(min(SIGNAL_INTERVAL, end - monotonic())):
            refuse_inside_method()
            if monotonic() >= end:
                raise TimeoutError(f"no result after {timeout} s")
        return self._unwrap()

    def __await__(self) -> Generator[Any, None, R]:
        yield from self._wait()
        return self._unwrap()

    def _wait(self) -> Generator[Any, None, None]:
        if not self._pending.wait(0):
            yield from _Waiters.of_running_loop().wait(self._pending)

    def _unwrap(self) -> R:
        outcome = self._pending.outcome()
        assert outcome is not None
        kind, content = outcome
        if kind == "value":
            # The leader's dataclasses may have other fields, and the call has taken effect.
            value: R = _native.decode(content, Tolerance.ANY)
            return self._convert(value) if self._convert else value
        if kind == "raised":
            raise content
        if kind == "RaisedAtLeader":
            raise _errors.recreate(*content.split("\n", 2))
        if kind == "late":
            error = _errors.OutcomeUnknown("no answer in time; the command may yet be applied")
            error.call = Call(content, self._convert)
            raise error
        raise _errors.BY_NAME[kind](content)

    def _abandon(self) -> None:
        """Stop the call's waiting, because nobody will ask for its result again."""
        self._pending.abandon()


class Taking(Call[R]):
    """A call that takes an item or a lock, and gives it back unless somebody gets the result."""

    __slots__ = ("_give_back",)

    def __init__(
        self,
        pending: _native.Pending,
        convert: Callable[[Any], R],
        give_back: Callable[[Any], None],
    ) -> None:
        super().__init__(pending, convert)
        self._give_back: Callable[[Any], None] | None = give_back

    def __del__(self) -> None:
        self._abandon()

    def _unwrap(self) -> R:
        self._give_back = None
        return super()._unwrap()

    def _abandon(self) -> None:
        give_back, self._give_back = self._give_back, None
        if give_back is None:
            return
        super()._abandon()
        with contextlib.suppress(_errors.Stopped):  # in a forked child, the call is the parent's
            # The task ends at once. If that interrupts it, the library gives back what it has taken.
            self._pending.wait(math.inf)
            match self._pending.outcome():
                case "value", content if (taken := _native.decode(content)) is not None:
                    give_back(taken)


class Releasing(Call[R]):
    """A call that frees a lock or an item. It goes on if its caller is cancelled."""

    __slots__ = ()

    def _abandon(self) -> None:
        pass


class Method(Generic[P, R]):
    """A method of a replicated object. Calling it blocks until the result is there."""

    __slots__ = ("_only_reads", "_submit")

    def __init__(self, submit: Callable[P, Call[R]], *, only_reads: bool) -> None:
        self._submit = submit
        self._only_reads = only_reads

    def __call__(self, /, *args: P.args, **kwargs: P.kwargs) -> R:
        """Make the call, and wait for its result."""
        call = self.submit(*args, **kwargs)
        try:
            return call.result()
        finally:
            call._abandon()  # after Ctrl-C, stop waiting for a lock or an item

    async def aio(self, /, *args: P.args, **kwargs: P.kwargs) -> R:
        """Make the call without blocking the event loop."""
        call = self.submit(*args, **kwargs)
        try:
            return await call
        finally:
            call._abandon()

    def submit(self, /, *args: P.args, **kwargs: P.kwargs) -> Call[R]:
        """Start the call, and return at once."""
        refuse_nested_call()
        return self._submit(*args, **kwargs)


class _Waiters:
    """The futures of one event loop that wait for calls. One wake-up serves all that are done."""

    def __init__(self) -> None:
        self._inbox = _native.Inbox()
        self._tickets = itertools.count()
        self._futures: dict[int, asyncio.Future[None]] = {}

    @classmethod
    def of_running_loop(cls) -> "_Waiters":
        loop = asyncio.get_running_loop()
        waiters = _waiters.get(loop)
        if waiters is None:
            waiters = _waiters[loop] = cls()
            loop.add_reader(waiters._inbox.fileno(), waiters._wake)
        return waiters

    def wait(self, pending: _native.Pending) -> Generator[Any, None, None]:
        ticket = next(self._tickets)
        future = self._futures[ticket] = asyncio.get_running_loop().create_future()
        try:
            pending.subscribe(self._inbox, ticket)
            yield from future
        finally:
            del self._futures[ticket]

    def _wake(self) -> None:
        for ticket in self._inbox.take():
            future = self._futures.get(ticket)
            if future is not None and not future.done():
                future.set_result(None)


_waiters = weakref.WeakKeyDictionary[asyncio.AbstractEventLoop, _Waiters]()
