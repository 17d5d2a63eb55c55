//! Servers, one to three of them, in virtual time: the outcome of a client's batch, whatever
//! happens to leaders, frames and clocks. The tests cover the rules "Order within a connection" and
//! "Forwarding" of docs/internals/design.md.

use bytes::Bytes;
use messages::{
    Content, Envelope, Forward, ForwardOutcome, GroupId, LogIndex, NodeId, NotAppended, Operation,
    Payload, Term,
};
use servers::group::api::{Outcome, Token};
use servers::group::server::{Event, ServerSettings};
use servers::transport::Lane;
use unit_tests::driver::Output;
use unit_tests::driver::peer::heartbeat;

use crate::bench::{
    Bench, command, every_forward, forward, forward_replies, forwards, last_forward, next_forward,
    query, reply,
};

pub fn done(outcome: Option<&Outcome>) -> Vec<String> {
    match outcome {
        Some(Outcome::Done { replies, .. }) => {
            replies.iter().map(|reply| String::from_utf8(reply.to_vec()).unwrap()).collect()
        }
        other => panic!("not done: {other:?}"),
    }
}

/// The commands of a batch take effect in order, and its reads run at their place between them.
#[test]
fn a_batch_runs_in_its_order_with_the_reads_at_their_place() {
    let mut bench = Bench::elected(1);
    let before = bench.server(1).replica().log().last().index;
    let token =
        bench.submit(1, vec![query("x"), command("a"), query("y"), command("b"), query("z")]);
    bench.run_for(10);
    assert_eq!(done(bench.outcome(token)), ["x=0", "a#1", "y=1", "b#2", "z=2"]);
    let log = bench.server(1).replica().log();
    assert_eq!(log.last().index, before.next(), "a batch with a write becomes one log entry");
    let Payload::Batch(items) = &log.entry_in_memory(log.last().index).unwrap().payload else {
        panic!()
    };
    assert_eq!(items.len(), 2, "plain reads do not enter the log");
}

/// A batch that only reads does not enter the log.
#[test]
fn reads_alone_leave_the_log_as_it_is() {
    let mut bench = Bench::elected(3);
    let before = bench.server(1).replica().log().last();
    let token = bench.submit(1, vec![query("x"), query("y")]);
    bench.run_for(10);
    assert_eq!(done(bench.outcome(token)), ["x=0", "y=0"]);
    assert_eq!(bench.server(1).replica().log().last(), before);
}

/// A follower passes a client's batches to the leader and answers on the client's connection.
#[test]
fn a_follower_passes_writes_and_reads_on() {
    let mut bench = Bench::elected(3);
    let write = bench.submit(2, vec![command("a"), query("x")]);
    bench.run_for(10);
    assert_eq!(done(bench.outcome(write)), ["a#1", "x=1"]);
    let read = bench.submit(3, vec![query("y")]);
    bench.run_for(10);
    assert_eq!(done(bench.outcome(read)), ["y=1"]);
    assert_eq!(forwards(&bench).len(), 2);
}

/// A forwarded write is given to another leader only after the earlier copy was refused. Without a
/// reply its outcome is uncertain.
#[test]
fn silence_gives_no_second_copy_of_a_write_even_under_another_leader() {
    let mut bench = Bench::elected(3);
    bench.cut(2, 1);
    bench.cut(1, 2);
    bench.cut(1, 3);
    bench.cut(3, 1);
    let token = bench.submit(2, vec![command("a")]);
    bench.run_for(2_000);
    assert!(bench.leader_among(&[2, 3]).is_some(), "the others elected a leader");
    assert_eq!(bench.outcome(token), None, "nothing is certain yet");
    assert_eq!(forwards(&bench).len(), 1);
    bench.run_for(600);
    assert_eq!(bench.outcome(token), Some(&Outcome::Uncertain { position: None }));
}

/// Reads may be forwarded again at any time, and never have an uncertain outcome.
#[test]
fn a_read_is_sent_again_to_the_next_leader() {
    let mut bench = Bench::elected(3);
    for (from, to) in [(2, 1), (1, 2), (1, 3), (3, 1)] {
        bench.cut(from, to);
    }
    let token = bench.submit(2, vec![query("x")]);
    bench.run_for(2_000);
    assert_eq!(done(bench.outcome(token)), ["x=0"]);
}

#[test]
fn a_read_is_repeated_after_silence() {
    let mut bench = Bench::elected(3);
    bench.lose(next_forward());
    let token = bench.submit(2, vec![query("x")]);
    bench.run_for(190);
    assert_eq!(bench.outcome(token), None, "four heartbeats of 50 ms are not over");
    bench.run_for(30);
    assert_eq!(done(bench.outcome(token)), ["x=0"]);
    assert_eq!(forwards(&bench).len(), 2);
}

#[test]
fn a_read_without_a_quorum_ends_as_no_leader() {
    let mut bench = Bench::elected(3);
    bench.stop(1);
    bench.stop(3);
    let token = bench.submit(2, vec![query("x")]);
    bench.run_for(2_500);
    let expected = Outcome::NoLeader { waited: 2_500_000, heard: 1, members: 3 };
    assert_eq!(bench.outcome(token), Some(&expected));
}

/// A read is never uncertain, even if a copy of it is under way when its time ends.
#[test]
fn a_read_that_the_leader_never_answers_ends_as_no_leader() {
    let mut bench = Bench::elected(3);
    bench.lose(every_forward);
    let token = bench.submit(2, vec![query("x")]);
    bench.run_for(2_500);
    let Some(Outcome::NoLeader { waited: 2_500_000, heard, members: 3 }) = bench.outcome(token)
    else {
        panic!("{:?}", bench.outcome(token));
    };
    assert!(*heard >= 2, "the leader is heard all the time");
}

/// When a node learns of another leader, it forwards its waiting reads at once, without waiting for
/// silence.
#[test]
fn a_read_follows_the_leader_at_once() {
    let mut bench = Bench::elected(3);
    bench.lose(every_forward);
    bench.submit(2, vec![query("x")]);
    bench.turn(2);
    assert_eq!(last_forward(&bench).leader_term, bench.server(1).replica().term());
    let next_term = bench.server(1).replica().term().next();
    bench.deliver(3, 2, vec![heartbeat(next_term)]);
    bench.turn(2);
    assert_eq!(forwards(&bench).len(), 2);
    assert_eq!(last_forward(&bench).leader_term, next_term);
}

/// A read that a deposed leader gives back is forwarded in the next turn.
#[test]
fn a_read_of_a_deposed_leader_is_passed_on_in_the_next_turn() {
    let mut bench = Bench::elected(3);
    bench.submit(1, vec![query("x")]);
    bench.turn(1);
    bench.deliver(3, 1, vec![heartbeat(bench.server(1).replica().term().next())]);
    bench.turn(1);
    assert_eq!(bench.server(1).deadline(), Some(states::Time(0)), "at once");
    bench.turn(1);
    assert_eq!(forwards(&bench).len(), 1);
    assert!(!bench.server(1).has_immediate_work());
}

/// After a refusal the next leader gets a copy.
#[test]
fn a_refused_copy_goes_to_the_next_leader() {
    let mut bench = Bench::elected(3);
    bench.hold(2, 1);
    for (from, to) in [(1, 2), (1, 3), (3, 1)] {
        bench.cut(from, to);
    }
    let token = bench.submit(2, vec![command("a")]);
    bench.run_for(1_200);
    // Node 1 was deposed while the copy was under way.
    let leader = bench.leader_among(&[2, 3]).unwrap();
    assert_eq!(forwards(&bench).len(), 1);
    assert_eq!(bench.outcome(token), None);
    bench.heal();
    bench.run_for(200);
    assert_eq!(done(bench.outcome(token)), ["a#1"]);
    assert_eq!(bench.machine(leader).commands, ["a"]);
}

/// A batch is refused only if no copy was sent, or if the last copy was refused.
#[test]
fn a_copy_refused_as_busy_ends_as_busy() {
    let mut bench = Bench::elected(3);
    bench.stop(1);
    let token = bench.submit(2, vec![command("a")]);
    bench.run_for(1);
    let number = last_forward(&bench).request_id;
    bench.deliver(1, 2, vec![reply(number, ForwardOutcome::NotAppended(NotAppended::Busy))]);
    bench.run_for(1);
    assert_eq!(bench.outcome(token), Some(&Outcome::Busy));
}

/// A frame may arrive twice: a copy whose number is not above all earlier ones is dropped without
/// an answer.
#[test]
fn a_copy_takes_effect_once_however_often_it_arrives() {
    let mut bench = Bench::elected(3);
    bench.duplicate_frames();
    let token = bench.submit(2, vec![command("a")]);
    bench.run_for(200);
    assert_eq!(done(bench.outcome(token)), ["a#1"]);
    assert_eq!(bench.machine(1).commands, ["a"]);
}

#[test]
fn a_copy_that_was_overtaken_is_dropped_without_an_answer() {
    let mut bench = Bench::elected(3);
    let term = bench.server(1).replica().term();
    bench.deliver(2, 1, vec![forward(1 << 40, term, vec![command("new")])]);
    bench.run_for(10);
    let replies = forward_replies(&bench);
    bench.deliver(2, 1, vec![forward((1 << 40) - 1, term, vec![command("late")])]);
    bench.run_for(10);
    assert_eq!(bench.machine(1).commands, ["new"]);
    assert_eq!(forward_replies(&bench), replies);
}

/// A copy is appended only while the receiver leads the term that the copy names. Otherwise it is
/// refused, and its number counts as used.
#[test]
fn a_copy_for_another_term_is_refused_and_its_number_remembered() {
    let mut bench = Bench::elected(3);
    let term = bench.server(1).replica().term();
    bench.deliver(2, 1, vec![forward(1 << 40, Term(term.0 - 1), vec![command("old")])]);
    bench.run_for(10);
    let refused = ForwardOutcome::NotAppended(NotAppended::NotLeader);
    assert_eq!(forward_replies(&bench), [(1 << 40, refused.clone())]);
    bench.deliver(2, 1, vec![forward(1 << 40, term, vec![command("again")])]);
    bench.run_for(10);
    assert_eq!(forward_replies(&bench), [(1 << 40, refused)]);
    assert_eq!(bench.machine(1).commands, Vec::<String>::new());
}

/// A restarted leader does not know which copies it received before. So its refusal says nothing
/// about copies that it received in an earlier incarnation.
#[test]
fn a_refusal_by_a_later_incarnation_proves_nothing() {
    let mut bench = Bench::elected(3);
    bench.cut(1, 2);
    let token = bench.submit(2, vec![command("a")]);
    bench.run_for(5);
    assert_eq!(bench.machine(1).commands, ["a"], "appended and applied, the answer was lost");
    let copy = last_forward(&bench);
    bench.restart(1);
    bench.heal();
    bench.deliver(2, 1, vec![forward(copy.request_id, copy.leader_term, copy.operations)]);
    bench.run_for(2_600);
    assert_eq!(bench.outcome(token), Some(&Outcome::Uncertain { position: None }));
    let leader = bench.leader_among(&[1, 2, 3]).unwrap();
    assert_eq!(bench.machine(leader).commands, ["a"]);
}

/// Numbers of copies rise from one incarnation to the next, so a reply to an earlier incarnation
/// matches no copy of the current one.
#[test]
fn an_answer_meant_for_an_earlier_incarnation_is_ignored() {
    let mut bench = Bench::elected(3);
    bench.cut(1, 2);
    bench.submit(2, vec![command("a")]);
    bench.run_for(5);
    let first = last_forward(&bench).request_id;
    bench.heal();
    bench.restart(2);
    bench.run_for(200);
    bench.cut(1, 2);
    let token = bench.submit(2, vec![command("b")]);
    bench.run_for(5);
    let second = last_forward(&bench).request_id;
    assert!(second > first);
    bench.deliver(1, 2, vec![reply(first, ForwardOutcome::Done(vec![Bytes::from_static(b"a#1")]))]);
    bench.run_for(1);
    assert_eq!(bench.outcome(token), None);
}

#[test]
fn an_answer_of_the_wrong_length_or_sender_is_ignored() {
    let mut bench = Bench::elected(3);
    bench.stop(1);
    let token = bench.submit(2, vec![command("a")]);
    bench.run_for(1);
    let number = last_forward(&bench).request_id;
    bench.deliver(1, 2, vec![reply(number, ForwardOutcome::Done(vec![]))]);
    bench.deliver(3, 2, vec![reply(number, ForwardOutcome::Done(vec![Bytes::new()]))]);
    bench.deliver(3, 2, vec![reply(number, ForwardOutcome::NotAppended(NotAppended::Busy))]);
    bench.run_for(1);
    assert_eq!(bench.outcome(token), None);
}

#[test]
fn a_stranger_forwards_nothing() {
    let mut bench = Bench::elected(1);
    let term = bench.server(1).replica().term();
    bench.deliver(9, 1, vec![forward(1, term, vec![command("a")])]);
    bench.run_for(10);
    assert_eq!(bench.machine(1).commands, Vec::<String>::new());
}

/// Every request is answered within the client's time limit, including the wait for a leader. A
/// write that was certainly not appended is reported as such.
#[test]
fn without_a_leader_a_write_ends_as_no_leader() {
    let mut bench = Bench::new(3);
    bench.stop(2);
    bench.stop(3);
    bench.run_for(1_000);
    let token = bench.submit(1, vec![command("a")]);
    bench.run_for(2_499);
    assert_eq!(bench.outcome(token), None);
    bench.run_for(1);
    let expected = Outcome::NoLeader { waited: 2_500_000, heard: 1, members: 3 };
    assert_eq!(bench.outcome(token), Some(&expected));
}

#[test]
fn a_batch_waits_for_a_leader() {
    let mut bench = Bench::new(3);
    let token = bench.submit(3, vec![command("a")]);
    bench.run_for(2_000);
    assert_eq!(done(bench.outcome(token)), ["a#1"]);
}

/// A batch whose time limit passed while the process was paused is not appended.
#[test]
fn a_batch_that_expired_before_its_turn_is_not_appended() {
    let mut bench = Bench::elected(1);
    let last = bench.server(1).replica().log().last();
    let token = bench.submit_late(1, 2_500, vec![command("a")]);
    bench.run_for(10);
    assert_eq!(bench.outcome(token), Some(&Outcome::Busy));
    assert_eq!(bench.server(1).replica().log().last(), last);
}

/// A batch is reported as not applied only when another entry has been applied at its index, and is
/// never answered with that entry's result.
#[test]
fn a_replaced_entry_is_placed_again_and_never_answered_with_anothers_result() {
    let mut bench = Bench::elected(3);
    bench.isolate(1);
    let lost = bench.submit(1, vec![command("lost")]);
    bench.run_for(1);
    let index = bench.server(1).replica().log().last().index;
    bench.run_for(1_200);
    let leader = bench.leader_among(&[2, 3]).unwrap();
    // The new leader's no-op entry takes that index; another client's command follows.
    let other = bench.submit(leader, vec![command("other")]);
    bench.run_for(50);
    assert_eq!(done(bench.outcome(other)), ["other#1"]);
    assert_eq!(bench.outcome(lost), None, "truncated is not dead");
    bench.heal();
    bench.run_for(500);
    let Some(Outcome::Done { replies, position }) = bench.outcome(lost) else {
        panic!("{:?}", bench.outcome(lost));
    };
    assert_eq!(replies, &[Bytes::from_static(b"lost#2")]);
    assert_eq!(*position, None, "done by another node");
    assert!(bench.server(1).replica().log().last().index > index);
    assert_eq!(bench.machine(1).commands, ["other", "lost"]);
}

/// A forwarded batch whose entry was replaced is refused, so that the node which forwarded it may
/// send another copy.
#[test]
fn a_forwarded_entry_that_was_replaced_is_refused() {
    let mut bench = Bench::elected(3);
    bench.cut(1, 2);
    bench.cut(1, 3);
    let token = bench.submit(2, vec![command("a")]);
    bench.run_for(2);
    assert_eq!(bench.server(1).replica().log().last().index, LogIndex(2), "appended");
    bench.isolate(1);
    bench.run_for(1_200);
    bench.heal();
    bench.run_for(500);
    assert_eq!(done(bench.outcome(token)), ["a#1"]);
    assert_eq!(bench.machine(2).commands, ["a"]);
}

/// A batch keeps waiting for its entry when the leader steps down.
#[test]
fn an_entry_that_survives_its_leaders_fall_is_answered_with_its_own_result() {
    let mut bench = Bench::elected(3);
    // The entry reaches node 2, whose acknowledgement is lost, like everything else that node 1
    // should receive.
    bench.cut(2, 1);
    bench.cut(3, 1);
    bench.cut(1, 3);
    let token = bench.submit(1, vec![command("a")]);
    bench.run_for(5);
    let position = bench.server(1).replica().log().last();
    assert!(bench.server(2).replica().log().contains_position(position));
    bench.isolate(1);
    bench.run_for(1_200);
    assert_eq!(bench.leader_among(&[2, 3]), Some(2), "only node 2's log is complete");
    bench.heal();
    bench.run_for(300);
    let Some(Outcome::Done { replies, position: at }) = bench.outcome(token) else {
        panic!("{:?}", bench.outcome(token));
    };
    assert_eq!(replies, &[Bytes::from_static(b"a#1")]);
    assert_eq!(*at, Some(position));
}

/// If a batch was appended but not applied in time, its outcome is uncertain, and the answer names
/// the entry's position.
#[test]
fn a_time_out_while_appended_names_the_position() {
    let mut bench = Bench::elected(3);
    bench.isolate(1);
    let token = bench.submit(1, vec![command("a")]);
    bench.run_for(1);
    let position = bench.server(1).replica().log().last();
    bench.run_for(2_499);
    assert_eq!(bench.outcome(token), Some(&Outcome::Uncertain { position: Some(position) }));
    // A batch that was answered gets no second answer when its entry is applied later.
    bench.heal();
    bench.run_for(500);
    assert_eq!(bench.replies_to(token), 1);
}

/// A node answers stale reads alone, from its own state.
#[test]
fn a_stale_read_is_answered_by_a_node_alone() {
    let mut bench = Bench::elected(3);
    let write = bench.submit(1, vec![command("a")]);
    bench.run_for(100);
    done(bench.outcome(write));
    bench.isolate(3);
    let token = bench.submit_stale(3, vec![query("x")]);
    bench.run_for(1);
    assert_eq!(done(bench.outcome(token)), ["x=1"]);
}

/// Only reads can be stale: a batch with a write goes to the leader as usual.
#[test]
fn a_stale_batch_with_a_write_is_passed_on() {
    let mut bench = Bench::elected(3);
    let token = bench.submit_stale(3, vec![command("a"), query("x")]);
    bench.run_for(10);
    assert_eq!(done(bench.outcome(token)), ["a#1", "x=1"]);
}

/// An entry may be applied over several turns; no read sees the state in between.
#[test]
fn a_long_entry_is_applied_over_several_turns_and_nothing_looks_in_between() {
    let mut bench =
        Bench::with_settings(1, ServerSettings { apply_budget: 4, ..ServerSettings::default() });
    let batch: Vec<Operation> = (0..10).map(|number| command(&format!("c{number}"))).collect();
    let write = bench.submit(1, batch);
    bench.turn(1); // appends the entry
    bench.complete_writes(1);
    bench.turn(1); // commits it and applies four commands
    assert_eq!(bench.machine(1).commands.len(), 4);
    assert!(bench.server(1).has_immediate_work());
    assert_eq!(bench.server(1).deadline(), Some(states::Time(0)), "at once");
    let read = bench.submit_stale(1, vec![query("x")]);
    bench.turn(1);
    assert_eq!(bench.machine(1).commands.len(), 8);
    assert_eq!(bench.outcome(read), None, "an entry is half applied");
    assert_eq!(bench.outcome(write), None);
    bench.turn(1);
    assert_eq!(done(bench.outcome(write))[9], "c9#10");
    assert_eq!(done(bench.outcome(read)), ["x=10"]);
    assert!(!bench.server(1).has_immediate_work());
}

/// An entry is applied to its end even if its client no longer waits for it.
#[test]
fn a_time_out_inside_an_entry_does_not_stop_it() {
    let mut bench =
        Bench::with_settings(1, ServerSettings { apply_budget: 4, ..ServerSettings::default() });
    let write = bench.submit(1, (0..12).map(|_| command("c")).collect());
    bench.turn(1);
    bench.complete_writes(1);
    bench.turn(1);
    assert_eq!(bench.machine(1).commands.len(), 4);
    bench.pass_time(2_500);
    bench.turn(1);
    assert!(matches!(bench.outcome(write), Some(Outcome::Uncertain { position: Some(_) })));
    let next = bench.submit(1, vec![command("d")]);
    bench.run_for(10);
    assert_eq!(bench.machine(1).commands.len(), 13);
    assert_eq!(done(bench.outcome(next)), ["d#13"]);
    assert_eq!(bench.replies_to(write), 1);
}

#[test]
fn the_deadline_is_the_earliest_of_rules_and_requests() {
    let mut bench = Bench::new(3);
    bench.stop(2);
    bench.stop(3);
    let alone = bench.server(1).deadline().unwrap();
    // This batch arrived long ago, so its time limit ends before the election timeout.
    bench.submit_late(1, 2_400, vec![command("a")]);
    bench.turn(1);
    let with_request = bench.server(1).deadline().unwrap();
    assert!(with_request < alone);
    assert_eq!(with_request.0, bench.now().0 + (2_500 - 2_400) * 1_000);
}

/// A batch is refused if the waiting batches take too much memory.
#[test]
fn batches_beyond_the_limit_are_refused() {
    let mut bench = Bench::with_settings(
        3,
        ServerSettings { waiting_bytes: 1_000, ..ServerSettings::default() },
    );
    bench.isolate(1);
    let first = bench.submit(1, vec![command(&"a".repeat(600))]);
    let second = bench.submit(1, vec![command(&"b".repeat(600))]);
    bench.run_for(1);
    assert_eq!(bench.outcome(first), None);
    assert_eq!(bench.outcome(second), Some(&Outcome::Busy));
    bench.run_for(2_500);
    assert!(matches!(bench.outcome(first), Some(Outcome::Uncertain { .. })));
    let small = bench.submit(1, vec![command("s")]);
    let third = bench.submit(1, vec![command(&"c".repeat(600))]);
    bench.run_for(1);
    assert_eq!(bench.outcome(small), None);
    assert_eq!(bench.outcome(third), None, "what was answered no longer counts");
}

#[test]
fn a_read_that_fills_a_followers_limit_is_answered() {
    let mut bench = Bench::at_level(
        3,
        messages::Level::NEWEST,
        &ServerSettings { waiting_bytes: 1_000, ..ServerSettings::default() },
    );
    bench.run_for(500);
    let token = bench.submit(2, vec![query(&"a".repeat(1_000))]);
    bench.run_for(1);
    assert!(matches!(bench.outcome(token), Some(Outcome::Done { .. })));
}

/// The transport reports a frame that it did not send. Its write counts as not forwarded and may be
/// sent again, but only after a pause.
#[test]
fn a_write_in_a_frame_that_never_left_is_tried_again_a_heartbeat_later() {
    let mut bench = Bench::elected(3);
    bench.refuse_to_send(2, 1);
    let token = bench.submit(2, vec![command("a")]);
    bench.run_for(49);
    assert_eq!(forwards(&bench).len(), 1, "not at once");
    bench.send_again(2, 1);
    bench.run_for(10);
    assert_eq!(done(bench.outcome(token)), ["a#1"]);
}

#[test]
fn a_write_that_never_left_ends_as_no_leader() {
    let mut bench = Bench::elected(3);
    bench.refuse_to_send(2, 1);
    let token = bench.submit(2, vec![command("a")]);
    bench.run_for(2_500);
    assert!(matches!(bench.outcome(token), Some(Outcome::NoLeader { members: 3, .. })));
    assert!(forwards(&bench).len() <= 51, "at most once a heartbeat: {}", forwards(&bench).len());
}

#[test]
fn a_stopping_server_finishes_what_is_under_way_and_takes_nothing_new() {
    let mut bench = Bench::elected(3);
    let under_way = bench.submit(1, vec![command("a")]);
    bench.turn(1);
    bench.server_mut(1).stop_accepting_requests();
    let late = bench.submit(1, vec![command("b")]);
    bench.turn(1);
    assert_eq!(bench.outcome(late), Some(&Outcome::Stopped));
    assert!(!bench.server(1).is_drained());
    bench.run_for(10);
    assert_eq!(done(bench.outcome(under_way)), ["a#1"]);
    assert!(bench.server(1).is_drained());
}

#[test]
fn a_leader_that_will_stop_transfers_leadership_and_serves_on() {
    let mut bench = Bench::newest(3);
    let leader = bench.leader_among(&[1, 2, 3]).expect("elected");
    bench.server_mut(leader).prepare_for_shutdown();
    let late = bench.submit(leader, vec![command("a")]);
    bench.run_for(100);
    assert!(bench.leader_among(&[1, 2, 3]).is_some_and(|next| next != leader));
    assert_eq!(done(bench.outcome(late)), ["a#1"]);
    assert!(bench.server(leader).is_drained());
}

/// A server ignores envelopes of other groups.
#[test]
fn envelopes_of_another_group_are_ignored() {
    let mut bench = Bench::elected(1);
    let term = bench.server(1).replica().term();
    let forward = Forward {
        request_id: 1,
        leader_term: term,
        operations: vec![command("a")],
        first_attempt_request_id: 1,
        accepts_reply_in_parts: false,
        batch_number: 1,
        lowest_pending_batch: 1,
        directory_generation: LogIndex(0),
        revoked_below: 0,
    };
    let envelope = Envelope { group: GroupId(7), content: Content::Forward(forward) };
    let (from, incarnation) = (NodeId(1), bench.server(1).incarnation());
    bench.tell(1, Event::Envelopes { from, incarnation, envelopes: vec![envelope] });
    bench.run_for(10);
    assert_eq!(bench.machine(1).commands, Vec::<String>::new());
}

/// Votes and acknowledgements leave when the write that they promise is durable; appends leave at
/// once.
#[test]
fn promises_go_with_the_write_and_appends_beside_it() {
    let mut bench = Bench::elected(3);
    bench.submit(1, vec![command("a")]);
    let Output { sends, jobs, .. } = bench.turn(1);
    let lanes: Vec<(NodeId, Lane)> = sends.iter().map(|(to, lane, _)| (*to, *lane)).collect();
    assert_eq!(lanes, [(NodeId(2), Lane::Log), (NodeId(3), Lane::Log)]);
    assert_eq!(jobs.len(), 1);
    assert!(jobs[0].write.is_some() && jobs[0].messages_after_sync.is_empty());
    let Output { sends, jobs, .. } = bench.turn(2);
    assert!(sends.is_empty(), "the acknowledgement waits for the disk: {sends:?}");
    assert!(jobs[0].write.is_some());
    assert_eq!(jobs[0].messages_after_sync.len(), 1);
    assert_eq!(bench.server(2).replica().log().last().index, LogIndex(2));
}

/// A reply to a number that the server never used is ignored.
#[test]
fn an_answer_to_nothing_is_ignored() {
    let mut bench = Bench::elected(1);
    bench.deliver(1, 1, vec![reply(77, ForwardOutcome::Done(vec![]))]);
    bench.run_for(1);
    assert_eq!(bench.outcome(Token(0)), None);
}
