"""Signals, the interpreter's exit and forks."""

import os
import re
import signal

import pytest
from apps import CorrectedStore, Store
from harness import Site


@pytest.mark.parametrize(
    "wait",
    [
        "node.wait()",
        "node.queue('empty').get()",
        "import asyncio; asyncio.run(node.queue('empty').get.aio())",
        "node.call.spin('in Python')",
    ],
)
def test_ctrl_c_ends_a_waiting_program(site: Site, wait: str) -> None:
    process = site.spawn(f"""
        import signal
        signal.signal(signal.SIGINT, signal.default_int_handler)  # a background job ignores it
        node.call.add(5)
        threading.Timer(0.5, print, ["waiting"]).start()
        with node:
            {wait}
    """)
    process.expect("waiting")
    process.popen.send_signal(signal.SIGINT)
    assert process.wait() == -signal.SIGINT
    assert "KeyboardInterrupt" in process.output()
    assert site.start(CorrectedStore).call.get() == 5


def test_the_package_installs_no_signal_handlers(site: Site) -> None:
    process = site.spawn("print('running'); node.wait()")
    process.expect("running")
    process.popen.terminate()
    assert process.wait() == -signal.SIGTERM


def test_the_interpreter_exits_while_calls_are_under_way(site: Site) -> None:
    for _ in range(5):
        process = site.spawn("""
            def work():
                try:
                    while True:
                        node.call.add(1)
                except raft.Error:
                    threading.Event().wait()
            for _ in range(4):
                threading.Thread(target=work, daemon=True).start()
            calls = [node.call.add.submit(1) for _ in range(5000)]
            print(calls[100].result())
        """)
        assert process.wait() == 0, process.output()
        acknowledged = int(process.output().splitlines()[-1])
        with site.start(Store) as node:
            assert node.call.get() >= acknowledged


def test_the_interpreter_exits_while_a_method_is_blocked(site: Site) -> None:
    process = site.spawn("node.call.sleep_and_add.submit(1000); time.sleep(1)")
    assert process.wait() == 0
    assert "cannot stop the node, because the command sleep_and_add()" in process.output()


def test_a_forked_child_cannot_use_the_node_and_leaves_it_intact(site: Site) -> None:
    process = site.spawn("""
        import socket
        own = socket.create_server(("127.0.0.1", 0))
        for _ in range(20):
            calls = [node.call.add.submit(1) for _ in range(100)]
            waiting = node.queue("q").get.submit()
            if os.fork() == 0:
                own.getsockname()  # the application's descriptors stay
                for use in node.call.get, node.status, node.wait, waiting.result:
                    try:
                        use()
                    except raft.Stopped as error:
                        assert "fork" in str(error)
                    else:
                        sys.exit("it has not raised")
                node.stop()
                sys.exit(0)  # runs the exit handlers and the destructors
            assert os.wait()[1] == 0
        print("total", node.call.add(0))
    """)
    assert process.wait() == 0, process.output()
    assert "total 2000" in process.output()
    assert site.start(Store).call.get() == 2000


def test_a_forked_child_keeps_no_descriptor_of_the_node(site: Site) -> None:
    site.size = 2
    other = site.start(Store, 1)
    process = site.spawn("""
        node.call.add(5)
        if os.fork() == 0:
            print("child", os.getpid(), "runs")
        sys.stdin.read()  # the child ends when the test closes the pipe
    """)
    process.expect("runs")
    child = re.findall(r"child (\d+)", process.output())[0]
    targets = {os.readlink(entry) for entry in os.scandir(f"/proc/{child}/fd")}
    with open("/proc/net/tcp") as table:
        assert not targets & {f"socket:[{line.split()[9]}]" for line in table}
    process.popen.kill()
    process.wait()
    assert site.start(Store).call.add(1) == other.call.get() == 6


def test_a_child_can_start_a_node_if_its_parent_runs_none(site: Site) -> None:
    process = site.spawn("""
        for _ in range(2):
            if os.fork() == 0:
                try:
                    print(raft.start(apps.Store, **options).call.add(1))
                except raft.Error as error:
                    print(error)
                sys.exit(0)
            os.wait()
            node.stop()
    """)
    assert process.wait() == 0
    assert re.search(r"use the spawn method\n(?s:.*)^1$", process.output(), re.MULTILINE)
