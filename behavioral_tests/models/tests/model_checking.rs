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

/// `Node::sealed` cannot see private fields. If `Replica` gets another field, decide there whether
/// two nodes can differ in it.
#[test]
fn no_field_of_a_replica_is_forgotten_in_the_digest() {
    let cluster = rules::Cluster::new(3);
    let text = format!("{:#?}", cluster.node(1).raft.replica);
    let fields: Vec<&str> = text
        .lines()
        .filter(|line| line.starts_with("    ") && !line.starts_with("     "))
        .filter_map(|line| line.trim().split_once(':').map(|(name, _)| name))
        .collect();
    let known = [
        "id",
        "config",
        "now",     // a turn's, and empty between two
        "wall",    // the same
        "effects", // the same
        "log",
        "commit_index",
        "matched",
        // What a node knows of clocks has no effect at the log's first level, at which small
        // worlds stay.
        "heard_time",
        "heard_term",
        "wrong_clocks",
        // Only the model of witnesses has one, and its digest includes these.
        "released",
        "awaited",
        "directory_kind",
        "budget",
        "random",
        "hard_state",
        "run",       // follows from the number of starts
        "was_empty", // only a fence records it, and these worlds have none
        // No tail is cut here, and no commit is contradicted.
        "cut_tail",
        "loans", // lent entries are left to the simulator
        "rejects_leader",
        // Small worlds have no snapshots, no full or slow disks, no lasting losses and no wrong
        // data, so these never change.
        "snapshot",
        "space",
        "slow_disk",
        "yields_until",
        "yield_delay",
        "stands_back",
        "pins_for_absent",
        "covered",
        "reset",
        "handed_out",
        "vote_write", // follows from the writes under way
        "next_write",
    ];
    assert_eq!(fields, known);
}
