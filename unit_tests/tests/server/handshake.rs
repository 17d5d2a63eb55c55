//! What nodes conclude from the incarnations of others.

use messages::{
    AppendEntries, Boot, Content, Entry, Envelope, HandshakeRequest, LogPosition, Membership,
    Message, NodeId, Payload, PreVote, PreVoteReply, Round, Term,
};
use unit_tests::driver::{Output, envelope};

use crate::bench::{Bench, command};
use crate::single_server::Alone;

/// A node says that it remembers another one's start only when its disk does.
#[test]
fn a_start_is_on_the_disk_before_another_node_relies_on_that() {
    let mut bench = Bench::newest(3);
    let introduction = HandshakeRequest {
        recent_incarnations: vec![Boot(5 << 32)],
        ..HandshakeRequest::default()
    };
    let content = Content::HandshakeRequest(introduction);
    bench.deliver(2, 1, vec![content]);
    let Output { sends, jobs, .. } = bench.turn(1);
    let answers = |envelopes: &[Envelope]| {
        envelopes.iter().any(|envelope| matches!(envelope.content, Content::HandshakeReply(_)))
    };
    assert!(!sends.iter().any(|(_, _, envelopes)| answers(envelopes)));
    let is_answer = |job: &&servers::group::outbox::Job| {
        job.messages_after_sync
            .iter()
            .any(|(to, _, envelopes)| *to == NodeId(2) && answers(envelopes))
    };
    let job = jobs.iter().find(is_answer).expect("an answer");
    let known_incarnations = job.known_incarnations.as_ref().expect("it is written first");
    assert_ne!(known_incarnations.of(NodeId(2)).incarnation, Boot(0));
}

/// "Lost connections are hints": a frame of a newer incarnation of the leader is such a hint, too.
/// Without it no node would stand for election before the election timeout, which is at least three
/// times as long as this test waits.
#[test]
fn a_leader_that_was_started_again_is_replaced_at_once() {
    let mut bench = Bench::elected(3);
    let term = bench.server(1).replica().term();
    for other in [2, 3] {
        bench.deliver(1, other, vec![]); // from the incarnation that leads
    }
    bench.run_for(10);
    assert_eq!(bench.leader_among(&[1, 2, 3]), Some(1));
    bench.restart(1);
    for other in [2, 3] {
        bench.deliver(1, other, vec![]);
    }
    bench.run_for(100);
    let new = bench.leader_among(&[2, 3]).expect("a leader");
    assert_eq!(bench.server(new).replica().term(), term.next());
}

/// The leader was a member under an earlier incarnation, and is one again by an entry of its own.
#[test]
fn a_leader_that_becomes_a_member_by_its_own_entry_is_not_taken_for_gone() {
    let mut bench = Bench::elected(3);
    bench.isolate(2);
    let raft = |term, message| Content::Raft { term, message };
    let mut state = |incarnation, term, members: &[u64]| {
        let log = bench.server(2).replica().log();
        let (previous, time) = (log.last(), log.last_entry_time());
        let position = LogPosition { term, index: previous.index.next() };
        let payload = Payload::Members(Membership::of(members.iter().copied().map(NodeId)).into());
        let entries = vec![Entry { position, time, payload }];
        let append = AppendEntries { previous, entries, commit: previous.index };
        bench.node(2).deliver(
            NodeId(4),
            incarnation,
            vec![raft(term, Message::AppendEntries(append))],
        );
        bench.turn(2);
        bench.node(2).deliver(NodeId(4), incarnation, vec![]);
        bench.turn(2);
        assert_eq!(bench.server(2).replica().log().last(), position);
        position
    };
    let (earlier, later) = (Boot(1 << 32), Boot(2 << 32));
    state(earlier, Term(8), &[1, 2, 3, 4]);
    state(earlier, Term(8), &[1, 2, 3]);
    let last = state(later, Term(9), &[1, 2, 3, 4]);

    let (proposed, round) = (Term(10), Round(0));
    let request = PreVote { proposed, last, round };
    bench.deliver(3, 2, vec![raft(Term(9), Message::PreVote(request))]);
    let sends = bench.turn(2).sends;
    let reply = PreVoteReply { proposed, granted: false, round };
    let reply = [envelope(raft(Term(9), Message::PreVoteReply(reply)))];
    assert!(sends.iter().any(|(to, _, sent)| *to == NodeId(3) && *sent == reply), "{sends:?}");
}

/// The first frames are lost, as the connections in the other direction do not stand yet.
#[test]
fn nodes_that_start_together_complete_their_logs_before_the_election() {
    let mut bench = Bench::newest(3);
    bench.isolate(1);
    bench.submit(1, vec![command("a")]);
    bench.run_for(1);
    let last = bench.server(1).replica().log().last();
    bench.remember_starts();
    (1..=3).for_each(|node| bench.restart(node));
    (2..=3).for_each(|node| bench.deliver(1, node, vec![]));
    bench.run_for(1);
    bench.heal();
    bench.run_for(200);
    assert_eq!([2, 3].map(|node| bench.server(node).replica().log().last()), [last; 2]);
}

#[test]
fn a_single_node_records_the_end_of_its_log_once_a_second_if_it_has_moved() {
    let mut node = Alone::with_snapshot_bytes(1 << 30);
    node.pass(2_000);
    let before = node.superblock_writes;
    node.apply(20);
    for millis in [1_000, 5_000] {
        node.pass(millis);
        assert_eq!(node.superblock_writes, before + 1);
    }
}
