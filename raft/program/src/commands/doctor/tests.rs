//! Diagnoses of made-up evidence, in which each cause comes with its symptoms.

use std::time::Duration;

use admin::traffic::{BusyClient, HotKey, Second, SlowCommand};
use client::status::{ClusterStatus, TroubleStatus};
use serde_json::json;

use super::diagnosis;
use super::evidence::{
    Evidence, ExaminedNode, Frame, Link, MILLISECOND, Measurements, SECOND, StageHistogram,
};

const NAMES: [&str; 3] = ["a", "b", "c"];

/// Twenty seconds of a cluster that `a` leads. `fill` gets each second of each node.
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
            let mut frame = Frame { ago, ..Frame::default() };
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
    Evidence { period, status, nodes, failures: Vec::new(), why_no_leader: None }
}

fn stage(millis: u64) -> StageHistogram {
    let sum = millis * MILLISECOND;
    StageHistogram {
        sum,
        counts: [vec![0; sum.next_power_of_two().ilog2() as usize], vec![1]].concat(),
    }
}

fn link(name: &str, millis: u64) -> Link {
    Link { name: name.into(), least: Some(millis * MILLISECOND) }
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
    let diagnosis = diagnosis::of(evidence);
    let text = diagnosis.lines().join("\n");
    assert_eq!(Vec::from_iter(diagnosis.findings.iter().map(|it| &*it.kind)), kinds, "{text}");
    assert!(text.contains(words), "{text}");
}

#[test]
fn noise_and_ordinary_load_are_no_problem() {
    let evidence = cluster(|node, frame, second| {
        let millis = if frame.ago.is_multiple_of(3 * SECOND) { 1 } else { 300 };
        (frame.stages.sync, frame.links) = (stage(millis), vec![link("b", millis)]);
        second.client = pipelining(SECOND / 10);
        second.key = Some(HotKey { accesses: 2_000, ..HotKey::default() });
        second.accesses = if node == "a" { 50_000 } else { 2_000 };
    });
    check(&evidence, &[], "No problem found in the last 20s.");
}

#[test]
fn a_slow_disk_is_named_and_not_those_who_wait_for_it() {
    let mut evidence = cluster(|node, frame, second| {
        frame.stages.sync = stage(if node == "a" { 2 } else { 200 });
        (frame.stages.replication, frame.stages.queue) = (stage(200), stage(150));
        second.client = pipelining(SECOND);
    });
    warn(&mut evidence, 0, "behind", Some("b"));
    warn(&mut evidence, 1, "slow-disk", None);
    check(&evidence, &["slow-disk"], "takes 200 ms on node b, and 200 ms on node c.");
}

#[test]
fn a_past_stall_comes_after_what_lasts_and_does_not_hide_it() {
    let mut evidence = cluster(|_, _, _| {});
    evidence.nodes[1].measured.frames[15].stages.sync = stage(3_000);
    warn(&mut evidence, 0, "behind", Some("b"));
    check(&evidence, &["behind", "slow-disk"], "(last seen 15 s ago)");
}

#[test]
fn late_heartbeats_are_blamed_on_the_link_only_if_nobody_is_busy() {
    let late = |frame: &mut Frame| {
        (frame.links, frame.stages.replication) =
            (vec![link("b", 400), link("c", 400)], stage(400));
    };
    check(&cluster(|_, frame, _| late(frame)), &["slow-link"], "`raft transfer`");
    let starved = cluster(|_, frame, _| {
        late(frame);
        frame.starved = SECOND / 2;
    });
    check(&starved, &["overload"], "waits for a CPU 50%");
    let one_link = cluster(|_, frame, _| {
        (frame.links, frame.starved) = (vec![link("b", 400), link("c", 10)], SECOND / 2);
    });
    check(&one_link, &["slow-link"], "400 ms to node b.");
    let script = cluster(|node, frame, second| {
        late(frame);
        let client = (node == "b").then(|| "h:9".to_owned());
        second.slowest = Some(SlowCommand { name: "evalsha".into(), took: SECOND, client });
        (second.slow_time, frame.busy) = (SECOND, SECOND);
    });
    check(&script, &["slow-command"], "(EVALSHA) from client h:9 ran for 1.0 s on node b");
}

#[test]
fn a_flood_explains_its_key_and_the_disk_that_it_saturates() {
    let evidence = cluster(|_, frame, second| {
        second.client = Some(BusyClient { id: 7, received: 200 << 20, ..BusyClient::default() });
        second.key = Some(HotKey { name: Some("k".into()), database: 0, accesses: 9_000 });
        (frame.stages.sync, frame.busy) = (stage(80), SECOND);
    });
    check(&evidence, &["flooding-client"], "the hot key k ");
}

#[test]
fn a_symptom_is_reported_if_nothing_explains_it() {
    check(&cluster(|_, frame, _| frame.busy = SECOND), &["overload"], "busy 100%");
    let narrow = cluster(|_, frame, _| frame.stages.replication = stage(500));
    check(&narrow, &["slow-replication"], "bandwidth");
}

#[test]
fn each_problem_is_named_once_and_an_old_node_is_not_called_examined() {
    let mut evidence = cluster(|_, _, _| {});
    evidence.nodes.pop();
    evidence.nodes[1].measured = Measurements::default();
    for (node, kind) in [(0, "silent"), (0, "behind"), (1, "unreached")] {
        warn(&mut evidence, node, kind, Some("c"));
        warn(&mut evidence, node, "memory", None);
    }
    warn(&mut evidence, 1, "of-a-later-version", None);
    check(&evidence, &["silent", "memory", "of-a-later-version"], "Node b runs an older version");
}
