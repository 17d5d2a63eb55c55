//! Tests of diagnoses from synthetic evidence, in which each cause comes with its symptoms.

use std::time::Duration;

use admin::protocol::health::Health;
use admin::protocol::traffic::{BusyClient, HotKey, LargeValues, Second, SlowCommand};
use admin::server::record::{Felt, Host};
use client::status::{ClusterStatus, TroubleStatus};
use messages::NodeKind;
use serde_json::json;

use super::evidence::{
    Evidence, ExaminedNode, Frame, Link, MILLISECOND, Measurements, SECOND, StageHistogram,
};
use super::{advice, report};

const NAMES: [&str; 3] = ["a", "b", "c"];

/// Returns twenty seconds of evidence from a cluster that `a` leads. `fill` can change each second
/// of each node.
fn cluster(fill: impl Fn(&str, &mut Frame, &mut Second)) -> Evidence {
    let members =
        NAMES.map(|name| json!({ "name": name, "address": "h:1", "id": name, "voter": true }));
    let node = |name| {
        let status = json!({
            "cluster": "1", "node": name, "role": "", "leader": "a", "term": 1, "refused_frames": 0,
            "members": members,
        });
        let status: ClusterStatus = serde_json::from_value(status).unwrap();
        let measured = (0..20).map(|second| {
            let ago = second * SECOND;
            let mut frame = Frame { ago, felt: felt(4), ..Frame::default() };
            frame.stand.leader = Some("a".into());
            let mut second = Second {
                ago,
                span: SECOND,
                commands: 10_000,
                accesses: 10_000,
                ..Second::default()
            };
            frame.stages.sync = stage(2);
            fill(name, &mut frame, &mut second);
            frame.links.retain(|_| name == "a");
            (frame, second)
        });
        let (frames, seconds) = measured.unzip();
        ExaminedNode {
            status,
            measured: Measurements { frames, seconds, ..Measurements::default() },
        }
    };
    let nodes = Vec::from(NAMES.map(node));
    let (status, period) = (nodes[0].status.clone(), Duration::from_secs(20));
    let (failures, health, kinds, why_no_leader) = Default::default();
    Evidence { period, status, nodes, failures, health, kinds, why_no_leader }
}

fn stage(millis: u64) -> StageHistogram {
    let sum = millis * MILLISECOND;
    StageHistogram {
        sum,
        counts: [vec![0; sum.next_power_of_two().ilog2() as usize], vec![1]].concat(),
    }
}

/// Returns the latency of requests of which the slowest percent took this long.
fn felt(millis: u64) -> Felt {
    let longest = millis * MILLISECOND;
    let counts = vec![(2 * MILLISECOND, 98), (longest, 2)];
    Felt { span: SECOND, counts, failed: 0, longest, tail: Some(longest) }
}

fn paused(millis: u64, paused: u64) -> Host {
    let pause = millis * MILLISECOND;
    Host { lag: pause, pause, paused: paused * MILLISECOND, ..Host::default() }
}

/// Returns a link whose round trip was `first` when the nodes started, and is `millis` now.
fn link(name: &str, first: u64, millis: u64) -> Link {
    let [distance, least] = [first, millis].map(|it| Some(it * MILLISECOND));
    Link { name: name.into(), heard: Some(0), least, distance, failure: None }
}

fn pipelining(waited: u64) -> Option<BusyClient> {
    Some(BusyClient { id: 7, commands: 5_000, batches: 10, waited, ..BusyClient::default() })
}

fn warn(evidence: &mut Evidence, node: usize, kind: &str, about: Option<&str>) {
    let (kind, about, text) = (kind.to_owned(), about.map(str::to_owned), "it hurts".to_owned());
    let warning = TroubleStatus { node: NAMES[node].into(), kind, about, lasts_ms: 0, text };
    evidence.nodes[node].status.troubles.push(warning);
}

#[track_caller]
fn check(evidence: &Evidence, kinds: &[&str], words: &str) {
    let diagnosis = report::of(evidence);
    let text = diagnosis.lines().join("\n");
    assert_eq!(Vec::from_iter(diagnosis.findings.iter().map(|it| &*it.kind)), kinds, "{text}");
    assert!(text.contains(words), "{text}");
}

#[test]
fn patterns_and_hiccups_are_only_notes_while_latency_is_good() {
    let evidence = cluster(|_, frame, second| {
        let millis = if frame.ago.is_multiple_of(4 * SECOND) { 120 } else { 9 };
        (frame.stages.sync, frame.felt) = (stage(millis), felt(millis));
        frame.host = Host { ran: SECOND, ..Host::default() };
        second.client = pipelining(SECOND);
        second.key = Some(HotKey { accesses: 9_000, ..HotKey::default() });
    });
    check(&evidence, &[], "median 2.00 ms, p99 9.00 ms, maximum 120 ms (6000 requests).");
    check(&evidence, &[], "Note: the hot key ");
    check(&evidence, &[], "No problem found in the last 20s.");
}

#[test]
fn waiting_clients_fail_even_without_a_cause() {
    let at_b = |change: fn(&mut Frame)| {
        cluster(|node, frame, _| [frame].into_iter().filter(|_| node == "b").for_each(change))
    };
    check(&at_b(|it| it.felt = felt(70)), &["slow-requests"], "between node b and the leader");
    check(&at_b(|it| it.felt.failed = 5), &["slow-requests"], "and 100 failed");
    let rare_stalls =
        at_b(|it| it.felt.longest = if it.ago % (7 * SECOND) == 0 { 300_000 } else { 0 });
    check(&rare_stalls, &["slow-requests"], "Too slow on node b for 3 s");
}

#[test]
fn a_slow_disk_is_named_and_not_those_who_wait_for_it() {
    let mut evidence = cluster(|node, frame, second| {
        frame.stages.sync = stage(if node == "a" { 2 } else { 200 });
        (frame.stages.replication, frame.stages.queue) = (stage(200), stage(150));
        (frame.felt, second.client) = (felt(400), pipelining(SECOND));
    });
    warn(&mut evidence, 0, "behind", Some("b"));
    warn(&mut evidence, 1, "slow-disk", None);
    check(&evidence, &["slow-disk"], "takes 200 ms on node b and 200 ms on node c.");
    check(&evidence, &["slow-disk"], "in the stage sync on node c.");
}

#[test]
fn a_past_stall_comes_after_what_lasts_and_does_not_hide_it() {
    let mut evidence = cluster(|_, _, _| {});
    let frame = &mut evidence.nodes[1].measured.frames[15];
    (frame.stages.sync, frame.felt) = (stage(3_000), felt(3_000));
    warn(&mut evidence, 0, "behind", Some("b"));
    check(&evidence, &["behind", "slow-disk"], "(last seen 15 s ago)");
}

#[test]
fn a_pause_is_named_by_its_reason_and_is_no_slow_disk() {
    let (pause, most) = (paused(90, 800), 900 * MILLISECOND);
    for (host, kind) in [
        (Host { throttled: most, starved: most, ..pause }, "cpu-throttled"),
        (Host { starved: most, ..pause }, "overload"),
        (Host { faults: 500, ..pause }, "paging"),
        (pause, "paused"),
    ] {
        let with_sync = |millis| {
            cluster(|node, frame, _| {
                frame.felt = felt(100);
                if node == "b" {
                    (frame.host, frame.stages.sync) = (host, stage(millis));
                }
            })
        };
        check(&with_sync(80), &[kind], "in the stage socket on node b.");
        check(&with_sync(300), &[kind, "slow-disk"], "300 ms on node b.");
    }
}

#[test]
fn distance_is_allowed_for_unless_it_is_new_or_beyond_the_settings() {
    let apart = |first, now, heartbeat: u64, waited| {
        cluster(|node, frame, _| {
            frame.links = vec![link("b", first, now), link("c", first, now)];
            frame.heartbeat = Some(heartbeat * MILLISECOND);
            frame.timer = Some([0, 10 * heartbeat * MILLISECOND]);
            frame.felt = felt(if node == "a" { waited } else { 2 * waited });
        })
    };
    check(&apart(80, 80, 30, 90), &[], "Threshold: 210 ms to 370 ms");
    check(&apart(1, 200, 200, 210), &[], "No problem");
    check(&apart(1, 80, 30, 90), &["slow-link"], "`raft transfer`");
    check(&apart(200, 200, 30, 210), &["slow-link"], "200 ms to node b");
    check(&apart(80, 80, 30, 300), &["slow-requests"], "Too slow on node a");
}

#[test]
fn late_heartbeats_are_blamed_on_the_link_only_beyond_the_nodes_own_delay() {
    let with_scripts = |trip| {
        cluster(|node, frame, second| {
            frame.links = vec![link("b", 1, trip), link("c", 1, trip)];
            let (client, took) = ((node == "b").then(|| "h:9".to_owned()), SECOND / 10);
            second.slowest = Some(SlowCommand { name: "evalsha".into(), took, client });
            (second.slow_time, frame.felt) = (SECOND, felt(trip));
            frame.host = Host { ran: SECOND, lag: took, ..Host::default() };
        })
    };
    check(
        &with_scripts(300),
        &["slow-command"],
        "(EVALSHA) from client h:9 ran for 100 ms on node b",
    );
    check(&with_scripts(900), &["slow-command", "slow-link"], "takes 900 ms to node b");
}

#[test]
fn retransmissions_count_by_their_share_or_if_nothing_else_explains_a_wait() {
    let losing = |segments, sync| {
        cluster(|_, frame, _| {
            (frame.felt, frame.stages.sync) = (felt(300), stage(sync));
            frame.host = Host { segments, retransmitted: 8, ..Host::default() };
        })
    };
    check(&losing(92, 200), &["slow-disk", "packet-loss"], "8.0% at node a");
    check(&losing(100_000, 200), &["slow-disk"], "");
    check(&losing(100_000, 2), &["packet-loss"], "");
}

#[test]
fn the_few_retransmissions_to_a_stalled_node_are_no_packet_loss() {
    let stalling = |retransmitted| {
        cluster(|name, frame, _| {
            let host = if name == "c" { paused(400, 800) } else { Host::default() };
            frame.felt = felt(400);
            frame.host = Host { segments: 100, retransmitted, ..host };
        })
    };
    check(&stalling(2), &["paused"], "node c was paused");
    check(&stalling(8), &["paused", "packet-loss"], "");
}

#[test]
fn retransmissions_to_a_dead_host_are_no_packet_loss() {
    let with_dead_host = |per_second, failure: &str| {
        let mut evidence = cluster(|name, frame, _| {
            let silent_for = (12 * SECOND).checked_sub(frame.ago).filter(|_| name == "a");
            let retransmitted =
                silent_for.map_or(0, |it| if it < SECOND { 90 } else { per_second });
            frame.host = Host { segments: 100, retransmitted, ..Host::default() };
            let (heard, failure) = (silent_for.or(Some(0)), silent_for.map(|_| failure.to_owned()));
            frame.links =
                vec![link("b", 1, 1), Link { name: "c".into(), heard, failure, ..Link::default() }];
            frame.felt = felt(if silent_for.is_some() { 300 } else { 4 });
        });
        evidence.nodes.pop();
        evidence
    };
    check(&with_dead_host(4, "nobody answers at c:1"), &["silent", "slow-requests"], "");
    check(&with_dead_host(35, "nobody answers at c:1"), &["silent", "packet-loss"], "20.0% at");
    check(&with_dead_host(4, "nothing listens at c:1"), &["silent", "packet-loss"], "3.8% at");
}

#[test]
fn a_warning_does_not_contradict_the_verdict() {
    let mut evidence = cluster(|_, _, _| {});
    warn(&mut evidence, 1, "restless", None);
    evidence.nodes[1].status.troubles[0].text += "; the cluster survives 0 more failures";
    evidence.status.health = Some(Health { survives: 1, ..Health::default() });
    check(&evidence, &["restless"], "node b says: it hurts\n");
}

#[test]
fn a_follower_that_loses_its_leader_is_no_election() {
    let evidence = cluster(|name, frame, _| {
        frame.stand.term = if frame.ago < 18 * SECOND { 2 } else { 1 };
        if name == "c" && frame.ago < 12 * SECOND && frame.ago.is_multiple_of(3 * SECOND) {
            (frame.stand.leader, frame.felt) = (None, felt(900));
        }
    });
    check(&evidence, &["lost-contact"], "node c lost contact with node a");
}

#[test]
fn large_values_explain_their_syncs_and_the_page_gets_no_names() {
    let mut evidence = cluster(|_, frame, second| {
        let (size, name) = (8 << 20, Some("private".to_owned()));
        let (command, key, client) = ("set".into(), name.clone(), name.clone());
        second.large =
            Some(LargeValues { received: size, sent: 5, largest: size, command, key, client });
        second.key = Some(HotKey { name: name.clone(), database: 0, accesses: 9_000 });
        second.client = pipelining(SECOND).map(|it| BusyClient { label: name, ..it });
        (frame.stages.sync, frame.felt) = (stage(80), felt(100));
    });
    check(&evidence, &["large-values"], "8.0 MiB for SET private from client private.");
    evidence.redact();
    let page = report::of(&evidence).for_page().to_string();
    assert!(page.contains("8.0 MiB for SET.") && !page.contains("private"), "{page}");
}

#[test]
fn a_symptom_is_reported_if_nothing_explains_it() {
    let slow = |fill: fn(&mut Frame, &mut Second)| {
        cluster(|_, frame, second| {
            frame.felt = felt(500);
            fill(frame, second);
        })
    };
    let busy = slow(|frame, _| frame.host = Host { ran: SECOND, ..Host::default() });
    check(&busy, &["overload"], "busy 100%");
    check(&slow(|_, it| it.client = pipelining(SECOND)), &["flooding-client"], "CLIENT KILL ID 7");
    check(&slow(|it, _| it.stages.replication = stage(500)), &["slow-replication"], "bandwidth");
    check(&slow(|it, _| it.stand.term = 20 - it.ago / SECOND), &["election"], "node a is now");
}

#[test]
fn each_problem_is_named_once_and_a_node_without_measurements_is_not_called_examined() {
    let mut evidence = cluster(|_, _, _| {});
    evidence.nodes[1].measured = Measurements::default();
    check(&evidence, &[], "could not be measured");
    evidence.nodes.pop();
    for (node, kind) in [(0, "silent"), (0, "behind"), (1, "unreached")] {
        warn(&mut evidence, node, kind, Some("c"));
        warn(&mut evidence, node, "memory", None);
    }
    warn(&mut evidence, 1, "of-a-later-version", None);
    check(&evidence, &["silent", "memory", "of-a-later-version"], "Node b has no measurements yet");
}

#[test]
fn every_warning_in_the_manual_has_its_own_advice() {
    let manual = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/warnings.md");
    let manual = std::fs::read_to_string(manual).unwrap();
    let rows = manual.lines().map(|line| Vec::from_iter(line.split(" | ")));
    let cells = rows.filter(|row| row.len() == 4 && row[1].starts_with('`')).map(|row| row[1]);
    let kinds = Vec::from_iter(cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)));
    assert!(kinds.len() > 50, "{kinds:?}");
    let mut evidence = cluster(|_, _, _| {});
    for kind in kinds {
        warn(&mut evidence, 1, kind, None);
        let warning = evidence.nodes[1].status.troubles.pop().unwrap();
        assert_ne!(advice::for_warning(&warning, &evidence), advice::UNKNOWN_WARNING, "{kind}");
    }
}

#[test]
fn the_advice_for_an_unreachable_node_follows_the_cause() {
    for (reason, transport, setting) in [
        (
            "b:1 cannot be reached: the other end does not accept this cluster.secret",
            "tcp",
            "same cluster.secret",
        ),
        ("what answers at b:1 is not a node with this transport", "zeromq", "same peer.transport"),
        ("nothing listens at b:1", "tcp", "peer.listen is not a loopback address"),
        ("nobody answers at b:1", "tcp", "check firewalls"),
    ] {
        let mut evidence = cluster(|_, _, _| {});
        evidence.nodes[0].status.transport = Some("tcp".into());
        evidence.nodes[1].status.transport = Some(transport.into());
        warn(&mut evidence, 0, "silent", Some("b"));
        evidence.nodes[0].status.troubles[0].text = reason.into();
        check(&evidence, &["silent"], setting);
    }
}

#[test]
fn the_advice_for_a_node_that_refuses_the_secret_names_it() {
    let mut evidence = cluster(|_, _, _| {});
    warn(&mut evidence, 1, "error", None);
    evidence.nodes[1].status.troubles[0].text = "it does not accept this cluster.secret".into();
    check(&evidence, &["error"], "set the same cluster.secret");
}

#[test]
fn settings_are_compared_only_between_nodes_that_should_agree() {
    for (kind, key, findings) in [
        (NodeKind::Data, "client.mode", &["settings-differ"][..]),
        (NodeKind::Witness, "client.mode", &[]),
        (NodeKind::Witness, "raft.election", &["settings-differ"]),
        (NodeKind::Standby, "raft.election", &[]),
    ] {
        let mut evidence = cluster(|_, _, _| {});
        evidence.kinds.insert("c".into(), kind);
        for (node, value) in evidence.nodes.iter_mut().zip(["1", "1", "2"]) {
            node.status.settings.insert(key.into(), value.into());
        }
        let words =
            if findings.is_empty() { "No problem" } else { "2 on node c, but 1 on nodes a, b" };
        check(&evidence, findings, words);
    }
}

#[test]
fn the_advice_for_a_lost_node_follows_the_shape_of_the_cluster() {
    for (kinds, words) in [
        (vec![], "add a new node, and then run `raft member remove c`"),
        (vec![("b", NodeKind::Witness)], "`raft member replace c NEW-ADDRESS`"),
        (vec![("c", NodeKind::Witness)], "then add a new witness"),
        (vec![("c", NodeKind::Standby)], "a takeover needs it"),
    ] {
        let mut evidence = cluster(|_, _, _| {});
        evidence.nodes.pop();
        evidence.kinds = kinds.into_iter().map(|(name, kind)| (name.to_owned(), kind)).collect();
        check(&evidence, &["silent"], words);
    }
}

#[test]
fn a_damaged_node_that_the_cluster_needs_must_not_be_restarted() {
    for (dispensable, words) in
        [(vec!["b".into()], "repairing itself"), (vec![], "do not restart it")]
    {
        let mut evidence = cluster(|_, _, _| {});
        evidence.health = Some(Health { dispensable, ..Health::default() });
        warn(&mut evidence, 1, "damaged-log", None);
        check(&evidence, &["damaged-log"], words);
    }
}

#[test]
fn the_verdict_is_a_finding_unless_a_warning_explains_it() {
    let mut evidence = cluster(|_, _, _| {});
    let broken_links = vec![("b".into(), "c".into())];
    evidence.health = Some(Health { broken_links, ..Health::default() });
    check(&evidence, &["broken-link"], "messages from node b do not reach node c.");
    warn(&mut evidence, 1, "unreached", Some("c"));
    check(&evidence, &["unreached"], "Cluster: writes work; survives 0 more failures.");

    let mut evidence = cluster(|_, _, _| {});
    let (obstacle, reason) = (Some("full-memory".into()), Some("it is full".into()));
    evidence.health = Some(Health { obstacle, reason, ..Health::default() });
    check(&evidence, &["no-writes"], "CONFIG SET maxmemory");
    warn(&mut evidence, 0, "memory", None);
    check(&evidence, &["memory"], "it is full.");
}
