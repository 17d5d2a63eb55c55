//! The second site changes its credentials, and the first site returns with the old ones.

use tls::testing::CertificateAuthority;

use super::super::{NAMES, Site, logs};
use crate::common::application::also_embedded;
use crate::common::{Ports, Process};

const OTHER_SECRET: (&str, &str) = ("RAFT_CLUSTER_SECRET", "a secret that the first site lacks");

impl Site {
    /// Restarts all standbys at once, with further settings.
    fn restart_second_site(&self, nodes: Vec<Process>, more: &[(&str, &str)]) -> Vec<Process> {
        drop(nodes);
        let settings = [more, &[("RAFT_STANDBY", "true")]].concat();
        (2..5).map(|node| self.start(node, &settings)).collect()
    }
}

#[test]
#[ignore = "slow"]
fn another_secret_stops_the_first_site_only_after_a_takeover() {
    let (mut site, mut nodes, _) = Site::two();
    let _second = site.restart_second_site(nodes.split_off(2), &[OTHER_SECRET]);
    drop(nodes);
    let mut first = [0, 1].map(|node| site.start_at_its_site(node));
    logs(&mut first[0], "does not accept this cluster.secret");
    site.await_key(0);
    drop(first);

    let old = site.secret.replace(OTHER_SECRET.1);
    site.await_no_leader();
    site.ok(2, "takeover --force --yes");
    site.secret = old;
    let _first = site.first_site_stops(&[]);

    site.secret = Some(OTHER_SECRET.1);
    let output = site.run(2, &["takeover", "--rejoin", "--yes"]);
    let refusal = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && refusal.contains("secret"), "{refusal}");
    assert!(!refusal.contains("do not answer"), "{refusal}");
}

#[test]
#[ignore = "slow"]
fn the_first_site_stops_for_a_successor_with_another_ca() {
    let (mut site, mut nodes, _) = Site { listed: NAMES.len(), ..Site::certified() }.start_both();
    nodes.drain(..2);
    site.await_no_leader();
    site.ok(2, "takeover --force --yes");
    let old = site.authority.replace(CertificateAuthority::default());
    let _second = site.restart_second_site(nodes, &[]);
    site.await_key(2);
    let _new = std::mem::replace(&mut site.authority, old);
    site.first_site_stops(&[]);
}

#[test]
#[ignore = "slow"]
fn the_first_site_stops_for_a_successor_that_has_turned_tls_off() {
    let (mut site, nodes, _) = Site { listed: NAMES.len(), ..Site::certified() }.start_both();
    let nodes = site.take_over(nodes);
    let authority = site.authority.take();
    let _second = site.restart_second_site(nodes, &[]);
    site.await_key(2);
    site.authority = authority;
    site.first_site_stops(&[]);
}

#[test]
#[ignore = "slow"]
fn a_successor_with_another_secret_is_found_at_a_listed_address_and_is_not_abandoned() {
    let (site, nodes, _) = Site::two();
    drop(site.take_over(nodes));
    let moved = Ports::claim(1).expect("a free port");
    let list = site.members(5).replace(&site.address(2), &moved.address(0).to_string());
    let list = ("RAFT_CLUSTER_MEMBERS", &*list);
    let mut successor = site.start(2, &[list, OTHER_SECRET, ("RAFT_CLIENT_PASSWORD", "another")]);
    logs(&mut successor, "ready");
    let _first = site.first_site_stops(&[list]);
    for goal in ["--resume", "--force"] {
        let output = site.run(0, &["takeover", goal, "--yes"]);
        let refusal = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && refusal.contains("node c is running"), "{refusal}");
    }
    drop(successor);
    site.ok(0, "takeover --resume --yes");
}

also_embedded![
    another_secret_stops_the_first_site_only_after_a_takeover,
    the_first_site_stops_for_a_successor_with_another_ca,
];
