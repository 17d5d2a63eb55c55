//! Member lists that omit members, as `docs/members.md` describes them.

use super::{SECRET, Site, logs};
use crate::common::Process;
use crate::common::application::also_embedded;

/// Starts five nodes, and restarts node a as their leader with a list of three.
fn lead_with_a_short_list(site: &Site) -> [Process; 5] {
    let mut nodes = [0, 1, 2, 3, 4].map(|node| site.start(node, &[]));
    site.awaits(0, &["cli", "set", "kept", "yes"], |reply| reply == "OK\n");
    site.await_key(0);
    nodes[0].kill();
    site.awaits(1, &["cli", "set", "kept", "yes"], |reply| reply == "OK\n");
    nodes[0] = site.start(0, &[("RAFT_CLUSTER_MEMBERS", &site.members(3))]);
    site.awaits(1, &["transfer", "a"], |_| true);
    nodes
}

#[test]
#[ignore = "slow"]
fn a_node_that_a_leader_with_a_short_list_has_readmitted_counts_all_voters() {
    let site = Site { listed: 5, ..Site::new() };
    let [_a, b, mut c, d, e] = lead_with_a_short_list(&site);
    c.kill();
    site.empty(2);
    let mut c = site.start(2, &[]);
    logs(&mut c, "voters: a, b, c, d, e");
    site.await_key(2);
    drop((b, d, e));
    logs(&mut c, "no leader for");
    assert!(!site.run(2, &["cli", "set", "owner", "first"]).status.success());
}

#[test]
#[ignore = "slow"]
fn members_that_the_leaders_list_omits_cause_a_warning_and_can_be_removed() {
    let site = Site { listed: 5, ..Site::new() };
    let mut nodes = lead_with_a_short_list(&site);
    logs(&mut nodes[0], "cluster.members omits members of the cluster: d, e.");
    site.await_voters(5);
    site.awaits(0, &["member", "remove", "d", "e", "--yes"], |_| true);
    site.await_voters(3);
    site.awaits(0, &["status"], |status| !status.contains("omits"));
}

#[test]
#[ignore = "slow"]
fn a_node_answers_a_member_that_its_list_omits() {
    let site = Site::new();
    let ([a, b, _c], _) = site.bootstrap();
    drop((a, b));
    let _a = site.start(0, &[("RAFT_CLUSTER_MEMBERS", &site.members(2))]);
    site.awaits(0, &["cli", "set", "kept", "again"], |reply| reply == "OK\n");
}

/// Lets node a bootstrap a cluster with a list of one, and b and c join it. Then a loses its disk.
fn outgrow_the_list_of_a(site: &Site) -> [Process; 2] {
    let a = site.start(0, &[("RAFT_CLUSTER_MEMBERS", &site.members(1))]);
    let others = [1, 2].map(|node| site.start(node, &[]));
    site.await_voters(3);
    drop(a);
    site.empty(0);
    others
}

#[test]
#[ignore = "slow"]
fn an_emptied_host_with_an_outdated_list_does_not_serve_beside_its_cluster() {
    for site in [Site::new(), Site::certified()] {
        let _others = outgrow_the_list_of_a(&site);
        let mut a = site.start(0, &[("RAFT_CLUSTER_MEMBERS", &site.members(1))]);
        logs(&mut a, "another cluster counts this address");
        assert!(!site.run(0, &["cli", "set", "k", "v"]).status.success());

        drop(a);
        site.empty(0);
        logs(&mut site.start(0, &[]), "has everything, and votes");
    }
}

fn callers_that_prove_nothing_do_not_stop_a_new_cluster() {
    let mut site = Site { secret: None, ..Site::new() };
    let _others = outgrow_the_list_of_a(&site);
    (site.secret, site.listed) = (Some(SECRET), 1);
    let mut a = site.start(0, &[("RAFT_CLUSTER_SECOND_SECRET", "none")]);
    logs(&mut a, "it is meant for another node");
    site.awaits(0, &["cli", "set", "k", "v"], |reply| reply == "OK\n");
}

also_embedded![
    an_emptied_host_with_an_outdated_list_does_not_serve_beside_its_cluster,
    callers_that_prove_nothing_do_not_stop_a_new_cluster,
];
