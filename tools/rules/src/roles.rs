//! Brings n1, one of three nodes, into a given role with a given log, by the steps of a real node:
//! entries come by AppendEntries, terms by messages, votes by replies. Its messages to n2 and n3
//! are dropped; the tests answer in their place.

use messages::LogPosition;
use states::{Config, Effects, Role};

use crate::inputs::{append, at, pre_vote_reply, vote_reply};
use crate::{Cluster, inputs};

/// n1 follows n2 in `term`. Its log holds one entry for each of `terms`, all durable, and is
/// committed up to `commit`.
pub fn follower(term: u64, terms: &[u64], commit: u64) -> Cluster {
    let mut cluster = Cluster::new(3);
    follow(&mut cluster, 1, term, terms, commit);
    cluster
}

/// n1 is a pre-candidate with the given term and log.
pub fn pre_candidate(term: u64, terms: &[u64]) -> Cluster {
    let mut cluster = follower(term, terms, 0);
    cluster.timeout(1);
    assert_eq!(cluster.node(1).role(), Role::PreCandidate);
    cluster.lose(None, None);
    cluster
}

/// n1 is a candidate in `term`; its new term and vote are not durable yet.
pub fn candidate_writing(term: u64, terms: &[u64]) -> Cluster {
    let mut cluster = pre_candidate(term - 1, terms);
    cluster.input(1, pre_vote_reply(2, term - 1, term, true));
    assert_eq!(cluster.node(1).role(), Role::Candidate);
    cluster
}

/// n1 is a candidate in `term`; its own vote is durable and counted, no other vote has arrived.
pub fn candidate(term: u64, terms: &[u64]) -> Cluster {
    let mut cluster = candidate_writing(term, terms);
    cluster.write_all(1);
    cluster.lose(None, None);
    cluster
}

/// n1 has just been elected in `term`, by its own vote and n2's. Its log is the given one, followed
/// by the no-op entry of its term. Also returns the effects of the turn that elected it.
pub fn elected(term: u64, terms: &[u64]) -> (Cluster, Effects) {
    let mut cluster = candidate(term, terms);
    let effects = cluster.input(1, vote_reply(2, term, term, true));
    assert_eq!(cluster.node(1).role(), Role::Leader);
    cluster.lose(None, None);
    (cluster, effects)
}

/// n1 leads `term`. Its log, the given one followed by the no-op entry, is durable on n1 alone.
pub fn leader(term: u64, terms: &[u64]) -> Cluster {
    let (mut cluster, _) = elected(term, terms);
    cluster.write_all(1);
    cluster
}

/// The node receives these entries from a leader of `term` and writes them.
pub fn follow(cluster: &mut Cluster, node: u64, term: u64, terms: &[u64], commit: u64) {
    let from = if node == 2 { 1 } else { 2 };
    cluster.input(node, append(from, term, at(0, 0), terms, commit));
    cluster.write_all(node);
    cluster.lose(None, None);
    assert_eq!(cluster.node(node).log(), log(terms));
}

/// The positions of a log with one entry for each of these terms.
pub fn log(terms: &[u64]) -> Vec<LogPosition> {
    (1..).zip(terms).map(|(index, term)| at(index, *term)).collect()
}

/// Settings for tests that count bytes: each AppendEntries carries one entry.
pub fn one_entry_at_a_time() -> Config {
    Config { append_bytes: 1, ..Config::default() }
}

/// Drops all messages of this leader until it steps down; returns the effects of that turn.
pub fn step_down(cluster: &mut Cluster, leader: u64) -> Effects {
    for _ in 0..20 {
        let effects = cluster.timeout(leader);
        cluster.lose(None, None);
        if cluster.node(leader).role() == Role::Follower {
            return effects;
        }
    }
    panic!("n{leader} leads on, though nobody answers");
}

/// Lets one election timeout pass, after which no follower counts its leader as alive.
pub fn silence(cluster: &mut Cluster) {
    cluster.advance(Config::default().election);
}

/// One message of each kind that an honest n2 could send in `term`.
pub fn every_message(term: u64) -> Vec<states::Input> {
    vec![
        inputs::pre_vote(2, term, at(0, 0)),
        inputs::pre_vote_reply(2, term, term + 1, false),
        inputs::request_vote(2, term, at(0, 0)),
        inputs::vote_reply(2, term, term, false),
        inputs::append(2, term, at(0, 0), &[], 0),
        inputs::matched(2, term, 0),
        inputs::heartbeat(2, term, 1, 0),
        inputs::echo(2, term, 0),
    ]
}
