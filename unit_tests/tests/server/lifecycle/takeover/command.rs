//! What `raft takeover --force` refuses before it changes anything, and its requests on the wire.

use std::collections::BTreeSet;

use admin::protocol::takeover::{Recorded, arguments};
use messages::LogPosition;
use succession::command::{Command, Goal, HeldState, Host, Role, Step};
use succession::{Plan, Upload};

use super::*;

/// The standbys b and c of the lost voter a.
fn standbys() -> Vec<Host> {
    let members = [("a", Role::Voter), ("b", Role::Standby), ("c", Role::Standby)];
    let host = |contact: &Contact| Host {
        contact: contact.clone(),
        cluster: CLUSTER,
        lineage: Lineage::first(CLUSTER),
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

const NOW: states::WallTime = states::WallTime(1 << 50);

fn begin(goal: Goal, without: BTreeSet<String>, hosts: &[Host]) -> Result<Command, String> {
    Command::new(goal, without, hosts, [].into(), NOW)
}

fn force(hosts: &[Host]) -> Step {
    begin(Goal::Force, BTreeSet::new(), hosts).expect("a cluster").next(hosts)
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
fn resuming_outranks_the_clock_and_all_that_the_nodes_know() {
    for (known, expected) in [(0, NOW.0), (2 * NOW.0, 2 * NOW.0 + 2)] {
        let mut hosts = standbys();
        hosts[1].takeover_state.withdrawn_epoch = known;
        let Step::Order(orders) = first_step(Goal::Resume, &[], &hosts) else { panic!("no order") };
        let resume = Request::Resume {
            cluster: CLUSTER,
            mandate: chosen(CLUSTER, CLUSTER, expected).mandate,
        };
        assert_eq!(orders, ["b", "c"].map(|name| (name.to_owned(), resume.clone())));
    }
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
    let mandate = plan.mandate.unwrap();
    assert_eq!(mandate.epoch, NOW.0 + 1);
    let requests = [
        Request::Prepare(plan.clone()),
        Request::Prepare(Plan { upload: Some(upload), ..plan.clone() }),
        Request::Yield { cluster: from, mandate, hosts: hosts.clone() },
        Request::Yield {
            cluster: from,
            mandate: chosen(to, ClusterId(0), 0).mandate,
            hosts: Vec::new(),
        },
        Request::Enter { from, to },
        Request::Withdraw { from, to },
        Request::Return { cluster: to, is_void: true },
        Request::Return { cluster: to, is_void: false },
        Request::Resume { cluster: mandate.cluster, mandate },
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
            stop: Some(Stop { cluster: from, successor: Some(to) }),
            succession: Some(Succession { from, to, votes: true, stage, left_at, hosts }),
            withdrawn: [to].into(),
            abandoned: [(from, to)].into(),
            unlogged_sites: plan.sites.clone(),
            old_hosts: ["a:1".to_owned()].into(),
            agreed: Some(from),
            plan: Some(plan.clone()),
            unconfirmed: Some(to),
            mandate,
            withdrawn_epoch: 3,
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
        let step = begin(Goal::Recover, BTreeSet::new(), &hosts).unwrap().next(&hosts);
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
    let mut command = begin(Goal::Restore, ["a".to_owned()].into(), &hosts).unwrap();
    assert_eq!(command.next(&hosts), Step::Read(vec!["b".to_owned(), "c".to_owned()]));
    command.set_source(HeldState { needed_capacity: 10 << 20, ..HeldState::default() });
    assert!(matches!(command.next(&hosts), Step::Upload(..)));
    hosts[1].capacity = Some(9 << 20);
    let step = command.next(&hosts);
    let words = "node c allows only 9 MiB of data, and it needs room for 10";
    assert!(matches!(&step, Step::Blocked(why) if why.contains(words)), "{step:?}");
    hosts[1].kind = messages::NodeKind::Witness;
    let step = command.next(&hosts);
    assert!(!matches!(&step, Step::Blocked(why) if why.contains("memory")), "{step:?}");
}

#[test]
fn a_recovery_checks_the_memory_of_only_those_nodes_that_lack_the_recovered_log() {
    for (last, refuses) in [(LAST, false), (LogPosition { index: LogIndex(1), ..LAST }, true)] {
        let mut hosts = standbys();
        hosts.iter_mut().for_each(|host| host.uploads = Some(BTreeSet::new()));
        (hosts[1].last, hosts[1].capacity) = (last, Some(1));
        let mut command = begin(Goal::Recover, ["a".to_owned()].into(), &hosts).unwrap();
        let read_at = Some((CLUSTER, LAST));
        command.set_source(HeldState { read_at, needed_capacity: 2, ..HeldState::default() });
        match command.next(&hosts) {
            Step::Blocked(why) => assert!(refuses && why.contains("memory"), "{why}"),
            step => assert!(!refuses && matches!(step, Step::Upload(..)), "{step:?}"),
        }
    }
}

#[test]
fn a_node_rejoins_only_the_cluster_that_was_chosen_last() {
    for (own_epoch, service, joins) in
        [(0, CLUSTER, true), (6, CLUSTER, false), (0, ClusterId(9), false)]
    {
        let mut hosts = standbys();
        let lineage = chosen(SUCCESSOR, service, 5);
        hosts[0] = Host { cluster: SUCCESSOR, lineage, serves: true, ..hosts[0].clone() };
        hosts[1].lineage = chosen(CLUSTER, CLUSTER, own_epoch);
        let step = begin(Goal::Rejoin, [].into(), &hosts).map(|mut it| it.next(&hosts));
        assert_eq!(matches!(step, Ok(Step::Order(_))), joins, "{step:?}");
    }
}

#[test]
fn a_refusal_names_all_hosts_that_do_not_report_their_state() {
    let (hosts, frozen) = (standbys(), ["x", "y"].map(|it| (it.to_owned(), String::new())));
    let command = Command::new(Goal::Force, BTreeSet::new(), &hosts, frozen.into(), NOW);
    let step = command.unwrap().next(&hosts);
    let options = "add --without x --without y";
    assert!(matches!(&step, Step::Unanswered(why) if why.ends_with(options)), "{step:?}");
}

fn first_step(goal: Goal, without: &[&str], hosts: &[Host]) -> Step {
    let without = without.iter().map(|name| name.to_string()).collect();
    begin(goal, without, hosts).expect("a cluster").next(hosts)
}

#[test]
fn a_forced_takeover_is_refused_while_the_first_site_may_work_or_has_newer_writes() {
    // Each case has the nodes that answer at the first site, which has the voters x, y and z.
    type Change = fn(&mut Host);
    let follows: Change = |host| host.leader = Some("x".into());
    let is_newer: Change = |host| host.last.index = LogIndex(10);
    type Names = &'static [&'static str];
    let cases: [(Names, Change, Names, Option<&str>); 8] = [
        (&["y"], |_| {}, &[], None),
        (&["y"], follows, &[], Some("node x is still the leader")),
        (&["y"], follows, &["x", "y"], Some("node x is still the leader")),
        (&["learner"], follows, &[], Some("node x is still the leader")),
        (&["y", "z"], |_| {}, &[], Some("a majority of the voters is running (y, z)")),
        (&["y", "z"], |host| host.last = LogPosition::ZERO, &[], None),
        (&["y"], is_newer, &[], Some("node y is running, and has newer writes")),
        (&["y"], is_newer, &["y"], None),
    ];
    for (names, change, without, refusal) in cases {
        let mut hosts = standbys();
        for host in &mut hosts {
            host.members.remove("a");
            host.members.extend(["x", "y", "z"].map(|name| (name.to_owned(), Role::Voter)));
            host.members.insert("learner".into(), Role::Other);
        }
        for name in names {
            let mut host = hosts[0].clone();
            host.contact.name = name.to_string();
            change(&mut host);
            hosts.push(host);
        }
        match (first_step(Goal::Force, without, &hosts), refusal) {
            (Step::Order(_), None) => {}
            (Step::Blocked(why), Some(words)) if why.contains(words) => {}
            (step, _) => panic!("{names:?} {refusal:?}: {step:?}"),
        }
    }
}

#[test]
fn no_command_passes_over_a_running_host_unless_that_is_left_out() {
    let mut hosts = standbys();
    (hosts[0].serves, hosts[0].lineage) = (true, chosen(CLUSTER, ClusterId(6), 1));
    let goals =
        [Goal::Force, Goal::Cancel, Goal::Rejoin, Goal::Resume, Goal::Restore, Goal::Recover];
    // Node c also answers at another address.
    let cases = [
        ("a", None, true),
        ("a", Some("a"), false),
        ("h:1", Some("h:1"), false),
        ("c", None, false),
    ];
    for goal in goals {
        for (name, without, refuses) in cases {
            let without = without.into_iter().map(str::to_owned).collect();
            let unreadable = [(name.to_owned(), "DENIED".to_owned())].into();
            let step = Command::new(goal, without, &hosts, unreadable, NOW).unwrap().next(&hosts);
            let has_refused = matches!(&step, Step::Unanswered(why) if why.contains("DENIED"));
            assert_eq!(has_refused, refuses, "{goal:?} {name}: {step:?}");
        }
    }
}

#[test]
fn no_cluster_is_replaced_while_one_of_its_nodes_is_heard_but_not_found() {
    for goal in [Goal::Force, Goal::Restore, Goal::Recover] {
        for (id, refuses) in [(None, true), (Some(NodeId(4)), false)] {
            let mut hosts = standbys();
            hosts[0].unknown_callers = [(NodeId(4), "d:17001".to_owned())].into();
            hosts[1].id = id;
            let step = first_step(goal, &["a"], &hosts);
            let has_refused = matches!(&step, Step::Unanswered(why) if why.contains("d:17001"));
            assert_eq!(has_refused, refuses, "{goal:?}: {step:?}");
        }
    }
}

#[test]
fn a_restore_without_the_voters_lets_the_whole_second_site_vote() {
    let mut hosts = standbys();
    hosts.iter_mut().for_each(|host| host.uploads = Some(BTreeSet::new()));
    for kinds in [[NodeKind::Data, NodeKind::Standby], [NodeKind::Standby; 2], [NodeKind::Data; 2]]
    {
        hosts.iter_mut().zip(kinds).for_each(|(host, kind)| host.kind = kind);
        let mut command = begin(Goal::Restore, ["a".to_owned()].into(), &hosts).unwrap();
        command.set_source(HeldState { cluster: CLUSTER, ..HeldState::default() });
        let Step::Upload(plan, _) = command.next(&hosts) else { panic!("no plan") };
        assert_eq!(Vec::from_iter(plan.voters.iter().map(|it| &*it.name)), ["b", "c"]);
    }
}

#[test]
fn a_node_that_is_too_old_for_the_successor_does_not_rejoin() {
    for is_outdated in [true, false] {
        let mut hosts = standbys();
        hosts[0] = Host {
            cluster: SUCCESSOR,
            lineage: chosen(SUCCESSOR, CLUSTER, 5),
            serves: true,
            ..hosts[0].clone()
        };
        hosts[1].is_outdated = is_outdated;
        match first_step(Goal::Rejoin, &[], &hosts) {
            Step::Blocked(why) => assert!(is_outdated && why.contains("too old"), "{why}"),
            step => assert!(!is_outdated && matches!(step, Step::Order(_)), "{step:?}"),
        }
    }
}
