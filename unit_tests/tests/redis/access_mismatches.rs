//! Nodes whose settings admit different clients: who is blamed, and what may stop.

use messages::health::ClientAccess::{self, Everyone, Loopback, Unknown};
use messages::health::PasswordFingerprint;
use messages::{Membership, NodeId};
use redis_server::AccessMismatch::{
    self, ExtraPassword, MissingPassword, NoPassword, OtherPassword, Protected,
};
use redis_server::DefaultUser;
use servers::group::health::verdict::{ClusterVerdict, Evidence, Situation};

const OLD: ClientAccess = ClientAccess::Password(PasswordFingerprint(1));
const NEW: ClientAccess = ClientAccess::Password(PasswordFingerprint(2));
const TYPO: ClientAccess = ClientAccess::Password(PasswordFingerprint(3));

fn open() -> DefaultUser {
    DefaultUser::default()
}

fn required() -> DefaultUser {
    DefaultUser { requires_node_password: true, ..open() }
}

fn with_passwords(passwords: &[ClientAccess]) -> DefaultUser {
    let passwords = Some(passwords.iter().filter_map(|it| it.password()).collect());
    DefaultUser { passwords, ..required() }
}

/// Returns the data voters that refuse clients, numbered from 1.
fn blamed(user: &DefaultUser, voters: &[ClientAccess]) -> Vec<(u64, AccessMismatch)> {
    (1..).zip(voters).filter_map(|(id, it)| Some((id, user.mismatch(*it, voters)?))).collect()
}

/// Judges healthy data voters. A witness completes an even number of them.
fn verdict(user: &DefaultUser, voters: &[ClientAccess]) -> ClusterVerdict {
    let all = (1..=voters.len() as u64 | 1).map(NodeId);
    let evidence = Evidence {
        witnesses: all.clone().skip(voters.len()).collect(),
        refusing_clients: blamed(user, voters)
            .iter()
            .map(|it| (NodeId(it.0), it.1.refused()))
            .collect(),
        ..Evidence::default()
    };
    let membership = Membership::of(all.clone()).into();
    Situation { membership, leader: Some(NodeId(1)), healthy: all.collect(), evidence }.verdict()
}

#[test]
fn a_node_that_refuses_the_clients_of_the_majority_is_blamed() {
    for (user, voters, mismatch) in [
        (required(), [OLD, OLD, TYPO], OtherPassword),
        (with_passwords(&[NEW]), [OLD, OLD, TYPO], OtherPassword),
        (with_passwords(&[NEW]), [OLD, OLD, Everyone], NoPassword),
        (required(), [OLD, OLD, Everyone], MissingPassword),
        (required(), [Unknown, Unknown, Loopback], MissingPassword),
        (open(), [Everyone, Everyone, Loopback], Protected),
        (open(), [Everyone, Everyone, OLD], ExtraPassword),
        (open(), [OLD, OLD, Loopback], NoPassword),
    ] {
        assert_eq!(blamed(&user, &voters), [(3, mismatch)], "{user:?} {voters:?}");
    }
}

#[test]
fn nobody_is_blamed_for_settings_that_agree_have_no_effect_or_are_unknown() {
    let revoked =
        |passwords| DefaultUser { ignores_node_passwords: true, ..with_passwords(passwords) };
    for (user, voters) in [
        (open(), &[Loopback, Loopback, Loopback][..]),
        (open(), &[Loopback, Loopback, Everyone]),
        (open(), &[OLD, OLD, Everyone]),
        (open(), &[Loopback]),
        (open(), &[Loopback, Unknown, Unknown]),
        (open(), &[Loopback, Everyone, Unknown]),
        (open(), &[OLD, Unknown]),
        (required(), &[OLD, OLD, Unknown]),
        (required(), &[Unknown, Unknown, Unknown]),
        (with_passwords(&[NEW]), &[Everyone, Everyone, Loopback]),
        (with_passwords(&[OLD]), &[OLD, TYPO]),
        (revoked(&[NEW]), &[OLD, OLD, TYPO]),
        (revoked(&[]), &[OLD, OLD, Loopback]),
    ] {
        assert_eq!(blamed(&user, voters), [], "{user:?} {voters:?}");
    }
}

#[test]
fn without_a_majority_no_safety_is_claimed() {
    let outcome = |user, voters: &[ClientAccess]| {
        let verdict = verdict(&user, voters);
        (verdict.survives, Vec::from_iter(verdict.dispensable.iter().map(|it| it.0)))
    };
    assert_eq!(blamed(&required(), &[OLD, TYPO]), [(1, OtherPassword), (2, OtherPassword)]);
    assert_eq!(outcome(required(), &[OLD, TYPO]), (0, vec![]));
    assert_eq!(outcome(required(), &[OLD, NEW, TYPO]), (0, vec![]));
    assert_eq!(outcome(open(), &[Everyone, Loopback]), (0, vec![2]));
    assert_eq!(outcome(open(), &[Everyone, OLD]), (0, vec![1, 2, 3]));
    assert_eq!(outcome(required(), &[OLD, OLD, TYPO]), (0, vec![3]));
}

#[test]
fn every_node_may_stop_in_each_step_of_a_documented_change_of_the_password() {
    let changes = [
        (with_passwords(&[NEW]), OLD, NEW),
        (with_passwords(&[OLD, NEW]), OLD, NEW),
        (with_passwords(&[OLD]), Loopback, NEW),
        (open(), Everyone, NEW),
        (open(), Loopback, NEW),
        (open(), OLD, Everyone),
        (open(), OLD, Loopback),
    ];
    for (user, before, after) in changes {
        for (count, done) in (1..=5).flat_map(|count| (0..=count).map(move |done| (count, done))) {
            let voters = [vec![after; done], vec![before; count - done]].concat();
            let (actual, healthy) =
                (verdict(&user, &voters), verdict(&open(), &vec![Everyone; count]));
            assert_eq!(actual.dispensable, healthy.dispensable, "{user:?} {voters:?}");
            if count % 2 == 1 {
                assert_eq!(actual.survives, healthy.survives, "{user:?} {voters:?}");
            }
            if (before, after) == (OLD, NEW) {
                assert_eq!(blamed(&user, &voters), []);
            }
        }
    }
}
