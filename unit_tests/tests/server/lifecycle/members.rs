//! The members with which an empty directory is created, and lists that omit members.

use super::*;

const D: NodeId = NodeId(4);

/// Turns a report into that of a node whose directory 0.3.0 created with too few members.
fn omit(report: &mut Report, omitted: &[NodeId]) {
    report.members.retain(|member| !omitted.contains(&member.node));
    report.voters.retain(|voter| !omitted.contains(voter));
}

fn add_d(report: &mut Report, address: &str) {
    let (peer, client) = (address.into(), address.into());
    report.members.push(Contact { node: D, name: "d".into(), peer, client });
    report.voters.insert(D);
}

#[test]
fn a_replacement_takes_the_stored_voters_of_any_node_over_those_of_a_leader_with_too_few() {
    let mut scene = Scene::created();
    omit(scene.at("a"), &[B]);
    scene.finds_empty();
    assert_eq!(creation(&scene).unwrap().identity, identity());
}

#[test]
fn a_starting_node_exits_beside_an_outdated_one_whatever_its_directory_holds() {
    for finds in [Scene::finds_empty, Scene::finds_intact] {
        for origin in [Origin::Bootstrap(None), Origin::Created(CLUSTER)] {
            let mut scene = Scene::new(origin);
            scene.answers.insert("a", HostAnswer::Outdated("stop all nodes".into()));
            scene.answers.insert("b", HostAnswer::Down);
            finds(&mut scene);
            scene.pass(1);
            assert!(creation(&scene).is_none());
            let exit = last!(scene, Action::Exit(ExitReason::Refused(why)) => why.as_str());
            assert_eq!(exit, Some("stop all nodes"));
        }
    }
}

#[test]
fn an_outdated_node_does_not_hold_up_a_cluster_that_has_moved_on() {
    let mut scene = Scene::created();
    scene.answers.insert("b", HostAnswer::Outdated("stop all nodes".into()));
    scene.finds_empty();
    assert_eq!(creation(&scene).unwrap().identity, identity());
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
fn a_member_that_the_leader_omits_does_not_join_a_second_time() {
    let mut scene = Scene::new(Origin::Bootstrap(None));
    omit(scene.at("a"), &[C]);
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
        assert_eq!(
            lifecycle_status(&scene),
            (ServiceState::Open, warns.then_some("unlisted-member"))
        );
        remove(&mut scene.own, D);
        scene.pass(1);
        assert_eq!(lifecycle_status(&scene), (ServiceState::Open, None));
    }
}
