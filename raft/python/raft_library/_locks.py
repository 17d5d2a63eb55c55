"""The lock, its self-renewing form, and tasks that run on one node at a time."""

import asyncio
import contextlib
import functools
import inspect
import logging
import sys
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Self, TypeVar

from . import _native
from ._calls import Call, Releasing, Taking, checked, refuse_nested_call
from ._client import Client
from ._errors import LeaseExpired, OutcomeUnknown, Stopped, Unavailable
from ._objects import Object, end_lease, lease_of, operation, timeout_of
from ._waiting import (
    Wait,
    awaiting,
    blocking,
    complete,
    finish,
    procedure,
    wait_despite_cancellations,
)

R = TypeVar("R")

logger = logging.getLogger("raft_library")

# Seconds before an exclusive task tries again, in which another node may take over.
_PAUSE = 0.5
# The exceptions after which it does.
_OUTAGES = (Unavailable, OutcomeUnknown, LeaseExpired)


@dataclass(eq=False)
class _Block:
    """A `with` block of a lock that has not ended."""

    token: int
    # Unlike the thread and the context, it stays the same while a generator is suspended.
    frame: object


class Lock(Object):
    """A lock that is held until it is released or its lease ends. Get one from `Node.lock`.

    Each acquisition returns a fencing token that is greater than all earlier ones. A paused holder
    can lose the lock without noticing, so the protected resource should refuse older tokens.

    `with lock as token` and `async with` acquire and release it. They raise `LeaseExpired` at the
    end if the lease ran out, or if the release fails. The lock is not reentrant.
    """

    _kind = "Lock"

    def __init__(self, client: Client, name: str, lease: float) -> None:
        super().__init__(client, name)
        self._lease = lease_of(lease)
        # There is more than one only if threads or tasks share this object, and a lease has ended.
        self._blocks: list[_Block] = []

    @operation
    def acquire(self, timeout: float | None = None) -> Call[int]:
        """Wait until the lock is free, acquire it, and return the fencing token.

        Raises:
            TimeoutError: The lock was still held after `timeout` seconds.
        """
        return self._taking(self._start("LockAcquire", self._lease, timeout_of(timeout)))

    @operation
    def renew(self, token: int) -> Call[bool]:
        """Start the lease again. Return `False` if the token no longer holds the lock."""
        return self._call("LockRenew", checked("token", token, int), self._lease)

    @operation
    def release(self, token: int) -> Call[bool]:
        """Release the lock. Return `False` if the token no longer holds it."""
        return Releasing(self._start("LockRelease", checked("token", token, int)))

    def hold(self, timeout: float | None = None) -> "Hold":
        """Return a context manager that acquires the lock, and renews it until the block ends.

        It raises `Unavailable` if acquiring takes more than half of the lease, three times in a row.
        """
        return Hold(self, timeout_of(timeout))

    def __enter__(self) -> int:
        return complete(self._enter(blocking, sys._getframe(1)))

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        complete(self._exit(blocking, sys._getframe(1), kind))

    def __aenter__(self) -> Awaitable[int]:
        return self._enter(awaiting, sys._getframe(1))

    def __aexit__(self, kind: type[BaseException] | None, *_: object) -> Awaitable[None]:
        return self._exit(awaiting, sys._getframe(1), kind)

    def _taking(self, acquisition: _native.Pending) -> Call[int]:
        def convert(token: int | None) -> int:
            if token is None:
                raise TimeoutError(f"the lock {self._name!r} is held")
            return token

        return Taking(
            acquisition, convert, functools.partial(self._client.native.release, self._name)
        )

    async def _enter(self, wait: Wait, frame: object) -> int:
        token = await finish(wait, self.acquire.submit())
        self._blocks.append(_Block(token, frame))
        return token

    async def _exit(self, wait: Wait, frame: object, raised: type[BaseException] | None) -> None:
        blocks = list(self._blocks)
        if not blocks:
            raise RuntimeError("this lock's block was not entered")
        own = [block for block in blocks if block.frame is frame]
        block = own[-1] if own else blocks[0]
        self._blocks.remove(block)
        token = block.token
        if not own and len(blocks) > 1:
            # An `ExitStack` hides whose block this is. The others get its expired token, so that
            # none releases the lock under another, or passes for its holder.
            for other in blocks[1:]:
                other.token = token
        await self._release(wait, token, raised)

    async def _release(self, wait: Wait, token: int, raised: type[BaseException] | None) -> None:
        lease = f"the lease of {self._lease} s on {self._name!r}"
        await end_lease(wait, lambda: self.release.submit(token), lease, raised)


class Hold:
    """An acquisition of a lock that renews itself. Get one from `Lock.hold`.

    If the lock is lost, as without a majority, its block ends with `LeaseExpired`.

    Attributes:
        token: The fencing token.
    """

    token: int

    def __init__(self, lock: Lock, timeout: float | None) -> None:
        self._lock, self._timeout = lock, timeout
        self._native: _native.Hold | None = None
        # Present during the block. They complete when the lock is lost, or the node stops.
        self._renewals: Call[None] | None = None

    @property
    def is_lost(self) -> bool:
        """Whether another node has the lock, or can get it in a moment. Stop the work then."""
        native, renewals = self._native, self._renewals
        return native is None or renewals is None or native.is_lost() or renewals.done()

    @procedure
    async def wait_until_lost(self, wait: Wait, timeout: float | None = None) -> bool:
        """Sleep for `timeout` seconds, or until the lock is lost. Return whether it is."""
        if self._renewals is not None:
            with contextlib.suppress(TimeoutError, OutcomeUnknown, Stopped):
                await wait(self._renewals, timeout)
        return self.is_lost

    def __enter__(self) -> Self:
        return complete(self._enter(blocking))

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        complete(self._exit(blocking, kind))

    async def __aenter__(self) -> Self:
        return await self._enter(awaiting)

    async def __aexit__(self, kind: type[BaseException] | None, *_: object) -> None:
        await self._exit(awaiting, kind)

    async def _enter(self, wait: Wait) -> Self:
        if self._renewals is not None:
            raise RuntimeError("this hold is in use; call hold() for each block")
        refuse_nested_call()
        lock = self._lock
        native = _native.Hold(lock._client.native, lock._name, lock._lease, self._timeout)
        try:
            self.token = await finish(wait, lock._taking(native.acquisition))
        except BaseException:
            native.renewals.abandon()
            raise
        self._native, self._renewals = native, Call(native.renewals)
        return self

    async def _exit(self, wait: Wait, raised: type[BaseException] | None) -> None:
        was_lost, renewals, self._renewals = self.is_lost, self._renewals, None
        if renewals is not None:
            renewals._abandon()
        if not was_lost:
            await self._lock._release(wait, self.token, raised)
        elif raised is None:
            raise LeaseExpired(f"the lock {self._lock._name!r} was lost while its block ran")


class RunExclusively:
    """Runs a task on one node at a time. This is `Node.run_exclusively`.

    Call it on every node. It waits for the lock `name`, and passes its `Hold` to the task. If the
    lock is lost, or the task fails because the cluster is unavailable, it starts over. Otherwise it
    returns the task's result, or raises its exception, and another node's task begins.
    """

    def __init__(self, client: Client) -> None:
        self._client = client

    def __call__(self, name: str, task: Callable[[Hold], R], /, *, lease: float = 10) -> R:
        """Run a function, which must return soon after `hold.is_lost` has become true."""

        async def run(hold: Hold) -> R:
            if inspect.iscoroutine(result := task(hold)) or inspect.isgenerator(result):
                result.close()
                raise TypeError("the task would run without its lock; use run_exclusively.aio")
            return result

        return complete(self._repeat(blocking, _sleep, Lock(self._client, name, lease), run))

    async def aio(
        self, name: str, task: Callable[[Hold], Awaitable[R]], /, *, lease: float = 10
    ) -> R:
        """Run a coroutine function, which is cancelled if the lock is lost."""

        async def run(hold: Hold) -> R:
            work = asyncio.ensure_future(task(hold))
            loss = asyncio.ensure_future(hold.wait_until_lost.aio())
            try:
                await asyncio.wait([work, loss], return_when=asyncio.FIRST_COMPLETED)
            finally:
                loss.cancel()
                work.cancel()
                await wait_despite_cancellations(work, loss)  # only then is the lock released
            if work.cancelled() and hold.is_lost:
                raise LeaseExpired(f"the lock {name!r} was lost")
            return work.result()

        return await self._repeat(awaiting, asyncio.sleep, Lock(self._client, name, lease), run)

    async def _repeat(
        self,
        wait: Wait,
        sleep: Callable[[float], Awaitable[None]],
        lock: Lock,
        run: Callable[[Hold], Awaitable[R]],
    ) -> R:
        refuse_nested_call()
        while True:
            hold = lock.hold()
            try:
                await hold._enter(wait)
                result = await run(hold)
                if not hold.is_lost:
                    return result
                why = "its lock was lost"
            except Exception as error:
                if not _consists_of(error, _OUTAGES):
                    # The caller is usually a background task, whose result nobody reads.
                    if not _consists_of(error, (Stopped, *_OUTAGES)):
                        logger.exception(
                            "the task %r has failed, and ends on this node", lock._name
                        )
                    raise
                why = repr(error)
            finally:
                with contextlib.suppress(LeaseExpired):
                    await hold._exit(wait, None)
            if hold._native:
                logger.warning("the task %r waits for its turn again: %s", lock._name, why)
            await sleep(_PAUSE)


def _consists_of(error: Exception, kinds: tuple[type[Exception], ...]) -> bool:
    """Return whether an exception is of one of these kinds, or a group of such exceptions."""
    return ExceptionGroup("", [error]).split(kinds)[1] is None


async def _sleep(seconds: float) -> None:
    time.sleep(seconds)  # noqa: ASYNC251 - for callers that block
