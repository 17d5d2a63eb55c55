"""Exceptions, divergence and the GIL."""

import ctypes
import errno
import re
import threading
import time
import traceback
from collections.abc import Callable

import apps
import pytest
from apps import CorrectedStore, SoldOut, Store, Tickets
from harness import TIMEOUT, Site, status, until

import raft_library as raft
from raft_library.testing import check_determinism

DIFFERED = "result-differed"


def test_an_exception_reaches_the_caller_and_leaves_all_replicas_equal(site: Site) -> None:
    nodes = site.cluster(Store)
    for node in nodes:
        failing, next_one = node.call.add_and_raise.submit("SoldOut"), node.call.add.submit(10)
        with pytest.raises(SoldOut) as caught:
            failing.result(TIMEOUT)
        assert 'raise SoldOut("12A"' in "".join(traceback.format_exception(caught.value))
        caught.value.taken.append("by the caller")
        caught.value.args[1].append("by the caller")
        next_one.result(TIMEOUT)
    assert [(node.call.get(), node.call.get_items()) for node in nodes] == [(33, [])] * 3


def test_an_ordinary_exception_never_stops_a_node(node: raft.Node[Store]) -> None:
    for kind in ValueError, StopIteration, AssertionError, PermissionError, TimeoutError:
        with pytest.raises(kind, match="on purpose"):
            node.call.add_and_raise(kind.__name__)
    with pytest.raises(TypeError, match="unexpected keyword"):
        node.call.add(amont=1)  # type: ignore[call-arg]
    with pytest.raises(TypeError, match="has run, but cannot replicate result: range"):
        node.call.add_and_return_range()
    with pytest.raises(KeyError):
        node.call.lookup("nothing")
    with pytest.raises(PermissionError, match="ada"):
        node.call.deny("ada")
    for form, value in ("timestamp", 18 * 10**17), ("json", "[" * 10**6):
        with pytest.raises((OSError, RecursionError)):
            node.call.parse(form, value)
    assert node.call.get() == 6


def test_a_method_that_catches_its_interruption_has_no_result(node: raft.Node[Store]) -> None:
    call = node.call.add_despite_interruptions.submit()
    until(node._native.overdue)
    node.stop()
    with pytest.raises(raft.OutcomeUnknown):
        call.result(TIMEOUT)


@pytest.mark.parametrize(
    "name", ["MemoryError", "ImportError", "NameError", "SystemExit", "OSError"]
)
def test_a_fatal_error_names_its_entry_and_corrected_code_recovers(
    site: Site, node: raft.Node[Store], name: str, caplog: pytest.LogCaptureFixture
) -> None:
    node.call.add(10)
    is_of_system = name == "OSError"
    with pytest.raises(raft.OutcomeUnknown, match=name):
        node.call.fail_with(errno.EMFILE) if is_of_system else node.call.add_and_raise(name)
    for later in node.wait, node.call.get, node.counter("c").get:
        with pytest.raises(raft.Stopped, match=rf"stopped: the .* entry \d+ has raised {name}"):
            later()
    node.stop()
    assert re.search(
        rf"log entry \d+ has failed:\nTraceback(?s:.*)apps.py(?s:.*){name}", caplog.text
    )
    assert site.start(CorrectedStore).call.get() == (10 if is_of_system else 11)


@pytest.mark.parametrize(
    "add",
    [
        lambda self, amount: defined_later(amount),  # type: ignore[name-defined]  # noqa: F821
        lambda self, amount: re.defined_later(amount),  # type: ignore[attr-defined]
        lambda self: None,
    ],
    ids=["a missing name", "a module that is still loading", "other parameters"],
)
def test_a_program_that_cannot_run_a_logged_command_is_refused_and_loses_nothing(
    site: Site, add: Callable[..., object]
) -> None:
    process = site.spawn("node.call.add(10); print('added'); node.wait()")
    process.expect("added")
    process.kill()
    incomplete: type[Store] = type("Incomplete", (Store,), {"add": raft.command(add)}, name="store")
    with pytest.raises(raft.Error, match=r"entry \d+ (has raised|\(command add\))"):
        with site.start(incomplete) as restarted:
            restarted.ready(TIMEOUT)
    assert site.start(Store).call.get() == 10


@pytest.mark.parametrize("how", ["in Python", "with the GIL held"])
def test_an_endless_loop_names_its_entry_and_corrected_code_recovers(site: Site, how: str) -> None:
    process = site.spawn(f"node.call.spin({how!r})")
    process.expect("has not returned")
    assert re.search(r"the command spin\(\) in log entry \d+", process.output())
    process.kill()
    assert site.start(CorrectedStore).call.get_items() == [how]


def test_a_method_cannot_call_its_node(node: raft.Node[Store]) -> None:
    apps.nodes[:] = [node]
    with pytest.raises(RuntimeError, match="must not use a node"):
        node.call.use_node()
    assert node.call.get() == 0


def test_an_unsupported_state_is_named_and_the_log_is_kept(
    site: Site, node: raft.Node[Store]
) -> None:
    node.call.keep_set(True)
    with pytest.raises(raft.Error, match=r"self\.by_name\['seen'\]: a set's order"):
        node.snapshot()
    assert "self.by_name['seen']" in until(lambda: status(node).warnings.get("snapshot-failed"))
    with pytest.raises(raft.Error, match="its last snapshot has failed"):
        node.stop()
    node = site.start(Store)
    node.call.keep_set(False)
    node.snapshot()


def test_replicas_that_read_a_clock_are_repaired(
    site: Site, caplog: pytest.LogCaptureFixture
) -> None:
    nodes = site.cluster(Store, settings={"storage.verify": "1s"})
    nodes[0].call.keep_cluster_time()
    until(lambda: site.tool("verify").returncode == 0)
    nodes[0].call.keep_local_time()
    text = until(lambda: next(filter(None, (status(n).warnings.get(DIFFERED) for n in nodes)), 0))
    assert "(command keep_local_time)" in str(text)
    until(lambda: str(text)[:30] in caplog.text)
    assert len({tuple(node.call.get_items()) for node in nodes}) == 1


@pytest.mark.parametrize("as_keys", [False, True])
def test_replicas_that_depend_on_the_order_of_a_set_are_detected(
    site: Site, monkeypatch: pytest.MonkeyPatch, as_keys: bool
) -> None:
    site.size = 3
    for number in 1, 2:
        monkeypatch.setenv("PYTHONHASHSEED", str(number))
        site.spawn("node.wait()", number, settings={"storage.verify": "1s"})
    node = site.start(Store, settings={"storage.verify": "1s"})
    node.call.keep_unique("abcdefghijklmnop", as_keys)
    until(lambda: "another state" in site.tool("status").stdout)


def test_check_determinism_accepts_a_deterministic_class() -> None:
    with check_determinism(Store) as store:
        store.enqueue("job")
        store.tag("job", "urgent")
        store.keep_cluster_time()
        with pytest.raises(SoldOut):
            store.add_and_raise("SoldOut")
        assert store.get() == 1


def test_check_determinism_names_the_call_and_the_attribute() -> None:
    with pytest.raises(AssertionError, match=r"call 2, keep_local_time\(\), .*self\.items differs"):
        with check_determinism(Store) as store:
            store.add()
            store.keep_local_time()
    with pytest.raises(AssertionError, match="keep_unique"), check_determinism(Store) as store:
        store.keep_unique("abcdefghijklmnop")
    with pytest.raises(AssertionError, match="query pop"), check_determinism(Store) as store:
        store.append(1)
        store.pop()
    with pytest.raises(AssertionError, match="call 2, draw.* result differs after a restart"):
        with check_determinism(Tickets) as tickets:
            tickets.draw()
            tickets.draw()


def test_check_determinism_finds_clocks_whose_readings_hardly_change() -> None:
    with pytest.raises(
        AssertionError, match=r"call 1, is_early\(\), reads the clock with time.time"
    ):
        with check_determinism(Store) as store:
            store.is_early(time.time() + 3600)
    for name in "keep_today", "keep_local_date":
        with pytest.raises(AssertionError, match=name), check_determinism(Store) as store:
            getattr(store, name)()


def test_a_failure_is_logged_only_if_nobody_reads_it(
    node: raft.Node[Store], caplog: pytest.LogCaptureFixture
) -> None:
    with pytest.raises(KeyError):
        node.call.add_and_raise.submit("KeyError").result(TIMEOUT)
    node.call.add_and_raise.submit("IndexError")
    node.counter("counter").add()
    node.queue("counter").put.submit(1)
    until(lambda: "submitted add_and_raise(), which is IndexError" in caplog.text)
    until(lambda: "submitted call, which is TypeError" in caplog.text)
    assert "KeyError" not in caplog.text


def test_a_thread_that_keeps_the_gil_causes_no_election(site: Site) -> None:
    site.size = 3
    # A slower election than by default keeps a busy test machine from causing one.
    timing = {"raft.election": "1s"}
    others = [site.spawn("node.wait()", number, settings=timing) for number in (1, 2)]
    node = site.start(Store, settings=timing | {"node.priority": 1})
    until(lambda: status(node).is_leader and node.call.add())
    term = status(node).term
    for command in False, True:
        # Without a command the node needs no GIL; with one, its event loop waits for it.
        calls = [node.call.add.submit() for _ in range(command)]
        ctypes.PyDLL(None).sleep(4)  # a C function that does not release the GIL
        for call in calls:
            call.result(TIMEOUT)
    assert node.call.add() == 3
    assert (status(node).is_leader, status(node).term) == (True, term), others[0].output()


def test_commands_share_their_waits_for_the_gil(node: raft.Node[Store]) -> None:
    done = threading.Event()

    def spin() -> None:
        while not done.is_set():
            pass

    threading.Thread(target=spin).start()
    try:
        start = time.monotonic()
        calls = [node.call.add.submit() for _ in range(5000)]
        assert calls[-1].result(TIMEOUT) == 5000
        assert time.monotonic() - start < 5000 * 0.005 / 2  # Python switches threads every 5 ms
    finally:
        done.set()
