//! A node that starts with a number which an earlier incarnation has used or exceeded.

use messages::{Boot, ForwardOutcome, NodeId};
use servers::group::api::Outcome;
use servers::group::server::Event;

use crate::cluster::{Bench, command};

const AHEAD: Boot = Boot(900 << 32);

#[test]
fn a_reply_to_an_earlier_incarnation_reaches_no_client() {
    let mut bench = Bench::newest(3);
    bench.lose_forwards();
    let [(_, earlier), (token, own)] = [0, 2].map(|random| {
        bench.restart_as(2, Boot(AHEAD.0 + random));
        bench.run_for(200);
        let token = bench.submit(2, vec![command("a")]);
        bench.run_for(1);
        (token, bench.last_forward().0.number)
    });
    for (number, replies) in [(earlier, 0), (own, 1)] {
        bench.deliver_reply(1, 2, number, ForwardOutcome::Done(vec!["ok".into()]));
        bench.run_for(1);
        assert_eq!(bench.replies_to(token), replies);
    }
}

#[test]
fn writes_take_effect_although_the_log_knows_a_higher_incarnation() {
    let mut bench = Bench::newest(3);
    for (boot, text) in [(AHEAD, "a"), (Boot(2 << 32), "b")] {
        bench.restart_as(2, boot);
        bench.run_for(1_000);
        let token = bench.submit(2, vec![command(text)]);
        bench.run_for(100);
        assert!(matches!(bench.outcome(token), Some(Outcome::Done { .. })), "{text}");
    }
    assert_eq!(bench.history(1), ["a", "b"]);
}

#[test]
fn a_node_whose_frames_are_dropped_exceeds_only_a_silent_incarnation_and_recovers() {
    let mut bench = Bench::newest(3);
    let own = bench.server(2).boot();
    bench.cut(2, 1);
    bench.deliver_of(AHEAD, 2, 1, vec![]);
    for (silence, exceeds) in [(100, false), (3_000, true)] {
        bench.run_for(silence);
        bench.tell(1, Event::Outdated(NodeId(2), own));
        bench.run_for(1);
        let server = bench.server(2);
        assert_eq!((server.boot() > AHEAD, server.status().forgetful), (exceeds, exceeds));
    }
}

#[test]
fn a_directory_without_entries_listens_only_to_nodes_that_have_recognized_it() {
    let mut bench = Bench::newest(3);
    bench.remember_starts();
    bench.erase(2);
    bench.restart(2);
    assert!(!bench.server(2).listens_to(NodeId(3)));
}
