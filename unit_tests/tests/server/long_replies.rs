//! Long answers to forwarded batches: a client of any node gets the same answer as a client of the
//! leader, whatever its size. Such answers are sent in parts, which may be lost, arrive twice or
//! find no room.

use messages::Content;
use servers::group::api::{Outcome, Token};
use servers::group::server::ServerSettings;
use unit_tests::driver::peer::heartbeat;

use crate::bench::{Bench, command, query};

/// The replies of a finished batch.
fn replies(bench: &Bench, token: Token) -> Vec<String> {
    match bench.outcome(token) {
        Some(Outcome::Done { replies, .. }) => {
            replies.iter().map(|reply| String::from_utf8_lossy(reply).into_owned()).collect()
        }
        other => panic!("not done: {other:?}"),
    }
}

/// A command of this size; the state machine replies with the command and its number.
fn long(letter: &str, bytes: usize) -> String {
    letter.repeat(bytes)
}

/// Three nodes that send long replies in parts of this size.
fn with_reply_part(reply_part: usize) -> Bench {
    Bench::with_settings(3, ServerSettings { reply_part, ..ServerSettings::default() })
}

/// A filter that selects the parts of long replies, except for this number of first ones.
fn parts_after(count: usize) -> impl FnMut(&Content) -> bool {
    let mut seen = 0..;
    move |content| matches!(content, Content::ForwardReplyPart(_)) && seen.next() >= Some(count)
}

/// The offset of each part that was sent.
fn offsets(bench: &Bench) -> Vec<u64> {
    let offset = |content: &Content| match content {
        Content::ForwardReplyPart(part) => Some(part.offset),
        _ => None,
    };
    bench.sent().iter().filter_map(offset).collect()
}

/// The answer is longer than a frame may be, like that of a pipeline of `GETDEL`.
#[test]
fn more_than_a_frame_holds_reaches_a_client_of_any_node() {
    let mut bench = Bench::elected(3);
    let texts = ["a", "b", "c"].map(|letter| long(letter, 3 << 20));
    for (round, node) in [1, 2, 3].into_iter().enumerate() {
        let batch = texts.iter().map(|text| command(text)).collect();
        let token = bench.submit(node, batch);
        bench.run_for(100);
        let numbered = texts.iter().zip(3 * round + 1..);
        let expected: Vec<String> =
            numbered.map(|(text, number)| format!("{text}#{number}")).collect();
        assert!(replies(&bench, token) == expected, "by node {node}");
    }
    let asked = bench.submit(2, texts.iter().map(|text| query(text)).collect());
    bench.run_for(100);
    let expected = texts.map(|text| format!("{text}=9"));
    assert!(replies(&bench, asked) == expected, "a read is no other thing");
}

#[test]
fn a_part_that_was_lost_comes_again() {
    let mut bench = with_reply_part(100);
    let text = long("a", 1_000);
    bench.lose(parts_after(3));
    let token = bench.submit(2, vec![command(&text)]);
    bench.run_for(100);
    assert_eq!(bench.outcome(token), None);
    assert_eq!(offsets(&bench), [0, 100, 200, 300]);
    bench.lose(|_| false);
    bench.run_for(150);
    assert_eq!(replies(&bench, token), [format!("{text}#1")]);
    assert_eq!(bench.machine(2).commands, [text]);
    assert_eq!(bench.server(1).queue_lengths().multipart_replies, 0, "kept until it was taken");
}

/// Parts that arrive twice are used once.
#[test]
fn several_long_answers_never_mix() {
    let mut bench = with_reply_part(7);
    bench.duplicate_frames();
    let texts: Vec<String> = (0..40).map(|each| long(&format!("{each};"), 30)).collect();
    let tokens: Vec<Token> =
        texts.iter().map(|text| bench.submit(2, vec![command(text), query(text)])).collect();
    bench.run_for(100);
    for (place, (text, token)) in texts.iter().zip(tokens).enumerate() {
        let number = place + 1;
        assert_eq!(
            replies(&bench, token),
            [format!("{text}#{number}"), format!("{text}={number}")]
        );
    }
}

/// The client's time limit does not apply while parts arrive: here they take longer than the limit.
#[test]
fn an_answer_that_goes_on_coming_is_waited_for() {
    let mut bench = with_reply_part(100);
    let text = long("a", 1_000);
    let token = bench.submit(2, vec![command(&text)]);
    for _ in 0..11 {
        bench.lose(parts_after(1));
        bench.run_for(500);
    }
    assert_eq!(replies(&bench, token), [format!("{text}#1")]);
}

/// If no part is acknowledged any more, the leader drops the answer and the client learns that the
/// outcome is uncertain.
#[test]
fn an_answer_that_nobody_takes_is_given_up() {
    let mut bench = with_reply_part(100);
    bench.lose(parts_after(3));
    let token = bench.submit(2, vec![command(&long("a", 1_000))]);
    bench.run_for(10);
    assert_eq!(bench.server(1).queue_lengths().multipart_replies, 1);
    bench.run_for(2_600);
    assert_eq!(bench.outcome(token), Some(&Outcome::Uncertain { position: None }));
    bench.run_for(5_000);
    assert_eq!(bench.server(1).queue_lengths().multipart_replies, 0);
}

/// Many long answers in one turn can exceed the transport's queue.
#[test]
fn an_answer_that_the_transport_has_no_room_for_goes_later() {
    let mut bench = Bench::elected(3);
    let token = bench.submit(2, vec![command("a")]);
    bench.turn(2);
    bench.refuse_to_send(1, 2);
    bench.run_for(50);
    assert_eq!(bench.machine(1).commands, ["a"]);
    assert_eq!(bench.outcome(token), None);
    bench.send_again(1, 2);
    bench.run_for(1_000);
    assert_eq!(replies(&bench, token), ["a#1"]);
}

/// The old leader continues to send its answer after another node has become leader.
#[test]
fn a_change_of_leader_takes_no_answer_away() {
    let mut bench = with_reply_part(100);
    let text = long("a", 1_000);
    bench.lose(parts_after(3));
    let token = bench.submit(2, vec![command(&text)]);
    bench.run_for(10);
    let term = bench.server(2).leadership().term;
    bench.deliver(3, 2, vec![heartbeat(term.next())]);
    bench.run_for(1);
    bench.lose(|_| false);
    bench.run_for(1_000);
    assert_ne!(bench.server(1).leadership().term, term);
    assert_eq!(replies(&bench, token), [format!("{text}#1")]);
}
