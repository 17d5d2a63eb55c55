//! Which of the nodes' settings the cluster adopts, and what ACL rules do to them.

use std::collections::BTreeSet;

use messages::NodeId;
use redis_server::hash_password;
use servers::machine::StateMachine;
use store::scope::Scope;
use store::users::access_policy::{AccessSettings, Report, TlsFloor, salted};
use store::users::{PasswordTag, UserId};
use store::{Store, access_commands, export};

use crate::keyspace::{at, request, restored, upgraded};

const SALT: u64 = 7;

fn apply(store: &mut Store, command: &[u8]) -> String {
    let mut reply = Vec::new();
    store.apply(at(1), command, &mut reply);
    String::from_utf8(reply).unwrap()
}

/// Reads settings such as `A`, `-` for no password, or `A/required`.
fn settings(text: &str) -> AccessSettings {
    let (password, tls) = text.split_once('/').unwrap_or((text, "off"));
    AccessSettings {
        password: (password != "-").then(|| salted(&hash_password(password.as_bytes()), SALT)),
        is_protected: true,
        tls: floor(tls),
    }
}

fn floor(name: &str) -> TlsFloor {
    TlsFloor::ALL.iter().find(|it| it.1 == name).unwrap().0
}

/// Carries out steps that are separated by commas, with a snapshot after each. `2=A` is a report of
/// node 2, of which 1 to 3 vote, and `all=A` one of each voter. Other steps are ACL rules.
fn after(steps: &str) -> Store {
    let mut store = upgraded(Store::new());
    let mut voters = BTreeSet::from([1, 2, 3].map(NodeId));
    let mut absent = BTreeSet::new();
    for step in steps.split(", ") {
        let commands = match step.split_once('=') {
            Some(("floor", name)) => vec![access_commands::set_tls_floor(floor(name))],
            Some(("down", node)) => {
                absent.insert(NodeId(node.parse().unwrap()));
                vec![]
            }
            Some(("voter", node)) => {
                voters = [NodeId(node.parse().unwrap())].into();
                vec![]
            }
            Some((nodes, text)) => {
                let nodes = nodes.parse().map_or(voters.clone(), |it| [NodeId(it)].into());
                let report = |node| Report {
                    node,
                    salt: SALT,
                    settings: settings(text),
                    predates_policy: false,
                    members: (1..=5).map(NodeId).collect(),
                    voters: voters.clone(),
                    absent: absent.clone(),
                };
                nodes.into_iter().map(|node| access_commands::report(&report(node))).collect()
            }
            None if step == "restore" => {
                let mut users = export::users(&store).clone();
                users.forget_hosts();
                store.replace_users(users);
                vec![]
            }
            None => {
                let hashed = |word: &str| match word.split_at(1) {
                    (sign @ (">" | "<"), password) => {
                        let hash = hash_password(password.as_bytes()).map(char::from);
                        format!(
                            "{}{}",
                            if sign == ">" { '#' } else { '!' },
                            String::from_iter(hash)
                        )
                    }
                    _ => word.to_owned(),
                };
                let rules = Vec::from_iter(step.split(' ').map(hashed)).join(" ");
                let operator = Scope { user: UserId::OPERATOR, ..Scope::default() };
                vec![operator.wrap(&request(&format!("acl setuser default {rules}")))]
            }
        };
        for command in commands {
            assert_eq!(apply(&mut store, &command), "+OK\r\n", "{step} in {steps}");
        }
        store = restored(&mut store);
    }
    store
}

/// Returns the passwords among A to D with which the store runs a request, or `open`.
fn admitted(store: &mut Store) -> String {
    let mut runs = |user, password| {
        let scope = Scope { user, password, ..Scope::default() };
        apply(store, &scope.wrap(&request("set a 1"))) == "+OK\r\n"
    };
    if runs(UserId::ANONYMOUS, None) {
        return "open".to_owned();
    }
    let works = |password: &char| {
        let hash = hash_password(&[*password as u8]);
        let tags = [PasswordTag::of(&hash), PasswordTag::of(&salted(&hash, SALT))];
        tags.into_iter().any(|tag| runs(UserId::DEFAULT, Some(tag)))
    };
    ('A'..='D').filter(works).collect()
}

#[track_caller]
fn check(cases: &[(&str, &str)]) {
    for (steps, expected) in cases {
        assert_eq!(admitted(&mut after(steps)), *expected, "{steps}");
    }
}

#[test]
fn a_new_cluster_has_a_policy_only_once_all_voters_agree() {
    for (steps, is_agreed) in [
        ("1=A, 2=A", false),
        ("1=A, 2=A, 3=-", false),
        ("1=-, 2=-, 3=A", false),
        ("1=A, 2=A, 3=A/required", false),
        ("1=A, 2=A, 3=B, 3=A", true),
        ("4=B, all=A", true),
        ("all=A, restore, 1=B, 2=B", false),
        ("down=3, 1=A, 2=A", true),
        ("3=B, down=3, 1=A, 2=A", false),
        ("all=A/required, restore, down=3, 1=B/required, 2=B/required", true),
        ("all=A/required, restore, down=3, 1=A, 2=A", false),
    ] {
        assert_eq!(export::users(&after(steps)).agreed_policy().is_some(), is_agreed, "{steps}");
    }
}

#[test]
fn a_password_is_replaced_once_most_voters_have_been_edited() {
    check(&[
        ("all=-, 1=A", "open"),
        ("all=-, 1=A, 2=A", "A"),
        ("all=-, >B, all=A", "A"),
        (">B, all=A", "AB"),
        ("all=A, 1=B", "A"),
        ("all=A, 1=B, 4=B", "A"),
        ("all=A, 1=B, 2=C", "A"),
        ("all=A, 1=B, 1=A, 2=B", "A"),
        ("all=A, 1=B, 2=B", "B"),
        ("all=A, all=B, all=A", "A"),
        // One late host and one that was rebuilt from an old image.
        ("all=A, 1=B, 2=B, 1=A", "B"),
        ("all=A, >B", "AB"),
        ("all=A, >B, >C, >D, all=C", "CD"),
        ("all=A, >B, all=B, resetpass >B, all=C", "C"),
        // A standby with a mistake takes over.
        ("all=A, 4=B, voter=4, 4=B", "A"),
        ("all=A, voter=4, 4=B, 5=B", "A"),
        ("all=A, 5=C, voter=4, 4=B, 5=B", "A"),
        ("all=A, voter=4, 4=B, 4=C", "C"),
        // The standbys are edited first, and take over before the other site is.
        ("all=A, 4=A, 4=B, voter=4, 1=B", "B"),
        ("all=A, restore, all=B", "B"),
    ]);
}

#[test]
fn a_missing_password_opens_nothing_without_nopass() {
    check(&[
        ("all=A, all=-", "A"),
        ("all=A, restore, all=-", "A"),
        ("all=A, nopass", "A"),
        ("all=A, nopass, 1=-", "A"),
        ("all=A, nopass, 1=-, 2=-", "open"),
        ("all=A, all=-, nopass", "open"),
        ("all=A, nopass, all=-, all=A", "A"),
        ("all=A, nopass, >B, all=-", "B"),
        ("all=A, nopass keepnodepass, all=-", "A"),
        ("all=A, resetpass >B, nopass", "open"),
    ]);
}

#[test]
fn no_setting_revives_a_revoked_password() {
    check(&[
        ("all=A, resetpass >B", "B"),
        ("all=A, <A", ""),
        ("all=A, nopass >B", "B"),
        ("all=A, resetpass >A", "A"),
        ("all=A, reset on >B +@all ~* keepnodepass", "AB"),
        ("all=A, resetpass >B, all=B, all=A", "B"),
        ("all=A, all=B, resetpass >B, all=A", "B"),
        ("all=A, all=B, <A, all=A", "B"),
        ("all=A, >B, <B, all=B", "A"),
        ("all=A, >B <B, all=B", "A"),
        ("all=A, resetpass >B, restore, all=A", "B"),
        ("all=A, resetpass >B, >A", "AB"),
        ("all=A, resetpass >B, all=C", "C"),
        // Level 14 has revoked whatever the settings say.
        (
            "#ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad revoke-node-passwords, all=A",
            "",
        ),
        (">A revoke-node-passwords, all=A, all=B", "A"),
        (">A revoke-node-passwords, all=A, restore, all=B", "A"),
        (">A revoke-node-passwords, all=A, >B, all=B", "B"),
    ]);
}

#[test]
fn a_restore_into_a_cluster_revives_no_password_if_the_source_has_revoked_it_or_has_none() {
    for (running, source, expected) in [
        ("all=A, resetpass >B", ">C", "C"),
        ("all=A, resetpass >B", "all=A, >C", "AC"),
        ("all=A", "all=A, resetpass >C", "C"),
        ("all=A", ">C revoke-node-passwords", "C"),
        ("all=A, resetpass >B, 1=B", "all=A, resetpass >B", "B"),
    ] {
        let (running, mut store) = (after(running), after(source));
        let mut users = export::users(&store).clone();
        assert!(users.keep_policy(export::users(&running).policy().unwrap()));
        store.replace_users(users);
        assert_eq!(admitted(&mut store), expected, "{source}");
    }
}

#[test]
fn only_a_command_lowers_a_floor_that_requires_tls() {
    for (steps, expected) in [
        ("all=A, 1=A/required", "off"),
        ("all=A, 1=A/offered, 2=A/offered", "offered"),
        ("all=A/offered, all=A", "off"),
        ("all=A/offered, all=A/required, all=A", "required"),
        ("all=A/certificates, all=A/required", "certificates"),
        ("all=A/required, floor=off, 1=B/required", "off"),
        ("all=A/required, floor=off, floor=required", "required"),
        ("all=A/required, restore, all=A", "off"),
    ] {
        let store = after(steps);
        assert_eq!(
            export::users(&store).policy().unwrap().adopted().tls.name(),
            expected,
            "{steps}"
        );
    }
    let raise = access_commands::set_tls_floor(TlsFloor::Required);
    assert!(apply(&mut after("all=A, 1=A/required"), &raise).starts_with("-ERR to raise"));
}

#[test]
fn a_snapshot_has_no_unsalted_hash_of_the_nodes_password_and_its_digest_ignores_the_policy() {
    let mut store = after("all=A, all=B");
    let (mut chunks, mut bytes) = (store.snapshot(), Vec::new());
    while let Some(chunk) = chunks.next() {
        bytes.extend_from_slice(&chunk);
    }
    let has = |part: &[u8]| bytes.windows(part.len()).any(|it| it == part);
    assert!(has(&salted(&hash_password(b"B"), SALT)) && !has(&hash_password(b"B")));
    assert_eq!(store.digest(), after("all=C").digest());
}
