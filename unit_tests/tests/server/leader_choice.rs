//! The ranking of the voters, and the cooldown between transfers.

use messages::{LogIndex, NodeId};
use servers::group::leadership::choice::Drawback::{self, *};
use servers::group::leadership::choice::{Attempts, Choice, Contender, choose};
use states::Time;

/// From the mildest to the gravest.
const DRAWBACKS: [Drawback; 9] = [
    LowerPriority,
    NewerVersion,
    SlowDisk,
    RefusesClients,
    NotReady,
    SlowLinks,
    HeldUp,
    Damaged,
    Stopping,
];

fn voter(id: u64, drawbacks: &[Drawback]) -> Contender {
    let is_fault = |it: &Drawback| ![LowerPriority, NewerVersion].contains(it);
    Contender {
        id: NodeId(id),
        fault: drawbacks.iter().copied().filter(is_fault).max(),
        versions_ahead: drawbacks.contains(&NewerVersion).into(),
        priority: if drawbacks.contains(&LowerPriority) { 1 } else { 2 },
        has_offered_steadily: true,
        matched: LogIndex(9),
    }
}

fn at_once(leader: Contender, others: &[Contender]) -> Choice {
    choose(&leader, others, &Attempts::default(), Time(0))
}

fn seconds(seconds: u64) -> Time {
    Time(seconds * 1_000_000)
}

#[test]
fn of_any_two_drawbacks_the_graver_gives_way() {
    for (own_place, own) in DRAWBACKS.into_iter().enumerate() {
        assert_eq!(at_once(voter(1, &[own]), &[voter(2, &[])]), Choice::Transfer(NodeId(2), own));
        assert_eq!(at_once(voter(1, &[]), &[voter(2, &[own])]), Choice::Stay, "{own:?}");
        for (other_place, other) in DRAWBACKS.into_iter().enumerate() {
            let expected = if own_place > other_place {
                Choice::Transfer(NodeId(2), own)
            } else {
                Choice::Stay
            };
            assert_eq!(at_once(voter(1, &[own]), &[voter(2, &[other])]), expected, "{other:?}");
        }
    }
}

#[test]
fn whatever_three_voters_have_against_them_one_transfer_settles_the_leadership() {
    let pairs = Vec::from_iter(DRAWBACKS.iter().flat_map(|one| DRAWBACKS.map(|two| [*one, two])));
    for (first, second) in pairs.iter().flat_map(|one| pairs.iter().map(move |two| (one, two))) {
        for third in DRAWBACKS {
            let voters = [voter(0, first), voter(1, second), voter(2, &[third])];
            if let Choice::Transfer(to, _) = at_once(voters[0], &voters) {
                assert_eq!(at_once(voters[to.0 as usize], &voters), Choice::Stay, "{voters:?}");
            }
        }
    }
}

#[test]
fn among_equals_the_longest_log_takes_over() {
    let ahead = Contender { matched: LogIndex(10), ..voter(2, &[]) };
    let choice = at_once(voter(1, &[Stopping]), &[ahead, voter(3, &[])]);
    assert_eq!(choice, Choice::Transfer(NodeId(2), Stopping));
}

#[test]
fn only_a_transfer_for_priority_waits_for_steady_offers() {
    let others = [Contender { has_offered_steadily: false, ..voter(2, &[]) }];
    assert_eq!(at_once(voter(1, &[LowerPriority]), &others), Choice::Stay);
    assert_eq!(at_once(voter(1, &[SlowDisk]), &others), Choice::Transfer(NodeId(2), SlowDisk));
}

/// Returns the second and the target of each transfer, if all of them fail.
fn failing_transfers(leader: Contender, attempts: &mut Attempts, end: u64) -> Vec<(u64, u64)> {
    let attempt = |second| {
        let choice = choose(&leader, &[voter(2, &[]), voter(3, &[])], attempts, seconds(second));
        let Choice::Transfer(to, reason) = choice else { return None };
        attempts.record(to, reason, seconds(second));
        Some((second, to.0))
    };
    (0..end).filter_map(attempt).collect()
}

#[test]
fn failed_transfers_try_each_voter_at_growing_intervals() {
    let tried = failing_transfers(voter(1, &[SlowDisk]), &mut Attempts::default(), 200);
    assert_eq!(tried, [(0, 3), (2, 2), (6, 3), (14, 2), (30, 3), (62, 2), (126, 3), (190, 2)]);
}

#[test]
fn a_graver_reason_waits_for_no_cooldown_and_a_stopping_leader_tries_each_voter_once() {
    let mut attempts = Attempts::default();
    assert_eq!(failing_transfers(voter(1, &[SlowDisk]), &mut attempts, 1), [(0, 3)]);
    assert_eq!(failing_transfers(voter(1, &[NewerVersion]), &mut attempts, 1), []);
    assert_eq!(failing_transfers(voter(1, &[HeldUp]), &mut attempts, 1), [(0, 2)]);
    assert_eq!(failing_transfers(voter(1, &[Stopping]), &mut attempts, 200), [(0, 3), (1, 2)]);
}
