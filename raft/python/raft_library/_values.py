"""The dataclasses that can be replicated. The extension's codec calls the last three functions."""

import dataclasses
import enum
from typing import Any, TypeVar

T = TypeVar("T")

_by_name: dict[str, Any] = {}
_field_names: dict[type, tuple[str, ...]] = {}

_ADVICE = {
    "set": "its order differs between processes; use a dict with the items as keys",
    "frozenset": "its order differs between processes; use a sorted tuple",
    "Decimal": "use str(value), or an int of the smallest unit",
    "UUID": "use str(value)",
    "date": "use value.isoformat()",
    "datetime": "use value.isoformat() or value.timestamp()",
    "timedelta": "use value.total_seconds()",
}


def register(cls: type[T]) -> type[T]:
    """Allow instances of a dataclass in arguments, results and the replicated state.

    Instances are stored by the names of the class and its fields, so keep these. A field that is
    added later needs a default. Decoding calls neither `__init__` nor `__post_init__`.
    """
    if "__dataclass_fields__" not in vars(cls):
        raise TypeError(f"{cls.__name__} is not a dataclass; put @register above @dataclass")
    try:
        object.__new__(cls)
    except TypeError as error:
        raise TypeError(
            f"{cls.__name__} cannot be replicated, because it is abstract or derives from a "
            "built-in type such as Exception or dict"
        ) from error
    known = _by_name.get(cls.__name__, cls)
    if (known.__module__, known.__qualname__) != (cls.__module__, cls.__qualname__):
        raise TypeError(f"{known.__module__} has already registered a class named {cls.__name__}")
    _by_name[cls.__name__] = cls
    _field_names[cls] = tuple(field.name for field in dataclasses.fields(_by_name[cls.__name__]))
    return cls


def describe(value: Any) -> tuple[str, dict[str, Any], bool] | str:
    """Return a dataclass's name, its fields and whether a copy differs, or why it is refused."""
    cls: Any = type(value)
    names = _field_names.get(cls)
    if names is None:
        if dataclasses.is_dataclass(type(value)):
            return f"the dataclass {cls.__name__} needs the decorator @register"
        if isinstance(value, enum.Enum):
            return f"{cls.__name__} is not supported: use the member's name or value"
        advice = "use None, bool, int, float, str, bytes, list, tuple, dict or a dataclass"
        return f"{cls.__name__} is not supported: {_ADVICE.get(cls.__name__, advice)}"
    for name in getattr(value, "__dict__", ()):
        if name not in names:
            return f"its attribute {name} is not a field of {cls.__name__}"
    fields = {name: getattr(value, name) for name in names}
    has_identity = not cls.__dataclass_params__.frozen or cls.__eq__ is object.__eq__
    return cls.__name__, fields, has_identity


def blank(name: str) -> Any:
    """Create an instance without fields, so that its fields can refer back to it."""
    if name not in _by_name:
        raise TypeError(f"this program has not registered the dataclass {name}")
    return object.__new__(_by_name[name])


def fill(instance: Any, values: dict[str, Any]) -> None:
    """Set the fields of a blank instance."""
    cls = type(instance)
    for field in dataclasses.fields(cls):
        if field.name in values:
            value = values.pop(field.name)
        elif field.default is not dataclasses.MISSING:
            value = field.default
        elif field.default_factory is not dataclasses.MISSING:
            value = field.default_factory()
        else:
            raise TypeError(f"a stored {cls.__name__} lacks {field.name}; give that a default")
        object.__setattr__(instance, field.name, value)
    if values:
        raise TypeError(f"this program's {cls.__name__} has no field {', '.join(values)}")
