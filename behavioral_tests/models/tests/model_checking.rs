//! Explores the smallest worlds, and tests the model itself: it must find a broken rule, and write
//! the path there as a script that gives the same trace. The program `explore` goes further.

use models::settings::{Bounds, DiskPace, Operation, PLAIN, PreVotes};
use models::{Explored, Limits, Rule, Setting};

fn explore(setting: &'static Setting, states: usize) -> Explored {
    let explored = models::explore(setting, Limits { depth: None, states, threads: 2 });
    if let Some((rule, what, script)) = &explored.broken {
        println!("{script}\n{}: {rule}: {what}", setting.name);
    }
    explored
}

#[test]
fn nothing_is_broken_in_the_smallest_world() {
    let explored = explore(Setting::named("M0").expect("a setting"), usize::MAX);
    assert!(explored.broken.is_none());
    assert!(explored.exhausted, "nothing is left of it");
    assert_eq!(explored.missing(), []);
}

#[test]
#[ignore = "slow"]
fn nothing_is_broken_at_the_beginning_of_the_others() {
    for setting in models::SETTINGS {
        let explored = explore(setting, 500);
        assert!(explored.broken.is_none(), "{}", setting.name);
        assert!(explored.unique > 200, "{}", setting.name);
    }
}

/// Forbids term 2, which a second election reaches: so a rule is broken.
const NO_SECOND_TERM: Setting = Setting {
    name: "no second term",
    disk: DiskPace::Separate,
    clients: &[&[Operation::Write(1)]],
    undisturbed: Some(1),
    ..PLAIN
};

/// A sole voter enters term 2 only over a crash.
static NO_SECOND_TERM_ALONE: Setting = Setting {
    name: "no second term, alone",
    voters: 1,
    pre_votes: PreVotes::Separate,
    bounds: Bounds { terms: 2, crashes: 1, repeats: 0, losses: 0, clocks: &[0] },
    ..NO_SECOND_TERM
};

#[test]
fn the_way_to_a_broken_rule_is_a_script_with_the_same_trace() {
    for setting in [&NO_SECOND_TERM, &NO_SECOND_TERM_ALONE] {
        let explored = explore(setting, usize::MAX);
        let (rule, what, told) = explored.broken.expect("a broken rule");
        assert_eq!(told.contains("restart n1"), setting.voters == 1, "{told}");
        assert_eq!(rule, Rule::Undisturbed);
        assert!(what.ends_with("comes into term 2"), "{what}");
        assert!(!explored.exhausted);
        assert_eq!(rules::script::generate(&told).expect("a script"), told);
    }
}

/// `hash_raft` cannot see private fields. If `Replica` gets another field, decide there whether two
/// nodes can differ in it.
#[test]
fn no_field_of_a_replica_is_forgotten_in_the_digest() {
    let cluster = rules::Cluster::new(3);
    let text = format!("{:#?}", cluster.node(1).raft.replica);
    // The state of these extensions is compared field by field, too.
    let groups = ["last_leader_clock_sample", "fitness", "witness", "data_loss_recovery"];
    let (mut fields, mut is_in_group) = (Vec::new(), false);
    for line in text.lines() {
        let Some((name, _)) = line.trim().split_once(':') else { continue };
        let depth = (line.len() - line.trim_start().len()) / 4;
        if depth == 1 {
            is_in_group = groups.contains(&name);
        }
        if depth == 1 + usize::from(is_in_group) {
            fields.push(name);
        }
    }
    let known = [
        "id",
        "config",
        "now",       // a turn's, and empty between two
        "wall_time", // the same
        "effects",   // the same
        "log",
        "commit_index",
        "match_index",
        "random",
        "hard_state",
        // The models have no snapshots, so these never change.
        "snapshot",
        "retains_log_for_offline_followers",
        "starts_followers_from_snapshot",
        "compactable_index",
        "pending_log_reset",
        "last_submitted_hard_state",
        "pending_vote_write", // follows from the writes under way
        "pending_term_write", // likewise
        "next_write_id",
        // What a node knows of clocks has no effect at the log's first level, at which the models
        // stay.
        "last_log_time_sample",
        "sample_term",
        "wrong_clocks",
        // The models have no full or slow disks, no lasting losses and no wrong data.
        "disk_space",
        "slow_disk",
        "election_backoff_until",
        "backoff_election_timeouts",
        "campaigning_disabled",
        // Only the model of witnesses has one, and its digest includes these.
        "discard_index",
        "data_nodes_blocking_writes",
        "data_directory_node_kind",
        "storage_budget",
        "recovery_id",                         // follows from the number of starts
        "started_with_empty_log",              // only a fence records it, and the models have none
        "vote_wait_after_tail_truncation",     // no tail is truncated here
        "peer_catch_ups",                      // left to the simulator
        "leader_conflicts_with_committed_log", // no commit is contradicted
    ];
    assert_eq!(fields, known);
}
