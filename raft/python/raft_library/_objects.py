"""A counter, a dictionary and a queue, which the Rust library implements."""

import contextlib
import functools
import queue
from collections.abc import Callable, Iterable, Iterator, Mapping, MutableMapping
from typing import Any, Concatenate, Generic, ParamSpec, TypeVar

from . import _native
from ._calls import Call, Method, Taking, checked, refuse_nested_call
from ._errors import LeaseExpired, OutcomeUnknown, Stopped, Unavailable
from ._transactions import transact
from ._values import encode_readable
from ._waiting import Wait, awaiting, blocking, complete, finish, procedure
from ._watches import Change, DictWatch, Watch

P = ParamSpec("P")
R = TypeVar("R")

_NO_DEFAULT: Any = object()


class operation(Generic[P, R]):
    """Turns a function that starts a call into a `Method`."""

    only_reads = False

    def __init__(self, submit: Callable[Concatenate[Any, P], Call[R]]) -> None:
        self._submit: Any = submit
        self.__doc__ = submit.__doc__

    def __get__(self, instance: object, owner: type | None = None) -> Method[P, R]:
        if instance is None:
            return self  # type: ignore[return-value]
        return Method(self._submit.__get__(instance), only_reads=self.only_reads)


class _reading(operation[P, R]):
    only_reads = True


def _key(key: str) -> str:
    return checked("key", key, str)


def timeout_of(seconds: float | None) -> float | None:
    """Check a timeout."""
    return None if seconds is None else checked("timeout", seconds, float, int)


def lease_of(seconds: float) -> float:
    """Check a lease."""
    if not checked("lease", seconds, float, int) > 0:
        raise ValueError(f"the lease must be a positive number of seconds, not {seconds}")
    return seconds


async def end_lease(
    wait: Wait, end: Callable[[], Call[bool]], lease: str, raised: type[BaseException] | None
) -> None:
    """End the lease of a `with` block. Unless the block has raised, say if it was over already."""
    try:
        was_held = await wait(end())
    except (Unavailable, OutcomeUnknown, Stopped) as error:
        # These would say "no effect", which invites repeating the block.
        if raised is None:
            raise LeaseExpired(f"the block has run, but {lease} may have run out") from error
    else:
        if not was_held and raised is None:
            raise LeaseExpired(f"{lease} has run out")


class Object:
    """A named object of the cluster."""

    def __init__(self, node: _native.Node, name: str) -> None:
        self._node = node
        self._name = checked("name", name, str)

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self._name!r}>"

    def _call(
        self, operation: str, *arguments: object, convert: Callable[[Any], Any] | None = None
    ) -> Call[Any]:
        return Call(self._start(operation, *arguments), convert)

    def _encode(self, value: object, name: str) -> bytes:
        return encode_readable(value, name)

    def _start(self, operation: str, *arguments: object) -> _native.Pending:
        encoded = _native.encode({operation: list(arguments)}, "an argument at ")
        return self._node.operate(self._name, encoded)


class Counter(Object):
    """A signed 64-bit integer that starts at zero. Get one from `Node.counter`."""

    @operation
    def add(self, amount: int = 1) -> Call[int]:
        """Add an amount, which may be negative, and return the new value."""
        if not -(2**63) <= checked("amount", amount, int) < 2**63:
            raise OverflowError("the amount does not fit into 64 bits")
        return self._call("CounterAdd", amount)

    @_reading
    def get(self) -> Call[int]:
        """Return the value."""
        return self._call("CounterGet")


class Dict(Object, MutableMapping[str, Any]):
    """A dictionary with `str` keys. Get one from `Node.dict`.

    It is a mapping, and each method is atomic unless it says otherwise. `d[key]`, `del`, `in`, `len`
    and iteration block. Values are copies, so `d[key].append(item)` changes nothing; use a
    transaction for that.
    """

    @_reading
    def get(self, key: str, default: Any = None) -> Call[Any]:
        """Return the value of a key, or `default` if it has none."""

        def convert(value: bytes | None) -> Any:
            return default if value is None else _native.decode(value)

        return self._call("DictGet", _key(key), convert=convert)

    @operation
    def set(self, key: str, value: Any) -> Call[None]:
        """Set the value of a key."""
        return self._call("DictSet", _key(key), self._encode(value, "value"))

    @operation
    def set_if_absent(self, key: str, value: Any) -> Call[bool]:
        """Set the value of a key that has none, and return whether it did."""
        return self._call("DictSetIfAbsent", _key(key), self._encode(value, "value"))

    @operation
    def delete(self, key: str) -> Call[bool]:
        """Remove a key, and return whether it was there."""
        return self._call("DictDelete", _key(key))

    @_reading
    def items(self) -> Call[list[tuple[str, Any]]]:  # type: ignore[override]
        """Return all keys and values, sorted by key. Beyond 1,000 keys or 1 MiB, not atomically."""

        def convert(pairs: list[tuple[str, bytes]]) -> list[tuple[str, Any]]:
            return [(key, _native.decode(value)) for key, value in pairs]

        return self._call("DictItems", convert=convert)

    @_reading
    def keys(self) -> Call[list[str]]:  # type: ignore[override]
        """Return the keys of `items`."""
        return self._call("DictKeys")

    @_reading
    def values(self) -> Call[list[Any]]:  # type: ignore[override]
        """Return the values of `items`."""
        return self._call("DictItems", convert=lambda pairs: [_native.decode(v) for _, v in pairs])

    @_reading
    def size(self) -> Call[int]:
        """Return the number of keys."""
        return self._call("DictSize")

    @_reading
    def contains(self, key: str) -> Call[bool]:
        """Return whether a key has a value."""
        return self._call("DictContains", _key(key))

    @operation
    def clear(self) -> Call[None]:
        """Remove all keys."""
        return self._call("DictClear")

    @procedure
    async def compare_and_set(self, wait: Wait, key: str, expected: Any, value: Any) -> bool:
        """Set a key if it has a value that equals `expected`, and return whether it did."""

        def replace(items: MutableMapping[str, Any]) -> bool:
            if is_expected := bool(_key(key) in items and items[key] == expected):
                items[key] = value
            return is_expected

        return await self._atomically(wait, replace)

    @procedure
    async def pop(self, wait: Wait, key: str, default: Any = _NO_DEFAULT) -> Any:
        """Remove a key, and return its value, or else `default`. Without one, raise `KeyError`."""
        defaults = () if default is _NO_DEFAULT else (default,)
        return await self._atomically(wait, lambda items: items.pop(key, *defaults))

    @procedure
    async def popitem(self, wait: Wait) -> tuple[str, Any]:
        """Remove some key, and return it with its value. Raise `KeyError` if there is none."""
        refuse_nested_call()
        while key := await finish(wait, self._call("DictAnyKey")):
            with contextlib.suppress(KeyError):
                return key[0], await self._atomically(wait, lambda items: items.pop(key[0]))
        raise KeyError("the dictionary is empty")

    @procedure
    async def setdefault(self, wait: Wait, key: str, default: Any = None) -> Any:
        """Return the value of a key, after setting it to `default` if it has none."""
        return await self._atomically(wait, lambda items: items.setdefault(key, default))

    @procedure
    async def update(  # type: ignore[override]
        self, wait: Wait, new: Mapping[str, Any] | Iterable[tuple[str, Any]] = (), /, **more: Any
    ) -> None:
        """Set several keys, within the limits of a transaction."""
        values = dict(new, **more)
        await self._atomically(wait, lambda items: items.update(values))

    def watch(self) -> Watch[Change]:
        """Return the changes from now on, by any node, in their order.

        The first is a reset. Another follows `clear`, or if the watch has missed changes.
        """
        return DictWatch(self._node, self._name)

    async def _atomically(self, wait: Wait, change: Callable[[MutableMapping[str, Any]], R]) -> R:
        return await transact(self._node, wait, lambda it: change(it.dict(self._name)))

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

    def __contains__(self, key: object) -> bool:
        return type(key) is str and self.contains(key)

    def __len__(self) -> int:
        return self.size()

    def __iter__(self) -> Iterator[str]:
        return iter(self.keys())


class Queue(Object):
    """A first-in, first-out queue. Get one from `Node.queue`."""

    @operation
    def put(self, item: Any) -> Call[None]:
        """Append an item."""
        return self._call("QueuePut", self._encode(item, "item"))

    @operation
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
        return Taking(self._start("QueueGet", timeout_of(timeout)), convert, give_back)

    @operation
    def take(self, *, lease: float, timeout: float | None = None) -> Call["Delivery"]:
        """Wait for an item, and borrow it. It returns to the front of the queue unless it is
        acknowledged within `lease` seconds, so it survives its consumer.

        Raises:
            queue.Empty: There was no item for `timeout` seconds.
        """

        def convert(taken: tuple[bytes, bytes] | None) -> Delivery:
            if taken is None:
                raise queue.Empty
            return Delivery(self, _native.decode(taken[0]), taken[1])

        return self._call("QueueTake", lease_of(lease), timeout_of(timeout), convert=convert)

    @_reading
    def size(self) -> Call[int]:
        """Return the number of items, without the borrowed ones."""
        return self._call("QueueSize")


class Delivery:
    """An item from `Queue.take`.

    `with delivery as item` and `async with` acknowledge it unless the block raises an exception.
    They raise `LeaseExpired` if that came too late.

    Attributes:
        item: The item.
    """

    def __init__(self, source: Queue, item: Any, receipt: bytes) -> None:
        self.item = item
        self._queue, self._receipt = source, receipt

    @operation
    def acknowledge(self) -> Call[bool]:
        """Remove the item for good. Return `False` if its lease has ended."""
        return self._queue._call("QueueAcknowledge", self._receipt)

    def __enter__(self) -> Any:
        return self.item

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        complete(self._exit(blocking, kind))

    async def __aenter__(self) -> Any:
        return self.item

    async def __aexit__(self, kind: type[BaseException] | None, *_: object) -> None:
        await self._exit(awaiting, kind)

    async def _exit(self, wait: Wait, raised: type[BaseException] | None) -> None:
        if raised is None:
            lease = f"the lease on an item of {self._queue._name!r}"
            await end_lease(wait, self.acknowledge.submit, lease, None)
