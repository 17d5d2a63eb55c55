//! `raft why-leader` and `raft why-no-leader` on a cluster whose leaders are killed, transferred
//! and gone.

use crate::common::cluster::{Cluster, await_some};
use crate::common::shape::Shape;
use crate::program::output::{done, failed, run};

/// Returns what a command says, with all nodes to ask.
fn says(cluster: &Cluster, command: &str) -> String {
    let all: Vec<String> = cluster.all().iter().map(|node| cluster.address(*node)).collect();
    done(&run(&[command, "--at", &all.join(",")]))
}

#[test]
#[ignore = "slow"]
fn each_change_of_the_leader_has_its_reason() {
    let mut cluster = Cluster::start_new(3, &[]);
    let (first, term) = cluster.leader_after(0);
    let said = says(&cluster, "why-leader");
    assert!(said.starts_with(&format!("node {first} leads in term {term}, since ")), "{said}");
    assert!(said.contains("these nodes have no record of a previous leader"), "{said}");
    assert!(says(&cluster, "why-no-leader").contains(&format!("node {first} leads")));

    cluster.kill(first);
    let (second, _) = cluster.leader_after(term);
    let said = says(&cluster, "why-leader");
    assert!(said.contains(&format!("lost the connection to node {first}")), "{said}");
    assert!(said.contains(&format!("node {first} does not answer now")), "{said}");

    cluster.start(first);
    cluster.caught_up();
    done(&run(&["transfer", "--at", &cluster.address(second)]));
    let said = says(&cluster, "why-leader");
    assert!(said.contains(&format!("node {second} transferred leadership")), "{said}");

    let left = cluster.leader();
    cluster.kill_at_once(&cluster.others(left));
    await_some("it leads no more, and says why", || {
        let said = says(&cluster, "why-no-leader");
        said.contains("1 of 3 voters answer, and a leader needs the votes of 2").then_some(())
    });
    let advice =
        if Shape::current().standbys() > 0 { "raft takeover --force" } else { "raft recover" };
    assert!(says(&cluster, "why-no-leader").contains(advice));
    failed(&run(&["why-leader", "--at", &cluster.address(left)]), 69, "no leader");
}
