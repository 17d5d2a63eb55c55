//! Which mandate a restore gets, and what follows from the records of version 0.6.0.

use std::collections::BTreeSet;

use admin::protocol::takeover::Recorded;
use messages::{MemberRoles, Supersession};
use serde_json::{Value, json};
use succession::{Claim, RestoreFacts};

use super::*;

const CLOCK: u64 = 1 << 50;

#[test]
fn only_a_flag_replaces_absent_hosts_and_unclear_restores_are_refused() {
    let [production, other] = [1, 2].map(|id| chosen(ClusterId(10 * id), ClusterId(id), 3));
    let stopped = Lineage { cluster: ClusterId(9), ..production.clone() };
    let stopped_copy = Lineage { cluster: ClusterId(8), ..other.clone() };
    let (own, first) = (Some(&production), Some(&Lineage::first(ClusterId(1))));
    // The directory, the flag or fact about an absent member, the source of `--supersede`.
    for (directory, absent, superseded, expected) in [
        (None, "", None, Ok((0, 0))),
        (own, "", None, Ok((1, 5))),
        (own, "--without", None, Ok((1, CLOCK + 1))),
        (None, "", first, Ok((1, CLOCK + 1))),
        (None, "--without", first, Ok((1, CLOCK + 1))),
        (own, "unlisted", first, Ok((1, CLOCK + 1))),
        (Some(&stopped), "", first, Ok((1, CLOCK + 1))),
        (Some(&other), "", first, Ok((1, CLOCK + 1))),
        (None, "--without", None, Err("all nodes are empty")),
        (own, "unlisted", None, Err("has members that cluster.members lacks")),
        (Some(&stopped), "", None, Err("has stopped for cluster")),
        (Some(&stopped_copy), "", first, Err("is of another service")),
        (Some(&other), "unlisted", first, Err("would not stop the members")),
    ] {
        let claim = Claim::of_restore(RestoreFacts {
            directories: directory.cloned().as_slice(),
            omitted: &BTreeSet::from_iter((!absent.is_empty()).then(|| "c".to_owned())),
            names_omitted: absent == "--without",
            superseded,
            clock: CLOCK,
        });
        match (claim, expected) {
            (Ok(claim), Ok(expected)) => {
                assert_eq!((claim.service.0, claim.epoch), expected);
                assert!(!claim.predecessors.contains(&other.cluster));
            }
            (Err(why), Err(words)) => assert!(why.contains(words), "{why}"),
            (claim, _) => panic!("{directory:?} {absent} {superseded:?}: {claim:?}"),
        }
    }
}

/// A node whose files version 0.6.0 has written.
fn old_node(
    cluster: u64,
    superseded: &[u64],
    inherited: &[(u64, u64)],
    file: Value,
) -> (TakeoverState, Lineage) {
    let state = TakeoverState::from(serde_json::from_value::<Recorded>(file).unwrap());
    let copied =
        |it: &(u64, u64)| Supersession { old: ClusterId(it.0), successor: ClusterId(it.1) };
    let olds = inherited.iter().map(|it| &it.0);
    let roles = MemberRoles {
        superseded: superseded.iter().chain(olds).copied().map(ClusterId).collect(),
        inherited: inherited.iter().map(copied).collect(),
        ..MemberRoles::default()
    };
    let lineage = state.lineage(ClusterId(cluster), &roles);
    (state, lineage)
}

#[test]
fn the_takeovers_of_version_0_6_keep_their_order() {
    // Each has come after those before it.
    let history = [
        old_node(1, &[], &[], json!({})),
        old_node(2, &[1], &[], json!({})),
        old_node(1, &[], &[], json!({ "abandoned": [["1", "2"]] })),
        old_node(3, &[1, 2], &[], json!({})),
        (TakeoverState::default(), chosen(ClusterId(4), ClusterId(1), CLOCK)),
    ];
    // A restore of cluster 2, in place or as a copy, stops only what that had replaced for good.
    let (_, restored) = old_node(5, &[6, 7], &[(1, 2)], json!({}));
    let told = history[0].1.informed_by([&restored]);
    assert_eq!(history[1].1.after_hearing(&told).cluster, ClusterId(2));
    for (place, (state, own)) in history.iter().enumerate() {
        let next = state.after_hearing(own, [&restored]);
        assert_eq!(next.successor_of(own.cluster), (place == 0).then_some(ClusterId(2)));
        assert_eq!(restored.after_hearing(own), restored.mandate);
        for (other_place, (_, other)) in history.iter().enumerate() {
            let stops = state.after_hearing(own, [other]).successor_of(own.cluster).is_some();
            assert_eq!(
                stops,
                other_place > place && other.cluster != own.cluster,
                "{place} {other_place}"
            );
        }
    }
    let (state, stopped) = old_node(1, &[], &[], json!({ "stopped": "1", "superseded_by": "2" }));
    let stop_after =
        |place: usize| state.after_hearing(&stopped, [&history[place].1]).stop.is_some();
    assert_eq!([0, 1, 2, 3].map(stop_after), [true, true, false, true]);
    assert_eq!(history[0].1.after_hearing(&stopped).cluster, ClusterId(2));
}

#[test]
fn a_cluster_that_version_0_6_has_resumed_stops_for_a_restore_of_its_backup() {
    let (state, resumed) = old_node(1, &[], &[], json!({ "abandoned": [["1", "2"]] }));
    let (_, moved) = old_node(3, &[1], &[], json!({}));
    let (_, mut abandoned) = old_node(2, &[1], &[], json!({}));
    abandoned.mandate = abandoned.after_hearing(&resumed);
    assert_eq!(abandoned.successor(), Some(ClusterId(1)));
    assert_eq!(
        state.after_hearing(&resumed, [&moved]).successor_of(ClusterId(1)),
        Some(ClusterId(3))
    );
    assert_eq!(moved.informed_by([&resumed, &abandoned]), moved);
}

#[test]
fn a_resume_by_version_0_6_outranks_the_beginning_of_the_abandoned_cluster_but_no_later_choice() {
    let (state, resumed) = old_node(1, &[], &[], json!({ "abandoned": [["1", "2"]] }));
    let in_place = RestoreFacts {
        directories: std::slice::from_ref(&resumed),
        omitted: &BTreeSet::new(),
        names_omitted: false,
        superseded: None,
        clock: CLOCK,
    };
    let (claim, cluster) = (Claim::of_restore(in_place).unwrap(), ClusterId(3));
    let (mandate, predecessors) = (claim.mandate(cluster), claim.predecessors);
    let restored = Lineage { cluster, mandate, predecessors, ..Lineage::default() };
    let successor = |cluster, epoch| Lineage {
        predecessors: [ClusterId(1)].into(),
        ..chosen(ClusterId(cluster), ClusterId(1), epoch)
    };
    let abandoned = successor(2, CLOCK + 1);
    for (state, kept) in [(&state, &resumed), (&TakeoverState::default(), &restored)] {
        assert!(kept.replaces(&abandoned) && !abandoned.replaces(kept), "{kept:?}");
        let told = state.after_notice(kept, abandoned.mandate);
        assert_eq!((told.stop, told.mandate), (None, abandoned.after_hearing(kept)));
        assert_eq!(told, state.after_hearing(kept, [&abandoned]));
        for later in [successor(2, CLOCK + 8), successor(4, CLOCK + 9)] {
            assert!(later.replaces(kept) && !kept.replaces(&later), "{kept:?} {later:?}");
            assert!(state.after_notice(kept, later.mandate).stop.is_some());
        }
    }
}
