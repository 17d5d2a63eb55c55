"""Declares replicated classes, and runs their methods on a replica."""

import contextlib
import dataclasses
import difflib
import errno
import inspect
import itertools
import sys
import threading
import traceback
from collections.abc import (
    Callable,
    Iterator,
    MutableMapping,
    MutableSequence,
    MutableSet,
    Sequence,
)
from types import SimpleNamespace
from typing import Any, ClassVar, Concatenate, Generic, ParamSpec, Protocol, TypeVar, overload

from . import _native, _snapshots
from ._calls import Call, Method, context
from ._records import is_model, removed_fields
from ._values import encode_readable, prefer_classes_of

P = ParamSpec("P")
R = TypeVar("R")
# The cluster's time, and the version in force.
Moment = tuple[float, int]

_MUTABLE = (MutableSequence, MutableMapping, MutableSet, SimpleNamespace, itertools.count)
# Errors by which the system says that it has failed or is exhausted, whatever the arguments were.
_HOST_ERRORS = (errno.ENOMEM, errno.EMFILE, errno.ENFILE, errno.ENOSPC, errno.EDQUOT, errno.EIO)
# Number of ways to call a method that are remembered, since checking one takes longer than a call.
_REMEMBERED_SHAPES = 64
# Number of characters of an exception's message that go to a caller whose replica did not raise it.
_MAX_MESSAGE = 200


def _signature(function: Callable[..., object]) -> inspect.Signature:
    if sys.version_info >= (3, 14):
        import annotationlib

        # By default it evaluates the annotations, whose types may exist only for type checkers.
        text = annotationlib.Format.STRING
        return inspect.signature(function, follow_wrapped=False, annotation_format=text)
    return inspect.signature(function, follow_wrapped=False)


class Declared(Generic[P, R]):
    """A method that is decorated with `command` or `query`.

    On an instance it is an ordinary method. Its type is that of `node.call.method`, so that type
    checkers know `aio` and `submit`.
    """

    def __init__(
        self, function: Callable[Concatenate[Any, P], R], *, writes: bool, since: int, stale: bool
    ) -> None:
        if not inspect.isfunction(function):
            raise TypeError(f"expected a plain method, not {function!r}")
        tests = inspect.iscoroutinefunction, inspect.isgeneratorfunction, inspect.isasyncgenfunction
        if any(test(function) for test in tests):
            raise TypeError(f"{function.__qualname__} must not be async or a generator")
        self.function: Any = function
        self.writes, self.since, self.stale = writes, since, stale
        self.__doc__ = function.__doc__
        self._accepted: set[tuple[object, ...]] = set()
        # A number of positional arguments that is known to fit, for which callers skip the check.
        self.usual_count = -1

    def check_arguments(self, args: Sequence[Any], kwargs: dict[str, Any]) -> None:
        """Raise a `TypeError` unless the method's parameters accept these arguments."""
        shape = (len(args), *kwargs)
        if shape in self._accepted:
            return
        try:
            _signature(self.function).bind(None, *args, **kwargs)
        except TypeError as error:
            raise TypeError(f"{self.function.__name__}(): {error}") from None
        if not kwargs:
            self.usual_count = len(args)
        if len(self._accepted) < _REMEMBERED_SHAPES:
            self._accepted.add(shape)

    def __get__(self, instance: object, owner: type | None = None) -> Method[P, R]:
        method: Method[P, R] = self.function.__get__(instance, owner)
        return method


class _Decorator(Protocol):
    def __call__(self, method: Callable[Concatenate[Any, P], R], /) -> Declared[P, R]: ...


@overload
def command(method: Callable[Concatenate[Any, P], R], /) -> Declared[P, R]: ...
@overload
def command(*, since: int = 1) -> _Decorator: ...
def command(method: Any = None, /, *, since: int = 1) -> Any:
    """Mark a method that changes the state. Every node runs it, so it must be deterministic.

    Args:
        since: The version of the class that has introduced the command. Calls raise `Unavailable`
            until all members run that version.
    """
    if method is None:
        return lambda method: Declared(method, writes=True, since=since, stale=False)
    return Declared(method, writes=True, since=since, stale=False)


@overload
def query(method: Callable[Concatenate[Any, P], R], /) -> Declared[P, R]: ...
@overload
def query(*, stale: bool = False) -> _Decorator: ...
def query(method: Any = None, /, *, stale: bool = False) -> Any:
    """Mark a method that only reads the state. It sees every command that has returned anywhere.

    Args:
        stale: Read this node's state however old it is, even without a majority.
    """
    if method is None:
        return lambda method: Declared(method, writes=False, since=1, stale=stale)
    return Declared(method, writes=False, since=1, stale=stale)


def now() -> float:
    """Return the cluster's time, in seconds since the Unix epoch.

    It follows the median of the voters' clocks. Within a command it is the same on all nodes, and
    never less than in an earlier command.

    Raises:
        RuntimeError: No command or query is running.
    """
    if context.time is None:
        raise RuntimeError("now() is only available in a command or a query")
    return context.time


def version_in_force() -> int:
    """Return the version that all members have reached, which is the same for a command everywhere.

    Raises:
        RuntimeError: No command or query is running.
    """
    if context.time is None:
        raise RuntimeError("version_in_force() is only available in a command or a query")
    return context.version


@dataclasses.dataclass(frozen=True)
class Hook:
    """A method that is decorated with `on_upgrade`."""

    version: int
    function: Callable[[Any], object]

    def __get__(self, instance: object, owner: type | None = None) -> Callable[[], object]:
        method: Callable[[], object] = self.function.__get__(instance, owner)
        return method


def on_upgrade(version: int, /) -> Callable[[Callable[[Any], object]], Hook]:
    """Mark a method that moves, converts or empties data when this version comes into force.

    Every node runs it at the same log entry, so it must be deterministic. An exception stops the
    nodes. A new cluster begins at the version of its class, and runs no such method.
    """
    if not isinstance(version, int):
        raise TypeError("name the version, as in @on_upgrade(2)")
    return lambda method: Hook(version, method)


class Replicated:
    """The base of replicated classes. The attributes of the instance are the replicated state.

    Declare one as `class Seats(Replicated, name="seats", version=1)`. Data directories and backups
    record the name, which is that of the class by default. `__init__` takes no arguments, and
    creates the same state on every node. With `oldest_version=2`, the class refuses data whose
    version in force is still 1; raise it when you delete the branches and hooks of older versions.
    `REMOVED_FIELDS = ("notes",)` in the class drops a deleted attribute that still holds data.
    """

    _raft_name: ClassVar[str] = "objects"
    _raft_version: ClassVar[int] = 1
    _raft_oldest_version: ClassVar[int] = 1
    _raft_methods: ClassVar[dict[str, Declared[..., Any]]] = {}
    _raft_hooks: ClassVar[list[Hook]] = []

    def __init_subclass__(
        cls,
        *,
        name: str | None = None,
        version: int | None = None,
        oldest_version: int | None = None,
        **kwargs: Any,
    ) -> None:
        super().__init_subclass__(**kwargs)
        cls._raft_name = cls.__name__ if name is None else name
        if version is not None:
            cls._raft_version = version
        if oldest_version is not None:
            cls._raft_oldest_version = oldest_version
        members = _members_of(cls)
        cls._raft_methods = {k: v for k, v in members.items() if isinstance(v, Declared)}
        cls._raft_hooks = [each for each in members.values() if isinstance(each, Hook)]
        # Unlike a class that is written in Python, a built-in type has a native `__new__`.
        for base in cls.__mro__[:-1]:
            if inspect.isbuiltin(vars(base).get("__new__")):
                raise TypeError(
                    f"{cls.__name__} derives from {base.__name__}, whose content snapshots would "
                    "miss. Keep that value in an attribute"
                )
        for key, value in members.items():
            _check_member(cls, key, value)

    def __delattr__(self, name: str) -> None:
        # Restoring a snapshot keeps the attributes that only __init__ has, for upgrades.
        raise AttributeError(f"cannot delete {name} from the replicated state; set it to None")


def _members_of(cls: type) -> dict[str, Any]:
    bases = (base for base in reversed(cls.__mro__) if base is not Replicated)
    return {key: value for base in bases for key, value in vars(base).items()}


def _data_of(cls: type) -> dict[str, Any]:
    """Return the plain values in a class's body, which an instance has until it assigns its own."""
    return {
        key: value
        for key, value in _members_of(cls).items()
        if not (
            key.startswith(("__", "_raft_")) or callable(value) or hasattr(type(value), "__get__")
        )
    }


def _check_member(cls: type[Replicated], key: str, value: object) -> None:
    where = f"{cls.__name__}.{key}"
    if inspect.ismemberdescriptor(value):
        raise TypeError(f"{where} is in __slots__, which snapshots would miss")
    if not (key.isupper() or key.startswith(("__", "_raft_"))) and _is_mutable(value):
        raise TypeError(
            f"{where} is a mutable class attribute, which is not replicated. Create it in "
            "__init__, or name it in upper case if it is a constant"
        )
    if isinstance(value, Declared) and not 1 <= value.since <= cls._raft_version:
        raise ValueError(f"{where} has since={value.since}, but version={cls._raft_version}")
    if isinstance(value, Hook) and not 2 <= value.version <= cls._raft_version:
        raise ValueError(
            f"{where} has on_upgrade({value.version}), but version={cls._raft_version}"
        )


def _is_mutable(value: Any) -> bool:
    """Return whether a value holds data that a command could change in place."""
    if isinstance(value, tuple):
        return any(map(_is_mutable, value))
    cls: Any = type(value)
    if hasattr(cls, "__dataclass_params__"):
        fields = (getattr(value, field.name, None) for field in dataclasses.fields(value))
        return not cls.__dataclass_params__.frozen or any(map(_is_mutable, fields))
    return isinstance(value, _MUTABLE) or (is_model(cls) and not cls.model_config.get("frozen"))


def _is_fatal(error: Exception, is_compared: bool) -> bool:
    """Return whether an exception depends on the host, so that other replicas may not raise it.

    Some can also come from a wrong argument, and would then stop all nodes. They are ordinary if
    results are compared, since a replica that differs from the leader is then repaired.
    """
    if isinstance(error, OSError):
        # `PermissionError("not yours", user)` is always ordinary.
        return error.errno in _HOST_ERRORS if is_compared else isinstance(error.errno, int)
    if isinstance(error, RecursionError):
        return not is_compared
    if isinstance(error, ExceptionGroup):
        return any(_is_fatal(each, is_compared) for each in error.exceptions)
    # A restarted node applies its log while the program's modules may still be loading.
    if isinstance(error, NameError):
        return not isinstance(error, UnboundLocalError)
    if isinstance(error, AttributeError):
        return inspect.ismodule(error.obj)
    return isinstance(error, MemoryError | ImportError | SystemError)


class Unreadable(Exception):
    """This program cannot read a command, which another one has encoded."""


class Runner:
    """Runs the methods of a class for the extension's state machine.

    `apply` and `query` return the encoded result, or the exception for the caller. If they raise
    anything but `Unreadable`, the node stops.
    """

    def __init__(self, cls: type[Replicated]) -> None:
        prefer_classes_of(cls.__module__)
        self.cls = cls
        self.thread = 0  # the last one that has run a method
        self.is_interrupted = False
        # Set by the extension. Until then, old entries are replayed by the rules of their level.
        self.has_level_14 = False
        self._in_class = _data_of(cls)
        self._initial = self._in_class | vars(cls())

    def create(self) -> Replicated:
        return self.cls()

    def read(self, name: str, arguments: bytes) -> tuple[Any, Any, dict[str, Any]]:
        """Return the function and the arguments of a command, or raise `Unreadable`."""
        method = self.cls._raft_methods.get(name)
        if method is None or not method.writes:
            raise Unreadable(f"{self.cls.__name__} has no command {name}")
        try:
            args, kwargs = _native.decode(arguments)
            if kwargs or len(args) != method.usual_count:
                method.check_arguments(args, kwargs)
        except TypeError as error:
            raise Unreadable(str(error)) from None
        return method.function, args, kwargs

    def enter(self, at: Moment) -> None:
        """Begin a batch of methods, which this thread runs at one moment."""
        self.thread, (context.time, context.version) = threading.get_ident(), at

    def leave(self) -> None:
        """End the batch."""
        context.time = None

    @contextlib.contextmanager
    def batch(self, at: Moment) -> Iterator[None]:
        self.enter(at)
        try:
            yield
        finally:
            self.leave()

    def apply(self, state: Replicated, name: str, arguments: bytes) -> object:
        function, args, kwargs = self.read(name, arguments)
        try:
            result = self._run(name, function, state, args, kwargs)
            if not self.has_level_14 and _native.has_new_types(result):
                raise TypeError(f"{name}() has run, but its result needs `raft upgrade`")
            return result
        except Exception as error:
            if _is_fatal(error, is_compared=self.has_level_14):
                raise
            return _detach(error)

    def query(self, state: Replicated, name: str, arguments: bytes) -> object:
        try:
            function = self.cls._raft_methods[name].function
            return self._run(name, function, state, *_native.decode(arguments))
        except Exception as error:  # noqa: BLE001 - a query changes nothing, so none is fatal
            return _detach(error)

    def hook_versions(self) -> list[int]:
        return sorted({hook.version for hook in self.cls._raft_hooks})

    def upgrade(self, state: Replicated, at: Moment) -> None:
        """Run the hooks of the version that comes into force."""
        with self.batch(at):
            for hook in self.cls._raft_hooks:
                if hook.version == at[1]:
                    hook.function(state)
                    if self.is_interrupted:
                        raise SystemExit

    def _run(self, name: str, function: Any, state: object, args: Any, kwargs: Any) -> bytes:
        try:
            result = function(state, *args, **kwargs)
        finally:
            if self.is_interrupted:
                # The method may have caught the interruption, and skipped a part of its work.
                raise SystemExit
        try:
            return _native.encode(result, "result", self.has_level_14)
        except TypeError as error:
            raise TypeError(f"{name}() has run, but {error}") from None

    def describe(self, error: Exception) -> str:
        """Return the module, the class and the message of an exception, each in a line."""
        message = ""
        with contextlib.suppress(Exception):
            message = str(error)[:_MAX_MESSAGE].encode(errors="replace").decode()
        return f"{type(error).__module__}\n{type(error).__name__}\n{message}"

    def encode(self, state: Replicated) -> bytes:
        return _snapshots.encode(vars(state), self.has_level_14)

    def approximate(self, state: Replicated) -> bytes:
        return _snapshots.approximate(vars(state))

    def snapshot(self, state: Replicated) -> bytes:
        """Encode a state, and check that it can be read back."""
        encoded = self.encode(state)
        _native.verify_state(encoded, self.has_level_14)
        return encoded

    def declare(self, state: Replicated) -> bytes:
        return _snapshots.declare(vars(state), self._initial)

    def restore(
        self, state: Replicated, snapshot: bytes, declaration: bytes | None, accepts_losses: bool
    ) -> None:
        attributes, removed = vars(state), removed_fields(self.cls)
        _snapshots.restore(
            attributes, self._in_class, snapshot, declaration, accepts_losses, removed
        )


def _detach(error: Exception) -> Exception:
    """Replace the parts of the state that an exception carries with copies, where possible."""

    def copy(value: object) -> Any:
        with contextlib.suppress(Exception):
            return _native.decode(_native.encode(value, "value"))
        return value

    traceback.clear_frames(error.__traceback__)
    # A frozen dataclass can be an exception too, and refuses a plain assignment.
    BaseException.__setattr__(error, "args", tuple(map(copy, error.args)))
    vars(error).update({name: copy(value) for name, value in vars(error).items()})
    return error


def encode_arguments(
    name: str, args: tuple[Any, ...], kwargs: dict[str, Any], writes: bool
) -> bytes:
    """Encode the arguments of a call, or raise a `TypeError` that names the unsupported one."""
    try:
        return encode_readable([args, kwargs], f"the arguments of {name}() at ", writes)
    except TypeError:
        for key, value in [*enumerate(args, 1), *kwargs.items()]:
            try:
                _native.encode(value, f"{name}() argument {key}", refuses_sets=writes)
            except TypeError as precise:
                raise precise from None
        raise


Send = Callable[[str, Declared[..., Any], bytes], Call[Any]]


class Proxy:
    """Has a `Method` for each command and query of a class, which passes its calls to `send`."""

    def __init__(self, runner: Runner, send: Send) -> None:
        for name, declared in runner.cls._raft_methods.items():
            vars(self)[name] = _bind(name, declared, send)

    def __getattr__(self, name: str) -> Any:
        similar = difflib.get_close_matches(name, vars(self), n=1)
        hint = f". Did you mean {similar[0]}?" if similar else ""
        raise AttributeError(f"{name} is not a @command or @query; the state is private{hint}")

    def __setattr__(self, name: str, value: object) -> None:
        raise AttributeError(f"cannot set {name}: only a @command can change the state")


def _bind(name: str, declared: Declared[..., Any], send: Send) -> Method[..., Any]:
    def submit(*args: Any, **kwargs: Any) -> Call[Any]:
        if kwargs or len(args) != declared.usual_count:
            declared.check_arguments(args, kwargs)
        arguments = encode_arguments(name, args, kwargs, declared.writes)
        return send(name, declared, arguments)

    return Method(submit, only_reads=not declared.writes)
