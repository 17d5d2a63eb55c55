//! The outcome of batches with commands of sessions, whatever happens to leaders and frames. Unlike
//! other writes, such a batch may be forwarded again ("Forwarding" in docs/internals/design.md), since its
//! commands take effect once.

use bytes::Bytes;
use messages::{CommandNumber, ForwardOutcome, NotAppended, Operation, SessionId};
use servers::group::api::{Outcome, Token};
use servers::group::apply::sessions::SessionAnswer;

use crate::bench::{
    Bench, command, every_forward, forward, forward_replies, forwards, last_forward, next_forward,
    query, reply,
};

fn once(session: u64, number: u64, text: &str) -> Operation {
    let command = Bytes::copy_from_slice(text.as_bytes());
    Operation::Session { session: SessionId(session), number: CommandNumber(number), command }
}

fn outcome(session: u64, number: u64) -> Operation {
    Operation::Outcome { session: SessionId(session), number: CommandNumber(number) }
}

/// The answers of a batch; those of sessions as text.
fn answers(bench: &Bench, token: Token) -> Vec<String> {
    let Some(Outcome::Done { replies, .. }) = bench.outcome(token) else {
        panic!("not done: {:?}", bench.outcome(token));
    };
    replies.iter().map(|reply| show(reply)).collect()
}

fn show(reply: &[u8]) -> String {
    match SessionAnswer::read(reply) {
        Some(SessionAnswer::Opened(SessionId(id))) => id.to_string(),
        Some(SessionAnswer::Reply(reply)) => String::from_utf8_lossy(reply).into_owned(),
        Some(other) => format!("{other:?}"),
        None => String::from_utf8_lossy(reply).into_owned(),
    }
}

/// Opens a session through node 1; returns its id.
fn open(bench: &mut Bench) -> u64 {
    let token = bench.submit(1, vec![Operation::OpenSession]);
    bench.run_for(10);
    answers(bench, token)[0].parse().expect("an id")
}

fn assert_all_applied(bench: &Bench, nodes: u64, history: &[&str]) {
    for node in 1..=nodes {
        assert_eq!(bench.machine(node).commands, history, "node {node}");
        let (first, this) = (bench.server(1).sessions(), bench.server(node).sessions());
        assert_eq!(first.digest(), this.digest(), "node {node}");
    }
}

/// The id of a session is the revision of the command that opened it: the entry's index × 1024 +
/// the command's place in the entry.
#[test]
fn an_id_is_the_revision_of_what_opened_it() {
    let mut bench = Bench::elected(3);
    let index = bench.server(1).replica().log().last().index.0 + 1;
    let token = bench.submit(2, vec![Operation::OpenSession, query("x"), Operation::OpenSession]);
    bench.run_for(200);
    let ids = [index * 1024, index * 1024 + 1].map(|id| id.to_string());
    assert_eq!(answers(&bench, token), [&ids[0], "x=0", &ids[1]]);
    assert_all_applied(&bench, 3, &[]);
}

#[test]
fn a_command_of_a_session_is_applied_once_whichever_node_it_comes_by() {
    let mut bench = Bench::elected(3);
    let session = open(&mut bench);
    let asks = vec![once(session, 1, "a"), query("x"), once(session, 2, "b"), outcome(session, 3)];
    for node in [2, 1, 3] {
        let token = bench.submit(node, asks.clone());
        bench.run_for(100);
        let seen = if node == 2 { "x=1" } else { "x=2" };
        assert_eq!(answers(&bench, token), ["a#1", seen, "b#2", "Closed"], "by node {node}");
    }
    bench.run_for(100);
    assert_all_applied(&bench, 3, &["a", "b"]);
}

/// A batch of a session is forwarded again after a change of leader. A plain write would be
/// uncertain: see `silence_gives_no_second_copy_of_a_write_even_under_another_leader`.
#[test]
fn a_copy_that_was_lost_with_its_leader_goes_to_the_next() {
    let mut bench = Bench::elected(3);
    let session = open(&mut bench);
    bench.isolate(1);
    let token = bench.submit(2, vec![once(session, 1, "a")]);
    bench.run_for(2_000);
    assert_eq!(answers(&bench, token), ["a#1"]);
    assert!(!forwards(&bench).is_empty());
    bench.heal();
    bench.run_for(1_000);
    assert_all_applied(&bench, 3, &["a"]);
}

/// The first copy was appended, but its answer was lost. The next copy gets the same answer.
#[test]
fn an_answer_that_was_lost_is_given_again() {
    let mut bench = Bench::elected(3);
    let session = open(&mut bench);
    bench.cut(1, 2); // node 2 receives nothing from its leader, but still reaches it
    let token = bench.submit(2, vec![once(session, 1, "a")]);
    bench.run_for(100);
    assert_eq!(bench.machine(1).commands, ["a"]);
    assert_eq!(bench.outcome(token), None);
    bench.heal();
    bench.run_for(2_000);
    assert_eq!(answers(&bench, token), ["a#1"]);
    assert_all_applied(&bench, 3, &["a"]);
}

/// Without a reply a batch of a session is forwarded again, after a longer wait than a read, and
/// after a longer wait each time.
#[test]
fn silence_sends_a_sessions_batch_again() {
    let mut bench = Bench::elected(3);
    let session = open(&mut bench);
    bench.lose(every_forward);
    bench.submit(2, vec![once(session, 1, "a")]);
    let mut sent_after = Vec::new();
    for millis in 1..=2_500 {
        bench.run_for(1);
        if forwards(&bench).len() > sent_after.len() {
            sent_after.push(millis);
        }
    }
    assert_eq!(sent_after.len(), 3, "{sent_after:?}");
    let gaps: Vec<i32> = sent_after.windows(2).map(|pair| pair[1] - pair[0]).collect();
    assert!((395..=405).contains(&gaps[0]) && (795..=805).contains(&gaps[1]), "{gaps:?}");
}

/// The disks are slow, so the batch is forwarded again. The leader still has the first copy and
/// does not execute the second one, so all answers are those of the first.
#[test]
fn a_batch_that_is_sent_again_keeps_its_answers() {
    let long = "a".repeat(5_000);
    let many: Vec<Operation> = (1..=100).map(|number| once(0, number, "a")).collect();
    let batches = [vec![Operation::OpenSession], vec![once(0, 1, &long), query("x")], many];
    for (case, mut batch) in batches.into_iter().enumerate() {
        let mut bench = Bench::elected(3);
        let id = open(&mut bench);
        for operation in &mut batch {
            if let Operation::Session { session, .. } = operation {
                *session = SessionId(id);
            }
        }
        bench.slow_disks(&[1, 2, 3]);
        let token = bench.submit(2, batch.clone());
        bench.run_for(100);
        bench.lose(next_forward());
        bench.run_for(1_400);
        assert_eq!(forwards(&bench).len(), 3, "case {case}: the second copy was lost");
        bench.slow_disks(&[]);
        bench.run_for(300);
        let answers = answers(&bench, token);
        match case {
            0 => assert_eq!(bench.server(2).sessions().len(), 2, "none that nobody knows"),
            1 => assert_eq!(answers, [format!("{long}#1"), "x=1".to_owned()]),
            _ => assert!(answers.iter().zip(1..).all(|(answer, n)| *answer == format!("a#{n}"))),
        }
    }
}

/// A plain read may find another value the second time, and a closed session has forgotten its
/// answers.
#[test]
fn a_batch_whose_answers_would_differ_is_sent_once() {
    for (last, answer) in
        [(once(0, 2, "b"), "b#2"), (Operation::CloseSession(SessionId(0)), "Ended")]
    {
        let mut bench = Bench::elected(3);
        let id = open(&mut bench);
        let sent = forwards(&bench).len();
        let last = match last {
            Operation::CloseSession(_) => Operation::CloseSession(SessionId(id)),
            _ => once(id, 2, "b"),
        };
        bench.slow_disks(&[1, 2, 3]);
        let token = bench.submit(2, vec![once(id, 1, "a"), query("x"), last]);
        bench.run_for(1_500);
        bench.slow_disks(&[]);
        bench.run_for(300);
        assert_eq!(answers(&bench, token), ["a#1", "x=1", answer]);
        assert_eq!(forwards(&bench).len(), sent + 1);
    }
}

/// Each copy names one leader's term, so the copy that is answered is the last one in the log.
#[test]
fn nothing_of_a_batch_takes_effect_after_its_answer() {
    let mut bench = Bench::elected(3);
    let session = open(&mut bench);
    bench.hold(1, 2);
    bench.hold(1, 3);
    let token = bench.submit(2, vec![once(session, 70, "far")]);
    bench.run_for(2_000); // node 1 has it in its log, another node leads
    assert!(answers(&bench, token)[0].starts_with("TooHigh"), "{:?}", answers(&bench, token));
    let next = bench.submit(2, vec![once(session, 10, "b")]);
    bench.run_for(1_000);
    assert_eq!(answers(&bench, next), ["b#1"]);
    bench.heal();
    bench.run_for(1_000);
    for copy in forwards(&bench) {
        for node in [1, 3] {
            let operations = copy.operations.clone();
            bench.deliver(2, node, vec![forward(copy.request_id, copy.leader_term, operations)]);
        }
    }
    bench.run_for(1_000);
    assert_all_applied(&bench, 3, &["b"]);
}

/// Frames that arrive twice or late take effect once.
#[test]
fn frames_that_come_twice_count_once() {
    let mut bench = Bench::elected(3);
    let session = open(&mut bench);
    bench.duplicate_frames();
    bench.hold(2, 1);
    let token = bench.submit(2, vec![once(session, 1, "a")]);
    bench.run_for(900);
    bench.heal();
    bench.run_for(500);
    assert!(forwards(&bench).len() > 1);
    assert_eq!(answers(&bench, token), ["a#1"]);
    assert_eq!(bench.replies_to(token), 1);
    bench.run_for(500);
    assert_all_applied(&bench, 3, &["a"]);
}

/// A batch of a session that a deposed leader appended may be proposed again.
#[test]
fn what_a_deposed_leader_appended_is_proposed_again() {
    let mut bench = Bench::elected(3);
    let session = open(&mut bench);
    bench.isolate(1);
    // These writes reach their time limit, and nothing is applied at the index of the batch that
    // follows them.
    for text in ["x", "y"] {
        bench.submit_late(1, 1_500, vec![command(text)]);
        bench.turn(1);
    }
    let token = bench.submit(1, vec![once(session, 1, "a")]);
    bench.run_for(1_500);
    assert_eq!(bench.outcome(token), None);
    bench.heal();
    bench.run_for(900);
    assert_eq!(answers(&bench, token), ["a#1"]);
    assert_all_applied(&bench, 3, &["a"]);
}

/// Two copies of a batch are committed, and the second one takes no effect.
#[test]
fn two_copies_in_the_log_take_effect_once() {
    let mut bench = Bench::elected(3);
    let session = open(&mut bench);
    let token = bench.submit(2, vec![once(session, 1, "a")]);
    bench.run_for(10);
    let copy = last_forward(&bench);
    assert_eq!(answers(&bench, token), ["a#1"]);
    let leader = bench.leader_among(&[1, 2, 3]).expect("a leader");
    bench.deliver(3, leader, vec![forward(1 << 40, copy.leader_term, copy.operations)]);
    bench.run_for(100);
    let (_, last) = forward_replies(&bench).pop().expect("an answer");
    let ForwardOutcome::Done(replies) = last else { panic!("{last:?}") };
    assert_eq!(show(&replies[0]), "a#1");
    let entries = bench.server(1).replica().log().last().index.0;
    assert!(entries >= 4, "no-op, open and two copies");
    assert_all_applied(&bench, 3, &["a"]);
}

/// Once a copy was sent, the outcome is uncertain, whatever happens to later copies.
#[test]
fn at_its_time_out_a_sessions_batch_is_uncertain_once_a_copy_was_out() {
    let mut bench = Bench::elected(3);
    let session = open(&mut bench);
    bench.lose(every_forward);
    let token = bench.submit(2, vec![once(session, 1, "a")]);
    bench.run_for(1_000);
    bench.stop(1);
    bench.stop(3); // leaves no quorum, hence no leader
    bench.run_for(1_499);
    assert_eq!(bench.outcome(token), None);
    bench.run_for(1);
    assert_eq!(bench.outcome(token), Some(&Outcome::Uncertain { position: None }));

    let token = bench.submit(2, vec![once(session, 2, "b")]);
    bench.run_for(2_500);
    let refused = matches!(bench.outcome(token), Some(Outcome::NoLeader { .. }));
    assert!(refused, "no copy of this one was out: {:?}", bench.outcome(token));
}

/// The refusal of the second copy says nothing about the first.
#[test]
fn a_refusal_is_not_passed_on_when_an_earlier_copy_is_out() {
    for busy in [NotAppended::Busy, NotAppended::NotLeader] {
        let mut bench = Bench::elected(3);
        let session = open(&mut bench);
        bench.lose(every_forward);
        let token = bench.submit(2, vec![once(session, 1, "a")]);
        bench.run_for(450);
        assert_eq!(forwards(&bench).len(), 2);
        let number = last_forward(&bench).request_id;
        bench.deliver(1, 2, vec![reply(number, ForwardOutcome::NotAppended(busy))]);
        bench.run_for(2_050);
        assert_eq!(bench.outcome(token), Some(&Outcome::Uncertain { position: None }), "{busy:?}");
    }
}

/// A stopping node reports only batches that no other node has received as not applied.
#[test]
fn a_stopping_node_promises_nothing_about_copies_that_are_out() {
    let mut bench = Bench::elected(3);
    let session = open(&mut bench);
    bench.lose(every_forward);
    let sent = bench.submit(2, vec![once(session, 1, "a")]);
    bench.run_for(100);
    bench.stop(1);
    bench.stop(3);
    bench.run_for(1_000); // no node leads
    let kept = bench.submit(2, vec![once(session, 2, "b")]);
    bench.run_for(1);
    bench.server_mut(2).stop_accepting_requests();
    bench.turn(2);
    assert_eq!(bench.outcome(sent), Some(&Outcome::Uncertain { position: None }));
    assert_eq!(bench.outcome(kept), Some(&Outcome::Stopped));
}

/// A number that `RAFT.OUTCOME` reported as not applied is never applied later: the copy that was
/// held back arrives after that report.
#[test]
fn what_was_told_as_not_applied_never_is() {
    let mut bench = Bench::elected(3);
    let session = open(&mut bench);
    bench.hold(2, 1);
    let held = bench.submit(2, vec![once(session, 1, "a")]);
    bench.turn(2);
    let asked = bench.submit(3, vec![outcome(session, 1)]);
    bench.run_for(200);
    assert_eq!(answers(&bench, asked), ["Closed"]);
    bench.heal();
    bench.run_for(1_000);
    assert_eq!(answers(&bench, held), ["Closed"]);
    assert_all_applied(&bench, 3, &[]);
}

/// An outcome is a log entry and not a read: a deposed leader cannot commit it, and so cannot
/// report a wrong one.
#[test]
fn an_outcome_needs_the_log() {
    let mut bench = Bench::elected(3);
    let session = open(&mut bench);
    let before = bench.server(1).replica().log().last().index;
    let asked = bench.submit(1, vec![outcome(session, 1)]);
    bench.run_for(100);
    assert_eq!(answers(&bench, asked), ["Closed"]);
    assert_eq!(bench.server(1).replica().log().last().index, before.next());
    bench.stop(2);
    bench.stop(3);
    let asked = bench.submit(1, vec![outcome(session, 2)]);
    bench.run_for(2_500);
    let uncertain = matches!(bench.outcome(asked), Some(Outcome::Uncertain { .. }));
    assert!(uncertain, "{:?}", bench.outcome(asked));
}

/// Sessions change only as entries are applied, so a restarted node reaches the same sessions.
#[test]
fn a_restarted_node_has_the_same_sessions() {
    let mut bench = Bench::elected(3);
    let session = open(&mut bench);
    bench.submit(1, vec![once(session, 2, "b"), outcome(session, 1), once(session, 70, "far")]);
    bench.run_for(100);
    bench.restart(2);
    bench.run_for(1_000);
    let token = bench.submit(2, vec![once(session, 1, "a"), once(session, 2, "b")]);
    bench.run_for(1_000);
    let too_high = "TooHigh { highest: CommandNumber(2) }";
    assert_eq!(answers(&bench, token), ["Closed", "b#1"]);
    let token = bench.submit(3, vec![once(session, 70, "far")]);
    bench.run_for(1_000);
    assert_eq!(answers(&bench, token), [too_high]);
    assert_all_applied(&bench, 3, &["b"]);
}

/// An entry from another version or a hostile peer may hold any items in any order.
#[test]
fn plain_commands_and_sessions_in_one_entry_do_no_harm() {
    let mut bench = Bench::elected(1);
    let session = open(&mut bench);
    let batch = vec![command("p"), once(session, 1, "a"), once(9, 0, "b"), outcome(0, u64::MAX)];
    let token = bench.submit(1, batch);
    bench.run_for(10);
    assert_eq!(answers(&bench, token), ["p#1", "a#2", "NoSession", "NoSession"]);
}
