//! Empty nodes found one cluster, whatever fails meanwhile ("Bootstrap" in docs/internals/design.md).

use std::collections::BTreeSet;

use servers::node::founding::{Answer, Founder, Step};
use simulation::SimulatedDisk;
use simulation::founding::{self, Report};

#[test]
#[ignore = "slow"]
fn a_thousand_seeds_never_make_two_clusters() {
    let run = |seed| founding::run(seed).unwrap_or_else(|why| panic!("seed {seed}: {why}"));
    let reports = Vec::from_iter((1..=1_000).map(run));
    let count = |fits: fn(&Report) -> bool| reports.iter().filter(|report| fits(report)).count();
    assert_eq!(count(|report| report.clusters == 0), 0);
    assert_eq!(count(|report| report.clusters > 1 && report.emptied == 0), 0);
    let (again, joined) = (count(|it| it.clusters > 1), count(|it| it.joined > 0));
    assert!(again > 100 && joined > 100, "too mild: {again} founded again, {joined} took nodes in");
}

#[test]
fn copies_of_one_waiting_folder_are_not_two_members() {
    let members = BTreeSet::from(["a", "b"].map(String::from));
    let open = |disk: &mut _, name| Founder::open(disk, (name, members.clone()), None, 7).unwrap();
    let mut disk = SimulatedDisk::new();
    let (mut a, b) = (open(&mut disk, "a"), open(&mut disk.fork(), "b"));
    let step = a.decide(&[("b".to_owned(), Answer::Empty(b.offer().clone()))].into());
    assert!(matches!(&step, Step::Wait(why) if why.contains("copies of one")), "{step:?}");
}
