//! The sites of a cluster's hosts, through changes of its members and through a restore.

use std::collections::BTreeSet;

use messages::{
    Contact, Learner, Level, LogPosition, LogTime, MemberRoles, Membership, NodeId, NodeKind,
    Sites, SnapshotMeta,
};
use servers::lifecycle::restored_roles::kind_of;

fn names(letters: &str) -> BTreeSet<String> {
    letters.chars().map(String::from).collect()
}

fn sites(first: &str, second: &str) -> Sites {
    [names(first), names(second)]
}

fn node(letter: char) -> NodeId {
    NodeId(letter.into())
}

/// Returns a cluster in which each letter is a host.
fn cluster(voters: &str, standbys: &str, recorded: Sites) -> (Membership, MemberRoles) {
    let contact = |it: char| Contact { node: node(it), name: it.into(), ..Contact::default() };
    let learner = |it| Learner { node: node(it), joins: false, replaces: [].into() };
    let members = Membership {
        learners: standbys.chars().map(learner).collect(),
        contacts: voters.chars().chain(standbys.chars()).map(contact).collect(),
        ..Membership::of(voters.chars().map(node))
    };
    let standbys = standbys.chars().map(node).collect();
    (members, MemberRoles { standbys, sites: recorded, ..MemberRoles::default() })
}

#[test]
fn an_absent_host_follows_its_site() {
    for (voters, standbys, expected) in [
        ("de", "", sites("def", "abc")),
        ("de", "a", sites("def", "abc")),
        ("a", "de", sites("abc", "def")),
        ("dx", "y", sites("defx", "abcy")),
        ("x", "", sites("x", "")),
    ] {
        let (members, roles) = cluster(voters, standbys, sites("def", "abc"));
        assert_eq!(roles.hosts_by_site(&members), expected, "{voters} {standbys}");
    }
}

#[test]
fn a_removed_host_has_no_site_and_a_replacement_takes_its_place() {
    let (present, mut roles) = cluster("de", "", sites("def", "abc"));
    let (only_d, _) = cluster("d", "", Sites::default());
    roles.update_sites(&present, &only_d);
    assert_eq!(roles.sites, sites("df", "abc"));

    let (mut wanted, _) = cluster("d", "x", Sites::default());
    wanted.learners =
        [Learner { node: node('x'), joins: true, replaces: [node('d')].into() }].into();
    roles.update_sites(&only_d, &wanted);
    assert_eq!(roles.hosts_by_site(&cluster("x", "", Sites::default()).0), sites("fx", "abc"));
}

#[test]
fn a_cluster_without_a_history_records_no_sites() {
    let (present, mut roles) = cluster("abc", "d", Sites::default());
    roles.update_sites(&present, &present);
    assert_eq!(roles.sites, Sites::default());
}

#[test]
fn the_setting_decides_only_if_the_backup_does_not() {
    let (voter, standby) = (Some(NodeKind::Data), Some(NodeKind::Standby));
    for (voters, standbys, recorded, listed, expected) in [
        ("d", "a", Sites::default(), "adx", [standby, voter, None]),
        ("d", "", sites("d", "a"), "adx", [standby, voter, None]),
        ("ad", "", Sites::default(), "adx", [None; 3]),
        ("e", "ad", Sites::default(), "adx", [None; 3]),
    ] {
        let (members, roles) = cluster(voters, standbys, recorded);
        let meta = SnapshotMeta {
            position: LogPosition::ZERO,
            time: LogTime(0),
            membership: members.into(),
            level: Level::NEWEST,
            wall: 0,
            fences: Vec::new(),
            roles: roles.into(),
        };
        let kinds = ["a", "d", "x"].map(|name| kind_of(&meta, name, &names(listed)));
        assert_eq!(kinds, expected, "{voters} {standbys}");
    }
}
