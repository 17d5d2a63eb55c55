"""Transactions over dictionaries. The Rust library checks the reads, and resolves conflicts."""

import inspect
from collections.abc import Callable, Iterator, MutableMapping
from typing import Any, Concatenate, ParamSpec, TypeVar

from . import _native
from ._calls import Call, checked, context, refuse_nested_call
from ._undo import Undo
from ._values import encode_readable
from ._waiting import Wait, awaiting, blocking, complete, finish

P = ParamSpec("P")
R = TypeVar("R")

_IMMUTABLE = frozenset({type(None), bool, int, float, str, bytes})
_ABSENT = object()


class Transaction:
    """One run of a function that was passed to `Node.transact`."""

    def __init__(self, native: _native.Transaction) -> None:
        self._native: _native.Transaction | None = native
        self._dicts: dict[str, _View] = {}
        self._undo = Undo()

    def dict(self, name: str) -> MutableMapping[str, Any]:
        """Return the dictionary with this name, as this transaction sees it.

        It behaves like a `dict` whose keys are sorted. A value that is changed in place is written.
        """
        if checked("name", name, str) not in self._dicts:
            self._dicts[name] = _View(self, name)
        return self._dicts[name]

    def _open(self) -> _native.Transaction:
        if self._native is None:
            raise RuntimeError("the transaction has ended; return dict(...) of what you need")
        return self._native

    def _run(self, function: Callable[..., R], args: Any, kwargs: Any) -> R:
        self._undo.save((args, kwargs))
        context.is_in_transaction = True
        try:
            result = function(self, *args, **kwargs)
            if inspect.iscoroutine(result) or inspect.isgenerator(result):
                result.close()
                raise TypeError("a transaction must be a plain function, also for transact.aio")
            for view in self._dicts.values():
                view.write_changed_values()
            return result
        finally:
            context.is_in_transaction, self._native = False, None
            self._undo.forget_unchanged()


class _View(MutableMapping[str, Any]):
    def __init__(self, transaction: Transaction, name: str) -> None:
        self._transaction, self._name = transaction, name
        # The objects that the function has seen or stored, so that each key has only one.
        self._values: dict[str, Any] = {}
        # For those that can change in place, their bytes at that time.
        self._encoded: dict[str, bytes] = {}
        # The bytes that a scan has brought, which are only decoded on demand.
        self._scanned: dict[str, bytes] = {}

    def __getitem__(self, key: str) -> Any:
        if checked("key", key, str) not in self._values and (stored := self._stored(key)):
            value = _native.decode(stored)
            # Not the stored bytes, since an older version of a class may have written them.
            self._remember(key, value, None if type(value) in _IMMUTABLE else _encode(key, value))
        if (value := self._values.get(key, _ABSENT)) is _ABSENT:
            raise KeyError(key)
        return value

    def __contains__(self, key: object) -> bool:
        if type(key) is not str:
            return False
        if key in self._values:
            return self._values[key] is not _ABSENT
        return self._stored(key) is not None

    def __setitem__(self, key: str, value: Any) -> None:
        encoded = _encode(checked("key", key, str), value)
        self._transaction._open().write(self._name, key, encoded)
        self._transaction._undo.save(value)
        self._remember(key, value, None if type(value) in _IMMUTABLE else encoded)

    def __delitem__(self, key: str) -> None:
        if checked("key", key, str) not in self:
            raise KeyError(key)
        self._transaction._open().write(self._name, key, None)
        self._remember(key, _ABSENT, None)

    def __iter__(self) -> Iterator[str]:
        self._scanned = dict(self._transaction._open().items(self._name))
        return iter(sorted(self._scanned))

    def __len__(self) -> int:
        return self._transaction._open().size(self._name)

    def __repr__(self) -> str:
        return f"<dictionary {self._name!r} in a transaction>"

    def clear(self) -> None:
        for key in self:  # the inherited method would scan once for each key
            del self[key]

    def write_changed_values(self) -> None:
        for key, before in self._encoded.items():
            if (encoded := _encode(key, self._values[key])) != before:
                self._transaction._open().write(self._name, key, encoded)

    def _stored(self, key: str) -> bytes | None:
        return self._scanned.get(key) or self._transaction._open().get(self._name, key)

    def _remember(self, key: str, value: Any, encoded: bytes | None) -> None:
        self._values[key] = value
        if encoded is None:
            self._encoded.pop(key, None)
        else:
            self._encoded[key] = encoded


def _encode(key: str, value: object) -> bytes:
    return encode_readable(value, f"the value of {key!r}")


async def transact(
    node: _native.Node, wait: Wait, function: Callable[..., R], /, *args: Any, **kwargs: Any
) -> R:
    """Run a function until its reads are still valid when it ends."""
    refuse_nested_call()
    native = _native.Transaction(node)
    try:
        while True:
            await finish(wait, Call(native.begin()))
            run, is_committed = Transaction(native), False
            try:
                result = run._run(function, args, kwargs)
            except Exception:
                if await finish(wait, Call(native.commit(False))):
                    raise
            else:
                if is_committed := await finish(wait, Call(native.commit(True))):
                    return result
            finally:
                if not is_committed:
                    run._undo.restore()
    finally:
        native.close()


class Transact:
    """Runs a function as a transaction over the node's dictionaries. This is `Node.transact`.

    The function gets a `Transaction`, and the other arguments. Its writes take effect together, at
    most once, and only if nothing that it has read has changed. Otherwise it runs again, up to 100
    times, and then `Conflict` is raised. If it raises an exception, nothing is written. What a
    discarded run has changed in its arguments, or in values after storing them, is rolled back.
    """

    def __init__(self, node: _native.Node) -> None:
        self._node = node

    def __call__(
        self,
        function: Callable[Concatenate[Transaction, P], R],
        /,
        *args: P.args,
        **kwargs: P.kwargs,
    ) -> R:
        """Run the transaction, and return the function's result."""
        return complete(transact(self._node, blocking, function, *args, **kwargs))

    async def aio(
        self,
        function: Callable[Concatenate[Transaction, P], R],
        /,
        *args: P.args,
        **kwargs: P.kwargs,
    ) -> R:
        """Wait for the cluster without blocking the event loop, on which the function runs."""
        return await transact(self._node, awaiting, function, *args, **kwargs)
