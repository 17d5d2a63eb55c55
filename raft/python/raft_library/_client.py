"""What the counters, dictionaries, queues and locks of a node share.

A stored value can lack a field that its class has gained since. It must read the same under every
later release, so the cluster records the default with which that field was first filled in.
"""

import contextlib
from collections.abc import Callable, Iterator
from dataclasses import MISSING
from typing import Any

from . import _native
from ._calls import Call
from ._errors import OutcomeUnknown, Unavailable
from ._records import Tolerance, Undecoded

# The dictionary that maps "Class.field" to the pair of that name and the encoded default.
DEFAULTS = "raft_library.defaults"


class Client:
    """Starts operations on named objects, and decodes their values."""

    def __init__(self, native: _native.Node) -> None:
        self.native = native
        # The recorded defaults that this node has seen. They never change.
        self.defaults: dict[str, bytes] = {}

    def start(self, name: str, operation: str, *arguments: object) -> _native.Pending:
        """Start an `Operation` of `objects.rs`."""
        encoded = _native.encode({operation: list(arguments)}, "an argument at ")
        return self.native.operate(name, encoded)

    def decode(self, stored: bytes) -> Any:
        """Decode a value. If its class has changed, this waits for the cluster once per field."""
        return _native.decode(stored, Tolerance.DEFAULTS, self._first_default)

    def _first_default(self, field: str, default: Any) -> Any:
        """Return the recorded default of a field, after recording this one if it has none."""
        if field not in self.defaults:
            with recording_defaults():
                record = Call[bytes | None](self.start(DEFAULTS, "DictGet", field)).result()
                if record is None and (encoded := encode_default(default)):
                    own = _native.encode((field, encoded), field)
                    Call(self.start(DEFAULTS, "DictSetIfAbsent", field, own)).result()
                    record = Call[bytes](self.start(DEFAULTS, "DictGet", field)).result()
            if record is None:
                return default
            self.defaults[field] = _native.decode(record)[1]
        return decode_default(self.defaults[field], default, self.decode)


def encode_default(default: object) -> bytes | None:
    """Encode a default, unless there is none or it cannot be stored."""
    if isinstance(default, Undecoded):
        return default.encoded
    with contextlib.suppress(TypeError):
        return None if default is MISSING else _native.encode(default, "default", True)
    return None


def decode_default(recorded: bytes, like: object, decode: Callable[[bytes], Any]) -> Any:
    """Return a recorded default in a form that can be compared with the value `like`."""
    return Undecoded(recorded) if isinstance(like, Undecoded) else decode(recorded)


@contextlib.contextmanager
def recording_defaults() -> Iterator[None]:
    """Report an unknown outcome as no effect, which is true of the call that needs the default."""
    try:
        yield
    except OutcomeUnknown as error:
        raise Unavailable("no effect: cannot record the default of a field") from error
