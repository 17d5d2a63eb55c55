"""What all named objects have in common, and the counter. The Rust library implements them."""

from collections.abc import Callable
from typing import Any, ClassVar, Concatenate, Generic, ParamSpec, TypeVar

from . import _native
from ._calls import Call, Method, checked
from ._client import Client
from ._errors import LeaseExpired, OutcomeUnknown, Stopped, Unavailable
from ._waiting import Wait

P = ParamSpec("P")
R = TypeVar("R")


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


class reading(operation[P, R]):
    """An operation that only reads, so that `Node.watch` can repeat it."""

    only_reads = True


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

    # The name of its `Kind` in the Rust library.
    _kind: ClassVar[str]

    def __init__(self, client: Client, name: str) -> None:
        self._client = client
        self._name = checked("name", name, str)

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self._name!r}>"

    def _call(
        self, operation: str, *arguments: object, convert: Callable[[Any], Any] | None = None
    ) -> Call[Any]:
        return Call(self._start(operation, *arguments), convert)

    def _start(self, operation: str, *arguments: object) -> _native.Pending:
        return self._client.start(self._name, operation, *arguments)


class Counter(Object):
    """A signed 64-bit integer that starts at zero. Get one from `Node.counter`."""

    _kind = "Counter"

    @operation
    def add(self, amount: int = 1) -> Call[int]:
        """Add an amount, which may be negative, and return the new value."""
        if not -(2**63) <= checked("amount", amount, int) < 2**63:
            raise OverflowError("the amount does not fit into 64 bits")
        return self._call("CounterAdd", amount)

    @reading
    def get(self) -> Call[int]:
        """Return the value."""
        return self._call("CounterGet")
