"""Replays commands in other processes, to find those that would make replicas diverge."""

import contextlib
import datetime
import functools
import hashlib
import importlib
import os
import subprocess
import sys
import time
from collections.abc import Iterator
from typing import Any, TypeVar, cast

from . import _native
from ._calls import Call
from ._replicated import Declared, Moment, Proxy, Replicated, Runner

T = TypeVar("T", bound=Replicated)

# A method's name, its encoded arguments and when it was applied.
Command = tuple[str, bytes, Moment]
# Digests of a command's result and of the state after it, by what they describe.
Effects = dict[str, bytes]

# The hash seed of each replay, and whether it simulates a restart before every command.
REPLAYS = [(1, False), (2, True), (3, False), (4, True)]
# The time zones that the replays alternate between. They are 26 hours apart, so never have one date.
ZONES = ["<+14>-14", "<-12>12"]
CLOCKS = ("time", "monotonic", "perf_counter", "process_time", "thread_time", "clock_gettime")
DATE_CLOCKS = ("today", "now", "utcnow")


@contextlib.contextmanager
def check_determinism(cls: type[T]) -> Iterator[T]:
    """Provide a local instance for a test, and check afterwards that replicas would agree with it.

    Call its commands and queries as on `node.call`. When the block ends, the commands are replayed
    in processes with other hash seeds and time zones, some of which restart from a snapshot before
    each one. That exposes random numbers, the order of sets, and state outside the instance. The
    class must be defined at the top level of an importable module.

    Raises:
        AssertionError: A replay differs, a command has read a clock, or a query has written.
        TypeError: The state has a value that snapshots do not support.
    """
    if cls.__module__ == "__main__" or "<locals>" in cls.__qualname__:
        raise TypeError(f"other processes cannot import {cls.__name__}; move it into a module")
    runner = Runner(cls)
    runner.has_level_14 = True
    # The number of each step that has read a clock, and that clock.
    clocks: list[tuple[int, str]] = []
    with _noting_clocks(clocks, 0):
        state = runner.create()
    commands: list[Command] = []
    expected = [_effects(runner, state, b"")]

    def send(name: str, method: Declared[..., Any], arguments: bytes) -> Call[Any]:
        now = (time.time(), cls._raft_version)
        if method.writes:
            with _noting_clocks(clocks, len(commands) + 1):
                result = _apply(runner, state, name, arguments, now)
            commands.append((name, arguments, now))
            expected.append(_effects(runner, state, result))
        else:
            before = runner.snapshot(state)
            with runner.batch(now):
                result = runner.query(state, name, arguments)
            if runner.snapshot(state) != before:
                raise AssertionError(f"the query {name}() has changed the state")
        return Call(cast(_native.Pending, _Completed(result)))

    yield cast(T, Proxy(runner, send))

    steps = ["__init__()", *(f"call {n}, {each[0]}()," for n, each in enumerate(commands, 1))]
    for seed, restores in REPLAYS:
        found = _replay_elsewhere(cls, commands, seed, restores)
        for step, ours, theirs in zip(steps, expected, found, strict=True):
            if differing := [key for key in ours | theirs if ours.get(key) != theirs.get(key)]:
                how = "after a restart" if restores else "in another process"
                raise AssertionError(f"{step} is not deterministic: {differing[0]} differs {how}")
    for number, clock in clocks:
        raise AssertionError(f"{steps[number]} reads the clock with {clock}(); use raft.now()")


@contextlib.contextmanager
def _noting_clocks(clocks: list[tuple[int, str]], step: int) -> Iterator[None]:
    """Note each call of a clock. A replay could miss it, as in a comparison with a deadline."""

    def on_event(frame: Any, event: str, function: Any) -> None:
        if event != "c_call" or frame.f_globals.get("__name__") == "logging":
            return
        owner, name = getattr(function, "__self__", None), function.__name__
        if owner is time and name.removesuffix("_ns") in CLOCKS:
            clocks.append((step, f"time.{name}"))
        elif name in DATE_CLOCKS and isinstance(owner, type) and issubclass(owner, datetime.date):
            clocks.append((step, f"{owner.__name__}.{name}"))

    earlier = sys.getprofile()
    sys.setprofile(on_event)
    try:
        yield
    finally:
        sys.setprofile(earlier)


class _Completed:
    """Stands in for the extension's `Pending`, for a call that has run already."""

    def __init__(self, result: object) -> None:
        self._result = result

    def wait(self, _seconds: float) -> bool:
        return True

    def outcome(self) -> tuple[str, object]:
        return "value" if isinstance(self._result, bytes) else "raised", self._result

    def abandon(self) -> None:
        pass


def _effects(runner: Runner, state: Replicated, result: object) -> Effects:
    parts = {f"self.{key}": _native.encode_state({key: it}) for key, it in vars(state).items()}
    parts["the state"] = runner.snapshot(state)
    parts["the result"] = result if isinstance(result, bytes) else type(result).__name__.encode()
    return {key: hashlib.sha256(part).digest() for key, part in parts.items()}


def _replay_elsewhere(
    cls: type[Replicated], commands: list[Command], seed: int, restores: bool
) -> list[Effects]:
    task = [sys.path, cls.__module__, cls.__qualname__, commands, restores]
    replay = subprocess.run(
        [sys.executable, "-P", "-c", f"import {__name__} as module; module.replay()"],
        input=_native.encode(task, "task"),
        env=os.environ | {"PYTHONHASHSEED": str(seed), "TZ": ZONES[seed % 2]},
        capture_output=True,
        check=False,
    )
    if replay.returncode != 0:
        raise AssertionError(f"the replay has failed:\n{replay.stderr.decode(errors='replace')}")
    return cast(list[Effects], _native.decode(replay.stdout))


def replay() -> None:
    """Run the task on standard input, and write the effects to standard output."""
    output = os.fdopen(os.dup(1), "wb")
    os.dup2(2, 1)  # the class may print
    sys.path[:], module, name, commands, restores = _native.decode(sys.stdin.buffer.read())
    cls: Any = functools.reduce(getattr, name.split("."), importlib.import_module(module))
    runner = Runner(cls)
    runner.has_level_14 = True
    state = runner.create()
    effects = [_effects(runner, state, b"")]
    snapshot = runner.snapshot(state)
    for command in commands:
        if restores:
            effect, snapshot = _apply_after_restart(runner, snapshot, command)
        else:
            effect = _effects(runner, state, _apply(runner, state, *command))
        effects.append(effect)
    with output:
        output.write(_native.encode(effects, "effects"))


def _apply(runner: Runner, state: Replicated, name: str, arguments: bytes, at: Moment) -> object:
    with runner.batch(at):
        return runner.apply(state, name, arguments)


def _apply_after_restart(
    runner: Runner, snapshot: bytes, command: Command
) -> tuple[Effects, bytes]:
    """Apply a command in a fork, so that no global variable remembers the earlier ones."""
    reader, writer = os.pipe()
    if (child := os.fork()) == 0:
        state = runner.create()
        runner.restore(state, snapshot, None, False)
        effects = _effects(runner, state, _apply(runner, state, *command))
        with open(writer, "wb") as pipe:
            pipe.write(_native.encode((effects, runner.snapshot(state)), "effects"))
        os._exit(0)
    os.close(writer)
    with open(reader, "rb") as pipe:
        output = pipe.read()
    if os.waitpid(child, 0)[1] != 0:
        sys.exit(f"{command[0]}() has failed after a restart")
    return cast(tuple[Effects, bytes], _native.decode(output))
