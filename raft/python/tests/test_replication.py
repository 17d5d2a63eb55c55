"""Calls, failover, restarts and the operations that the Rust library provides."""

import asyncio
import json
import logging
import re
import signal
import subprocess
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, assert_type

import pytest
import soak
from apps import Job, Store
from harness import TIMEOUT, Site, leader_first, status, until

import raft_library as raft

MANUAL = Path(__file__).parents[3] / "docs"


def test_a_command_on_any_node_is_visible_on_all(site: Site) -> None:
    nodes = site.cluster(Store)
    for total in range(1, 31):
        assert nodes[total % 3].call.add() == total
        assert nodes[(total + 1) % 3].call.get() == total
    assert assert_type(nodes[0].call.add_twice(amount=5), int) == 40


def test_threads_and_tasks_each_get_their_own_result(site: Site) -> None:
    nodes = site.cluster(Store)

    async def tasks() -> list[int]:
        return await asyncio.gather(*(nodes[n % 3].call.add.aio(1) for n in range(3000)))

    with ThreadPoolExecutor(8) as pool:
        of_threads = pool.map(lambda n: nodes[n % 3].call.add(1), range(300))
        totals = [*asyncio.run(tasks()), *asyncio.run(tasks()), *of_threads]
    assert sorted(totals) == list(range(1, 6301))


def test_submitted_commands_keep_their_order_across_a_change_of_leader(site: Site) -> None:
    leader, follower, _ = leader_first(site.cluster(Store))
    calls = [follower.call.add.submit(1) for _ in range(10_000)]
    leader.stop()
    calls += [follower.call.add.submit(1) for _ in range(10_000)]
    assert [call.result(TIMEOUT) for call in calls] == list(range(1, 20_001))


def test_results_and_exceptions_survive_a_killed_leader(site: Site) -> None:
    site.size = 3
    leader = site.spawn("node.wait()", 0, settings={"node.priority": 1})
    node, _ = site.start(Store, 1), site.start(Store, 2)
    until(lambda: status(node).leader == site.addresses[0])
    # Only methods that have proved quick are followed by others in a batch.
    node.call.add_and_return(0)
    with pytest.raises(ValueError, match="on purpose"):
        node.call.add_and_raise("ValueError")
    # The first call occupies the node, so that the others form one batch. The leader is killed
    # while it applies that, and the reply is too long for the session to remember.
    first = node.call.sleep_and_add.submit(0.2)
    large = node.call.add_and_return.submit(10_000)
    failing = node.call.add_and_raise.submit("ValueError")
    slow = node.call.sleep_and_add.submit(2)
    first.result(TIMEOUT)
    time.sleep(0.5)
    leader.kill()
    assert (slow.result(TIMEOUT), large.result(TIMEOUT)) == (6, (4, bytes(10_000)))
    with pytest.raises(ValueError, match="on purpose"):
        failing.result(TIMEOUT)
    assert node.call.get() == 6


def test_a_backlog_of_slow_calls_lets_another_node_through(site: Site) -> None:
    leader, follower, _ = leader_first(site.cluster(Store))
    backlog = [leader.call.sleep_and_add.submit(0.02) for _ in range(60)]
    backlog[1].result(TIMEOUT)
    assert follower.call.add(1) < len(backlog)
    assert backlog[-1].result(TIMEOUT) == len(backlog) + 1


def test_large_arguments_and_results_arrive_at_a_follower(site: Site) -> None:
    _, follower, _ = leader_first(site.cluster(Store))
    assert follower.call.add_and_return(5 << 20) == (1, bytes(5 << 20))
    calls = [follower.call.lookup.submit("x" * (3 << 20)) for _ in range(3)]
    for call in calls:
        with pytest.raises(KeyError):
            call.result(TIMEOUT)


def test_a_call_outlives_the_wait_for_it(node: raft.Node[Store]) -> None:
    call = node.call.sleep_and_add.submit(1)
    with pytest.raises(TimeoutError):
        call.result(0.01)

    async def cancel_and_wait_again() -> int:
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(call, 0.01)
        return await call

    assert asyncio.run(cancel_and_wait_again()) == 1
    assert call.done()
    assert (call.result(), node.call.get()) == (1, 1)


def test_an_unknown_outcome_is_resolved_when_the_majority_returns(site: Site) -> None:
    site.size = 2
    # The leader's priority makes it keep the entry that the other node has missed.
    leader = site.start(Store, 0, timeout=0, settings={"node.priority": 1})
    other = site.spawn("node.wait()", 1)
    leader.ready(TIMEOUT)
    until(lambda: status(leader).is_leader)
    assert leader.call.add() == 1
    other.popen.send_signal(signal.SIGSTOP)
    with pytest.raises(raft.OutcomeUnknown) as unknown:
        leader.call.add()
    assert unknown.value.call is not None
    other.popen.send_signal(signal.SIGCONT)
    assert unknown.value.call.result(TIMEOUT) == 2
    assert leader.call.get() == 2
    leader.stop()  # while the other node can still confirm its state


def test_a_node_without_a_majority_says_so_and_serves_only_stale_queries(site: Site) -> None:
    site.size = 3
    alone = site.start(Store, timeout=0)
    with pytest.raises(raft.Unavailable, match=site.addresses[2]):
        alone.ready(timeout=3)
    with pytest.raises(raft.Unavailable, match=site.addresses[2]):
        alone.call.add(1)
    assert alone.status() is None
    others = [site.start(Store, number) for number in (1, 2)]
    assert others[0].call.add(7) == 7
    until(lambda: alone.call.get_stale() == 7)
    for node in others:
        node.stop()
    until(lambda: status(alone).leader is None)
    for call in alone.call.get.submit(), alone.call.add.submit(), alone.counter("c").add.submit():
        with pytest.raises(raft.Unavailable, match="no leader"):
            call.result(TIMEOUT)
    with pytest.raises(raft.Unavailable, match=f"no answer from .*{site.addresses[2]}"):
        alone.ready(timeout=0.1)
    assert alone.call.get_stale() == 7


def test_a_restart_restores_the_snapshot_and_replays_the_log(site: Site) -> None:
    [node] = site.cluster(Store, size=1)
    node.call.enqueue("job")
    node.call.append(bytes(200_000))
    node.dict("d")["key"] = "value"
    node.snapshot()
    node.call.add(3)
    node.stop()
    with pytest.raises(raft.Stopped):
        node.call.get()
    node = site.start(Store)
    node.call.tag("job", "shared")
    assert node.call.get_items() == [Job("job", ["shared"]), bytes(200_000)]
    assert (node.call.get(), node.dict("d")["key"]) == (3, "value")


def test_members_join_and_are_removed(site: Site) -> None:
    nodes = site.cluster(Store)
    nodes[0].call.add(5)
    new = site.start(Store, 3, members=site.addresses)
    until(lambda: sum(member.is_voter for member in status(nodes[0]).members) == 4)
    assert new.call.add(1) == 6
    new.remove_member(site.addresses[0])
    with pytest.raises(raft.Stopped, match="removed"):
        nodes[0].wait()
    until(lambda: {member.address for member in status(new).members} == set(site.addresses[1:]))


def test_a_backup_or_a_survivor_starts_a_new_cluster(site: Site, tmp_path: Path) -> None:
    [node] = site.cluster(Store, size=1)
    node.call.add(5)
    node.backup(tmp_path / "backup")
    node.call.add(1)
    node.stop()
    members = [site.addresses[1], site.addresses[3]]
    with site.start(Store, 1, members=None, restore=tmp_path / "backup") as restored:
        assert restored.call.get() == 5
    site.start(Store, 1, members=members)
    assert site.start(Store, 3, members=members).call.get() == 5  # from the leader's snapshot
    assert site.start(Store, 2, members=None, recover=tmp_path / "data0").call.get() == 6


def test_the_tools_work_with_a_secret(site: Site) -> None:
    secret = "a secret of twenty characters"
    nodes = site.cluster(Store, secret=secret)
    nodes[0].call.enqueue("job")
    assert site.tool("status").returncode != 0
    shown = json.loads(site.tool("status", "-o", "json", RAFT_CLUSTER_SECRET=secret).stdout)
    assert [member["address"] for member in shown["members"]].count(status(nodes[0]).leader) == 1
    until(lambda: site.tool("verify", RAFT_CLUSTER_SECRET=secret).returncode == 0)


def test_nodes_use_certificates(site: Site, tmp_path: Path) -> None:
    script = re.findall(r"(?s)```sh\n(.*?)```", (MANUAL / "tls.md").read_text())[0]
    subprocess.run(["sh", "-e", "-c", script], cwd=tmp_path, check=True, capture_output=True)
    members = [f"{n}={site.addresses[n]}" for n in (1, 2)]
    files = {n: [tmp_path / it for it in (f"n{n}.crt", f"n{n}.key", "ca.crt")] for n in (1, 2)}
    nodes = [site.start(Store, n, members=members, certificates=files[n]) for n in (1, 2)]
    assert (nodes[0].call.add(), nodes[1].call.get()) == (1, 1)
    assert site.tool("status", RAFT_AT=site.addresses[1]).returncode != 0


def test_a_witness_votes_and_refuses_calls(site: Site) -> None:
    site.size = 3
    nodes = [site.start(Store, n, settings={"node.witness": n == 2}) for n in range(3)]
    assert nodes[0].call.add() == 1
    with pytest.raises(raft.Unavailable, match="witness"):
        nodes[2].call.get()


def test_settings_metrics_and_logs(
    site: Site, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    caplog.set_level(logging.INFO, "raft_library")
    monkeypatch.setenv("RAFT_DATA", str(site.directory / "from-variable"))
    node = site.start(Store, data=None, settings={"http.listen": site.addresses[1]})
    node.ready(TIMEOUT)
    line = 'raft_application_version{application="store"} 1'
    assert line in node.metrics()
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    assert line in direct.open(f"http://{site.addresses[1]}/metrics").read().decode()
    until(lambda: "from-variable" in caplog.text)


def test_a_wrong_setting_is_named_in_python_terms(site: Site) -> None:
    site.start(Store, 1, members=None)
    cases: list[tuple[dict[str, Any], str]] = [
        ({"address": "7001"}, "^address: '7001'"),
        ({"data": None}, "^data: the data directory is missing; pass data="),
        ({"settings": {"no.such": 1}}, "^settings: no.such"),
        ({"settings": {"client.listen": "0.0.0.0"}}, "pass insecure=True"),
        ({"address": site.addresses[1], "members": None}, "is in use.*change address"),
    ]
    for options, message in cases:
        with pytest.raises(raft.Error, match=message):
            raft.start(Store, **site.options(0) | options)
    with pytest.raises(TypeError, match="HOST:PORT, not 7001"):
        raft.start(Store, members=[7001])  # type: ignore[list-item]


def test_a_misspelled_method_gets_a_suggestion(node: raft.Node[Store]) -> None:
    with pytest.raises(AttributeError, match="Did you mean append"):
        node.call.apend(1)  # type: ignore[attr-defined]


def test_kills_lose_and_repeat_nothing(tmp_path: Path) -> None:
    assert soak.run(tmp_path, kills=6, victim="leader").increments > 0


def test_the_time_of_a_query_advances_without_commands(node: raft.Node[Store]) -> None:
    first = node.call.keep_cluster_time()
    assert abs(first - time.time()) < TIMEOUT
    until(lambda: node.call.get_time() > first + 0.2)
