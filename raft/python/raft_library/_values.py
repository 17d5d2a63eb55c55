"""The dataclasses that can be replicated. The extension's codec calls the last three functions."""

import dataclasses
import enum
from collections.abc import Callable
from typing import Any, TypeVar

T = TypeVar("T")

_by_name: dict[str, Any] = {}
_field_names: dict[type, tuple[str, ...]] = {}

# The constant defaults of each class that are not empty.
_constants: dict[type, dict[str, Any]] = {}

ADVICE_ON_LOSS = "Move or empty it in an on_upgrade method, and delete it one release later"

_MAY_BE_EMPTY = (int, float, str, bytes, list, tuple, dict)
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
    added later needs a default that is a constant or an empty collection. Decoding calls neither
    `__init__` nor `__post_init__`.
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
    defaults = {it.name: _default(it)[0] for it in dataclasses.fields(_by_name[cls.__name__])}
    _field_names[cls] = tuple(defaults)
    _constants[cls] = {
        name: it for name, it in defaults.items() if not (it is dataclasses.MISSING or is_empty(it))
    }
    return cls


def is_empty(value: object) -> bool:
    """Return whether a value is None, zero or false, or has no elements."""
    return value is None or (isinstance(value, _MAY_BE_EMPTY) and not value)


def is_same(value: object, constant: object) -> bool:
    """Return whether a value equals a constant, and has its type."""
    return type(value) is type(constant) and bool(value == constant)


def _default(field: dataclasses.Field[Any]) -> tuple[Any, Callable[[], Any] | None]:
    """Return a field's constant default, which may be `MISSING`, and its factory."""
    # `pydantic.Field` takes the place of the default, and has the same two attributes.
    if hasattr(field.default, "is_required") and hasattr(field.default, "default_factory"):
        described: Any = field.default
        has_constant = not (described.is_required() or described.default_factory)
        return described.default if has_constant else dataclasses.MISSING, described.default_factory
    factory = field.default_factory
    return field.default, None if factory is dataclasses.MISSING else factory


def describe(value: Any, marks_defaults: bool) -> tuple[str, dict[str, Any], list[str], bool] | str:
    """Describe a dataclass, or say why it is refused.

    Returns:
        Its name, its fields, those that hold their defaults, and whether a copy would differ.
    """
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
    constants = _constants[cls].items() if marks_defaults else ()
    defaults = [name for name, constant in constants if is_same(fields[name], constant)]
    return cls.__name__, fields, defaults, has_identity


def blank(name: str) -> Any:
    """Create an instance without fields, so that its fields can refer back to it."""
    if name not in _by_name:
        raise TypeError(f"this program has not registered the dataclass {name}")
    return object.__new__(_by_name[name])


def fill(instance: Any, values: dict[str, Any], defaults: list[str], is_lenient: bool) -> None:
    """Set the fields of a blank instance. `defaults` names the values that were their defaults."""
    cls, invented = type(instance), False
    for field in dataclasses.fields(cls):
        if field.name in values:
            value = values.pop(field.name)
        else:
            value = _missing_value(cls, field, is_lenient)
            invented = invented or not is_empty(value)
        object.__setattr__(instance, field.name, value)
    for name, value in values.items():
        # A field that is dropped while another is invented may have been renamed.
        if not is_lenient and (invented or not (name in defaults or is_empty(value))):
            raise TypeError(f"this program's {cls.__name__} has no field {name}. {ADVICE_ON_LOSS}")


def _missing_value(cls: type, field: dataclasses.Field[Any], is_lenient: bool) -> Any:
    constant, factory = _default(field)
    if constant is not dataclasses.MISSING:
        return constant
    if factory is not None:
        value = factory()
        # Anything else, such as a new id, could differ at each start and on each node.
        if is_lenient or (isinstance(value, list | tuple | dict) and not value):
            return value
    raise TypeError(
        f"a stored {cls.__name__} lacks {field.name}; give that a default that is a constant or "
        "an empty collection"
    )
