"""A counter, a dictionary, a queue and a lock, which the Rust library implements."""

import contextlib
import contextvars
import functools
import queue
from collections.abc import Callable, Iterator
from typing import Any, Concatenate, Generic, ParamSpec, TypeVar

from . import _native
from ._calls import Call, Method, Taking
from ._errors import LeaseExpired, OutcomeUnknown, Stopped, Unavailable

P = ParamSpec("P")
R = TypeVar("R")


class _operation(Generic[P, R]):
    """Turns a function that starts a call into a `Method`."""

    def __init__(self, submit: Callable[Concatenate[Any, P], Call[R]]) -> None:
        self._submit: Any = submit
        self.__doc__ = submit.__doc__

    def __get__(self, instance: object, owner: type | None = None) -> Method[P, R]:
        return self if instance is None else Method(self._submit.__get__(instance))  # type: ignore[return-value]


def _checked(name: str, value: R, *types: type) -> R:
    if type(value) not in types:
        raise TypeError(f"the {name} must be {types[0].__name__}, not {type(value).__name__}")
    return value


def _key(key: str) -> str:
    return _checked("key", key, str)


def _timeout(seconds: float | None) -> float | None:
    return None if seconds is None else _checked("timeout", seconds, float, int)


class _Object:
    def __init__(self, node: _native.Node, name: str) -> None:
        self._node = node
        self._name = _checked("name", name, str)

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self._name!r}>"

    def _call(
        self, operation: str, *arguments: object, convert: Callable[[Any], Any] | None = None
    ) -> Call[Any]:
        return Call(self._start(operation, *arguments), convert)

    def _start(self, operation: str, *arguments: object) -> _native.Pending:
        encoded = _native.encode({operation: list(arguments)}, "an argument at ")
        return self._node.operate(self._name, encoded)


class Counter(_Object):
    """A signed 64-bit integer that starts at zero. Get one from `Node.counter`."""

    @_operation
    def add(self, amount: int = 1) -> Call[int]:
        """Add an amount, which may be negative, and return the new value."""
        if not -(2**63) <= _checked("amount", amount, int) < 2**63:
            raise OverflowError("the amount does not fit into 64 bits")
        return self._call("CounterAdd", amount)

    @_operation
    def get(self) -> Call[int]:
        """Return the value."""
        return self._call("CounterGet")


class Dict(_Object):
    """A dictionary with `str` keys. Get one from `Node.dict`.

    It also supports `d[key]`, `del`, `in`, `len` and iteration, which block. Values are copies, so
    `d[key].append(item)` changes nothing.
    """

    @_operation
    def get(self, key: str, default: Any = None) -> Call[Any]:
        """Return the value of a key, or `default` if it has none."""

        def convert(value: bytes | None) -> Any:
            return default if value is None else _native.decode(value)

        return self._call("DictGet", _key(key), convert=convert)

    @_operation
    def set(self, key: str, value: Any) -> Call[None]:
        """Set the value of a key."""
        return self._call("DictSet", _key(key), _native.encode(value, "value"))

    @_operation
    def set_if_absent(self, key: str, value: Any) -> Call[bool]:
        """Set the value of a key that has none, and return whether it did."""
        return self._call("DictSetIfAbsent", _key(key), _native.encode(value, "value"))

    @_operation
    def delete(self, key: str) -> Call[bool]:
        """Remove a key, and return whether it was there."""
        return self._call("DictDelete", _key(key))

    @_operation
    def items(self) -> Call[list[tuple[str, Any]]]:
        """Return all keys and values, sorted by key. Beyond 1,000 keys or 1 MiB, not atomically."""

        def convert(pairs: list[tuple[str, bytes]]) -> list[tuple[str, Any]]:
            return [(key, _native.decode(value)) for key, value in pairs]

        return self._call("DictItems", convert=convert)

    @_operation
    def size(self) -> Call[int]:
        """Return the number of keys."""
        return self._call("DictSize")

    def __getitem__(self, key: str) -> Any:
        missing = object()
        if (value := self.get(key, missing)) is missing:
            raise KeyError(key)
        return value

    def __setitem__(self, key: str, value: Any) -> None:
        self.set(key, value)

    def __delitem__(self, key: str) -> None:
        if not self.delete(key):
            raise KeyError(key)

    def __contains__(self, key: str) -> bool:
        missing = object()
        return self.get(key, missing) is not missing

    def __len__(self) -> int:
        return self.size()

    def __iter__(self) -> Iterator[str]:
        return (key for key, _ in self.items())

    def keys(self) -> list[str]:
        """Return the keys. Without this method, `dict(self)` would take each key for a pair."""
        return list(self)


class Queue(_Object):
    """A first-in, first-out queue. Get one from `Node.queue`."""

    @_operation
    def put(self, item: Any) -> Call[None]:
        """Append an item."""
        return self._call("QueuePut", _native.encode(item, "item"))

    @_operation
    def get(self, timeout: float | None = None) -> Call[Any]:
        """Wait for an item, and remove it. A cancelled call leaves it in the queue.

        Raises:
            queue.Empty: There was no item for `timeout` seconds.
            TypeError: This program cannot decode the item, and has put it back at the end.
        """
        put_back: list[Call[None]] = []  # the result can be requested more than once

        def convert(item: bytes | None) -> Any:
            if item is None:
                raise queue.Empty
            try:
                return _native.decode(item)
            except TypeError:
                if not put_back:
                    put_back.append(self._call("QueuePut", item))
                put_back[0].result()
                raise

        give_back = functools.partial(self._node.put_back, self._name)
        return Taking(self._start("QueueGet", _timeout(timeout)), convert, give_back)

    @_operation
    def size(self) -> Call[int]:
        """Return the number of items."""
        return self._call("QueueSize")


# The tokens of the `with` blocks that this thread or task is in, so that these can share a `Lock`.
_held: contextvars.ContextVar[tuple[tuple["Lock", int], ...]]
_held = contextvars.ContextVar("held", default=())


class Lock(_Object):
    """A lock that is held until it is released or its lease ends. Get one from `Node.lock`.

    Each acquisition returns a fencing token that is greater than all earlier ones. A paused holder
    can lose the lock without noticing, so the protected resource should refuse older tokens.

    `with lock as token` and `async with` acquire and release it. They raise `LeaseExpired` at the
    end if the lease ran out, or if the release fails. The lock is not reentrant.
    """

    def __init__(self, node: _native.Node, name: str, lease: float) -> None:
        if not _checked("lease", lease, float, int) > 0:
            raise ValueError(f"the lease must be a positive number of seconds, not {lease}")
        super().__init__(node, name)
        self._lease = lease

    @_operation
    def acquire(self, timeout: float | None = None) -> Call[int]:
        """Wait until the lock is free, acquire it, and return the fencing token.

        Raises:
            TimeoutError: The lock was still held after `timeout` seconds.
        """

        def convert(token: int | None) -> int:
            if token is None:
                raise TimeoutError(f"the lock {self._name!r} is held")
            return token

        pending = self._start("LockAcquire", self._lease, _timeout(timeout))
        return Taking(pending, convert, functools.partial(self._node.release, self._name))

    @_operation
    def renew(self, token: int) -> Call[bool]:
        """Start the lease again. Return `False` if the token no longer holds the lock."""
        return self._call("LockRenew", _checked("token", token, int), self._lease)

    @_operation
    def release(self, token: int) -> Call[bool]:
        """Release the lock. Return `False` if the token no longer holds it."""
        return self._call("LockRelease", _checked("token", token, int))

    def __enter__(self) -> int:
        return self._remember(self.acquire())

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        token = self._forget()
        with self._releasing(kind):
            self._check(self.release(token), kind)

    async def __aenter__(self) -> int:
        return self._remember(await self.acquire.aio())

    async def __aexit__(self, kind: type[BaseException] | None, *_: object) -> None:
        token = self._forget()
        with self._releasing(kind):
            self._check(await self.release.submit(token), kind)

    def _remember(self, token: int) -> int:
        _held.set((*_held.get(), (self, token)))
        return token

    def _forget(self) -> int:
        own = [token for lock, token in _held.get() if lock is self]
        if not own:
            raise RuntimeError("another thread or task has entered this lock's block")
        _held.set(tuple(pair for pair in _held.get() if pair != (self, own[-1])))
        return own[-1]

    @contextlib.contextmanager
    def _releasing(self, raised: type[BaseException] | None) -> Iterator[None]:
        """Keep a failed release from saying "no effect", which invites repeating the block."""
        try:
            yield
        except (Unavailable, OutcomeUnknown, Stopped) as error:
            if raised is None:
                why = f"the block has run, but the lease on {self._name!r} may have run out"
                raise LeaseExpired(why) from error

    def _check(self, was_held: bool, raised: type[BaseException] | None) -> None:
        if not was_held and raised is None:
            raise LeaseExpired(f"the lease of {self._lease} s on {self._name!r} has run out")
