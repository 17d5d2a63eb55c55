"""The dictionary, which the Rust library implements."""

import contextlib
from collections.abc import Callable, Iterable, Iterator, Mapping, MutableMapping
from typing import Any, TypeVar

from . import _native, _scans
from ._calls import Call, checked, refuse_nested_call
from ._errors import Conflict
from ._objects import Object, operation, reading
from ._scans import Scanning
from ._transactions import transact
from ._values import encode_readable
from ._waiting import Wait, blocking, complete, finish, procedure
from ._watches import Change, DictWatch, Watch

R = TypeVar("R")

_NO_DEFAULT: Any = object()


def _key(key: str) -> str:
    return checked("key", key, str)


class Dict(Object, MutableMapping[str, Any]):
    """A dictionary with `str` keys. Get one from `Node.dict`.

    It is a mapping, and each method is atomic unless it says otherwise. `d[key]`, `del`, `in`, `len`
    and iteration block. Values are copies, so `d[key].append(item)` changes nothing; use a
    transaction for that.
    """

    _kind = "Map"

    @reading
    def get(self, key: str, default: Any = None) -> Call[Any]:
        """Return the value of a key, or `default` if it has none."""

        def convert(value: bytes | None) -> Any:
            return default if value is None else self._client.decode(value)

        return self._call("DictGet", _key(key), convert=convert)

    @operation
    def set(self, key: str, value: Any) -> Call[None]:
        """Set the value of a key."""
        return self._call("DictSet", _key(key), encode_readable(value, "value"))

    @operation
    def set_if_absent(self, key: str, value: Any) -> Call[bool]:
        """Set the value of a key that has none, and return whether it did."""
        return self._call("DictSetIfAbsent", _key(key), encode_readable(value, "value"))

    @operation
    def delete(self, key: str) -> Call[bool]:
        """Remove a key, and return whether it was there."""
        return self._call("DictDelete", _key(key))

    @reading
    def scan(
        self, prefix: str = "", *, after: str | None = None, limit: int | None = None
    ) -> Call[list[tuple[str, Any]]]:
        """Return the first `limit` keys that begin with `prefix` and follow `after`, with values.

        They are sorted, so pass the last key as `after` to get the next page.
        """
        _scans.check_range(prefix, after, limit)
        return Scanning(self._client.native, lambda it: self._items(it, prefix, after, limit))

    @reading
    def items(self) -> Call[list[tuple[str, Any]]]:  # type: ignore[override]
        """Return all keys and values, sorted by key."""
        return Scanning(self._client.native, self._items)

    @reading
    def keys(self) -> Call[list[str]]:  # type: ignore[override]
        """Return the keys of `items`."""
        return Scanning(self._client.native, lambda it: _scans.keys(it, self._name))

    @reading
    def values(self) -> Call[list[Any]]:  # type: ignore[override]
        """Return the values of `items`."""
        return Scanning(self._client.native, lambda it: (value for _, value in self._items(it)))

    @reading
    def size(self) -> Call[int]:
        """Return the number of keys."""
        return self._call("DictSize")

    @reading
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
        while (key := next(_scans.keys(await self._snapshot(wait), self._name), None)) is not None:
            with contextlib.suppress(KeyError):
                return key, await self._atomically(wait, lambda items: items.pop(key))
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
        return DictWatch(self._client, self._name)

    async def _atomically(self, wait: Wait, change: Callable[[MutableMapping[str, Any]], R]) -> R:
        return await transact(self._client, wait, lambda it: change(it.dict(self._name)))

    async def _snapshot(self, wait: Wait) -> _native.Transaction:
        refuse_nested_call()
        snapshot = _native.Transaction(self._client.native)
        await finish(wait, Call(snapshot.begin()))
        return snapshot

    def _items(self, snapshot: _native.Transaction, *bounds: Any) -> Iterator[tuple[str, Any]]:
        for key, value in _scans.entries(lambda: snapshot, self._name, *bounds):
            yield key, self._client.decode(value)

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
        return isinstance(key, str) and self.contains(key)

    def __len__(self) -> int:
        return self.size()

    def __iter__(self) -> Iterator[str]:
        return self._keys_from(complete(self._snapshot(blocking)))

    def _keys_from(self, snapshot: _native.Transaction) -> Iterator[str]:
        last = None
        while True:
            with contextlib.suppress(Conflict):  # a long loop can outlast its snapshot
                for key in _scans.keys(snapshot, self._name, last):
                    yield (last := key)
                return
            snapshot = complete(self._snapshot(blocking))
