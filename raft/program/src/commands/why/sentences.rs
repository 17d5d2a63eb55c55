//! The sentences of `raft why-leader` and `raft why-no-leader`.

use std::collections::BTreeSet;

use client::history::{Account, Past, What};
use client::status::ClusterStatus;
use jiff::Timestamp;

use crate::commands::survey;

const START_OR_RECOVER: &str = "start the voters that do not answer; if their data is lost for good, see `raft recover --help`";

/// Tells why the present leader leads. Returns `None` if there is none.
pub fn why_leader(accounts: &[Account], status: &ClusterStatus) -> Option<Vec<String>> {
    let leader = status.leader.as_deref()?;
    let mut lines = Vec::new();
    let elected = events(accounts)
        .find(|(node, past)| (*node, past.what, past.term) == (leader, What::Leads, status.term));
    let since = elected.map_or_else(String::new, |(_, past)| format!(", since {}", time(past)));
    lines.push(format!("node {leader} leads in term {}{since}", status.term));
    let led = |(node, past): (&'_ str, &'_ Past)| match past.what {
        What::Leads => Some((node.to_owned(), past.term)),
        What::Follows => Some((past.about.clone()?, past.term)),
        _ => None,
    };
    let before = events(accounts).filter(|(_, past)| past.term < status.term).filter_map(led);
    let before = before.max_by_key(|(_, term)| *term);
    match before {
        Some((old, term)) => lines.push(end_of(&old, term, accounts, status)),
        None => lines.push("these nodes remember no leader before it".to_owned()),
    }
    let of_leader = |what: What| {
        about(accounts, leader, status.term).filter(move |(_, past)| past.what == what)
    };
    let voters: BTreeSet<&str> = of_leader(What::Votes).map(|(node, _)| node).collect();
    if !voters.is_empty() {
        lines.push(format!("it got the vote of {}", nodes(&voters)));
    }
    lines.extend(silent(accounts, status));
    lines.extend(status.troubles.iter().filter(|it| survey::is_failure(it)).map(survey::line));
    Some(lines)
}

/// Tells how the leadership before the present one ended.
fn end_of(old: &str, began: u64, accounts: &[Account], status: &ClusterStatus) -> String {
    let leader = status.leader.as_deref().unwrap_or_default();
    let since = |past: &Past| past.term >= began && past.term <= status.term;
    let own = |what: What| {
        events(accounts).any(|(node, past)| node == old && past.what == what && since(past))
    };
    let lost: BTreeSet<&str> = events(accounts)
        .filter(|(_, past)| past.what == What::LostLeader && since(past))
        .filter(|(_, past)| past.about.as_deref() == Some(old))
        .map(|(node, _)| node)
        .collect();
    let disk = events(accounts)
        .filter(|(node, past)| *node == old && past.term <= began)
        .map(|(_, past)| past.what)
        .filter(|what| matches!(what, What::SlowDisk | What::QuickDisk))
        .last();
    if old == leader {
        format!("it had led before, in term {began}")
    } else if own(What::HandsOver) && disk == Some(What::SlowDisk) {
        format!(
            "node {old} transferred leadership to it, as its own disk was much slower than the \
             others"
        )
    } else if own(What::NoSpace) {
        format!("the disk of node {old}, which led before, was full")
    } else if own(What::HandsOver) {
        format!(
            "node {old} transferred leadership to it: on request, at shutdown, before being \
             removed, or because it could not serve writes"
        )
    } else if own(What::LostMajority) {
        format!("node {old}, which led before, lost contact with the majority")
    } else if !lost.is_empty() {
        let has = if lost.len() == 1 { "has" } else { "have" };
        format!("{} {has} lost the connection to node {old}, which led before", nodes(&lost))
    } else {
        format!("node {old}, which led before, was silent for an election timeout")
    }
}

/// Tells why there is no leader.
pub fn why_no_leader(
    accounts: &[Account],
    status: &ClusterStatus,
    recovering: &BTreeSet<String>,
) -> Vec<String> {
    let names = || status.members.iter().filter(|one| one.voter).map(|one| &*one.name);
    let voters = names().count();
    let majority = voters / 2 + 1;
    let answering: BTreeSet<&str> = accounts.iter().map(|account| &*account.node).collect();
    let answers = names().filter(|name| answering.contains(name)).count();
    let newest = events(accounts).map(|(_, past)| past.term).max().unwrap_or_default();
    let late = || events(accounts).filter(|(_, past)| past.term + 1 >= newest);
    let is_recovering: BTreeSet<&str> = names().filter(|name| recovering.contains(*name)).collect();
    let mut lines = Vec::new();
    if answers < majority + is_recovering.len() {
        lines.push(format!(
            "{answers} of {voters} voters answer, and a leader needs the votes of {majority}"
        ));
    } else {
        lines.push(format!(
            "{answers} of {voters} voters answer, and {majority} could elect a leader"
        ));
    }
    lines.extend(silent(accounts, status));
    lines.extend(is_recovering.iter().map(|node| {
        format!(
            "node {node} does not vote: it may have lost votes and entries, as \
             its directory was empty or is an older copy"
        )
    }));
    lines.extend(status.troubles.iter().map(survey::line));
    // Before the first term, empty nodes may still elect each other, and nothing can be recovered.
    let lost = if status.term > 0 { is_recovering.clone() } else { BTreeSet::new() };
    if voters - lost.len() < majority && !lost.is_empty() {
        lines.push(
            "too few voters have intact data, so waiting will not help: put their current data \
             directories back, or stop all nodes and see `raft recover --help`"
                .to_owned(),
        );
        return lines;
    }
    if answers < majority + lost.len() && silent(accounts, status).is_some() {
        lines.push(START_OR_RECOVER.to_owned());
    }
    // A recovering node asks for no votes, so the others miss it on a working network, too.
    let cut_off = missed(&(&answering - &lost), status);
    if !cut_off.is_empty() {
        lines.push(format!(
            "clients reach {}, but not all nodes do: check firewalls, peer.listen and the peer \
             addresses in cluster.members",
            nodes(&cut_off)
        ));
        return lines; // votes were refused before that
    }
    if status.troubles.is_empty() && answers >= majority + is_recovering.len() {
        lines.push(
            "no node has been without a leader for long: try again in a few seconds".to_owned(),
        );
    }
    let mut told = BTreeSet::new();
    for (node, past) in late() {
        let Some(other) = &past.about else { continue };
        let why = match past.what {
            What::LogBehind => "lacks entries that it has",
            What::HasVoted => "asked when it had voted for another one",
            _ => continue,
        };
        told.insert(format!("node {node} did not vote for node {other}, which {why}"));
    }
    lines.extend(told);
    lines
}

/// Returns those of the nodes that another one does not reach or hear. Each version names them in
/// the same way when it has no leader.
fn missed<'a>(nodes: &BTreeSet<&'a str>, status: &ClusterStatus) -> BTreeSet<&'a str> {
    let leaderless = || status.troubles.iter().filter(|warning| warning.kind == "no-leader");
    let is_missed = |node: &&str| {
        leaderless().any(|warning| warning.text.contains(&format!("; node {node}: ")))
    };
    nodes.iter().copied().filter(is_missed).collect()
}

/// Returns a line about the members that do not answer, if there are any for no known reason.
fn silent(accounts: &[Account], status: &ClusterStatus) -> Option<String> {
    let answers = |name: &str| {
        accounts.iter().any(|account| account.node == name)
            || status.troubles.iter().any(|it| it.node == name && survey::is_failure(it))
    };
    let names = status.members.iter().map(|member| &*member.name);
    let silent: BTreeSet<&str> = names.filter(|name| !answers(name)).collect();
    let verb = if silent.len() == 1 { "does" } else { "do" };
    (!silent.is_empty()).then(|| format!("{} {verb} not answer now", nodes(&silent)))
}

fn events(accounts: &[Account]) -> impl Iterator<Item = (&str, &Past)> {
    accounts.iter().flat_map(|account| account.events.iter().map(|past| (&*account.node, past)))
}

/// The events of a term that are about a node.
fn about<'a>(
    accounts: &'a [Account],
    node: &'a str,
    term: u64,
) -> impl Iterator<Item = (&'a str, &'a Past)> {
    events(accounts)
        .filter(move |(_, past)| past.term == term && past.about.as_deref() == Some(node))
}

fn nodes(names: &BTreeSet<&str>) -> String {
    let names: Vec<&str> = names.iter().copied().collect();
    match &names[..] {
        [one] => format!("node {one}"),
        [first @ .., last] => format!("nodes {} and {last}", first.join(", ")),
        [] => "no node".to_owned(),
    }
}

fn time(past: &Past) -> String {
    let at = i64::try_from(past.at_ms).ok().and_then(|at| Timestamp::from_millisecond(at).ok());
    at.map_or_else(|| "an unknown time".to_owned(), |at| format!("{at:.0}"))
}

#[cfg(test)]
mod tests {
    use client::status::TroubleStatus;

    use super::*;

    fn status(leader: Option<&str>, term: u64) -> ClusterStatus {
        let member = |name: &str| serde_json::json!({ "name": name, "address": "a:1", "id": "1", "voter": true });
        let members: Vec<_> = ["1", "2", "3"].map(member).into();
        let json = serde_json::json!({
            "cluster": "c", "node": "2", "role": "follower", "leader": leader, "leader_address": null,
            "term": term, "survives": null, "members": members, "limits": [], "refused_frames": 0,
            "troubles": [],
        });
        serde_json::from_value(json).expect("a status")
    }

    fn account(node: &str, events: &[(u64, What, Option<&str>)]) -> Account {
        let past = |(term, what, about): &(u64, What, Option<&str>)| Past {
            at_ms: 1_000 * term,
            term: *term,
            what: *what,
            about: about.map(str::to_owned),
        };
        Account { node: node.to_owned(), events: events.iter().map(past).collect() }
    }

    #[test]
    fn a_killed_leader_is_named_with_those_that_lost_it() {
        let accounts = [
            account("2", &[(1, What::LostLeader, Some("1")), (2, What::Leads, None)]),
            account("3", &[(1, What::LostLeader, Some("1")), (2, What::Votes, Some("2"))]),
            account("1", &[(1, What::Leads, None)]),
        ];
        let lines = why_leader(&accounts, &status(Some("2"), 2)).expect("a leader");
        assert_eq!(
            lines,
            [
                "node 2 leads in term 2, since 1970-01-01T00:00:02Z",
                "nodes 2 and 3 have lost the connection to node 1, which led before",
                "it got the vote of node 3",
            ]
        );
    }

    #[test]
    fn a_leadership_transfer_is_no_failure() {
        let accounts = [
            account("1", &[(1, What::Leads, None), (1, What::HandsOver, Some("2"))]),
            account("2", &[(2, What::Leads, None)]),
        ];
        let lines = why_leader(&accounts, &status(Some("2"), 2)).expect("a leader");
        assert!(lines[1].starts_with("node 1 transferred leadership"), "{lines:?}");
        assert_eq!(lines[2], "node 3 does not answer now");
        assert_eq!(why_leader(&accounts, &status(None, 2)), None);
    }

    #[test]
    fn a_slow_disk_is_the_reason_only_while_it_is_slow() {
        for (disk, is_reason) in [(What::SlowDisk, true), (What::QuickDisk, false)] {
            let events = [What::Leads, What::SlowDisk, disk, What::HandsOver];
            let accounts = [account("1", &events.map(|what| (1, what, None)))];
            let lines = why_leader(&accounts, &status(Some("2"), 2)).expect("a leader");
            assert_eq!(lines[1].contains("disk was much slower"), is_reason, "{lines:?}");
        }
    }

    #[test]
    fn recovery_is_advised_only_without_a_majority_of_intact_voters() {
        let (accounts, mut status) =
            (["1", "2", "3"].map(|node| account(node, &[])), status(None, 4));
        let [node, kind, text] = ["2", "no-leader", "no leader; node 3: silent"].map(str::to_owned);
        status.troubles.push(TroubleStatus { node, kind, about: None, lasts_ms: 0, text });
        for (recovering, advice) in
            [(&[][..], [true, false]), (&["3"], [false, false]), (&["2", "3"], [false, true])]
        {
            let recovering = recovering.iter().map(|name| name.to_string()).collect();
            let said = why_no_leader(&accounts, &status, &recovering).join("\n");
            assert_eq!(
                ["firewalls", "raft recover"].map(|word| said.contains(word)),
                advice,
                "{said}"
            );
        }
    }

    #[test]
    fn without_a_majority_the_missing_nodes_are_named() {
        let accounts = [account("2", &[(4, What::LogBehind, Some("1"))])];
        assert_eq!(
            why_no_leader(&accounts, &status(None, 4), &BTreeSet::new()),
            [
                "1 of 3 voters answer, and a leader needs the votes of 2",
                "nodes 1 and 3 do not answer now",
                START_OR_RECOVER,
                "node 2 did not vote for node 1, which lacks entries that it has",
            ]
        );
    }
}
