//! Clusters that have only a part of their links.

use messages::{
    AppendEntries, Content, Entry, LentEntries, LogIndex, LogPosition, Message, Payload, Term,
};
use servers::group::api::Outcome;

use crate::bench::{Bench, command};

/// All other nodes reach only node 5, and would not vote for it, since it lacks what they have.
#[test]
fn a_node_that_alone_reaches_a_majority_leads_even_if_its_log_was_behind() {
    let mut bench = Bench::newest(5);
    bench.run_for(100);
    bench.isolate(5);
    let writes: Vec<_> = (0..50).map(|number| command(&format!("write {number}"))).collect();
    let written = bench.submit(1, writes);
    bench.run_for(100);
    assert!(matches!(bench.outcome(written), Some(Outcome::Done { .. })));

    bench.heal();
    bench.isolate(1);
    for (one, other) in [(2, 3), (2, 4), (3, 4)] {
        bench.cut(one, other);
        bench.cut(other, one);
    }
    bench.run_for(1_500);
    assert_eq!(bench.leader_among(&[2, 3, 4, 5]), Some(5));
    let write = bench.submit(5, vec![command("a")]);
    bench.run_for(100);
    assert!(matches!(bench.outcome(write), Some(Outcome::Done { .. })));
    assert_eq!(bench.machine(5).commands.len(), 51);
}

/// A message of this term.
fn say(bench: &mut Bench, from: u64, term: u64, message: Message) {
    let content = Content::Raft { term: Term(term), message };
    bench.deliver(from, 2, vec![content]);
    bench.turn(2);
}

/// Node 2, which hears nobody any more. Returns its last position, and a no-op entry of each term
/// after that.
fn alone() -> (Bench, LogPosition, impl Fn(u64) -> Entry) {
    let mut bench = Bench::newest(3);
    bench.run_for(100);
    bench.isolate(2);
    bench.run_for(700);
    let log = bench.server(2).replica().log();
    let (previous, time) = (log.last(), log.last_entry_time());
    let entry = move |term| {
        let position = LogPosition { term: Term(term), index: previous.index.next() };
        Entry { position, time, payload: Payload::NoOp }
    };
    (bench, previous, entry)
}

fn lent(previous: LogPosition, entry: Entry) -> Message {
    let (last, entries) = (entry.position, vec![entry]);
    Message::LentEntries(LentEntries {
        sender_last_position: last,
        previous,
        entries,
        commit: Default::default(),
    })
}

#[test]
fn nobody_takes_entries_of_an_older_log() {
    let (mut bench, previous, entry) = alone();
    say(&mut bench, 3, 9, lent(previous, entry(8)));
    say(&mut bench, 1, 9, lent(previous, entry(7)));
    assert_eq!(bench.server(2).replica().log().last(), entry(8).position);
}

/// The leader of term 9 counts on an entry that node 2 has replaced since. What it says later of
/// its log does not hold for the other entry.
#[test]
fn who_replaces_what_a_leader_was_told_leaves_its_term() {
    let (mut bench, previous, entry) = alone();
    let append = |commit| {
        let entries = vec![entry(7)];
        Message::AppendEntries(AppendEntries { previous, entries, commit })
    };
    say(&mut bench, 1, 9, append(previous.index));
    bench.run_for(1_600); // after so many terms, its election timeout is long
    say(&mut bench, 3, 9, lent(previous, entry(8)));
    let replica = bench.server(2).replica();
    assert_eq!((replica.log().last(), replica.term()), (entry(8).position, Term(10)));
    say(&mut bench, 1, 9, append(LogIndex(previous.index.0 + 1)));
    let replica = bench.server(2).replica();
    assert_eq!((replica.log().last(), replica.commit_index()), (entry(8).position, previous.index));
    assert!(!replica.is_recovering(), "it has lost nothing that counts");
}
