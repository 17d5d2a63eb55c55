//! The members with which an empty directory is created, and lists that omit members.

use servers::storage::identity::by_names;

use super::*;

const D: NodeId = NodeId(4);

/// Turns a report into that of version 0.3.0 on a host whose list omits some members.
fn make_older(report: &mut Report, omitted: &[NodeId]) {
    report.has_stored_voters = false;
    report.members.retain(|member| !omitted.contains(&member.node));
    report.voters.retain(|voter| !omitted.contains(voter));
}

fn add_d(report: &mut Report, address: &str) {
    let (peer, client) = (address.into(), address.into());
    report.members.push(Contact { node: D, name: "d".into(), peer, client });
    report.voters.insert(D);
}

#[test]
fn a_replacement_takes_the_stored_voters_of_any_node_over_the_rows_of_an_older_leader() {
    let mut scene = Scene::created();
    make_older(scene.at("a"), &[B]);
    scene.finds_empty();
    assert_eq!(creation(&scene).unwrap().identity, identity());
}

#[test]
fn a_replacement_among_older_nodes_waits_until_the_leader_has_logged_the_members() {
    let mut scene = Scene::created();
    ["a", "b"].into_iter().for_each(|host| make_older(scene.at(host), &[]));
    scene.finds_empty();
    scene.pass(5);
    assert!(creation(&scene).is_none() && scene.has_logged("may not report all members"));
    assert_eq!(last!(scene, Action::LogMembers(leader) => leader.as_str()), Some("a"));
    scene.at("a").members_version = 1;
    scene.pass(1);
    assert!(creation(&scene).unwrap().identity.joined);
}

#[test]
fn rows_of_an_older_leader_count_if_the_id_of_the_cluster_follows_from_them() {
    for (listed, is_created) in [(2, false), (3, true)] {
        let own = by_names(&["a", "b", "c"].map(str::to_owned), "c");
        let mut scene = Scene::new(Origin::Created(own.cluster));
        scene.answers.remove("b");
        let (leader, id) = (scene.at("a"), |name: &str| own.member(name).unwrap());
        leader.members.iter_mut().for_each(|member| member.node = id(&member.name));
        (leader.cluster, leader.node, leader.leader) = (own.cluster, id("a"), Some(id("a")));
        leader.voters = own.members.keys().copied().collect();
        make_older(leader, &[id("b")][..3 - listed]);
        scene.finds_empty();
        scene.pass(10);
        assert_eq!(creation(&scene).map(|new| &new.identity), is_created.then_some(&own));
    }
}

#[test]
fn a_replacement_relies_on_the_log_only_once_the_members_in_it_are_committed() {
    let mut scene = Scene::created();
    (scene.at("a").members_version, scene.at("a").last) = (1, LogIndex(10));
    scene.finds_empty();
    scene.pass(5);
    assert!(creation(&scene).is_none() && scene.has_logged("not committed yet"));
    (scene.at("a").commit, scene.at("a").last) = (LogIndex(10), LogIndex(20));
    scene.pass(1);
    assert!(creation(&scene).unwrap().identity.joined);
}

#[test]
fn a_member_that_an_older_leader_omits_does_not_join_a_second_time() {
    let mut scene = Scene::new(Origin::Bootstrap(None));
    make_older(scene.at("a"), &[C]);
    scene.finds_empty();
    scene.pass(5);
    assert!(creation(&scene).is_none() && scene.has_logged("omits this node"));
}

#[test]
fn a_list_that_omits_a_member_causes_a_warning_unless_it_joined_later() {
    let (bootstrap, created) = (Origin::Bootstrap(None), Origin::Created(CLUSTER));
    for (origin, address, joins_later, warns) in [
        (&bootstrap, "", false, true),
        (&bootstrap, "d", false, true),
        (&bootstrap, "d", true, false),
        (&created, "", false, true),
        (&created, "d", false, false),
    ] {
        let mut scene = Scene::new(origin.clone());
        scene.finds_intact();
        if joins_later {
            scene.pass(1);
        }
        add_d(&mut scene.own, address);
        scene.pass(5);
        assert_eq!(standing(&scene), (Service::Open, warns.then_some("unlisted-member")));
        remove(&mut scene.own, D);
        scene.pass(1);
        assert_eq!(standing(&scene), (Service::Open, None));
    }
}
