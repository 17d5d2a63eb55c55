"""The package's exceptions. Each says whether the call has taken effect."""

import contextlib
import sys
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from ._calls import Call


class Error(Exception):
    """The base class of this package's exceptions."""


class Unavailable(Error):
    """The cluster did not accept the call in time. It has had no effect, and is safe to repeat."""


class Stopped(Error):
    """The node has stopped or failed. The call has had no effect, and later ones fail too."""


class OutcomeUnknown(Error):
    """The call may or may not take effect, at most once. Repeating it could apply it twice.

    Attributes:
        call: For a command of a running node, the call that completes once the outcome is known.
            It raises `Unavailable` if the command was not applied. Otherwise `None`.
    """

    call: "Call[Any] | None" = None


class ResultLost(Error):
    """The command was applied once, but this node has not learned its result."""


class Conflict(Error):
    """Other writes have kept changing what a transaction had read, or have outlasted its snapshot.

    It has had no effect.
    """


class LeaseExpired(Error):
    """A lease has ended, or may have, so another holder may overlap.

    A `with` block that raises this has run. A transaction has had no effect.
    """


def recreate(module: str, name: str, message: str) -> Exception:
    """Return an exception that only the leader has raised, of its class if this program has that."""
    cls = getattr(sys.modules.get(module), "__dict__", {}).get(name)
    if isinstance(cls, type) and issubclass(cls, Exception):
        with contextlib.suppress(Exception):
            error = cls.__new__(cls, message)  # its __init__ may need other arguments
            BaseException.__init__(error, message)
            return error
    return Error(f"the command has raised {name} at the leader: {message}")


for _each in Error, *Error.__subclasses__():
    _each.__module__ = "raft_library"  # for tracebacks

# The exception for each kind of failure that the extension reports.
_ALL: list[type[Exception]] = [Error, *Error.__subclasses__(), TypeError, ValueError, OverflowError]
BY_NAME = {each.__name__: each for each in _ALL}
