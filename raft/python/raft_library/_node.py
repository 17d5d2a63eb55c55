"""Starts and stops nodes, also when the interpreter exits or forks."""

import _thread
import asyncio
import atexit
import builtins
import contextlib
import ctypes
import functools
import inspect
import logging
import os
import threading
from collections.abc import Callable, Generator, Iterable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Generic, ParamSpec, Self, TypeVar, cast

from . import _fork, _native
from ._calls import SIGNAL_INTERVAL, Call, Method, refuse_inside_method
from ._client import Client
from ._dicts import Dict
from ._errors import Error
from ._locks import Lock, RunExclusively
from ._objects import Counter, Object, operation
from ._queues import Queue
from ._replicated import Declared, Proxy, Replicated, Runner
from ._transactions import Transact
from ._values import running_nodes
from ._waiting import Wait, blocking, procedure, wait_despite_cancellations
from ._watches import QueryWatch, Watch

if TYPE_CHECKING:
    import typing_extensions

    # The default is the type of a node without a class. `typing` has defaults from Python 3.13 on.
    T = typing_extensions.TypeVar("T", bound=Replicated, default=Replicated)
else:
    T = TypeVar("T", bound=Replicated)
P = ParamSpec("P")
R = TypeVar("R")
StrPath = str | os.PathLike[str]

logger = logging.getLogger("raft_library")

# How often `stop` interrupts a method that does not return, before it leaves the node behind.
MAX_INTERRUPTS = 20

# In a forked child, the nodes of the parent.
_inherited: list["Node[Any]"] = []


@dataclass(frozen=True)
class Member:
    """A member of the cluster. One that does not vote is still catching up, or is a standby."""

    name: str
    address: str
    is_voter: bool


@dataclass(frozen=True)
class Status:
    """What a node knows about its cluster, without asking another node.

    Attributes:
        is_leader: This node leads. It learns late that it was replaced; use a lock to exclude others.
        leader: The leader's address, if one is known.
        term: The number of the present election term.
        version: The version of the class that all members have reached.
        members: All members, including this node.
        warnings: The descriptions of present problems by their kinds, such as "set-aside".
    """

    is_leader: bool
    leader: str | None
    term: int
    version: int
    members: tuple[Member, ...]
    warnings: dict[str, str]


class Node(Generic[T]):
    """A running member of a cluster, from `start`. Any thread or task may use it.

    Attributes:
        call: The commands and queries of the replicated class. Call one as `node.call.book(...)`,
            `await node.call.book.aio(...)` or `node.call.book.submit(...)`.
        transact: Runs a function as a transaction over the dictionaries and queues.
        run_exclusively: Runs a task on one node at a time.
    """

    def __init__(self, cls: type[T], options: Mapping[str, object]) -> None:
        # The node's native threads and blocking calls would never let other green threads run.
        if not inspect.isbuiltin(_thread.start_new_thread):
            raise Error("a node needs real threads, but gevent or eventlet has patched them")
        self._runner = Runner(cls)
        # Report a failing __init__ or an unsupported attribute here, and not at the first snapshot.
        self._runner.snapshot(self._runner.create())
        self._native = _native.Node(self._runner, options)
        self._is_closed = False
        self._resources: _fork.Resources | None = None
        self._log_thread = threading.Thread(target=self._forward_logs, name="raft-log", daemon=True)
        self.call = cast(T, Proxy(self._runner, self._send))
        self._client = Client(self._native)
        self.transact = Transact(self._client)
        self.run_exclusively = RunExclusively(self._client)
        running_nodes.add(self)
        try:
            self._log_thread.start()
            Call(self._native.starting).result()
        except BaseException:
            self.stop()
            raise

    @operation
    def ready(self, timeout: float | None = None) -> Call[None]:
        """Wait until the node is a member of a cluster with a leader, and has caught up.

        Raises:
            Unavailable: It is not ready after `timeout` seconds. The message says why.
            Error: This program cannot reproduce the recorded results, and no node can provide them.
        """
        return Call(self._native.ready(timeout))

    def counter(self, name: str) -> Counter:
        """Return the counter with this name."""
        return Counter(self._client, name)

    def dict(self, name: str) -> Dict:
        """Return the dictionary with this name."""
        return Dict(self._client, name)

    def queue(self, name: str) -> Queue:
        """Return the queue with this name."""
        return Queue(self._client, name)

    def lock(self, name: str, *, lease: float) -> Lock:
        """Return the lock with this name, which each acquisition holds for `lease` seconds."""
        return Lock(self._client, name, lease)

    @operation
    def names(self) -> Call[builtins.dict[str, str]]:
        """Return the name of each object, with its kind: "counter", "dict", "queue" or "lock".

        Empty dictionaries and queues, counters at zero and free locks do not exist.
        """

        def convert(rows: list[tuple[str, str]]) -> builtins.dict[str, str]:
            return {name: "dict" if kind == "Map" else kind.lower() for name, kind in rows}

        return Call(self._client.start("", "Names"), convert)

    def watch(self, query: Method[P, R], /, *args: P.args, **kwargs: P.kwargs) -> Watch[R]:
        """Return the results of a query: the present one, and each later one that differs.

        Pass a query of the class, or a method that only reads, such as `node.counter("c").get`. It
        is repeated after every write that may change it, and results in between may be skipped.
        """
        if not (isinstance(query, Method) and query._only_reads):
            raise TypeError("expected a method that only reads, as in node.watch(node.call.get)")
        if isinstance(read := getattr(query._submit, "__self__", None), Object):
            key = inspect.signature(query._submit).bind(*args, **kwargs).arguments.get("key")
            changes = _native.Subscription.to_object(self._native, read._kind, read._name, key)
        else:
            changes = _native.Subscription.to_commands(self._native)
        return QueryWatch(changes, functools.partial(query.submit, *args, **kwargs))

    def status(self) -> Status | None:
        """Return the node's status, or `None` if it has no cluster yet or has stopped."""
        refuse_inside_method()
        status = self._native.status()
        if status is None:
            return None
        is_leader, term, version, rows, warnings = status
        leader = next((address for _, address, _, leads in rows if leads), None)
        members = tuple(Member(name, address, votes) for name, address, votes, _ in rows)
        return Status(is_leader, leader, term, version, members, builtins.dict(warnings))

    def remove_member(self, member: str) -> None:
        """Remove the member with this name or address from the cluster. It may be down."""
        refuse_inside_method()
        _wait(self._native.remove_member(member))

    def snapshot(self) -> None:
        """Write a snapshot of the state now. The node also does so as its log grows.

        Raises:
            Error: No snapshot was written. The node keeps its log, and goes on serving.
        """
        refuse_inside_method()
        _wait(self._native.snapshot())

    def backup(self, file: StrPath) -> None:
        """Write a backup to a new file, for `start(restore=file)`."""
        refuse_inside_method()
        _wait(self._native.backup(file))

    def metrics(self) -> str:
        """Return the node's metrics in the text format of Prometheus."""
        refuse_inside_method()
        return cast(str, _wait(self._native.metrics()))

    def wait(self) -> None:
        """Block until the node has stopped.

        Raises:
            Stopped: It has failed, or was removed from its cluster.
        """
        Call(self._native.running).result()

    @procedure
    async def stop(self, wait: Wait) -> None:
        """Transfer the leadership, take a snapshot, and release the ports and the directory.

        Calls that were not sent yet raise `Stopped`. Stopping twice does nothing.

        Raises:
            Error: The snapshot has failed, or no other node could confirm the state. The node has
                stopped, and no data is lost, but the next start is as after a crash.
        """
        refuse_inside_method()
        if wait is blocking:
            self._stop()
        else:
            stopping = asyncio.get_running_loop().run_in_executor(None, self._stop)
            await wait_despite_cancellations(stopping)
            stopping.result()

    def _stop(self) -> None:
        if self not in running_nodes:
            return
        self._native.stop()
        interrupts = 0
        while not self._native.running.wait(SIGNAL_INTERVAL):
            if activity := self._native.overdue():
                if interrupts == MAX_INTERRUPTS:
                    logger.error("cannot stop the node, because %s does not return", activity)
                    break
                interrupts += 1
                self._runner.is_interrupted = True
                thread, exception = (
                    ctypes.c_ulong(self._runner.thread),
                    ctypes.py_object(SystemExit),
                )
                ctypes.pythonapi.PyThreadState_SetAsyncExc(thread, exception)
        self._is_closed = True
        self._native.close()
        if self._log_thread.is_alive() and self._log_thread is not threading.current_thread():
            self._log_thread.join()
        running_nodes.discard(self)
        if why := self._native.stop_failure():
            raise Error(why)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.stop.aio()

    def _send(self, name: str, method: Declared[..., Any], arguments: bytes) -> Call[Any]:
        if method.writes:
            return Call(self._native.command(name, arguments, method.since))
        return Call(self._native.query(name, arguments, method.stale))

    def _forward_logs(self) -> None:
        while (lines := self._native.logs()) or not self._is_closed:
            for level, message in lines:
                logger.log(level, "%s", message)

    def _find_resources(self) -> _fork.Resources:
        directory, ports = self._native.resources()
        status = self._native.status()
        addresses = [address for _, address, _, _ in status[3] if address] if status else []
        peers = (int(address.rpartition(":")[2]) + _fork.PEER_OFFSET for address in addresses)
        return _fork.Resources(directory.resolve(), frozenset(ports), frozenset(peers))


def _wait(pending: _native.Pending) -> Any:
    try:
        return Call(pending).result()
    finally:
        pending.abandon()


def start(
    cls: type[T] = Replicated,  # type: ignore[assignment]
    /,
    *,
    address: str | None = None,
    members: Iterable[str] | str | None = None,
    data: StrPath | None = None,
    secret: str | None = None,
    certificates: tuple[StrPath, StrPath, StrPath] | None = None,
    insecure: bool = False,
    restore: StrPath | None = None,
    recover: StrPath | None = None,
    accept_differences: bool = False,
    timeout: float = 10.0,
    settings: Mapping[str, object] | None = None,
) -> Node[T]:
    """Start a node in this process. This does not wait for the other nodes; `Node.ready` does.

    What is not given here is taken from the `RAFT_*` environment variables of `raft serve`.

    Args:
        cls: The replicated class. Without one, the node has only counters, dictionaries, queues
            and locks.
        address: This node's `HOST:PORT`. It also listens at that port + 10000.
        members: The addresses of all nodes, including this one. Without them, it runs alone.
        data: The directory for the log and the snapshots, which belongs to this node alone.
        secret: At least 20 characters, the same on all nodes, which authenticate and encrypt the
            traffic. Addresses beyond loopback need this, `certificates` or `insecure`.
        certificates: The PEM files for mutual TLS: this node's certificate, its key, and the CA.
        insecure: Allow anyone who reaches the ports to read and change all data.
        restore: A backup with which empty nodes start a new cluster.
        recover: The data directory of a stopped node, with which empty nodes start a new cluster
            after the majority was lost.
        accept_differences: Continue although the class drops stored data, or although no node can
            reproduce the recorded results. Acknowledged data may change, so use it for one start.
        timeout: For how many seconds calls are retried while the cluster is unavailable.
        settings: Further configuration keys, such as `{"http.listen": "127.0.0.1:9100"}`.

    Raises:
        Error: A setting is wrong, a port is in use, or the directory cannot be used.
        TypeError: The initial state has an unsupported value.
    """
    refuse_inside_method()
    if not (isinstance(cls, type) and issubclass(cls, Replicated)):
        raise TypeError(f"expected a subclass of Replicated, not {cls!r}")
    if _inherited:
        raise Error("cannot start a node after a fork from a running one; use the spawn method")
    for name, text in ("address", address), ("secret", secret):
        if not isinstance(text, str | None):
            raise TypeError(f"the {name} must be a str, not {type(text).__name__}")
    if restore is not None and recover is not None:
        raise ValueError("pass either restore or recover")
    if not timeout >= 0:
        raise ValueError(f"the timeout must not be negative, but is {timeout}")
    if members is not None:
        members = [members] if isinstance(members, str) else list(members)  # split at commas later
        for member in members:
            if not isinstance(member, str):
                raise TypeError(f"each member must be a str of the form HOST:PORT, not {member!r}")
    options = {
        "address": address,
        "members": members,
        "data": data,
        "secret": secret,
        "certificates": None if certificates is None else tuple(certificates),
        "insecure": insecure,
        "restore": restore,
        "recover": recover,
        "accept_differences": accept_differences,
        "timeout": timeout,
        "settings": {key: _setting(value) for key, value in (settings or {}).items()},
        "debug": logger.isEnabledFor(logging.DEBUG),
    }
    try:
        return Node(cls, options)
    except Error as error:
        raise Error(_in_python_terms(str(error))) from None


class Starting(Generic[T]):
    """A node that `start_async` is to start. Await it, or use it with `async with`."""

    def __init__(self, start: Callable[[], Node[T]]) -> None:
        self._start = start

    def __await__(self) -> Generator[Any, None, Node[T]]:
        return self.__aenter__().__await__()

    async def __aenter__(self) -> Node[T]:
        starting = asyncio.get_running_loop().run_in_executor(None, self._start)
        try:
            await wait_despite_cancellations(starting)
        except asyncio.CancelledError:
            with contextlib.suppress(Exception):  # a node that has not started needs no stop
                await starting.result().stop.aio()
            raise
        self._node = starting.result()
        return self._node

    async def __aexit__(self, *_: object) -> None:
        await self._node.stop.aio()


def _for_asyncio(start: Callable[P, Node[T]]) -> Callable[P, Starting[T]]:
    def start_async(*args: P.args, **kwargs: P.kwargs) -> Starting[T]:
        """Like `start`, without blocking the event loop. Await it, or use it with `async with`."""
        return Starting(functools.partial(start, *args, **kwargs))

    return start_async


start_async = _for_asyncio(start)


def _setting(value: object) -> str:
    return str(value).lower() if isinstance(value, bool) else str(value)


def _in_python_terms(message: str) -> str:
    """Replace the names of the Rust builder's methods with those of the arguments of `start`."""
    for rust, python in [
        (" (feature `tls`), or call Builder::insecure", ", or pass insecure=True"),
        ("directory is missing", "directory is missing; pass data=PATH, or set RAFT_DATA"),
        ("Builder::set:", "settings:"),
        ("Builder::peer_listen", "address"),
        ("Builder::http", "http.listen"),
        ("Builder::", ""),
        ("Node::builder: ", ""),
    ]:
        message = message.replace(rust, python)
    return message


@atexit.register
def _stop_all() -> None:
    """Stop the nodes while the interpreter can still run their methods."""
    for node in list(running_nodes):
        with contextlib.suppress(Error):  # the node has logged it
            node.stop()


def _before_fork() -> None:
    # The child cannot ask a node, since one of the missing threads may hold its locks.
    for node in list(running_nodes):
        with contextlib.suppress(Error):  # it is still starting
            node._resources = node._find_resources()


def _after_fork_in_child() -> None:
    for node in running_nodes:
        # Freeing the node would wait for its threads, so it is never freed.
        ctypes.pythonapi.Py_IncRef(ctypes.py_object(node._native))
        if node._resources:
            node._resources.release()
    _inherited.extend(running_nodes)
    running_nodes.clear()


os.register_at_fork(before=_before_fork, after_in_child=_after_fork_in_child)
