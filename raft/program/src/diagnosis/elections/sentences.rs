//! Composes the output of `raft why-leader` and `raft why-no-leader`.

use std::collections::BTreeSet;

use admin::protocol::health::list;
use client::history::{Account, Past, What};
use client::status::ClusterStatus;
use jiff::Timestamp;

use crate::diagnosis::link_faults::{self, LinkFault};
use crate::diagnosis::survey;

const START_OR_RECOVER: &str = "start the voters that do not answer; if their data is lost for good, \
     run `raft recover`, as docs/disasters.md describes";

const START_OR_TAKE_OVER: &str = "start the voters that do not answer; if their site is lost, keep \
     it shut down, and run `raft takeover --force` on a standby, as docs/disasters.md describes";

/// The facts about a cluster, besides its status, that determine the advice when it has no leader.
#[derive(Default)]
pub struct ClusterTraits {
    /// The names of the recovering nodes, which do not vote until they have caught up with a
    /// leader.
    pub recovering: BTreeSet<String>,
    pub has_standbys: bool,
    pub transports_differ: bool,
}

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
        Some((old, term)) => lines.push(explain_previous_leader(&old, term, accounts, status)),
        None => lines.push("these nodes have no record of a previous leader".to_owned()),
    }
    let of_leader = |what: What| {
        events_for_node(accounts, leader, status.term).filter(move |(_, past)| past.what == what)
    };
    let voters: BTreeSet<&str> = of_leader(What::Votes).map(|(node, _)| node).collect();
    if !voters.is_empty() {
        lines.push(format!("it got the vote of {}", nodes(&voters)));
    }
    lines.extend(describe_silent_members(accounts, status));
    lines.extend(status.troubles.iter().filter(|it| survey::is_failure(it)).map(survey::line));
    Some(lines)
}

/// Explains how the previous leadership ended.
fn explain_previous_leader(
    old: &str,
    began: u64,
    accounts: &[Account],
    status: &ClusterStatus,
) -> String {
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
        format!("it was also the leader earlier, in term {began}")
    } else if own(What::HandsOver) && disk == Some(What::SlowDisk) {
        format!(
            "node {old} transferred leadership to it, because its own disk was much slower than \
             the others"
        )
    } else if own(What::NoSpace) {
        format!("the disk of node {old}, the previous leader, was full")
    } else if own(What::HandsOver) {
        format!(
            "node {old} transferred leadership to it: on request, at shutdown, before being \
             removed, or because it could not serve writes"
        )
    } else if own(What::LostMajority) {
        format!("node {old}, the previous leader, lost contact with the majority")
    } else if !lost.is_empty() {
        let has = if lost.len() == 1 { "has" } else { "have" };
        format!("{} {has} lost the connection to node {old}, the previous leader", nodes(&lost))
    } else {
        format!("node {old}, the previous leader, was silent for an election timeout")
    }
}

/// Tells why there is no leader.
pub fn why_no_leader(
    accounts: &[Account],
    status: &ClusterStatus,
    ClusterTraits { recovering, has_standbys, transports_differ }: &ClusterTraits,
) -> Vec<String> {
    let names = || status.members.iter().filter(|one| one.voter).map(|one| &*one.name);
    let voters = names().count();
    let majority = voters / 2 + 1;
    let answering: BTreeSet<&str> = accounts.iter().map(|account| &*account.node).collect();
    let answers = names().filter(|name| answering.contains(name)).count();
    let newest = events(accounts).map(|(_, past)| past.term).max().unwrap_or_default();
    let late = || events(accounts).filter(|(_, past)| past.term + 1 >= newest);
    let is_recovering: BTreeSet<&str> = names().filter(|name| recovering.contains(*name)).collect();
    // Before the first term, empty nodes may still elect each other, and nothing can be recovered.
    let lost = if status.term > 0 { is_recovering.clone() } else { BTreeSet::new() };
    // Exclude recovering nodes: they request no votes, so the others do not hear from them even on
    // a working network.
    let running = &answering - &lost;
    let missed = status.troubles.iter().flat_map(link_faults::missed_by);
    let (cut_off, mut faults): (BTreeSet<&str>, BTreeSet<LinkFault>) = missed
        .filter(|(node, _)| running.contains(node))
        .map(|(node, reason)| (node, LinkFault::of(reason, *transports_differ)))
        .unzip();
    let links = if cut_off.is_empty() { "" } else { " but do not all reach each other" };
    let mut lines = vec![format!(
        "{answers} of {voters} voters answer{links}, and a leader needs the votes of {majority}"
    )];
    lines.extend(describe_silent_members(accounts, status));
    lines.extend(is_recovering.iter().map(|node| {
        format!(
            "node {node} does not vote: it may have lost votes and entries, because its data \
             directory was empty or is an older copy"
        )
    }));
    let silent = silent_members(accounts, status);
    let relevant = |it| link_faults::without_guesses(it, |node| silent.contains(node));
    lines.extend(status.troubles.iter().filter_map(relevant).map(|it| survey::line(&it)));
    // These nodes have stopped on purpose, and their warnings say how to go on. Starting or recovering
    // the old voters could leave two clusters serving.
    if status.troubles.iter().any(|it| ["takeover", "superseded"].contains(&&*it.kind)) {
        return lines;
    }
    if voters - lost.len() < majority && !lost.is_empty() {
        lines.push(
            "too few voters have intact data, so waiting will not help: put their current data \
             directories back, or run `raft recover`, as docs/disasters.md describes"
                .to_owned(),
        );
        return lines;
    }
    if answers < majority + lost.len() && !silent.is_empty() {
        lines.push(if *has_standbys { START_OR_TAKE_OVER } else { START_OR_RECOVER }.to_owned());
    }
    let refusing = status.troubles.iter().filter(|it| link_faults::refuses_secret(it));
    let refusing: BTreeSet<&str> = refusing.map(|it| &*it.node).collect();
    if !refusing.is_empty() {
        let remedy = LinkFault::Secret.remedy();
        lines.push(format!("this command's secret is refused by {}: {remedy}", nodes(&refusing)));
    }
    if !cut_off.is_empty() {
        // Prefer specific causes: a node that cannot connect also looks silent to the other end,
        // which knows no cause.
        if faults.len() > 1 {
            faults.remove(&LinkFault::Network);
        }
        let remedies = Vec::from_iter(faults.into_iter().map(LinkFault::remedy)).join("; ");
        lines.push(format!(
            "clients can reach {}, but some nodes cannot: {remedies}",
            nodes(&cut_off)
        ));
        return lines; // any refused votes predate the link failure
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
            What::LogBehind => "has a less up-to-date log",
            What::HasVoted => "asked after it had already voted for another candidate",
            _ => continue,
        };
        told.insert(format!("node {node} did not vote for node {other}, which {why}"));
    }
    lines.extend(told);
    lines
}

/// Returns the members that do not answer for no known reason.
fn silent_members<'a>(accounts: &[Account], status: &'a ClusterStatus) -> BTreeSet<&'a str> {
    let answers = |name: &str| {
        accounts.iter().any(|account| account.node == name)
            || status.troubles.iter().any(|it| it.node == name && survey::is_failure(it))
    };
    let names = status.members.iter().map(|member| &*member.name);
    names.filter(|name| !answers(name)).collect()
}

fn describe_silent_members(accounts: &[Account], status: &ClusterStatus) -> Option<String> {
    let silent = silent_members(accounts, status);
    let verb = if silent.len() == 1 { "does" } else { "do" };
    (!silent.is_empty()).then(|| format!("{} {verb} not answer now", nodes(&silent)))
}

fn events(accounts: &[Account]) -> impl Iterator<Item = (&str, &Past)> {
    accounts.iter().flat_map(|account| account.events.iter().map(|past| (&*account.node, past)))
}

/// Returns the events of `term` that are about `node`.
fn events_for_node<'a>(
    accounts: &'a [Account],
    node: &'a str,
    term: u64,
) -> impl Iterator<Item = (&'a str, &'a Past)> {
    events(accounts)
        .filter(move |(_, past)| past.term == term && past.about.as_deref() == Some(node))
}

fn nodes(names: &BTreeSet<&str>) -> String {
    list(&Vec::from_iter(names))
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
                "nodes 2 and 3 have lost the connection to node 1, the previous leader",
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
            let said = why_no_leader(
                &accounts,
                &status,
                &ClusterTraits { recovering, ..ClusterTraits::default() },
            )
            .join("\n");
            assert_eq!(
                ["firewalls", "raft recover"].map(|word| said.contains(word)),
                advice,
                "{said}"
            );
        }
    }

    fn warned(kind: &str, text: &str) -> ClusterStatus {
        let [node, kind, text] = ["2", kind, text].map(str::to_owned);
        let troubles = vec![TroubleStatus { node, kind, about: None, lasts_ms: 0, text }];
        ClusterStatus { troubles, ..status(None, 4) }
    }

    #[test]
    fn the_remedy_for_unreachable_voters_follows_the_cause() {
        let accounts = ["1", "2", "3"].map(|node| account(node, &[]));
        let text = "no leader; node 1: silent; node 3: c:1 cannot be reached: the other end does not \
                    accept this cluster.secret; it has another or none";
        let lines = why_no_leader(&accounts, &warned("no-leader", text), &ClusterTraits::default());
        let remedy = LinkFault::Secret.remedy();
        let expected = format!("clients can reach nodes 1 and 3, but some nodes cannot: {remedy}");
        assert_eq!(lines.last(), Some(&expected));

        let refusal = warned("error", "TLS: the other end does not accept this cluster.secret");
        let lines = why_no_leader(&accounts[..1], &refusal, &ClusterTraits::default());
        let expected = format!("this command's secret is refused by node 2: {remedy}");
        assert_eq!(lines.last(), Some(&expected));
    }

    #[test]
    fn running_voters_that_are_cut_off_are_named_as_the_cause_first() {
        let accounts = ["1", "2", "3"].map(|node| account(node, &[]));
        let status = warned("no-leader", "no leader; node 1: silent; node 3: silent");
        assert_eq!(
            why_no_leader(&accounts, &status, &ClusterTraits::default())[0],
            "3 of 3 voters answer but do not all reach each other, and a leader needs the votes of 2"
        );
    }

    #[test]
    fn settings_are_not_suspected_for_nodes_that_are_down() {
        let closed = servers::transport::LinkFailure::Closed { address: "a:1".into() };
        let text = format!("no leader; node 1: {closed}; node 3: nothing listens at c:1");
        let mut status = warned("no-leader", &text);
        let unreached = warned("unreached", &closed.to_string()).troubles.remove(0);
        status.troubles.push(TroubleStatus { about: Some("1".into()), ..unreached });
        assert_eq!(
            why_no_leader(&[account("2", &[])], &status, &ClusterTraits::default())[2..],
            [
                "node 2 says: no leader; node 1: the process listening at a:1 closes the \
                 connection; node 3: nothing listens at c:1",
                START_OR_RECOVER
            ]
        );
    }

    #[test]
    fn a_cluster_with_two_sites_is_not_told_to_recover() {
        let (accounts, traits) =
            ([account("2", &[])], ClusterTraits { has_standbys: true, ..ClusterTraits::default() });
        let lines = why_no_leader(&accounts, &status(None, 4), &traits);
        assert_eq!(lines.last().unwrap(), START_OR_TAKE_OVER);
        let lines = why_no_leader(&accounts, &warned("superseded", "it has stopped"), &traits);
        assert_eq!(lines.last().unwrap(), "node 2 says: it has stopped");
    }

    #[test]
    fn without_a_majority_the_missing_nodes_are_named() {
        let accounts = [account("2", &[(4, What::LogBehind, Some("1"))])];
        assert_eq!(
            why_no_leader(&accounts, &status(None, 4), &ClusterTraits::default()),
            [
                "1 of 3 voters answer, and a leader needs the votes of 2",
                "nodes 1 and 3 do not answer now",
                START_OR_RECOVER,
                "node 2 did not vote for node 1, which has a less up-to-date log",
            ]
        );
    }
}
