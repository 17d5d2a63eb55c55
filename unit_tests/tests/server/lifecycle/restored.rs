//! When a cluster serves beside listed hosts that have, or may have, restored clusters of their own.

use super::*;

const WAITS: (ServiceState, Option<&str>) = (ServiceState::OtherCluster, Some("other-cluster"));

/// Node c alone after a restore. Host a is down, and b is about to join.
fn restored(pinned: Option<ClusterId>) -> Scene {
    let mut scene = Scene::new(Origin::Bootstrap(pinned));
    [A, B].into_iter().for_each(|node| remove(&mut scene.own, node));
    scene.own.leader = Some(C);
    scene.answers.insert("a", HostAnswer::Down);
    scene.at("b").leader = None;
    scene.finds_intact_with(|found| found.is_newly_restored = true);
    scene
}

/// Node c in a cluster of three, whose list also has the hosts d, e and f. They refuse connections.
fn half_of_the_list() -> Scene {
    let mut scene = Scene::new(Origin::Bootstrap(None));
    for name in ["d", "e", "f"] {
        let host = ListedHost { name: name.into(), address: name.into() };
        scene.restart_with(|settings| settings.others.push(host));
        scene.answers.insert(name, HostAnswer::Down);
    }
    scene
}

#[test]
fn a_minority_of_the_list_never_serves_beside_another_cluster() {
    let mut scene = restored(None);
    scene.answers.insert("a", foreign()); // it has started at the same moment
    scene.pass(1);
    scene.answers.remove("a"); // a partition
    scene.pass(30);
    assert_eq!(lifecycle_status(&scene), (ServiceState::OtherCluster, Some("other-cluster")));
    assert!(!has_served(&scene));
    scene.answers.insert("a", HostAnswer::Down);
    scene.pass(5);
    assert_eq!(lifecycle_status(&scene), (ServiceState::Open, Some("listed-no-member")));
    scene.own = report(C);
    scene.pass(1);
    assert_eq!(lifecycle_status(&scene), (ServiceState::Open, None));
}

#[test]
fn a_minority_of_the_list_waits_for_a_running_host_to_tell_its_cluster() {
    for answer in [HostAnswer::Busy, HostAnswer::Denied("wrong password".into())] {
        let mut scene = restored(None);
        scene.answers.insert("a", answer.clone());
        scene.pass(5);
        assert_eq!(lifecycle_status(&scene), (ServiceState::OtherCluster, Some("other-cluster")));
        for later in [HostAnswer::Report(report(A)), answer] {
            scene.answers.insert("a", later);
            scene.pass(1);
            assert_eq!(lifecycle_status(&scene), (ServiceState::Open, None));
        }
    }
}

#[test]
fn a_pinned_id_or_most_of_the_list_serves_beside_another_cluster_and_warns() {
    let mut most = restored(None);
    most.own = report(C);
    remove(&mut most.own, A);
    for mut scene in [restored(Some(CLUSTER)), most] {
        scene.answers.insert("a", foreign());
        scene.pass(1);
        assert_eq!(lifecycle_status(&scene), (ServiceState::Open, Some("other-cluster")));
    }
}

#[test]
fn a_node_that_was_restored_alone_waits_until_the_listed_hosts_answer_or_most_have_joined() {
    let remedies: [fn(&mut Scene); 2] = [
        |scene| drop(scene.answers.insert("a", HostAnswer::Report(report(A)))),
        |scene| scene.own.voters = [B, C].into(),
    ];
    for (remedy, answer) in remedies.into_iter().zip([None, Some(HostAnswer::Down)]) {
        let mut scene = restored(None);
        scene.answers.remove("a");
        scene.answers.extend(answer.map(|answer| ("a", answer)));
        scene.pass(60);
        assert_eq!((lifecycle_status(&scene), has_served(&scene)), (WAITS, false));
        scene.own.members.extend(report(B).members.into_iter().filter(|it| it.node == B));
        remedy(&mut scene);
        scene.pass(5);
        assert_eq!(lifecycle_status(&scene).0, ServiceState::Open);
    }
}

#[test]
fn half_of_the_list_waits_across_restarts_until_the_others_have_answered_once() {
    let mut scene = half_of_the_list();
    for is_first_start in [true, false] {
        scene.restart_with(|_| {});
        scene.finds_intact_with(|found| found.is_newly_restored = is_first_start);
        scene.pass(30);
        assert_eq!((lifecycle_status(&scene), has_served(&scene)), (WAITS, false));
    }
    scene.answers.extend(["d", "e", "f"].map(|name| (name, HostAnswer::Report(report(B)))));
    scene.pass(1);
    assert_eq!(lifecycle_status(&scene).0, ServiceState::Open);

    scene.answers = half_of_the_list().answers;
    scene.restart_with(|_| {});
    scene.finds_intact();
    scene.pass(1);
    assert_eq!(lifecycle_status(&scene).0, ServiceState::Open);
}

#[test]
fn a_restored_cluster_that_was_most_of_its_list_never_waits_for_new_hosts() {
    let mut scene = Scene::new(Origin::Bootstrap(None));
    scene.finds_intact_with(|found| found.is_newly_restored = true);
    scene.pass(1);
    let mut later = half_of_the_list();
    later.restart_with(|settings| {
        settings.takeover_state = scene.lifecycle.settings().takeover_state.clone()
    });
    later.finds_intact();
    later.pass(1);
    assert_eq!(
        [lifecycle_status(&scene), lifecycle_status(&later)],
        [(ServiceState::Open, None); 2]
    );
}

#[test]
fn a_node_that_joins_takes_the_mandate_of_its_leader_whatever_it_knew() {
    let mut scene = Scene::new(Origin::Bootstrap(None));
    let [stale, present] =
        [chosen(ClusterId(5), ClusterId(6), 9), chosen(CLUSTER, ClusterId(4), 2)];
    scene.restart_with(|settings| settings.takeover_state.mandate = stale.mandate);
    remove(scene.at("a"), C);
    scene.at("a").lineage = present.clone();
    scene.finds_empty();
    scene.pass(30);
    assert!(creation(&scene).is_some());
    assert_eq!(scene.lifecycle.settings().takeover_state.mandate, present.mandate);
}
