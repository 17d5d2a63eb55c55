"""Tries a new class on the data of an old one, without a cluster."""

import os
from typing import Any, NamedTuple

from . import _native
from ._client import DEFAULTS, decode_default, encode_default
from ._records import Tolerance
from ._replicated import Replicated, Runner


class CheckedDeploy(NamedTuple):
    """The result of `check_deploy`."""

    # The version in force in the data.
    stored_version: int
    # The number of log entries whose results were compared with the recorded ones.
    compared_entries: int


def check_deploy(cls: type[Replicated], data: str | os.PathLike[str]) -> CheckedDeploy:
    """Run a class on a backup, or on the data directory of a stopped node, which stays unchanged.

    This loads the state, applies the entries after it and compares their results with the recorded
    ones, runs the upgrade hooks, and checks that the result can be stored. A node that was killed has
    the most entries to compare, and a backup or a cleanly stopped node has none. It also reads all
    values in dictionaries and queues, so register their classes first.

    Raises:
        AssertionError: The class would be refused or would differ. The message names the attribute
            or field, or the entry and the command.
    """
    version, entries, values = _native.check_deploy(Runner(cls), data)
    recorded = dict(_native.decode(value) for name, value in values if name == DEFAULTS)

    def decode(value: bytes) -> Any:
        return _native.decode(value, Tolerance.DEFAULTS, first_default)

    def first_default(field: str, default: Any) -> Any:
        if field not in recorded and (encoded := encode_default(default)):
            recorded[field] = encoded  # as a node would
        return decode_default(recorded[field], default, decode) if field in recorded else default

    for name, value in values:
        try:
            decode(value)
        except (TypeError, ValueError) as error:
            raise AssertionError(f"cannot read a value of {name!r}: {error}") from None
    return CheckedDeploy(version, entries)
