"""The types that can be replicated. The extension's codec uses the three tables, and the functions
from `explain_refusal` on.
"""

import collections
import contextlib
import dataclasses
import enum
import functools
import operator
import os
import sys
from collections.abc import Callable, Iterator
from typing import Any, TypeVar

from . import _native, _records, _scalars

T = TypeVar("T")

# The types whose values can neither change nor contain others.
IMMUTABLE = frozenset({type(None), bool, int, float, str, bytes, *_scalars.CODECS})

# How each type is written: by its layout, or as an extension with the text that a function returns.
encoders: dict[type, _native.Layout | tuple[int, Callable[[Any, bool], str]]] = {
    cls: (codec.extension, codec.write) for cls, codec in _scalars.CODECS.items()
}
# How the text of each extension is read.
parsers = {codec.extension: codec.read for codec in _scalars.CODECS.values()}
# How the dataclass, named tuple or model with each name is read.
layouts: dict[str, _native.Layout] = {}

# The class that each stored name stands for.
_classes: dict[str, Any] = {}
_fields: dict[type, dict[str, _records.Default]] = {}
# The nodes of this process that were not stopped yet. Their states hold instances of the classes.
running_nodes: set[Any] = set()


def register(cls: type[T]) -> type[T]:
    """Allow the instances of a dataclass, an enum, a named tuple or a pydantic model as values.

    They are stored by the names of the class and of its fields or members, so keep these. A field
    that is added later needs a default that is a constant or an empty collection. Decoding runs
    neither `__init__` nor any validator.

    If a module is loaded again while a node runs, this returns the class from the first time.
    """
    known = _classes.get(cls.__name__, cls)
    if known.__qualname__ != cls.__qualname__ or not _is_same_module(known, cls):
        raise TypeError(f"{known.__module__} has already registered a class named {cls.__name__}")
    if issubclass(cls, enum.Enum):
        encoders[cls] = (_scalars.ENUM_EXTENSION, _write_member)
    else:
        _fields[cls] = _records.fields_of(cls)
        encoders[cls] = _records.layout_of(cls, _fields[cls])
    if known is cls or not running_nodes:
        _decode_as(cls)
        return cls
    # The instances of two classes are never equal, so a key in the state would not be found again.
    if _shape(known) != _shape(cls):
        raise TypeError(f"cannot change {cls.__name__} while a node runs; stop the node first")
    names = getattr(sys.modules.get(cls.__module__), "__dict__", {})
    if names.get(cls.__name__) is cls:  # `register` was not used as a decorator
        names[cls.__name__] = known
    first: type[T] = known
    return first


def prefer_classes_of(module: str) -> None:
    """Decode as the classes that this module sees, if their own module was loaded twice."""
    if not running_nodes:
        for value in list(getattr(sys.modules.get(module), "__dict__", {}).values()):
            if isinstance(value, type) and value in encoders and value not in _scalars.CODECS:
                _decode_as(value)


def _decode_as(cls: type) -> None:
    _classes[cls.__name__] = cls
    if isinstance(layout := encoders[cls], _native.Layout):
        layouts[cls.__name__] = layout


def _is_same_module(one: type, other: type) -> bool:
    """A script is the module `__main__`, and can also be imported by its own name."""
    files = [getattr(sys.modules.get(it.__module__), "__file__", None) for it in (one, other)]
    paths = [os.path.realpath(file) for file in files if file]
    return one.__module__ == other.__module__ or (len(paths) == 2 and paths[0] == paths[1])


def _shape(cls: type) -> list[str]:
    return list(cls.__members__ if issubclass(cls, enum.Enum) else _fields[cls])


def _write_member(member: enum.Enum, _is_in_state: bool) -> str:
    """Return the names of the class and the member, since `auto()` can renumber the values."""
    cls = type(member)
    if not isinstance(member, enum.Flag) or member._name_ in cls.__members__:
        return f"{cls.__name__}\n{member._name_}"
    text = "\n".join([cls.__name__, *(str(flag._name_) for flag in member)])
    if sum(flag._value_ for flag in member) != member._value_:
        raise TypeError(f"{member!r} has bits without a name")
    return text


def _read_member(text: str) -> enum.Enum:
    name, *names = text.split("\n")
    cls = _classes.get(name)
    if cls is None or not issubclass(cls, enum.Enum):
        raise TypeError(f"this program has not registered the enum {name}")
    if missing := [each for each in names if each not in cls.__members__]:
        raise TypeError(f"this program's {name} has no member {missing[0]}; keep it")
    member: enum.Enum = (
        functools.reduce(operator.or_, (cls[each] for each in names)) if names else cls(0)
    )
    return member


parsers[_scalars.ENUM_EXTENSION] = _read_member


def encode_stored(value: object, name: str, refuses_sets: bool = False) -> bytes:
    """Encode a value for storage."""
    # With its defaults marked, an older release can read a class that has gained a field.
    return _native.encode(
        value, name, marks_defaults=True, refuses_sets=refuses_sets, keeps_shared=True
    )


def encode_readable(value: object, name: str, refuses_sets: bool = False) -> bytes:
    """Encode a value that is about to be stored, and fail now if no node could read it back."""
    encoded = encode_stored(value, name, refuses_sets)
    _native.decode(encoded)
    return encoded


def attributes_of(cls: type) -> tuple[str, ...]:
    """Return the attributes that hold an instance's data, or none unless the class is registered."""
    if cls not in _fields:
        return ()
    if _records.is_model(cls):
        return "__dict__", "__pydantic_fields_set__", "__pydantic_extra__", "__pydantic_private__"
    return "__dict__", *_fields[cls]


def all_defaults() -> Iterator[tuple[str, Any]]:
    """Yield the name of each registered field, and the value that fills it in or else `MISSING`."""
    for name, cls in list(_classes.items()):
        for field, default in _fields.get(cls, {}).items():
            yield f"{name}.{field}", _records.value_of(default, is_lenient=False)


def explain_refusal(value: object) -> str:
    """Say why a value's type is not supported."""
    cls = type(value)
    if (
        dataclasses.is_dataclass(cls)
        or issubclass(cls, enum.Enum)
        or _records.is_named_tuple(cls)
        or _records.is_model(cls)
    ):
        return f"the class {cls.__name__} needs the decorator @register"
    supported = (*_scalars.CODECS, int, float, str, bytes, list, tuple, dict, set, frozenset)
    if base := next((each.__name__ for each in cls.__mro__ if each in supported), None):
        return f"{cls.__name__} is not supported, since it would come back as a plain {base}"
    return f"{cls.__name__} is not supported: use a built-in type, or a class with @register"


@functools.cache
def approximate_encoder(cls: type) -> object:
    """Return how an unsupported type is written for comparisons, or a function that converts it.

    Where possible, a value compares equal to the one that a corrected program would have instead.
    """
    if issubclass(cls, enum.Enum):
        return _scalars.ENUM_EXTENSION, _write_member
    with contextlib.suppress(TypeError):
        return _records.layout_of(cls, _records.fields_of(cls))
    if issubclass(cls, collections.deque):
        return list
    for base in dict, list, tuple, set, frozenset, int, float, str, bytes:
        if issubclass(cls, base):
            return base
    # Objects of the standard library, such as loggers and locks, hold what differs between nodes.
    if cls.__dictoffset__ and cls.__module__.partition(".")[0] not in sys.stdlib_module_names:
        return vars
    return lambda _: cls.__name__


@functools.cache
def stand_in_encoder(cls: type) -> object:
    """Return the encoder for a class that a tool such as freezegun has put in place of a date type.

    Such a class counts the plain values as its instances, so its values come back as they were.
    """
    base: Any = next((each for each in cls.__mro__ if each in _scalars.CODECS), None)
    return encoders[base] if hasattr(base, "min") and isinstance(base.min, cls) else None


def fill(cls: type, blank: Any, stored: dict[str, Any], *options: Any) -> Any:
    """Return an instance of a registered class with the stored fields."""
    return _records.build(cls, _fields[cls], blank, stored, *options)
