//! Tables of what a leader sends to a follower, and of log time. The expected values are counted by
//! hand or computed by the plain definition.

use messages::{
    Entry, Heartbeat, Level, LogIndex, LogPosition, LogTime, Message, NodeId, Payload,
    RequestVoteReply, Round, Term,
};
use rules::inputs::{at, entry, matched, mismatched, pre_vote_reply};
use rules::notation::sends;
use rules::{Cluster, Node, inputs, roles};
use states::{Config, Effects, Input, RequestId, Time, WallTime, WriteId};

/// n3's progress as its leader n1 sees it. n1 leads term 5 with a log of the terms 1 1 2 2 4 4 and
/// its no-op entry 7@5. Each row has a message from n3, the messages that n1 sends it at once, and
/// the index up to which n1 knows n3's log to match.
#[test]
fn progress() {
    let probe = |previous: &str, entries: &str| {
        vec![format!("@5 → n3 AppendEntries prev={previous} [{entries}] commit=0")]
    };
    let nothing = Vec::<String>::new;
    let stale = || mismatched(3, 5, 6, at(4, 2));
    let table = vec![
        (stale(), probe("4@2", "5@4 6@4 7@5"), 0),
        (stale(), nothing(), 0), // the same refusal again
        (mismatched(3, 5, 2, at(1, 1)), nothing(), 0), // of an append that was never sent
        (matched(3, 5, 0), nothing(), 0), // no news
        (mismatched(3, 5, 4, at(9, 9)), probe("3@2", "4@2 5@4 6@4 7@5"), 0), // impossible, but a refusal
        (mismatched(3, 5, 3, at(0, 0)), probe("0@0", "1@1 2@1 3@2 4@2 5@4 6@4 7@5"), 0),
        (mismatched(3, 5, 0, at(0, 0)), nothing(), 0), // position zero cannot be refused
        (matched(3, 5, 7), nothing(), 7),
        (matched(3, 5, 5), nothing(), 7),              // late
        (mismatched(3, 5, 6, at(1, 1)), nothing(), 7), // late: n3 holds 6@4 meanwhile
        (matched(3, 5, 8), nothing(), 7),              // beyond the log
    ];
    let mut cluster = roles::leader(5, &[1, 1, 2, 2, 4, 4]);
    for (number, (input, expected, known)) in table.into_iter().enumerate() {
        let effects = cluster.input(1, input);
        let sends: Vec<String> = sends(&effects).into_iter().filter(|s| s.contains("n3")).collect();
        assert_eq!(sends, expected, "step {number}");
        let matched = cluster.node(1).raft.state().match_index(NodeId(3));
        assert_eq!(matched, Some(LogIndex(known)), "step {number}");
    }
}

/// The number of messages under way is limited, and so is the number of their bytes.
#[test]
fn the_window_is_limited_in_messages_and_bytes() {
    let bytes_in_flight = |messages, bytes, count: usize| {
        let config = Config {
            window_messages: messages,
            window_bytes: bytes,
            append_bytes: 1,
            ..Config::default()
        };
        let mut cluster = Cluster::with(3, config);
        cluster.elect(1);
        let appended = |effects: Effects| {
            let to_n3 = |send: &&(NodeId, Term, Message)| {
                send.0 == NodeId(3) && matches!(send.2, Message::AppendEntries(_))
            };
            effects.immediate_messages.iter().filter(to_n3).count()
        };
        (0..count).map(|_| appended(cluster.propose(1, 100, None))).sum::<usize>()
    };
    assert_eq!(bytes_in_flight(4, usize::MAX, 10), 4);
    assert_eq!(bytes_in_flight(16, usize::MAX, 10), 10);
    // An entry counts as 132 bytes: before the third 264 bytes are under way, before the fourth
    // 396.
    assert_eq!(bytes_in_flight(16, 300, 10), 3);
    assert_eq!(bytes_in_flight(16, 264, 10), 2);
    assert_eq!(bytes_in_flight(16, 1, 10), 1);
}

/// The log time of n1's no-op entry. n1 is elected with a log whose only entry has the log time
/// `last`. Its own wall clock shows `wall`; those of the other voters, just enough for a majority,
/// show `others`.
fn log_time_of_the_no_op(last: u64, wall: u64, others: &[u64]) -> u64 {
    let (node, _) = elected(others.len() as u64 * 2 + 1, last, wall, others);
    node.raft.replica.log().last_entry_time().0
}

fn turn(node: &mut Node, now: u64, wall: u64, input: Input) -> Effects {
    node.raft.begin_turn(Time(now), WallTime(wall));
    node.raft.step(input);
    node.raft.finish_turn()
}

fn elected(count: u64, last: u64, wall: u64, others: &[u64]) -> (Node, u64) {
    let (mut node, _) = Node::start(1, count, Config::default(), Time(0));
    let position = at(1, 1);
    let append = inputs::append_entries(2, 1, LogPosition::ZERO, vec![entry(position, last)], 0);
    turn(&mut node, 0, wall, append);
    elect(node, count, wall, others)
}

/// Elects a follower that has made one write, in the next term.
fn elect(mut node: Node, count: u64, wall: u64, others: &[u64]) -> (Node, u64) {
    let now = node.raft.state().deadline().expect("a voter").0;
    let term = node.raft.replica.term().0 + 1;
    turn(&mut node, now, wall, Input::WriteDurable(WriteId(1)));
    turn(&mut node, now, wall, Input::Timeout);
    for voter in 2..=count {
        turn(&mut node, now, wall, pre_vote_reply(voter, term - 1, term, true));
    }
    turn(&mut node, now, wall, Input::WriteDurable(WriteId(2)));
    for (voter, theirs) in (2..).zip(others) {
        let reply = RequestVoteReply {
            request_term: Term(term),
            granted: true,
            wall_clock: *theirs,
            max_feature_level: Level::NEWEST,
            candidate_last_position: LogPosition::ZERO,
        };
        turn(&mut node, now, wall, inputs::message(voter, term, Message::RequestVoteReply(reply)));
    }
    assert_eq!(node.role(), states::Role::Leader);
    (node, now)
}

/// The first entry of a term may step log time forward, to the time that a majority of all voters
/// has reached. It never steps log time back.
#[test]
fn the_first_entry_of_a_term_steps_log_time_to_what_a_majority_has_reached() {
    for (last, wall, others, expected) in [
        (1, 5_000, &[5_000][..], 5_000),
        (9_000, 5_000, &[5_000], 9_000), // the log is ahead, and its time never falls
        (1, 9_000_000, &[5_000], 5_000), // the lower of two: no clock alone moves log time ahead
        (1, 5_000, &[9_000_000], 5_000),
        (1, 5_000, &[9_000_000, 9_000_000], 5_000), // nor do two of five
        (1, 5_000, &[u64::MAX, 6_000], 5_000),      // a voter's clock may show anything
        (1, 5_000, &[0, 6_000], 1),
    ] {
        let time = log_time_of_the_no_op(last, wall, others);
        assert_eq!(time, expected, "last entry {last}, own {wall}, voters {others:?}");
    }
}

/// The leader of term 2 has not counted an outage that the leader of term 1 had seen pass.
#[test]
fn log_time_of_an_earlier_leader_counts_only_as_far_as_wall_clocks_confirm() {
    let config = Config { first_level: Level::NEWEST, ..Config::default() };
    let (mut node, _) = Node::start(1, 3, config, Time(0));
    let heartbeat =
        Heartbeat { log_time: LogTime(9_000_000), ..Heartbeat::new(Round(1), LogIndex(0)) };
    let first = Entry { payload: Payload::RaiseLevel(Level::NEWEST), ..entry(at(1, 2), 1_000) };
    node.raft.begin_turn(Time(0), WallTime(5_000));
    node.raft.step(inputs::message(2, 1, Message::Heartbeat(heartbeat)));
    node.raft.step(inputs::append_entries(3, 2, LogPosition::ZERO, vec![first], 0));
    node.raft.finish_turn();
    let (node, _) = elect(node, 3, 5_000, &[5_000]);
    assert_eq!(node.raft.replica.log().last_entry_time(), LogTime(5_000));
}

/// Log time follows the leader's monotonic clock, and approaches wall time by at most one percent.
/// The table shows how far it advances in the first second after the election, for each difference
/// between the clocks.
#[test]
fn log_time_follows_the_monotonic_clock_within_one_percent() {
    for (offset, advanced) in [
        (0_i64, 1_000_000),
        (5_000, 1_005_000),  // half a percent ahead: reached at once
        (-5_000, 995_000),   // half a percent behind
        (10_000, 1_010_000), // one percent ahead: just reached
        (10_001, 1_010_000),
        (60_000_000, 1_010_000), // a minute ahead: approached by one percent
        (-60_000_000, 990_000),
    ] {
        let wall = 100_000_000_u64;
        let (mut node, now) = elected(3, 1, wall, &[wall]);
        let start = node.raft.replica.log().last_entry_time().0;
        assert_eq!(start, wall);
        let later = wall.checked_add_signed(1_000_000 + offset).expect("a time");
        let propose = Input::Propose { id: RequestId(1), leader_term: None, items: vec![] };
        turn(&mut node, now + 1_000_000, later, propose);
        let elapsed = node.raft.replica.log().last_entry_time().0 - start;
        assert_eq!(elapsed, advanced, "wall clock off by {offset} µs");
    }
}

/// A follower accepts no entry whose log time is lower than that of the entry before it.
#[test]
fn log_time_never_falls_along_a_log() {
    let entries = |times: &[u64]| -> Vec<Entry> {
        (2..).zip(times).map(|(index, time)| entry(at(index, 1), *time)).collect()
    };
    for (times, taken) in [(&[7, 7][..], true), (&[7, 9], true), (&[6], false), (&[9, 8], false)] {
        let mut cluster = Cluster::new(3);
        let first = vec![entry(at(1, 1), 7)];
        cluster.input(1, inputs::append_entries(2, 1, LogPosition::ZERO, first, 0));
        cluster.input(1, inputs::append_entries(2, 1, at(1, 1), entries(times), 0));
        let last = if taken { 1 + times.len() as u64 } else { 1 };
        assert_eq!(cluster.node(1).log().len() as u64, last, "{times:?}");
    }
}
