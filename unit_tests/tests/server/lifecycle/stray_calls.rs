//! When calls from another cluster that counts this address as a member stop a node.

use servers::transport::StrayCall;

use super::*;

const LED: StrayCall = StrayCall { from: NodeId(8), to: NodeId(9), is_led: true };
const LEFTOVER: StrayCall = StrayCall { is_led: false, ..LED };
const STOPPED: (ServiceState, Option<&str>) = (ServiceState::OtherCluster, Some("other-cluster"));

/// The first start of node c, in an empty cluster whose other nodes do not serve yet.
fn bootstrapped(change: fn(&mut LifecycleSettings, &mut InspectedNode)) -> Scene {
    let mut scene = Scene::new(Origin::Bootstrap(None));
    let mut settings = LifecycleSettings { has_secret: true, ..scene.lifecycle.settings().clone() };
    let mut found = found();
    found.identity = storage::identity::by_names(&["a", "b", "c"].map(String::from), "c");
    change(&mut settings, &mut found);
    scene.answers.values_mut().for_each(|answer| *answer = HostAnswer::Down);
    scene.lifecycle = Lifecycle::new(settings);
    scene.tell(LifecycleEvent::Directory(Directory::Intact(found)));
    scene.pass(0);
    scene
}

fn call_for(scene: &mut Scene, seconds: u64, call: StrayCall) {
    for _ in 0..seconds {
        scene.tell(LifecycleEvent::StrayCall(call));
        scene.pass(1);
    }
}

#[test]
fn an_empty_cluster_does_not_begin_to_serve_while_any_node_of_another_one_calls() {
    let with_certificates = |settings: &mut LifecycleSettings, _: &mut InspectedNode| {
        (settings.has_secret, settings.has_peer_tls) = (false, true);
    };
    for mut scene in [bootstrapped(|_, _| {}), bootstrapped(with_certificates)] {
        call_for(&mut scene, 30, LEFTOVER);
        assert_eq!((lifecycle_status(&scene), has_served(&scene)), (STOPPED, false));
        scene.pass(4);
        assert_eq!(lifecycle_status(&scene), (ServiceState::Open, None));
    }
}

#[test]
fn a_cluster_that_has_served_stops_only_for_one_with_a_leader_and_stays_stopped_in_a_partition() {
    let mut scene = bootstrapped(|_, _| {});
    scene.pass(1);
    call_for(&mut scene, 30, LEFTOVER);
    assert_eq!(lifecycle_status(&scene), (ServiceState::Open, None));
    // The first cluster is being shut down, and the second keeps its leader.
    for (seconds, later) in [(2, (ServiceState::Open, None)), (10, STOPPED)] {
        call_for(&mut scene, seconds, LED);
        assert_eq!(lifecycle_status(&scene), STOPPED);
        scene.pass(60);
        assert_eq!(lifecycle_status(&scene), later);
    }
}

#[test]
fn leftover_hosts_delay_neither_a_restart_nor_a_restore() {
    let cases: [fn(&mut LifecycleSettings, &mut InspectedNode); 2] =
        [|_, found| found.kind = Some(NodeKind::Data), |_, found| found.identity = identity()];
    for change in cases {
        let mut scene = bootstrapped(change);
        call_for(&mut scene, 1, LEFTOVER);
        assert_eq!(lifecycle_status(&scene), (ServiceState::Open, None));
    }
}

#[test]
fn no_call_stops_a_pinned_node_a_later_member_a_successor_or_the_callers_own_cluster() {
    let mut successor = bootstrapped(|_, _| {});
    successor.own.lineage = chosen(CLUSTER, ClusterId(9), 1);
    let cases = [
        (bootstrapped(|it, _| it.origin = Origin::Bootstrap(Some(CLUSTER))), LED),
        (bootstrapped(|_, found| found.identity.joined = true), LED),
        (successor, LED),
        (bootstrapped(|_, _| {}), StrayCall { from: A, ..LED }),
        (bootstrapped(|_, _| {}), StrayCall { to: A, ..LED }),
    ];
    for (number, (mut scene, call)) in cases.into_iter().enumerate() {
        call_for(&mut scene, 30, call);
        assert_eq!(lifecycle_status(&scene), (ServiceState::Open, None), "{number}");
    }
}

#[test]
fn a_node_that_is_standalone_or_has_no_credentials_serves_at_once() {
    assert!(!has_served(&bootstrapped(|_, _| {})));
    assert!(has_served(&bootstrapped(|settings, _| settings.is_standalone = true)));
    assert!(has_served(&bootstrapped(|settings, _| settings.has_secret = false)));
}
