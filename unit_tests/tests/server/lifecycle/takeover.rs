//! When a node stops for a successor, and which steps of a forced takeover it accepts.

use std::collections::BTreeSet;

use messages::Supersession;
use servers::lifecycle::takeover::{
    Receiver, Request, RunningNodeFacts, Stage, Stop, Succession, Summary, TakeoverState,
};

use super::slow_hosts::pass_with_delay;
use super::*;

mod command;

const LAST: messages::LogPosition = messages::LogPosition { term: Term(2), index: LogIndex(9) };

const SUCCESSOR: ClusterId = ClusterId(8);

/// Node c, with a pinned id, in a cluster whose standby is b.
fn two_sites(has_secret: bool) -> Scene {
    let mut scene = Scene::created();
    let settings = LifecycleSettings { has_secret, ..scene.lifecycle.settings().clone() };
    scene.lifecycle = Lifecycle::new(settings);
    (scene.own.voters, scene.own.standbys) = ([A, C].into(), [B].into());
    scene
}

fn successor(superseded: ClusterId) -> HostAnswer {
    HostAnswer::Report(Report { cluster: SUCCESSOR, superseded: [superseded].into(), ..report(B) })
}

fn stop(scene: &Scene) -> Option<Stop> {
    scene.lifecycle.settings().takeover_state.stop
}

#[test]
fn only_a_successor_with_the_secret_stops_a_node() {
    let cases = [
        (true, CLUSTER, true, true),
        (false, CLUSTER, true, false),
        (true, ClusterId(9), true, false),
        (true, CLUSTER, false, true), // the new cluster has replaced the hosts that were members
    ];
    for (has_secret, named, is_member, stops) in cases {
        let mut scene = two_sites(has_secret);
        scene.answers.insert("b", successor(named));
        scene.own.members.retain(|member| is_member || member.node != B);
        scene.own.leader = None; // so it asks all hosts
        scene.finds_intact();
        scene.pass(10);
        let expected = stops.then_some(Stop {
            cluster: CLUSTER,
            successor: Some(SUCCESSOR),
            is_for_rival: false,
        });
        assert_eq!(stop(&scene), expected, "{has_secret} {named:?} {is_member}");
        assert_eq!(
            lifecycle_status(&scene) == (ServiceState::OtherCluster, Some("superseded")),
            stops
        );
        assert!(!has_quarantined(&scene) && !has_exited(&scene));
    }
}

#[test]
fn a_successor_that_has_moved_is_found_at_its_listed_address() {
    let mut scene = two_sites(true);
    let standby = scene.own.members.iter_mut().find(|member| member.node == B).unwrap();
    standby.client = "before the move".into();
    scene.answers.insert("before the move", HostAnswer::Down);
    scene.answers.insert("b", successor(CLUSTER));
    scene.finds_intact();
    scene.pass(10);
    assert_eq!(stop(&scene).and_then(|stop| stop.successor), Some(SUCCESSOR));
    assert!(!has_served(&scene));
}

#[test]
fn a_proof_stops_a_node_with_outdated_credentials_unless_the_successor_is_abandoned() {
    let cases = [
        (HostAnswer::Successor(SUCCESSOR), false, true),
        (HostAnswer::Successor(SUCCESSOR), true, false),
        (HostAnswer::Denied("another secret".into()), false, false),
    ];
    for has_secret in [true, false] {
        for (answer, is_abandoned, stops) in cases.clone() {
            let mut scene = two_sites(has_secret);
            scene.restart_with(|settings| {
                settings.has_peer_tls = !has_secret;
                settings
                    .takeover_state
                    .abandoned
                    .extend(is_abandoned.then_some((CLUSTER, SUCCESSOR)));
            });
            scene.answers.insert("b", answer);
            scene.finds_intact();
            scene.pass(10);
            assert_eq!((stop(&scene).is_some(), has_served(&scene)), (stops, !stops));
        }
    }
}

#[test]
fn a_successor_is_announced_only_by_a_node_that_has_its_entries() {
    for (last, announced) in [(0, 0), (9, 1)] {
        let mut scene = two_sites(true);
        (scene.own.superseded, scene.own.last) = ([ClusterId(6)].into(), LogIndex(last));
        scene.finds_intact();
        scene.pass(1);
        let lineage = last!(scene, Action::Publish(it) => it.lineage.clone()).flatten();
        assert_eq!(lineage.unwrap().superseded.len(), announced);
    }
}

#[test]
fn a_successor_stops_an_old_node_before_it_serves_and_then_forgets_its_host() {
    let is_told = |scene: &Scene| last!(scene, Action::Supersede { cluster, .. } => *cluster);
    let old = Report { cluster: ClusterId(6), members: Vec::new(), ..report(A) };
    for (has_secret, is_superseded) in [(true, true), (false, true), (true, false)] {
        let mut scene = two_sites(has_secret);
        scene
            .restart_with(|settings| settings.takeover_state.old_hosts = ["old".to_owned()].into());
        scene.own.superseded.extend(is_superseded.then_some(old.cluster));
        scene.answers.insert("old", HostAnswer::Report(old.clone()));
        scene.finds_intact();
        scene.pass(3);
        let stops_it = has_secret && is_superseded;
        assert_eq!(
            (is_told(&scene), has_served(&scene)),
            (stops_it.then_some(old.cluster), !stops_it)
        );

        scene.at("old").takeover.is_superseded = true;
        scene.pass(3);
        assert_eq!(lifecycle_status(&scene).0, ServiceState::Open);
        assert_eq!(scene.lifecycle.settings().takeover_state.old_hosts.is_empty(), has_secret);
    }
}

/// Like [`two_sites`], when all voters have just started.
fn after_an_outage() -> Scene {
    let mut scene = two_sites(true);
    let takeover = Summary { is_closed: true, ..Summary::default() };
    scene.answers.insert("a", HostAnswer::Report(Report { takeover, ..report(A) }));
    scene.answers.remove("b");
    scene.finds_intact();
    scene
}

#[test]
fn after_an_outage_a_node_refuses_clients_until_its_silent_standbys_have_timed_out() {
    let mut scene = after_an_outage();
    let silent = [("b", HostAnswer::Silent("packets vanish".into()))];
    pass_with_delay(&mut scene, 6, &silent, 10);
    assert_eq!(lifecycle_status(&scene), (ServiceState::OtherCluster, Some("other-cluster")));
    pass_with_delay(&mut scene, 14, &silent, 10);
    assert_eq!(lifecycle_status(&scene), (ServiceState::Open, None));
}

#[test]
fn a_node_asks_its_silent_standbys_before_it_serves() {
    let mut scene = two_sites(true);
    scene.answers.remove("b");
    scene.finds_intact();
    scene.pass(1);
    assert_eq!(lifecycle_status(&scene).0, ServiceState::Pending);
    scene.pass(3);
    assert_eq!(lifecycle_status(&scene).0, ServiceState::Open, "an absent standby blocks nothing");
    scene.answers.insert("b", successor(CLUSTER));
    scene.pass(4);
    assert_eq!(lifecycle_status(&scene).0, ServiceState::OtherCluster);
    scene.answers.insert("b", HostAnswer::Down);
    scene.pass(10);
    assert_eq!(
        lifecycle_status(&scene).0,
        ServiceState::OtherCluster,
        "only a person ends the stop"
    );
    let resume = Request::Resume { cluster: CLUSTER, abandoned: [SUCCESSOR].into() };
    let request_target = servers::lifecycle::takeover::RequestTarget::Running(&scene.own, LAST);
    scene.actions.extend(scene.lifecycle.request(resume, request_target, [].into()).unwrap());
    scene.answers.insert("b", successor(CLUSTER));
    scene.pass(10);
    assert_eq!(
        lifecycle_status(&scene).0,
        ServiceState::Open,
        "an abandoned successor stops nobody"
    );
}

#[test]
fn a_node_never_serves_beside_a_successor_that_answers_slowly() {
    for delay in [5, 10, 15] {
        let mut scene = after_an_outage();
        pass_with_delay(&mut scene, 4 * delay, &[("b", successor(CLUSTER))], delay);
        assert_eq!(
            lifecycle_status(&scene),
            (ServiceState::OtherCluster, Some("superseded")),
            "{delay} s"
        );
        let opens =
            |it: &Action| matches!(it, Action::Publish(it) if it.service == ServiceState::Open);
        assert!(!scene.actions.iter().any(opens), "{delay} s");
    }
}

#[test]
fn a_node_stops_with_its_peer_unless_the_successor_is_abandoned() {
    let own = Stop { cluster: CLUSTER, successor: Some(SUCCESSOR), is_for_rival: false };
    let stopped =
        TakeoverState { stop: Some(own), ..TakeoverState::default() }.summary(CLUSTER, LAST.index);
    let resumed = Summary { abandoned: [SUCCESSOR].into(), ..Summary::default() };
    let mut scene = two_sites(true);
    scene.answers.insert("b", HostAnswer::Down);
    let peer = Report { takeover: stopped.clone(), ..report(A) };
    scene.answers.insert("a", HostAnswer::Report(peer));
    scene.finds_intact();
    scene.pass(1);
    assert_eq!((stop(&scene), lifecycle_status(&scene).0), (Some(own), ServiceState::OtherCluster));
    for takeover_state in [&TakeoverState::default(), &scene.lifecycle.settings().takeover_state] {
        assert_eq!(takeover_state.after_peers(CLUSTER, [&stopped, &resumed]).stop, None);
    }
}

#[test]
fn a_listed_standby_that_refuses_the_secret_or_has_another_cluster_stops_no_voter() {
    let takeover = Summary { is_configured_standby: true, ..Summary::default() };
    let foreign = HostAnswer::Report(Report { cluster: ClusterId(9), takeover, ..report(B) });
    for answer in [HostAnswer::Denied("another secret".into()), foreign] {
        let mut scene = Scene::new(Origin::Bootstrap(None));
        let mut settings = scene.lifecycle.settings().clone();
        settings.others.push(ListedHost { name: "d".into(), address: "d".into() });
        scene.lifecycle = Lifecycle::new(settings);
        remove(&mut scene.own, B);
        scene.answers.insert("b", answer);
        scene.answers.insert("d", HostAnswer::Down);
        scene.finds_intact();
        scene.pass(15);
        assert!(
            matches!(lifecycle_status(&scene), (ServiceState::Open, Some(_))),
            "{:?}",
            lifecycle_status(&scene)
        );
    }
}

#[test]
fn the_marks_of_a_founder_without_a_plan_lead_to_a_successor_of_one_voter() {
    let mut scene = two_sites(true);
    let mut settings = scene.lifecycle.settings().clone();
    let (from, to, stage, hosts) = (CLUSTER, SUCCESSOR, Stage::Entering, Vec::new());
    settings.takeover_state.succession =
        Some(Succession { from, to, votes: true, stage, left_at: None, hosts });
    scene.lifecycle = Lifecycle::new(settings);

    // The mark changes before a node runs, or an emptied directory would found the cluster again.
    scene.finds_empty();
    let [.., Action::Found(CLUSTER, identity), Action::Mark(takeover_state), Action::Inspect] =
        &scene.actions[..]
    else {
        panic!("{:?}", scene.actions)
    };
    assert_eq!((identity.cluster, identity.members.len()), (SUCCESSOR, 1));
    assert!(matches!(
        takeover_state,
        TakeoverState {
            stop: None,
            succession: Some(Succession { stage: Stage::Settled, .. }),
            ..
        }
    ));
}

#[test]
fn a_late_request_does_not_move_a_host_whose_disk_was_replaced() {
    let (first_ticket, second_ticket) = (ClusterId(101), ClusterId(102));
    let hosts = Vec::new();
    let join = Request::Join { from: first_ticket, to: SUCCESSOR, votes: true, up_to: None, hosts };
    for (ticket, is_accepted) in [(first_ticket, true), (second_ticket, false)] {
        let empty = Receiver {
            name: "c",
            cluster: ticket,
            last: None,
            has_leader: false,
            is_witness: false,
            hosts: Vec::new(),
            uploads: [].into(),
        };
        assert_eq!(
            TakeoverState::default().after_request(join.clone(), &empty).is_ok(),
            is_accepted
        );
    }
}

#[test]
fn a_node_starts_among_the_hosts_of_any_cluster_that_its_own_has_superseded() {
    for (theirs, starts) in [(5, true), (6, true), (9, false)] {
        let mut scene = Scene::new(Origin::Bootstrap(None));
        ["a", "b"].into_iter().for_each(|host| scene.at(host).cluster = ClusterId(theirs));
        scene.finds_intact_with(|found| found.superseded = [5, 6].map(ClusterId).into());
        assert_eq!(!has_exited(&scene), starts, "{theirs}");
    }
}

type Ids = &'static [u64];
/// Pairs of a superseded cluster and its successor.
type Pairs = &'static [(u64, u64)];

fn set(ids: Ids) -> BTreeSet<ClusterId> {
    ids.iter().copied().map(ClusterId).collect()
}

fn pairs(pairs: Pairs) -> BTreeSet<Supersession> {
    let pair = |it: &(u64, u64)| Supersession { old: ClusterId(it.0), successor: ClusterId(it.1) };
    pairs.iter().map(pair).collect()
}

#[test]
fn an_inherited_entry_stops_only_its_cluster_and_only_until_its_takeovers_are_undone() {
    // Cluster 1 meets cluster 2. Each has the clusters that it has superseded, and those of them
    // that it has inherited. The last set was abandoned in favour of cluster 1.
    type Sets = (Ids, Pairs);
    let cases: [(Sets, Sets, Ids, bool); 14] = [
        ((&[], &[]), (&[1], &[(1, 9)]), &[], true),
        // Rivals, and copies, which may have replaced clusters of their own.
        ((&[6], &[]), (&[6], &[]), &[], true),
        ((&[6, 7], &[(6, 5)]), (&[6, 7], &[(6, 5)]), &[], true),
        ((&[6], &[]), (&[6], &[(6, 1)]), &[], false),
        ((&[6], &[]), (&[6, 7], &[(6, 1)]), &[], false),
        ((&[6, 7], &[(6, 2)]), (&[6], &[]), &[], false),
        ((&[6, 8], &[(6, 5)]), (&[6, 7], &[(6, 5)]), &[], false),
        // Copies of the abandoned cluster.
        ((&[], &[]), (&[1], &[(1, 9)]), &[9], false),
        ((&[], &[]), (&[1, 7], &[(1, 9)]), &[9], false),
        ((&[], &[]), (&[1, 9], &[(1, 8), (1, 9), (9, 8)]), &[8, 9], false),
        // A later successor, its copies, and a copy of the abandoned cluster that has replaced it.
        ((&[], &[]), (&[1], &[]), &[9], true),
        ((&[], &[]), (&[1], &[(1, 8)]), &[9], true),
        ((&[], &[]), (&[1, 9], &[(1, 8), (9, 8)]), &[9], true),
        ((&[], &[]), (&[1], &[(1, 8), (1, 9)]), &[9], true),
    ];
    let summary = &Summary::default();
    for case @ (ours, theirs, abandoned, stops) in cases {
        let [ours, theirs] = [(1, ours), (2, theirs)].map(|(id, (superseded, inherited))| {
            (ClusterId(id), set(superseded), pairs(inherited))
        });
        let [own, other] =
            [&ours, &theirs].map(|(cluster, superseded, inherited)| RunningNodeFacts {
                cluster: *cluster,
                superseded,
                inherited,
                voters: 3,
                has_leader: true,
                summary,
            });
        let abandoned = set(abandoned).into_iter().map(|it| (own.cluster, it)).collect();
        let state = TakeoverState { abandoned, ..TakeoverState::default() };
        assert_eq!(state.after_round(own, &[other]).stop.is_some(), stops, "{case:?}");
    }
}

#[test]
fn a_copy_announces_the_cluster_that_took_over_if_there_is_only_one() {
    let mut scene = two_sites(true);
    (scene.own.superseded, scene.own.last) = (set(&[101, 102, 103]), LogIndex(9));
    scene.own.inherited = pairs(&[(102, 8), (103, 8), (103, 9)]);
    scene.finds_intact();
    scene.pass(1);
    let lineage = last!(scene, Action::Publish(it) => it.lineage.clone()).flatten();
    let successors = Vec::from_iter(lineage.unwrap().superseded.into_values());
    assert_eq!(successors, [CLUSTER, ClusterId(8), CLUSTER]);
}

#[test]
fn every_answer_that_proves_nothing_leads_to_the_request_for_a_proof() {
    let failures = [
        HostAnswer::Denied("another secret".into()),
        HostAnswer::Silent("no TLS".into()),
        HostAnswer::Busy,
        HostAnswer::Down,
    ];
    for has_secret in [true, false] {
        assert!(failures.iter().all(|it| it.may_hide_successor(CLUSTER, has_secret)));
        assert_eq!(successor(CLUSTER).may_hide_successor(CLUSTER, has_secret), !has_secret);
        assert!(!HostAnswer::Report(report(A)).may_hide_successor(CLUSTER, has_secret));
    }
}
