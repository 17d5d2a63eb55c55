//! A node that starts with a number which an earlier incarnation has used or exceeded.

use messages::{
    Boot, Content, ForwardOutcome, HandshakeReply, HandshakeRequest, LogIndex, Message, NodeId,
    PreVote, Round, Term,
};
use rules::inputs::at;
use servers::group::api::Outcome;
use servers::group::server::Event;

use crate::bench::{Bench, command, every_forward, last_forward, reply};

const AHEAD: Boot = Boot(900 << 32);

#[test]
fn a_reply_to_an_earlier_incarnation_reaches_no_client() {
    let mut bench = Bench::newest(3);
    bench.lose(every_forward);
    let [(_, earlier), (token, own)] = [0, 2].map(|random| {
        bench.restart_as(2, Boot(AHEAD.0 + random));
        bench.run_for(200);
        let token = bench.submit(2, vec![command("a")]);
        bench.run_for(1);
        (token, last_forward(&bench).request_id)
    });
    for (number, replies) in [(earlier, 0), (own, 1)] {
        bench.deliver(1, 2, vec![reply(number, ForwardOutcome::Done(vec!["ok".into()]))]);
        bench.run_for(1);
        assert_eq!(bench.replies_to(token), replies);
    }
}

#[test]
fn writes_take_effect_although_the_log_knows_a_higher_incarnation() {
    let mut bench = Bench::newest(3);
    for (incarnation, text) in [(AHEAD, "a"), (Boot(2 << 32), "b")] {
        bench.restart_as(2, incarnation);
        [1, 3].into_iter().for_each(|other| bench.restart(other));
        bench.run_for(3_000);
        let token = bench.submit(2, vec![command(text)]);
        bench.run_for(100);
        assert!(matches!(bench.outcome(token), Some(Outcome::Done { .. })), "{text}");
    }
    assert_eq!(bench.machine(1).commands, ["a", "b"]);
}

/// Delivers something to a node, and returns what it answers in that turn.
fn answers(bench: &mut Bench, to: u64, incarnation: Boot, content: Content) -> Vec<Content> {
    bench.node(to).deliver(NodeId(2), incarnation, vec![content]);
    promises(bench, to)
}

fn promises(bench: &mut Bench, node: u64) -> Vec<Content> {
    let parcels = bench.turn(node).jobs.into_iter().flat_map(|job| job.messages_after_sync);
    parcels.flat_map(|(_, _, envelopes)| envelopes).map(|it| it.content).collect()
}

/// Introduces a directory of node 2 that knows only one start. Returns the start that it misses.
fn introduce(
    bench: &mut Bench,
    to: u64,
    incarnation: Boot,
    generation: u64,
    recovers: bool,
) -> Boot {
    let (forgotten, generation) =
        (if recovers { incarnation } else { Boot(0) }, LogIndex(generation));
    let told = Content::HandshakeRequest(HandshakeRequest {
        recent_incarnations: vec![incarnation],
        incarnations_recovered_before: forgotten,
        directory_generation: generation,
        ..Default::default()
    });
    let missing = |it| {
        if let Content::HandshakeReply(it) = it {
            Some(it.incarnation_unknown_to_receiver)
        } else {
            None
        }
    };
    answers(bench, to, incarnation, told).into_iter().find_map(missing).unwrap()
}

#[test]
fn a_start_on_an_empty_directory_does_not_hide_an_older_copy() {
    let mut bench = Bench::newest(3);
    bench.stop(2);
    introduce(&mut bench, 3, Boot(5 << 32), 50, false);
    assert_eq!(introduce(&mut bench, 3, AHEAD, 0, true), Boot(0));
    assert_eq!(introduce(&mut bench, 3, AHEAD.next(0), 50, false), Boot(5 << 32));
}

#[test]
fn a_start_on_an_unmounted_volume_does_not_disqualify_the_real_directory() {
    let mut bench = Bench::newest(2);
    bench.remember_starts();
    let real = bench.server(2).incarnation();
    introduce(&mut bench, 1, real, 0, false);
    bench.stop(2);
    introduce(&mut bench, 1, AHEAD, 0, true);
    answers(&mut bench, 1, AHEAD, Content::DurableCommitPosition(at(9, 1)));
    assert_eq!(bench.server(1).self_check().counted_incarnations, [(NodeId(2), real)].into());
    bench.run_for(3_000);
    bench.restart(2);
    bench.tell(1, Event::Outdated(NodeId(2), bench.server(2).incarnation()));
    bench.run_for(2_000);
    assert!(bench.server(2).incarnation() > AHEAD && bench.leader_among(&[1, 2]).is_some());
}

#[test]
fn a_running_replaced_host_yields_to_its_replacement() {
    for (has_leader, is_introduced) in [(true, true), (true, false), (false, true), (false, false)]
    {
        let (mut bench, replaced) = (with_handshake(), Boot(2 * AHEAD.0));
        bench.server_mut(2).prepare_for_shutdown();
        bench.run_for(500);
        readmit(&mut bench);
        let leader = bench.leader_among(&[1, 3]).unwrap();
        let peer = 4 - leader;
        bench.cut(2, peer);
        if !has_leader {
            bench.stop(leader);
        }
        bench.run_for(1_000);
        match is_introduced {
            true => drop(introduce(&mut bench, peer, replaced, 0, true)),
            false => bench.node(peer).deliver(NodeId(2), replaced, Vec::new()),
        }
        bench.tell(peer, Event::Outdated(NodeId(2), bench.server(2).incarnation()));
        bench.run_for(1);
        assert!(bench.server(2).incarnation() > replaced && !bench.server(2).status().forgetful);
    }
}

#[test]
fn a_write_of_a_lost_disk_in_the_log_causes_no_second_recovery() {
    let mut bench = Bench::newest(3);
    bench.restart_as(2, AHEAD);
    bench.run_for(500);
    bench.submit(2, vec![command("a")]);
    bench.run_for(100);
    bench.restart_as(2, Boot(2 << 32));
    [1, 3].into_iter().for_each(|other| bench.restart(other));
    bench.run_for(3_000);
    let server = bench.server(2);
    assert!(server.incarnation() > AHEAD);
    assert_eq!(server.replica().log().latest_fence_index(NodeId(2)), LogIndex(0));
}

#[test]
fn a_leader_names_a_member_that_it_hears_but_cannot_reach() {
    let mut bench = Bench::newest(3);
    bench.run_for(3_000);
    assert_eq!(bench.server(1).self_check().one_way, [].into());
    bench.cut(1, 2);
    bench.run_for(3_000);
    assert_eq!(bench.server(1).self_check().one_way, [NodeId(2)].into());
}

fn with_handshake() -> Bench {
    let mut bench = Bench::newest(3);
    bench.remember_starts();
    (1..=3).for_each(|node| bench.restart(node));
    bench.run_for(3_000);
    bench
}

#[test]
fn a_readmitted_start_is_remembered_as_one_that_counts() {
    let mut bench = with_handshake();
    bench.server_mut(2).prepare_for_shutdown();
    bench.run_for(500);
    readmit(&mut bench);
    let leader = bench.leader_among(&[1, 3]).unwrap();
    assert_eq!(bench.server(leader).self_check().counted_incarnations, [].into());
}

#[test]
fn a_recovering_node_says_so_in_its_first_introduction() {
    let mut bench = with_handshake();
    bench.isolate(2);
    tell_of(&mut bench, AHEAD, LogIndex(0));
    bench.restart(2);
    bench.deliver(1, 2, vec![]);
    let incarnation = bench.server(2).incarnation();
    let says_so = |it: &Content| matches!(it, Content::HandshakeRequest(it) if it.incarnations_recovered_before == incarnation);
    assert!(promises(&mut bench, 2).iter().any(says_so));
}

#[test]
fn an_empty_candidate_is_told_of_a_commit_each_time() {
    let mut bench = with_handshake();
    bench.deliver(2, 3, vec![]);
    bench.run_for(3_000);
    let (incarnation, term) = (bench.server(2).incarnation(), Term(0));
    let message = Message::PreVote(PreVote { proposed: Term(1), last: at(0, 0), round: Round(1) });
    let told = answers(&mut bench, 3, incarnation, Content::Raft { term, message });
    assert!(
        told.iter()
            .any(|it| matches!(it, Content::DurableCommitPosition(kept) if *kept != at(0, 0)))
    );
}

#[test]
fn a_node_whose_frames_are_dropped_recovers_at_once_and_exceeds_only_a_silent_incarnation() {
    let mut bench = Bench::newest(3);
    let own = bench.server(2).incarnation();
    bench.cut(2, 1);
    introduce(&mut bench, 1, AHEAD, 0, false);
    for (silence, exceeds) in [(100, false), (3_000, true)] {
        bench.run_for(silence);
        bench.tell(1, Event::Outdated(NodeId(2), own));
        bench.run_for(1);
        let server = bench.server(2);
        assert_eq!((server.incarnation() > AHEAD, server.status().forgetful), (exceeds, true));
    }
}

#[test]
fn a_directory_without_entries_listens_only_to_nodes_that_have_recognized_it() {
    let mut bench = Bench::newest(3);
    bench.remember_starts();
    bench.erase(2);
    bench.restart(2);
    assert!(!bench.server(2).accepts_messages_from(NodeId(3)));
}

/// Tells node 2 that it has missed an incarnation of this generation.
fn tell_of(bench: &mut Bench, missing: Boot, generation: LogIndex) {
    let (incarnation, kept, fence) = (bench.server(2).incarnation(), at(0, 0), LogIndex(0));
    let content = Content::HandshakeReply(HandshakeReply {
        receiver_incarnation: incarnation,
        incarnation_unknown_to_receiver: missing,
        receiver_durable_commit: kept,
        receiver_last_counted_generation: generation,
        min_generation_to_supersede: fence,
        no_later_incarnation_in_quorum: false,
    });
    bench.deliver(1, 2, vec![content]);
    bench.run_for(1);
}

/// Returns the new generation of node 2.
fn readmit(bench: &mut Bench) -> LogIndex {
    tell_of(bench, AHEAD, LogIndex(0));
    bench.run_for(2_000);
    assert!(!bench.server(2).status().forgetful);
    bench.server(2).replica().directory_generation()
}

#[test]
fn an_incarnation_of_a_replaced_directory_is_exceeded_without_a_recovery() {
    for is_own in [false, true] {
        let (mut bench, later) = (Bench::newest(3), Boot(2 * AHEAD.0));
        let own = readmit(&mut bench);
        tell_of(&mut bench, later, if is_own { own } else { LogIndex(0) });
        assert_eq!(
            (bench.server(2).incarnation() > later, bench.server(2).status().forgetful),
            (true, is_own)
        );
    }
}

#[test]
fn only_a_leader_lets_a_replaced_host_displace_its_replacement() {
    for (witness, displaces) in [(1, true), (3, false)] {
        let mut bench = Bench::newest(3);
        let old = bench.server(2).incarnation();
        let generation = readmit(&mut bench);
        let new = bench.server(2).incarnation();
        introduce(&mut bench, witness, new, generation.0, true);
        bench.isolate(2);
        bench.run_for(3_000);
        bench.erase(2);
        bench.restart_as(2, old);
        bench.heal();
        [1, 3].into_iter().for_each(|other| bench.cut(2, other));
        bench.tell(witness, Event::Outdated(NodeId(2), old));
        bench.run_for(1);
        assert_eq!(
            (bench.server(2).incarnation() > AHEAD, bench.server(2).status().forgetful),
            (displaces, true)
        );
    }
}

#[test]
fn empty_nodes_that_are_told_of_a_commit_elect_nobody() {
    for (kept, elects) in [(at(0, 0), true), (at(5, 1), false)] {
        let mut bench = Bench::new(3);
        bench.stop(3);
        bench.deliver(3, 2, vec![Content::DurableCommitPosition(kept)]);
        bench.run_for(3_000);
        assert_eq!(bench.server(1).leadership().leader.is_some(), elects);
    }
}

#[test]
fn a_node_does_not_recover_because_a_late_handshake_lacks_its_present_incarnation() {
    let mut bench = Bench::newest(3);
    let generation = readmit(&mut bench);
    let present = bench.server(2).incarnation();
    tell_of(&mut bench, present, generation);
    assert_eq!(
        (bench.server(2).incarnation(), bench.server(2).status().forgetful),
        (present, false)
    );
}
