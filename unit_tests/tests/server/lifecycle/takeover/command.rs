//! What `raft takeover --force` refuses before it changes anything, and its requests on the wire.

use std::collections::BTreeSet;

use admin::protocol::takeover::{Recorded, arguments};
use messages::LogPosition;
use servers::lifecycle::takeover::command::{Command, Goal, Host, Role, Source, Step};
use servers::lifecycle::takeover::{Plan, Upload};

use super::*;

/// The standbys b and c of the lost voter a.
fn standbys() -> Vec<Host> {
    let members = [("a", Role::Voter), ("b", Role::Standby), ("c", Role::Standby)];
    let host = |contact: &Contact| Host {
        contact: contact.clone(),
        cluster: CLUSTER,
        superseded: BTreeSet::new(),
        last: LAST,
        takeover_state: TakeoverState::default(),
        members: members.map(|(name, role)| (name.to_owned(), role)).into(),
        addresses: Vec::new(),
        groups: vec![["b", "c"].map(str::to_owned).into()],
        listed: BTreeSet::new(),
        leader: None,
        serves: false,
        is_intact: true,
        is_settled: false,
        is_outdated: false,
        clock_ahead: 0,
        free: Some(10 << 20),
        size: 10 << 20,
        ..Host::default()
    };
    report(A).members[1..].iter().map(host).collect()
}

fn force(hosts: &[Host]) -> Step {
    Command::new(Goal::Force, BTreeSet::new(), hosts).expect("a cluster").next(hosts)
}

#[test]
fn a_takeover_that_would_fail_or_do_harm_is_refused_with_its_cause() {
    type Fault = fn(&mut Vec<Host>);
    let cases: [(Fault, &str); 6] = [
        (|hosts| hosts[1].is_outdated = true, "node c runs a version that is too old"),
        (
            |hosts| hosts[1].free = Some(9 << 20),
            "node c has 9 MiB of free disk space, and needs 10",
        ),
        (|hosts| hosts[1].leader = Some("a".into()), "node a is still the leader"),
        (|hosts| hosts.iter_mut().for_each(|it| it.groups.clear()), "nothing to take over"),
        (|hosts| hosts.truncate(1), "standby c does not answer"),
        (
            |hosts| (hosts[1].is_intact, hosts[1].last.index) = (false, LogIndex(10)),
            "node c has the newest writes, but its data or files have failed a check",
        ),
    ];
    assert!(matches!(force(&standbys()), Step::Order(_)));
    for (fault, words) in cases {
        let mut hosts = standbys();
        fault(&mut hosts);
        let step = force(&hosts);
        assert!(matches!(&step, Step::Blocked(why) if why.contains(words)), "{step:?}");
    }
}

#[test]
fn resuming_is_not_done_while_a_silent_voter_may_know_a_successor() {
    let hosts = standbys();
    let step = Command::new(Goal::Resume, BTreeSet::new(), &hosts).expect("a cluster").next(&hosts);
    assert!(matches!(&step, Step::Blocked(why) if why.contains("and may have: a.")), "{step:?}");
}

#[test]
fn requests_and_marks_are_read_as_they_were_written_and_cut_ones_do_no_harm() {
    let Step::Order(orders) = force(&standbys()) else { panic!("no plan") };
    let Request::Prepare(plan) = orders[0].1.clone() else { panic!("{orders:?}") };
    let (from, to, hosts) = (CLUSTER, SUCCESSOR, vec!["b:1".to_owned()]);
    let upload = Upload {
        state: u64::MAX,
        is_recovery: true,
        archive: Some("s3:bucket".to_owned()),
        learners: plan.voters.clone(),
        witnesses: ["c".to_owned()].into(),
        old_hosts: ["a:1".to_owned()].into(),
    };
    let requests = [
        Request::Prepare(plan.clone()),
        Request::Prepare(Plan { upload: Some(upload), ..plan.clone() }),
        Request::Yield { cluster: from, successor: to },
        Request::Enter { from, to },
        Request::Withdraw { from, to },
        Request::Return { cluster: to, is_void: true },
        Request::Return { cluster: to, is_void: false },
        Request::Resume { cluster: from, abandoned: [].into() },
        Request::Resume { cluster: from, abandoned: [to].into() },
        Request::Join { from, to, votes: true, up_to: Some(LAST), hosts: hosts.clone() },
        Request::Join { from, to, votes: false, up_to: None, hosts: hosts.clone() },
    ];
    for request in requests {
        let words = arguments::write(request.clone());
        let words = Vec::from_iter(words.iter().map(String::as_str));
        assert_eq!(arguments::read(words[0], &words[1..]), Some(request.clone()));
        for length in 1..words.len() {
            assert_ne!(arguments::read(words[0], &words[1..length]), Some(request.clone()));
        }
    }
    for stage in [Stage::Entering, Stage::Joining, Stage::Settled, Stage::Leaving, Stage::Returning]
    {
        let (left_at, hosts) = (Some(LogPosition::ZERO), hosts.clone());
        let takeover_state = TakeoverState {
            stop: Some(Stop { cluster: from, successor: Some(to), is_for_rival: true }),
            succession: Some(Succession { from, to, votes: true, stage, left_at, hosts }),
            withdrawn: [to].into(),
            abandoned: [(from, to)].into(),
            unlogged_sites: plan.sites.clone(),
            old_hosts: ["a:1".to_owned()].into(),
            agreed: Some(from),
            plan: Some(plan.clone()),
            unconfirmed: Some(to),
        };
        let json = serde_json::to_string(&Recorded::from(takeover_state.clone())).unwrap();
        assert_eq!(
            TakeoverState::from(serde_json::from_str::<Recorded>(&json).unwrap()),
            takeover_state
        );
    }
}

#[test]
fn a_recovery_waits_for_a_leader_that_has_just_lost_its_majority() {
    let members = ["a", "b", "c"].map(|name| (name.to_owned(), Role::Voter));
    // Each is whether the directory is empty, and the end of its log.
    let [intact, empty, readmitted] =
        [(false, LAST), (true, Default::default()), (false, Default::default())];
    let host = |(contact, (is_empty, last)): (&Contact, _)| Host {
        contact: contact.clone(),
        is_empty,
        cluster: CLUSTER,
        last,
        members: members.clone().into(),
        leader: Some("a".to_owned()),
        serves: contact.name == "a",
        ..Host::default()
    };
    for (second, waits) in [(empty, true), (readmitted, true), (intact, false)] {
        let hosts = Vec::from_iter(report(A).members.iter().zip([intact, second, empty]).map(host));
        let step = Command::new(Goal::Recover, BTreeSet::new(), &hosts).unwrap().next(&hosts);
        match step {
            Step::Wait(_) => assert!(waits),
            Step::Blocked(why) => assert!(!waits && why.contains("nothing to recover"), "{why}"),
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn a_restore_asks_for_the_users_and_then_checks_the_memory_of_each_data_node() {
    let mut hosts = standbys();
    for host in &mut hosts {
        (host.uploads, host.capacity) = (Some(BTreeSet::new()), Some(10 << 20));
    }
    let mut command = Command::new(Goal::Restore, ["a".to_owned()].into(), &hosts).unwrap();
    assert_eq!(command.next(&hosts), Step::Read(vec!["b".to_owned(), "c".to_owned()]));
    command.set_source(Source { needed_capacity: 10 << 20, ..Source::default() });
    assert!(matches!(command.next(&hosts), Step::Upload(..)));
    hosts[1].capacity = Some(9 << 20);
    let step = command.next(&hosts);
    let words = "node c allows only 9 MiB of data, and it needs room for 10";
    assert!(matches!(&step, Step::Blocked(why) if why.contains(words)), "{step:?}");
    hosts[1].kind = messages::NodeKind::Witness;
    let step = command.next(&hosts);
    assert!(!matches!(&step, Step::Blocked(why) if why.contains("memory")), "{step:?}");
}
