"""Dataclasses, named tuples and pydantic models, which are stored by the names of their fields.

Decoding runs no code of the class, so a stricter validator cannot change or refuse a stored value.
"""

import contextlib
import copy
import dataclasses
import enum
import functools
import inspect
import sys
from collections.abc import Callable
from typing import Any, NamedTuple

from . import _native

ADVICE_ON_LOSS = (
    "Move or empty it in an on_upgrade method, and delete it one release later. To drop it with "
    "its data, name it in the class's REMOVED_FIELDS"
)
_ADVICE_ON_VALUES = (
    "Only a value in which that field holds its first default can be read without it, unless "
    "the class names it in REMOVED_FIELDS"
)

_COLLECTIONS = (list, tuple, dict, set, frozenset)
_MAY_BE_EMPTY = (int, float, str, bytes, *_COLLECTIONS)
# The stored names of what a model has besides its fields. Nodes do not compare the first one.
_UNSET, _EXTRA, _PRIVATE = "", "__extra__", "__private__"


class Tolerance(enum.IntEnum):
    """Which of the stored fields that a class lacks may be dropped."""

    # Those that hold their defaults, which a program with the field fills in again.
    DEFAULTS = 0
    # Also empty ones. This is for a state, in which an upgrade hook empties a field to remove it.
    EMPTY = 1
    # All. A missing field may also get any value from its factory.
    ANY = 2


# Returns the first default of "Class.field", given a default that may become that, or `MISSING`.
FirstDefault = Callable[[str, Any], Any]


class Default(NamedTuple):
    """The default of a field: a constant, a factory, or neither."""

    constant: Any = dataclasses.MISSING
    factory: Callable[[], Any] | None = None


class Undecoded(NamedTuple):
    """The value of a field that a class lacks, if this program cannot decode it."""

    encoded: bytes


def is_empty(value: object) -> bool:
    """Return whether a value is None, zero or false, or has no elements."""
    return value is None or (isinstance(value, _MAY_BE_EMPTY) and not value)


def removed_fields(cls: type) -> tuple[str, ...]:
    """Return the fields or attributes that a class has deleted although they may hold data."""
    names = getattr(cls, "REMOVED_FIELDS", ())
    return (names,) if isinstance(names, str) else tuple(names)


def is_model(cls: type) -> bool:
    """Return whether a class is a pydantic model, without importing pydantic."""
    main = sys.modules.get("pydantic.main")
    return main is not None and issubclass(cls, main.BaseModel)


def is_named_tuple(cls: type) -> bool:
    """Return whether a class comes from `typing.NamedTuple` or `collections.namedtuple`."""
    return issubclass(cls, tuple) and hasattr(cls, "_fields")


def fields_of(cls: Any) -> dict[str, Default]:
    """Return the fields of a class, or raise a `TypeError` if it cannot be replicated."""
    if is_model(cls):
        if not hasattr(cls, "model_fields"):
            raise TypeError(f"{cls.__name__} is a model of pydantic 1; use pydantic 2")
        return {name: _pydantic_default(field) for name, field in cls.model_fields.items()}
    if is_named_tuple(cls):
        # Instances share a default list with their class, and may change it.
        defaults = copy.deepcopy(cls._field_defaults)
        return {name: Default(defaults.get(name, dataclasses.MISSING)) for name in cls._fields}
    if "__dataclass_fields__" not in vars(cls):
        raise TypeError(
            f"{cls.__name__} is not a dataclass, an enum, a named tuple or a pydantic model; put "
            "@register above @dataclass"
        )
    try:
        object.__new__(cls)
    except TypeError as error:
        raise TypeError(
            f"{cls.__name__} cannot be replicated, because it is abstract or derives from a "
            "built-in type such as Exception or dict"
        ) from error
    return {field.name: _dataclass_default(field) for field in dataclasses.fields(cls)}


def _pydantic_default(field: Any) -> Default:
    if field.is_required() or field.default_factory:
        return Default(factory=field.default_factory)
    return Default(field.default)


def _dataclass_default(field: dataclasses.Field[Any]) -> Default:
    # `pydantic.Field` takes the place of the default.
    if hasattr(field.default, "is_required") and hasattr(field.default, "default_factory"):
        return _pydantic_default(field.default)
    factory = field.default_factory
    return Default(field.default, None if factory is dataclasses.MISSING else factory)


def layout_of(cls: Any, fields: dict[str, Default]) -> _native.Layout:
    """Describe a class for the extension's codec."""
    model = is_model(cls)
    is_dataclass = not (model or is_named_tuple(cls))
    if model:
        has_identity = not cls.model_config.get("frozen")
    else:
        has_identity = is_dataclass and (
            not cls.__dataclass_params__.frozen or cls.__eq__ is object.__eq__
        )
    return _native.Layout(
        cls,
        list(fields.items()),
        is_dataclass=is_dataclass,
        has_identity=has_identity,
        # A model also keeps its cached properties there.
        has_dict=not model and cls.__dictoffset__ != 0,
        # `Box[int](1)` notes its type there.
        caches=["__orig_class__", *(name for name in dir(cls) if _is_cached_property(cls, name))],
        further_fields=_model_parts(tuple(fields)) if model else None,
    )


def _is_cached_property(cls: type, name: str) -> bool:
    return isinstance(inspect.getattr_static(cls, name, None), functools.cached_property)


def _model_parts(names: tuple[str, ...]) -> Callable[[Any], list[tuple[str, Any]]]:
    def parts(model: Any) -> list[tuple[str, Any]]:
        given = model.__pydantic_fields_set__
        unset = tuple([name for name in names if name not in given])
        extra, private = model.__pydantic_extra__, model.__pydantic_private__
        return [it for it in ((_UNSET, unset), (_EXTRA, extra), (_PRIVATE, private)) if it[1]]

    return parts


def build(
    cls: Any,
    fields: dict[str, Default],
    blank: Any,
    stored: dict[str, Any],
    defaults: list[str],
    tolerance: int,
    first_default: FirstDefault | None,
) -> Any:
    """Return an instance with the stored values. `defaults` names those that were their defaults.

    `blank` is an instance without fields, to which the values may refer, or else `None`.
    """

    def first(name: str, default: Any) -> Any:
        return first_default(f"{cls.__name__}.{name}", default) if first_default else default

    model, is_lenient = is_model(cls), tolerance == Tolerance.ANY
    if model:
        unset = stored.pop(_UNSET, ())
        extra, private = stored.pop(_EXTRA, {}), stored.pop(_PRIVATE, {})
        for name in fields:
            if name in extra and name not in stored:  # the class has declared it since
                stored[name] = extra.pop(name)
        given = {*stored.keys() & fields.keys(), *extra}.difference(unset)
    values = {}
    for name, default in fields.items():
        if name in stored:
            values[name] = stored.pop(name)
        elif (value := first(name, value_of(default, is_lenient))) is not dataclasses.MISSING:
            values[name] = value
        else:
            raise TypeError(
                f"a stored {cls.__name__} lacks {name}; give that a default that is a constant or "
                "an empty collection"
            )
    is_state = tolerance == Tolerance.EMPTY
    for name, value in stored.items():
        if not name or is_lenient or (is_state and is_empty(value)) or name in removed_fields(cls):
            continue
        if not _is_same(value, first(name, value if name in defaults else dataclasses.MISSING)):
            advice = ADVICE_ON_LOSS if is_state else _ADVICE_ON_VALUES
            raise TypeError(f"this program's {cls.__name__} has no field {name}. {advice}")
    if issubclass(cls, tuple):
        return tuple.__new__(cls, values.values())
    instance = object.__new__(cls) if blank is None else blank
    if model:
        values = {"__dict__": values, "__pydantic_fields_set__": given}
        if not cls.__pydantic_root_model__:
            allows_extra = cls.model_config.get("extra") == "allow"
            values["__pydantic_extra__"] = extra if extra or allows_extra else None
        private = _private_attributes(cls, private, first)
        if private or not cls.__pydantic_root_model__:
            values["__pydantic_private__"] = private
    for name, value in values.items():
        object.__setattr__(instance, name, value)
    return instance


def _private_attributes(
    cls: Any, stored: dict[str, Any], first: FirstDefault
) -> dict[str, Any] | None:
    """Add those that a later version has gained, in the order that a new instance has."""
    if all(name in stored for name in cls.__private_attributes__):
        return stored or None
    filled = {}
    for name, attribute in cls.__private_attributes__.items():
        if attribute.default is not sys.modules["pydantic_core"].PydanticUndefined:
            default = Default(attribute.default)
        elif attribute.default_factory:
            default = Default(factory=attribute.default_factory)
        else:
            continue
        value = stored[name] if name in stored else first(name, value_of(default, is_lenient=False))
        if value is not dataclasses.MISSING:
            filled[name] = value
    return filled | stored


def value_of(default: Default, is_lenient: bool) -> Any:
    """Return a new value for a field that is not stored, or `MISSING` if there is none."""
    if default.constant is not dataclasses.MISSING:
        return copy.deepcopy(default.constant)
    if default.factory is not None:
        with contextlib.suppress(TypeError):  # a factory of pydantic may need an argument
            value = default.factory()
            # Anything else, such as a new id, could differ at each start and on each node.
            if is_lenient or (isinstance(value, _COLLECTIONS) and not value):
                return copy.deepcopy(value)
    return dataclasses.MISSING


def _is_same(value: object, default: object) -> bool:
    # Validation turns the default of `discount: float = 0` into a float.
    is_widened = type(value) is float and type(default) is int
    return value is default or ((is_widened or type(value) is type(default)) and value == default)
