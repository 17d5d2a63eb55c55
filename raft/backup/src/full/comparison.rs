//! Compares a backup with the data of the other nodes. A backup is a copy of one node's memory, and
//! its checksums cannot show that this memory was corrupt.

use std::collections::BTreeMap;
use std::thread;
use std::time::{Duration, Instant};

use admin::protocol::backup::{CheckReport, MemberDigest};
use client::Reply;
use client::cluster::Cluster;

use crate::formats::digest::RecordedDigest;

/// Interval at which a node is asked whether the other nodes have computed their digests.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Maximum time to wait for the other nodes' digests, after the backup has been read.
const TIMEOUT: Duration = Duration::from_secs(600);

impl RecordedDigest {
    /// Returns the digest that more nodes have than any other, once no further answer can change that.
    pub fn of(report: &CheckReport) -> Option<RecordedDigest> {
        let [(digest, nodes), (_, rivals)] = most_common(report.members.iter());
        let is_settled = !report.is_pending || 2 * nodes > report.members.len();
        (is_settled && nodes > rivals).then_some(RecordedDigest {
            index: report.index?,
            digest,
            nodes,
        })
    }
}

/// Returns the two most common digests, each with its number of nodes, which may be zero.
fn most_common<'a>(members: impl Iterator<Item = &'a MemberDigest>) -> [(u64, usize); 2] {
    let mut counts = BTreeMap::new();
    members.filter_map(|it| it.digest).for_each(|it| *counts.entry(it).or_insert(0) += 1);
    let mut counts = Vec::from_iter(counts);
    counts.sort_by_key(|(_, count)| *count);
    [(); 2].map(|()| counts.pop().unwrap_or_default())
}

/// The outcome of comparing a backup with the other nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Comparison {
    /// Another node has the same digest, and no other digest has as much support.
    Verified(RecordedDigest),
    /// The cluster has one data node, or takes no digests.
    NotApplicable,
    /// No other node has reported a digest for that entry.
    NoAnswer,
    /// Other nodes have different data. Contains the addresses of the largest group of them, if it
    /// outnumbers the nodes that support the backup. In a tie, either side may be wrong.
    Differs(Vec<String>),
}

impl Comparison {
    /// Returns why the backup counts as unverified, if it does.
    pub fn why_unverified(&self) -> Option<&'static str> {
        match self {
            Comparison::Verified(_) | Comparison::NotApplicable => None,
            Comparison::NoAnswer => Some("no other data node has confirmed its digest"),
            Comparison::Differs(_) => Some("the nodes hold different data; run raft verify"),
        }
    }

    /// Compares a backup that has this digest, and was taken at the node `source`. Only an
    /// application can compute the digest of its own state, so without `digest`, the source's
    /// reported one is used.
    fn of(digest: Option<u64>, source: &str, report: &CheckReport) -> Comparison {
        let others = || report.members.iter().filter(|member| member.name != source);
        if others().next().is_none() {
            return Comparison::NotApplicable;
        }
        let reported = || report.members.iter().find(|member| member.name == source)?.digest;
        let Some(digest) = digest.or_else(reported) else { return Comparison::NoAnswer };
        let nodes = 1 + others().filter(|member| member.digest == Some(digest)).count();
        let [(rival, rivals), _] = most_common(others().filter(|it| it.digest != Some(digest)));
        match report.index {
            Some(index) if nodes > rivals.max(1) => {
                Comparison::Verified(RecordedDigest { index, digest, nodes })
            }
            _ if rivals == 0 => Comparison::NoAnswer,
            _ => {
                let group = others().filter(|member| member.digest == Some(rival));
                // The source counts against its own backup if only the file is wrong.
                let support = report.members.iter().filter(|it| it.digest == Some(rival)).count();
                let better = group.filter(|_| support > nodes);
                Comparison::Differs(better.filter_map(|member| member.address.clone()).collect())
            }
        }
    }
}

/// Waits for the other nodes' digests, and compares them with that of the backup. `first` is what its
/// node has reported so far.
pub fn compare(source: &mut Cluster, first: &CheckReport, digest: Option<u64>) -> Comparison {
    let (deadline, mut report) = (Instant::now() + TIMEOUT, first.clone());
    loop {
        let comparison = Comparison::of(digest, &first.node, &report);
        let is_final = match &comparison {
            Comparison::Verified(agreed) => 2 * agreed.nodes > report.members.len(),
            other => *other == Comparison::NotApplicable,
        };
        if is_final || !report.is_pending || Instant::now() >= deadline {
            return comparison;
        }
        thread::sleep(POLL_INTERVAL);
        match ask_again(source, first) {
            Some(newer) => report = newer,
            None => return comparison,
        }
    }
}

/// Asks for the digests again, falling back to the other members. The source may find its data
/// wrong and restart, but every node receives the digests of all others.
fn ask_again(source: &mut Cluster, first: &CheckReport) -> Option<CheckReport> {
    let index = first.index?.to_string();
    let ask = |node: &mut Cluster| {
        parse(node.call(&["RAFT.BACKUP", "DIGESTS", &index]).ok()?).filter(|it| it.index.is_some())
    };
    let mut addresses = first.members.iter().filter_map(|it| it.address.as_deref());
    ask(source).or_else(|| addresses.find_map(|it| ask(&mut Cluster::new(Some(it)).ok()?)))
}

/// Reads the reply to `RAFT.BACKUP DIGESTS`.
pub fn parse(reply: Reply) -> Option<CheckReport> {
    let Reply::Bulk(json) = reply else { return None };
    serde_json::from_slice(&json).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each digit is a node's digest, and a dash stands for none. The nodes are named from "0" on.
    fn report(digests: &str, is_pending: bool) -> CheckReport {
        let member = |(number, digit): (usize, char)| MemberDigest {
            name: number.to_string(),
            address: Some(format!("host{number}")),
            digest: digit.to_digit(10).map(u64::from),
        };
        let members = digests.chars().enumerate().map(member).collect();
        CheckReport { node: "0".into(), index: Some(9), is_pending, members }
    }

    #[test]
    fn a_backup_needs_another_node_and_more_support_than_any_other_digest() {
        let verified = |nodes| Comparison::Verified(RecordedDigest { index: 9, digest: 1, nodes });
        let differs =
            |hosts: &[&str]| Comparison::Differs(hosts.iter().map(|it| (*it).into()).collect());
        for (digests, expected) in [
            ("1", Comparison::NotApplicable),
            ("1--", Comparison::NoAnswer),
            ("11", verified(2)),
            ("-1-", verified(2)),
            ("112", verified(2)),
            ("12", differs(&[])),
            ("1-2", differs(&[])),
            ("11-22", differs(&[])),
            ("122", differs(&["host1", "host2"])),
            // The file counts, and not the memory that it was written from.
            ("222", differs(&["host1", "host2"])),
            ("22", differs(&["host1"])),
            ("13222", differs(&["host2", "host3", "host4"])),
        ] {
            assert_eq!(
                Comparison::of(Some(1), "0", &report(digests, false)),
                expected,
                "{digests}"
            );
        }
        for (digests, expected) in [
            ("11", verified(2)),
            ("-11", Comparison::NoAnswer),
            ("211", differs(&["host1", "host2"])),
        ] {
            assert_eq!(Comparison::of(None, "0", &report(digests, false)), expected, "{digests}");
        }
    }

    #[test]
    fn a_digest_is_recorded_once_it_is_undisputed() {
        for (digests, is_pending, expected) in [
            ("1", false, Some(1)),
            ("1--", true, None),
            ("1--", false, Some(1)),
            ("-22", true, Some(2)),
            ("122", false, Some(2)),
            ("12", false, None),
            ("--", false, None),
        ] {
            let recorded = RecordedDigest::of(&report(digests, is_pending));
            assert_eq!(recorded.map(|it| it.digest), expected, "{digests}");
        }
    }
}
