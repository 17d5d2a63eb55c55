//! Every disk is lost under load, twice, and the archive brings back all writes up to the moment that
//! `raft status` had reported. `$TEST_ARCHIVE` names an empty rclone path to use in place of a directory.

use std::collections::BTreeSet;
use std::env;

use super::Site;
use crate::common::Process;
use crate::common::cluster::await_some;
use crate::common::shape::Shape;
use crate::program::output::failed;

/// Number of writes after which a disaster may strike.
const WRITES: usize = 10;

fn now_in_microseconds() -> u64 {
    std::time::UNIX_EPOCH.elapsed().unwrap().as_micros() as u64
}

/// Returns the time up to which the archive restores, as the first node has heard it.
fn reported_end(site: &Site) -> Option<u64> {
    let status = site.run(0, &["cli", "--raw", "raft.status"]).stdout;
    serde_json::from_slice::<serde_json::Value>(&status).ok()?["archives"][0]["restorable_us"][1]
        .as_u64()
}

/// Writes until the archive has some of the writes. Returns those that it must have.
fn write_until_archived(site: &Site, round: usize) -> Vec<String> {
    let mut acknowledged = Vec::new();
    let end = await_some("writes in the archive", || {
        let member = format!("{round}-{}", now_in_microseconds());
        if site.run(0, &["cli", "sadd", "orders", &member]).stdout.ends_with(b"1\n") {
            acknowledged.push((member, now_in_microseconds()));
        }
        let (_, enough) = acknowledged.get(WRITES)?;
        reported_end(site).filter(|end| end >= enough)
    });
    acknowledged.into_iter().filter(|(_, at)| *at <= end).map(|(member, _)| member).collect()
}

/// Restores every host as the manual says, and starts the nodes on their empty disks.
fn restore(site: &mut Site, source: &str) -> [Process; 3] {
    let report = site.ok(0, &format!("restore {source}"));
    let until = report.split("pass --until ").nth(1).and_then(|rest| rest.lines().next()).unwrap();
    for node in [1, 2] {
        site.ok(node, &format!("restore {source} --until {until}"));
    }
    let nodes = [0, 1, 2].map(|node| site.start(node, &[]));
    site.await_key(0);
    if site.shape() == Shape::Standby {
        site.additions.get_or_init(|| site.complete_shape());
    }
    nodes
}

#[test]
#[ignore = "slow"]
fn all_disks_are_lost_twice() {
    let (mut site, place) = (Site::new(), env::var("TEST_ARCHIVE").unwrap_or("backups".into()));
    let (mut nodes, first) = site.bootstrap();
    let start_archiver = |site: &Site| {
        let mut archiver =
            Process::start(&mut site.raft(0, &["archive", &place, "--at", &site.address(2)]));
        archiver.log_where(|line| line.contains("stored a full backup"));
        archiver
    };
    let (mut archiver, mut expected) = (start_archiver(&site), BTreeSet::new());
    for round in 0..2 {
        expected.extend(write_until_archived(&site, round));
        // The archiver survives the first disaster, but not the second.
        if round == 1 {
            archiver.kill();
        }
        drop((nodes, site.additions.take()));
        (0..3).for_each(|node| site.empty(node));

        let mut source = place.clone();
        if round == 1 {
            let refusal = site.run(0, &["restore", &place]);
            failed(&refusal, 2, "name one of");
            let listed = String::from_utf8(refusal.stderr).unwrap();
            let is_newer = |word: &&str| word.contains("archive-") && !word.ends_with(&first);
            source = listed.split(' ').find(is_newer).unwrap().to_owned();
        }
        nodes = restore(&mut site, &source);
        let orders = site.ok(0, "cli --raw smembers orders");
        let lost =
            Vec::from_iter(expected.iter().filter(|it| !orders.lines().any(|line| line == *it)));
        assert!(lost.is_empty() && expected.len() > WRITES * (round + 1), "lost: {lost:?}");
        if round == 0 {
            archiver.log_where(|line| line.contains("belong to another cluster"));
            archiver.log_where(|line| line.contains("stored a full backup"));
        }
    }

    let status = String::from_utf8(site.run(0, &["status"]).stdout).unwrap();
    assert!(status.contains("cannot restore the latest writes"), "{status}");
    let _archiver = start_archiver(&site);
    write_until_archived(&site, 2);
    let drill = site.ok(0, &format!("restore {place} --drill"));
    assert!(drill.contains("match the digest") && !drill.contains("warning"), "{drill}");
    site.ok(0, &format!("restore {place}/archive-{first} --save first.raft"));
}
