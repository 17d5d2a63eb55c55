//! Tests of the checks on the members that logs and snapshots state.

use std::sync::Arc;

use messages::{Level, MemberRoles, Membership, SnapshotMeta};

use super::*;
use simulation::logged_membership::{LoggedMemberships, Voters};

fn states(index: u64, term: u64, members: &Membership) -> Entry {
    Entry { payload: Payload::Members(Arc::new(members.clone())), ..entry(index, term, 0) }
}

#[test]
fn a_change_needs_both_majorities() {
    let voters = Voters { present: 0b00111, next: 0b11100 };
    assert!(voters.is_quorum(0b01110));
    assert!(!voters.is_quorum(0b00111), "only one of the next voters");
    assert!(!voters.is_quorum(0b11100), "only one of the present voters");
}

#[test]
fn voters_change_in_two_steps() {
    let [both, alone] = [Membership::of([A, B]), Membership::of([A])];
    let joint = both.towards(alone.voters.clone());
    let step = |members: &[&Membership]| {
        let entries: Vec<Entry> =
            members.iter().zip(1..).map(|(members, index)| states(index, 1, members)).collect();
        let mut stated = LoggedMemberships::new(vec![A, B]);
        stated.on_written(&entries);
        stated.on_membership_entry(&log(&entries), |_| None)
    };
    assert_eq!(step(&[&both]), Ok(()), "perhaps other learners");
    assert_eq!(step(&[&joint]), Ok(()));
    assert_eq!(step(&[&joint, &alone]), Ok(()));
    assert_eq!(step(&[&joint, &both]), Ok(()), "taken back");
    refuses(step(&[&alone]), "members: ");
    refuses(step(&[&joint, &Membership::of([B])]), "members: ");
    refuses(step(&[&joint, &alone.towards(both.voters.clone())]), "members: ");
}

#[test]
fn a_snapshot_has_the_members_at_its_position() {
    let initial_members = Membership::of([A, B]);
    let alone = Membership::of([A]);
    let mut stated = LoggedMemberships::new(vec![A, B]);
    stated.on_written(&[states(2, 1, &Membership::of([B])), states(2, 2, &alone)]);
    let snapshot = |index, members: &Membership| {
        let meta = SnapshotMeta {
            position: LogPosition { term: Term(2), index: LogIndex(index) },
            time: LogTime(0),
            membership: Arc::new(members.clone()),
            level: Level::FIRST,
            wall: 0,
            fences: Vec::new(),
            roles: Default::default(),
        };
        stated.on_snapshot(&meta, |_| Some(Term(2)))
    };
    assert_eq!(snapshot(1, &initial_members), Ok(()));
    refuses(snapshot(1, &alone), "a snapshot up to");
    assert_eq!(snapshot(2, &alone), Ok(()));
    assert_eq!(snapshot(3, &alone), Ok(()));
    refuses(snapshot(3, &initial_members), "a snapshot up to");
    refuses(snapshot(2, &Membership::of([B])), "a snapshot up to");
}

#[test]
fn a_witness_drops_only_what_a_majority_holds_or_is_excused_from() {
    let [c, witness] = [NodeId(3), NodeId(4)];
    let joint = Membership::of([A, B, witness]).towards([A, c, witness].into());
    let roles = MemberRoles {
        witnesses: [witness].into(),
        abandoned: [B].into(),
        ..MemberRoles::default()
    };
    let abandons = Entry { payload: Payload::Roles(Arc::new(roles)), ..entry(2, 1, 0) };
    let mut stated = LoggedMemberships::new(vec![A, B, witness]);
    stated.on_written(&[states(1, 1, &joint), abandons]);
    let dropped = |holders: &[NodeId], commit| {
        let committed = |index: LogIndex| (index.0 <= commit).then_some(Term(1));
        stated.on_dropped(LogIndex(1), |id| holders.contains(&id), committed)
    };
    assert_eq!(dropped(&[A, B], 0), Ok(()));
    refuses(dropped(&[A, c], 0), "witness: ");
    assert_eq!(dropped(&[A, c], 1), Ok(()), "a majority of the next voters");
    refuses(dropped(&[A], 1), "witness: ");
    assert_eq!(dropped(&[A], 2), Ok(()), "the abandonment is committed");
}
