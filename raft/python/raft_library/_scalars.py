"""Stores dates, times, decimals and UUIDs as text. Logs and snapshots keep these texts.

Nodes compare a text only up to its first tab, since their time zone databases may differ.
"""

import contextlib
import functools
import zoneinfo
from collections.abc import Callable
from datetime import date, datetime, time, timedelta, timezone, tzinfo
from decimal import Decimal
from typing import Any, NamedTuple, TypeVar
from uuid import UUID

Moment = TypeVar("Moment", datetime, time)


class Codec(NamedTuple):
    """The stored form of a type. `write` also learns whether the value is in a class's state."""

    extension: int
    write: Callable[[Any, bool], str]
    read: Callable[[str], Any]


class _StoredZone(tzinfo):
    """Stands in for a zone that this host lacks or has other rules for, so that it is written back."""

    def __init__(self, key: str, offset: timedelta | None) -> None:
        self.key, self._offset = key, offset

    def __getinitargs__(self) -> tuple[str, timedelta | None]:
        return self.key, self._offset

    def __repr__(self) -> str:
        return self.key

    def utcoffset(self, _: datetime | None) -> timedelta | None:
        return self._offset

    def dst(self, _: datetime | None) -> timedelta:
        return timedelta()

    def tzname(self, _: datetime | None) -> str:
        return self.key


def _write_moment(value: datetime | time, is_in_state: bool) -> str:
    """Return the ISO form with the UTC offset, and then the fold and the zone if they matter."""
    zone = _describe_zone(value.tzinfo, is_in_state)
    return f"{value.isoformat()}\t{value.fold}{zone}" if zone or value.fold else value.isoformat()


def _describe_zone(zone: tzinfo | None, is_in_state: bool) -> str:
    if zone is None:
        return ""
    if isinstance(zone, zoneinfo.ZoneInfo | _StoredZone) and zone.key:
        return f"z{zone.key}"
    if zone.utcoffset(None) is None and is_in_state:
        raise TypeError(
            f"a {type(zone).__name__} would come back from a snapshot as a fixed offset, and then "
            "compute otherwise; use zoneinfo.ZoneInfo"
        )
    if isinstance(zone, timezone) and (name := zone.tzname(None)) != str(
        timezone(zone.utcoffset(None))
    ):
        return f"n{name}"
    return ""


def _read_moment(cls: type[Moment], text: str) -> Moment:
    iso, _, rest = text.partition("\t")
    value = cls.fromisoformat(iso)
    if not rest:
        return value
    value, kind, name = value.replace(fold=int(rest[0])), rest[1:2], rest[2:]
    offset = value.utcoffset()
    if kind == "z":
        with contextlib.suppress(zoneinfo.ZoneInfoNotFoundError, OSError):
            zoned = value.replace(tzinfo=zoneinfo.ZoneInfo(name))
            # The stored offset is binding, if this host has other rules for the zone.
            if zoned.utcoffset() == offset:
                return zoned
        return value.replace(tzinfo=_StoredZone(name, offset))
    return value if offset is None or not kind else value.replace(tzinfo=timezone(offset, name))


def _read_decimal(text: str) -> Decimal:
    try:
        return Decimal(text)
    except ArithmeticError:
        raise ValueError(f"{text!r} is not a decimal") from None


def _read_duration(text: str) -> timedelta:
    try:
        return timedelta(microseconds=int(text))
    except OverflowError:
        raise ValueError(f"{text!r} is not a duration") from None


_MICROSECOND = timedelta(microseconds=1)

# The readers are bound to their classes now, since freezegun replaces the names in this module.
CODECS: dict[type, Codec] = {
    datetime: Codec(8, _write_moment, functools.partial(_read_moment, datetime)),
    time: Codec(9, _write_moment, functools.partial(_read_moment, time)),
    date: Codec(10, lambda value, _: value.isoformat(), date.fromisoformat),
    timedelta: Codec(11, lambda value, _: str(value // _MICROSECOND), _read_duration),
    # The case of the exponent's letter depends on the thread's context.
    Decimal: Codec(12, lambda value, _: str(value).lower(), _read_decimal),
    UUID: Codec(13, lambda value, _: value.hex, UUID),
}
ENUM_EXTENSION = 14
