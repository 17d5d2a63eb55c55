//! Empty nodes bootstrap one cluster, whatever fails meanwhile ("Bootstrap" in
//! docs/internals/design.md).

use std::collections::BTreeSet;

use messages::ClusterId;
use servers::lifecycle::bootstrap::{Bootstrapper, MemberAnswer, Step};
use simulation::SimulatedDisk;
use simulation::bootstrap::{self, Report};

#[test]
#[ignore = "slow"]
fn a_thousand_seeds_never_make_two_clusters() {
    let run = |seed| bootstrap::run(seed).unwrap_or_else(|why| panic!("seed {seed}: {why}"));
    let reports = Vec::from_iter((1..=1_000).map(run));
    let count = |fits: fn(&Report) -> bool| reports.iter().filter(|report| fits(report)).count();
    assert_eq!(count(|report| report.clusters == 0), 0);
    assert_eq!(count(|report| report.clusters > 1 && report.emptied == 0), 0);
    let (again, joined) = (count(|it| it.clusters > 1), count(|it| it.joined > 0));
    assert!(again > 100 && joined > 100, "too mild: {again} founded again, {joined} took nodes in");
}

#[test]
fn copies_of_one_waiting_directory_are_not_two_members() {
    let members = BTreeSet::from(["a", "b"].map(String::from));
    let open =
        |disk: &mut _, name| Bootstrapper::open(disk, (name, members.clone()), None, 7).unwrap();
    let mut disk = SimulatedDisk::new();
    let (mut a, b) = (open(&mut disk, "a"), open(&mut disk.fork(), "b"));
    let step = a.decide(&[("b".to_owned(), MemberAnswer::Empty(b.offer().clone()))].into());
    assert!(matches!(&step, Step::Wait(why) if why.contains("copies of one")), "{step:?}");
}

/// Lets three hosts ask each other in this order. Returns the cluster that each has bootstrapped.
fn bootstrapped_by(hosts: [&str; 3], order: impl Iterator<Item = usize>) -> [Option<ClusterId>; 3] {
    let names = ["a", "b", "c"].map(String::from);
    let mut initial_members = [0, 1, 2].map(|node| {
        let own = (&*names[node], names.clone().into());
        let mut bootstrapper =
            Bootstrapper::open(&mut SimulatedDisk::new(), own, None, node as u64).unwrap();
        if hosts[node].starts_with("backup") {
            bootstrapper.restore_only(hosts[node].to_owned(), Default::default(), String::new());
        }
        bootstrapper
    });
    let mut answers = [0, 1, 2].map(|node| match hosts[node] {
        "old" => MemberAnswer::Member(ClusterId(1), Default::default()),
        "silent" => MemberAnswer::Silence(String::new()),
        _ => MemberAnswer::Empty(initial_members[node].offer().clone()),
    });
    let mut bootstrapped = [None; 3];
    for node in order {
        let MemberAnswer::Empty(_) = answers[node] else { continue };
        let round = names.clone().into_iter().zip(answers.clone()).collect();
        answers[node] = match initial_members[node].decide(&round) {
            Step::Wait(_) => MemberAnswer::Empty(initial_members[node].offer().clone()),
            Step::Join(cluster) => {
                assert_eq!(hosts[node], "empty", "{hosts:?}: a restore has vanished");
                MemberAnswer::Member(cluster, Default::default())
            }
            Step::Bootstrap(new) => {
                MemberAnswer::Member(*bootstrapped[node].insert(new.cluster), new.members)
            }
        };
    }
    bootstrapped
}

#[test]
fn restored_hosts_found_one_cluster_only_if_all_have_the_same_state() {
    let kinds = ["backup 1", "backup 2", "empty", "old", "silent"];
    let mut clusters = BTreeSet::new();
    for (mix, order) in (0..125).flat_map(|mix| (0..81).map(move |order| (mix, order))) {
        let hosts = [1, 5, 25].map(|place| kinds[mix / place % 5]);
        let order = [1, 3, 9, 27].map(|place| order / place % 3);
        let bootstrapped = bootstrapped_by(hosts, order.into_iter().chain([0, 1, 2].repeat(2)));
        let agree = hosts == [hosts[0]; 3] && kinds[..3].contains(&hosts[0]);
        assert_eq!(
            (bootstrapped, bootstrapped[0].is_some()),
            ([bootstrapped[0]; 3], agree),
            "{hosts:?} {order:?}"
        );
        clusters.extend(bootstrapped[0]);
    }
    assert_eq!(clusters.len(), 3, "the id follows from the state");
}
