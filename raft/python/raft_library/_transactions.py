"""Transactions over dictionaries and queues. The Rust library checks the reads, and resolves conflicts."""

import inspect
from collections.abc import Callable, Iterator, MutableMapping
from typing import Any, Concatenate, ParamSpec, TypeVar

from . import _native, _scans
from ._arguments import fresh_copy
from ._calls import Call, checked, context, refuse_nested_call
from ._client import DEFAULTS, Client, encode_default, recording_defaults
from ._locks import Hold
from ._queues import Delivery
from ._values import IMMUTABLE, all_defaults, encode_readable, encode_stored
from ._waiting import Wait, awaiting, blocking, complete, finish

P = ParamSpec("P")
R = TypeVar("R")

_ABSENT = object()


class Transaction:
    """One run of a function that was passed to `Node.transact`."""

    def __init__(self, client: Client, native: _native.Transaction, used: dict[int, Any]) -> None:
        self._client = client
        self._native: _native.Transaction | None = native
        self._dicts: dict[str, TransactionDict] = {}
        self._acknowledged: list[Delivery] = []
        # By their ids, the objects that an earlier run has stored and then changed.
        self._used = used
        # Whether a value was read whose class had other fields or defaults when it was stored.
        self._has_read_older_value = False

    def dict(self, name: str) -> "TransactionDict":
        """Return the dictionary with this name, as this transaction sees it."""
        if checked("name", name, str) not in self._dicts:
            self._dicts[name] = TransactionDict(self, name)
        return self._dicts[name]

    def queue(self, name: str) -> "TransactionQueue":
        """Return the queue with this name, to which this transaction can append."""
        return TransactionQueue(self, checked("name", name, str))

    def acknowledge(self, delivery: Delivery) -> None:
        """Remove a taken item along with the other writes.

        If its lease has ended, nothing is written, and `transact` raises `LeaseExpired`.
        """
        checked("delivery", delivery, Delivery)
        self._open().acknowledge(delivery._queue._name, delivery._receipt)
        self._acknowledged.append(delivery)

    def require(self, hold: Hold) -> None:
        """Write only if the hold still has its lock. Otherwise `transact` raises `LeaseExpired`."""
        if (native := checked("hold", hold, Hold)._native) is None:
            raise RuntimeError("the hold's block has not begun")
        self._open().require(native)

    def _open(self) -> _native.Transaction:
        if self._native is None:
            raise RuntimeError("the transaction has ended; return dict(...) of what you need")
        return self._native

    def _run(self, function: Callable[..., R], args: Any, kwargs: Any) -> R:
        context.is_in_transaction = True
        try:
            result = function(self, *args, **kwargs)
            if inspect.iscoroutine(result) or inspect.isgenerator(result):
                result.close()
                raise TypeError("a transaction must be a plain function, also for transact.aio")
            for view in self._dicts.values():
                view._write_changed_values()
            return result
        finally:
            context.is_in_transaction, self._native = False, None


class TransactionQueue:
    """A queue in a transaction. Get one from `Transaction.queue`."""

    def __init__(self, transaction: Transaction, name: str) -> None:
        self._transaction, self._name = transaction, name

    def put(self, item: Any) -> None:
        """Append a copy of an item, along with the other writes."""
        self._transaction._open().put(self._name, encode_readable(item, "item"))


class TransactionDict(MutableMapping[str, Any]):
    """A dictionary in a transaction. Get one from `Transaction.dict`.

    It behaves like a `dict` whose keys are sorted. A value that is changed in place is written.
    """

    def __init__(self, transaction: Transaction, name: str) -> None:
        self._transaction, self._name = transaction, name
        # The objects that the function has seen or stored, so that each key has only one.
        self._values: dict[str, Any] = {}
        # For those that can change in place, their stored bytes.
        self._encoded: dict[str, bytes] = {}
        # The bytes that a scan has brought, which are only decoded on demand.
        self._scanned: dict[str, bytes] = {}
        # For each iteration that is under way, the keys that were added since it began.
        self._added: dict[object, set[str]] = {}

    def scan(
        self, prefix: str = "", *, after: str | None = None, limit: int | None = None
    ) -> list[tuple[str, Any]]:
        """Return the first `limit` keys that begin with `prefix` and follow `after`, with values."""
        _scans.check_range(prefix, after, limit)
        return [(key, self[key]) for key in self._scan(prefix, after, limit)]

    def __getitem__(self, key: str) -> Any:
        if checked("key", key, str) not in self._values and (stored := self._stored(key)):
            self._remember(key, self._transaction._client.decode(stored), stored)
        if (value := self._values.get(key, _ABSENT)) is _ABSENT:
            raise KeyError(key)
        return value

    def __contains__(self, key: object) -> bool:
        if not isinstance(key, str):
            return False
        if checked("key", key, str) in self._values:
            return self._values[key] is not _ABSENT
        return self._stored(key) is not None

    def __setitem__(self, key: str, value: Any) -> None:
        if id(value) in self._transaction._used:
            raise TypeError(
                f"a discarded run has changed the value of {key!r} after storing it; pass that "
                "object as an argument, of which each run gets a copy"
            )
        encoded = encode_readable(value, f"the value of {checked('key', key, str)!r}")
        if self._added and key not in self:
            for added in self._added.values():
                added.add(key)
        self._transaction._open().write(self._name, key, encoded)
        self._remember(key, value, encoded)

    def __delitem__(self, key: str) -> None:
        if checked("key", key, str) not in self:
            raise KeyError(key)
        self._transaction._open().write(self._name, key, None)
        self._values[key] = _ABSENT
        self._encoded.pop(key, None)

    def __iter__(self) -> Iterator[str]:
        added = self._added[iteration := object()] = set()
        try:
            yield from (key for key in self._scan("", None, None) if key not in added)
        finally:
            del self._added[iteration]

    def __len__(self) -> int:
        return self._transaction._open().size(self._name)

    def __repr__(self) -> str:
        return f"<dictionary {self._name!r} in a transaction>"

    def clear(self) -> None:
        """Remove all keys."""
        for key in self:  # the inherited method would decode each value
            del self[key]

    def _scan(self, prefix: str, after: str | None, limit: int | None) -> Iterator[str]:
        entries = _scans.entries(self._transaction._open, self._name, prefix, after, limit)
        for key, stored in entries:
            if self._values.get(key) is not _ABSENT:
                self._scanned[key] = stored
                yield key

    def _write_changed_values(self) -> None:
        transaction = self._transaction
        for key, stored in self._encoded.items():
            value, name = self._values[key], f"the value of {key!r}"
            if (encoded := encode_stored(value, name)) == stored:
                continue
            if encoded == encode_stored(transaction._client.decode(stored), name):
                transaction._has_read_older_value = True
            else:
                transaction._open().write(self._name, key, encode_readable(value, name))
                transaction._used[id(value)] = value

    def _stored(self, key: str) -> bytes | None:
        return self._scanned.get(key) or self._transaction._open().get(self._name, key)

    def _remember(self, key: str, value: Any, encoded: bytes) -> None:
        self._values[key] = value
        if type(value) in IMMUTABLE:
            self._encoded.pop(key, None)
        else:
            self._encoded[key] = encoded


async def transact(
    client: Client, wait: Wait, function: Callable[..., R], /, *args: Any, **kwargs: Any
) -> R:
    """Run a function until it writes nothing, or its reads are still valid when it ends."""
    refuse_nested_call()
    native, used = _native.Transaction(client.native), dict[int, Any]()

    async def commit() -> bool:
        return (call := native.commit()) is None or await finish(wait, Call[bool](call))

    try:
        while True:
            await finish(wait, Call(native.begin()))
            run = Transaction(client, native, used)
            try:
                result = run._run(*fresh_copy((function, args, kwargs)))
            except Exception:
                native.discard()
                await commit()
                raise
            if run._has_read_older_value:
                await _record_defaults(client, wait)
            if await commit():
                for delivery in run._acknowledged:
                    delivery._settled.set()
                return result
    finally:
        native.close()


async def _record_defaults(client: Client, wait: Wait) -> None:
    """Record all present defaults that are not yet recorded.

    Assigning the value that a field already has writes nothing. If that value has become the
    field's default, only this record tells a later release that it may drop the field.
    """

    def record(transaction: Transaction) -> dict[str, bytes]:
        recorded = transaction.dict(DEFAULTS)
        return {field: recorded.setdefault(field, (field, it))[1] for field, it in new.items()}

    unknown = (it for it in all_defaults() if it[0] not in client.defaults)
    if new := {field: encoded for field, it in unknown if (encoded := encode_default(it))}:
        with recording_defaults():
            client.defaults |= await transact(client, wait, record)


class Transact:
    """Runs a function as a transaction over dictionaries and queues. This is `Node.transact`.

    The function gets a `Transaction`, and copies of the values among the other arguments. It reads
    one snapshot. Its writes take effect together, at most once, and only if nothing that it has read
    has changed. Otherwise it runs again with new copies, up to 100 times, and then `Conflict` is
    raised. If it raises an exception or only reads, nothing is written, and it does not run again.
    """

    def __init__(self, client: Client) -> None:
        self._client = client

    def __call__(
        self,
        function: Callable[Concatenate[Transaction, P], R],
        /,
        *args: P.args,
        **kwargs: P.kwargs,
    ) -> R:
        """Run the transaction, and return the function's result."""
        return complete(transact(self._client, blocking, function, *args, **kwargs))

    async def aio(
        self,
        function: Callable[Concatenate[Transaction, P], R],
        /,
        *args: P.args,
        **kwargs: P.kwargs,
    ) -> R:
        """Wait for the cluster without blocking the event loop, on which the function runs."""
        return await transact(self._client, awaiting, function, *args, **kwargs)
