//! When a node stops for a successor, and which steps of a forced takeover it accepts.

use servers::lifecycle::takeover::{RequestTarget, Summary};
use succession::{Receiver, Request, Stage, Stop, Succession, TakeoverState};

use super::slow_hosts::pass_with_delay;
use super::*;

mod command;
mod mandates;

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

fn successor(service: ClusterId) -> HostAnswer {
    HostAnswer::Report(report_of(chosen(SUCCESSOR, service, 5), B))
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
        let expected = stops.then_some(Stop { cluster: CLUSTER, successor: Some(SUCCESSOR) });
        assert_eq!(stop(&scene), expected, "{has_secret} {named:?} {is_member}");
        assert_eq!(
            lifecycle_status(&scene) == (ServiceState::Superseded, Some("superseded")),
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
fn a_notice_stops_a_node_with_outdated_credentials_unless_its_own_mandate_is_later() {
    let notice = |epoch| HostAnswer::Notice(chosen(SUCCESSOR, CLUSTER, epoch).mandate);
    let cases = [
        (notice(5), 0, true),
        (notice(5), 6, false),
        (notice(0), 0, true), // from version 0.6.0
        (HostAnswer::Denied("another secret".into()), 0, false),
    ];
    for has_secret in [true, false] {
        for (answer, own_epoch, stops) in cases.clone() {
            let mut scene = two_sites(has_secret);
            scene.restart_with(|settings| settings.has_peer_tls = !has_secret);
            scene.own.lineage = chosen(CLUSTER, CLUSTER, own_epoch);
            scene.answers.insert("b", answer);
            let own = scene.own.lineage.clone();
            scene.finds_intact_with(|found| found.lineage = own);
            scene.pass(10);
            assert_eq!((stop(&scene).is_some(), has_served(&scene)), (stops, !stops));
        }
    }
}

#[test]
fn a_mandate_is_announced_and_believed_only_from_a_node_that_has_entries_of_its_cluster() {
    for is_tentative in [true, false] {
        let mut scene = two_sites(true);
        scene.own.lineage = chosen(CLUSTER, ClusterId(6), 1);
        scene.own.takeover.is_tentative = is_tentative;
        let mut other = report_of(chosen(SUCCESSOR, ClusterId(6), 2), B);
        other.takeover.is_tentative = is_tentative;
        scene.answers.insert("b", HostAnswer::Report(other));
        scene.finds_intact();
        scene.pass(2);
        let notices = last!(scene, Action::Publish(it) => it.notices.clone()).flatten().unwrap();
        assert_eq!([notices.mandate.is_none(), stop(&scene).is_none()], [is_tentative; 2]);
    }
}

#[test]
fn a_successor_stops_an_old_node_before_it_serves_and_calls_until_its_directory_is_gone() {
    let told = |scene: &Scene| last!(scene, Action::Tell(_, Request::Yield { mandate, .. }) => mandate.epoch);
    let old = Report { members: Vec::new(), ..report_of(Lineage::first(ClusterId(6)), A) };
    let (new, outdated) = (Level::NEWEST, Level::FOURTEENTH);
    for (has_secret, service, supported, epoch) in [
        (true, 6, new, Some(5)),
        (true, 6, outdated, Some(0)),
        (false, 6, new, None),
        (true, 9, new, None),
    ] {
        let mut scene = two_sites(has_secret);
        scene.restart_with(|it| it.takeover_state.old_hosts = ["old".to_owned()].into());
        scene.own.lineage = chosen(CLUSTER, ClusterId(service), 5);
        scene.answers.insert("old", HostAnswer::Report(Report { supported, ..old.clone() }));
        scene.finds_intact();
        scene.pass(3);
        assert_eq!((told(&scene), has_served(&scene)), (epoch, epoch.is_none()));

        let is_called =
            |scene: &Scene| !scene.lifecycle.settings().takeover_state.old_hosts.is_empty();
        scene.at("old").lineage.mandate = scene.own.lineage.mandate;
        scene.pass(10);
        assert_eq!(
            (lifecycle_status(&scene).0, is_called(&scene)),
            (ServiceState::Open, service == 6)
        );
        scene.at("old").lineage = Lineage::first(ClusterId(11));
        scene.pass(10);
        assert_eq!(is_called(&scene), !has_secret);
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
    assert_eq!(lifecycle_status(&scene).0, ServiceState::Superseded);
    scene.answers.insert("b", HostAnswer::Down);
    scene.pass(10);
    assert_eq!(lifecycle_status(&scene).0, ServiceState::Superseded, "only a person ends the stop");
    let resume = Request::Resume { cluster: CLUSTER, mandate: chosen(CLUSTER, CLUSTER, 6).mandate };
    let request_target = RequestTarget::Running(&scene.own, LAST);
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
            (ServiceState::Superseded, Some("superseded")),
            "{delay} s"
        );
        let opens =
            |it: &Action| matches!(it, Action::Publish(it) if it.service == ServiceState::Open);
        assert!(!scene.actions.iter().any(opens), "{delay} s");
    }
}

#[test]
fn a_node_stops_with_its_peer_and_resumes_with_it() {
    let mut scene = two_sites(true);
    scene.answers.insert("b", HostAnswer::Down);
    scene.own.leader = None;
    scene.at("a").lineage.mandate = chosen(SUCCESSOR, CLUSTER, 5).mandate;
    scene.finds_intact();
    scene.pass(1);
    let own = Stop { cluster: CLUSTER, successor: Some(SUCCESSOR) };
    assert_eq!((stop(&scene), lifecycle_status(&scene).0), (Some(own), ServiceState::Superseded));
    scene.at("a").lineage = chosen(CLUSTER, CLUSTER, 6);
    scene.pass(10);
    assert_eq!((stop(&scene), lifecycle_status(&scene).0), (None, ServiceState::Open));
}

#[test]
fn a_listed_standby_that_refuses_the_secret_or_has_another_cluster_stops_no_voter() {
    let takeover = Summary { is_configured_standby: true, ..Summary::default() };
    let foreign =
        HostAnswer::Report(Report { takeover, ..report_of(Lineage::first(ClusterId(9)), B) });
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
            lineage: Lineage::first(ticket),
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
fn a_node_starts_among_the_hosts_of_any_cluster_of_its_service() {
    for (theirs, service, starts) in [(5, 5, true), (6, 5, true), (9, 9, false)] {
        let mut scene = Scene::new(Origin::Bootstrap(None));
        let lineage = chosen(ClusterId(theirs), ClusterId(service), theirs - service);
        scene.answers.insert("a", HostAnswer::Report(report_of(lineage.clone(), A)));
        scene.answers.insert("b", HostAnswer::Report(report_of(lineage, B)));
        scene.finds_intact_with(|found| found.lineage = chosen(CLUSTER, ClusterId(5), 2));
        assert_eq!(!has_exited(&scene), starts, "{theirs}");
    }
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
