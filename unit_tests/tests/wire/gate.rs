//! The gate: which frames it accepts, which it drops, and how it counts dropped frames.

use bytes::Bytes;
use messages::frame;
use messages::{
    Boot, ClusterId, Content, Envelope, GroupId, Heartbeat, LogIndex, LogTime, Message, NodeId,
    Round, Term, WrongClock,
};
use servers::peers::gate::{Gate, Refusal, RefusalCounts};
use servers::transport::Lane;

const CLUSTER: ClusterId = ClusterId(0x1122_3344_5566_7788);
const SENDER: NodeId = NodeId(1);
const RECEIVER: NodeId = NodeId(2);
/// The offset of the incarnation in a frame's header (docs/internals/wire.md).
const INCARNATION_AT: usize = 24;

fn sender() -> Gate {
    Gate::new(CLUSTER, SENDER)
}

fn receiver() -> Gate {
    Gate::new(CLUSTER, RECEIVER)
}

fn envelopes() -> Vec<Envelope> {
    let wrong = WrongClock { node: NodeId(3), ahead: true, by: 2_000_000 };
    let (time, wrong_clocks) = (LogTime(1_700_000_000_000_000), vec![wrong]);
    let heartbeat =
        Heartbeat { log_time: time, wrong_clocks, ..Heartbeat::new(Round(99), LogIndex(70_000)) };
    let content = Content::Raft { term: Term(7), message: Message::Heartbeat(heartbeat) };
    vec![Envelope { group: GroupId(0), content }]
}

/// A frame from the sender, with this incarnation, to the receiver.
fn sealed(incarnation: u64) -> Vec<u8> {
    sender().encode_frame(Boot(incarnation), RECEIVER, Lane::Control, &envelopes())
}

#[track_caller]
fn admits(gate: &mut Gate, incarnation: u64) {
    let before = gate.refused();
    assert_eq!(
        gate.admit(&sealed(incarnation).into()),
        Some((SENDER, Boot(incarnation), envelopes()))
    );
    assert_eq!(gate.refused(), before);
}

/// Checks that the frame is dropped and counted once, under `reason`.
#[track_caller]
fn drops(gate: &mut Gate, frame: &[u8], reason: fn(&mut RefusalCounts) -> &mut u64) {
    let mut expected = gate.refused();
    *reason(&mut expected) += 1;
    assert_eq!(gate.admit(&Bytes::copy_from_slice(frame)), None);
    assert_eq!(gate.refused(), expected);
}

#[test]
fn seals_as_frozen_on_both_lanes() {
    let frozen = crate::frozen::read(include_str!("../frozen/frames.txt"));
    let incarnation = 5 << 32 | 0xdead_beef;
    assert_eq!(sealed(incarnation), frozen["frame/control"]);
    let log = sender().encode_frame(Boot(incarnation), RECEIVER, Lane::Log, &envelopes());
    assert_eq!(frame::decode_header(&log).map(|header| header.lane), Ok(1));
}

#[test]
fn what_is_meant_for_this_node_enters() {
    let mut gate = receiver();
    admits(&mut gate, 1);
    admits(&mut gate, 1); // frames may arrive twice; the rules allow for it
    assert_eq!(gate.refused(), RefusalCounts::default());
    assert_eq!(gate.refused().total(), 0);
    let empty = sender().encode_frame(Boot(1), RECEIVER, Lane::Log, &[]);
    assert_eq!(gate.admit(&empty.into()), Some((SENDER, Boot(1), vec![])));
}

#[test]
fn what_is_not_is_dropped_and_counted_by_reason() {
    let mut gate = receiver();
    let good = sealed(1);
    for garbage in [&b""[..], b"GET / HTTP/1.1\r\n\r\n", &[0; 48], &[255; 1000]] {
        drops(&mut gate, garbage, |refused| &mut refused.garbage);
    }
    drops(&mut gate, &good[..good.len() - 1], |refused| &mut refused.garbage);
    drops(&mut gate, &[&good[..], b"\0"].concat(), |refused| &mut refused.garbage);
    let mut version = good.clone();
    version[4] = 2;
    drops(&mut gate, &version, |refused| &mut refused.version);

    let stranger = Gate::new(ClusterId(1), SENDER);
    let frame = stranger.encode_frame(Boot(1), RECEIVER, Lane::Log, &envelopes());
    drops(&mut gate, &frame, |refused| &mut refused.other_cluster);
    let frame = sender().encode_frame(Boot(1), NodeId(3), Lane::Log, &envelopes());
    drops(&mut gate, &frame, |refused| &mut refused.other_receiver);
    let frame = receiver().encode_frame(Boot(1), RECEIVER, Lane::Log, &envelopes());
    drops(&mut gate, &frame, |refused| &mut refused.from_myself);
    assert_eq!(gate.refused().total(), 10);
}

/// The gate reports each reason once for the operator. A peer that invents senders cannot fill the
/// memory.
#[test]
fn why_frames_are_refused_is_told_once_each() {
    let mut gate = receiver();
    admits(&mut gate, 2);
    for _ in 0..3 {
        assert_eq!(gate.admit(&sealed(1).into()), None);
        let may_still_apply = sender().encode_frame(Boot(2), NodeId(3), Lane::Log, &envelopes());
        assert_eq!(gate.admit(&may_still_apply.into()), None);
    }
    let expected =
        [Refusal::OtherReceiver { from: SENDER, to: NodeId(3) }, Refusal::OlderIncarnation(SENDER)];
    assert_eq!(gate.take_refusals(), expected.into());
    assert_eq!(gate.take_refusals(), [].into());
    for cluster in 0..10_000 {
        let stranger = Gate::new(ClusterId(cluster), SENDER);
        let frame = stranger.encode_frame(Boot(1), RECEIVER, Lane::Log, &[]);
        assert_eq!(gate.admit(&frame.into()), None);
    }
    assert!(gate.take_refusals().len() < 100);
}

#[test]
fn the_header_decides_before_the_checksum_and_that_before_the_body() {
    let mut gate = receiver();
    let mut damaged = sender().encode_frame(Boot(1), NodeId(3), Lane::Log, &envelopes());
    *damaged.last_mut().unwrap() ^= 1;
    drops(&mut gate, &damaged, |refused| &mut refused.other_receiver);
    let mut damaged =
        Gate::new(ClusterId(1), SENDER).encode_frame(Boot(1), NodeId(3), Lane::Log, &[]);
    *damaged.last_mut().unwrap() ^= 1;
    drops(&mut gate, &damaged, |refused| &mut refused.other_cluster);
    // If this byte were decoded, it would be the start of an incomplete list.
    let mut damaged = sealed(1);
    damaged[frame::HEADER_SIZE] = 0x9f;
    drops(&mut gate, &damaged, |refused| &mut refused.garbage);
}

#[test]
fn every_flipped_bit_is_dropped() {
    let mut gate = receiver();
    let good = sealed(1);
    for bit in 0..good.len() * 8 {
        let mut flipped = good.clone();
        flipped[bit / 8] ^= 1 << (bit % 8);
        assert_eq!(gate.admit(&flipped.into()), None, "bit {bit}");
    }
    assert_eq!(gate.refused().total(), good.len() as u64 * 8);
    admits(&mut gate, 1);
}

#[test]
fn older_incarnations_are_dropped_sender_by_sender() {
    let mut gate = receiver();
    admits(&mut gate, 5);
    drops(&mut gate, &sealed(4), |refused| &mut refused.older_incarnation);
    admits(&mut gate, 5);
    admits(&mut gate, 6);
    drops(&mut gate, &sealed(5), |refused| &mut refused.older_incarnation);

    let other =
        Gate::new(CLUSTER, NodeId(9)).encode_frame(Boot(1), RECEIVER, Lane::Log, &envelopes());
    assert_eq!(gate.admit(&other.into()), Some((NodeId(9), Boot(1), envelopes())));
    admits(&mut gate, 6);
}

#[test]
fn a_damaged_frame_teaches_no_incarnation() {
    let mut gate = receiver();
    admits(&mut gate, 5);
    let mut damaged = sealed(5);
    damaged[INCARNATION_AT + 7] = 0xff;
    drops(&mut gate, &damaged, |refused| &mut refused.garbage);
    admits(&mut gate, 5);
}

#[test]
fn an_undamaged_frame_teaches_its_incarnation_even_if_its_body_cannot_be_read() {
    let refused = crate::frozen::read(include_str!("../frozen/refused.txt"));
    for frame in refused.values() {
        let mut gate = receiver();
        admits(&mut gate, 1);
        drops(&mut gate, frame, |refused| &mut refused.body);
        let incarnation_of_frame = 5 << 32 | 0xdead_beef;
        drops(&mut gate, &sealed(incarnation_of_frame - 1), |refused| {
            &mut refused.older_incarnation
        });
        admits(&mut gate, incarnation_of_frame);
    }
}

#[test]
fn made_up_senders_do_not_fill_the_memory() {
    let mut gate = receiver();
    let from =
        |id| Gate::new(CLUSTER, NodeId(id)).encode_frame(Boot(7), RECEIVER, Lane::Control, &[]);
    for id in 10..10 + 4096 {
        assert!(gate.admit(&from(id).into()).is_some());
    }
    drops(&mut gate, &from(9999), |refused| &mut refused.too_many_senders);
    assert!(gate.admit(&from(10).into()).is_some(), "those who are known are heard");
    assert_eq!(gate.refused().total(), 1);
}

#[test]
fn the_total_counts_each_reason() {
    let refused = RefusalCounts {
        garbage: 1,
        version: 10,
        other_cluster: 100,
        other_receiver: 1_000,
        from_myself: 10_000,
        older_incarnation: 100_000,
        too_many_senders: 1_000_000,
        body: 10_000_000,
    };
    assert_eq!(refused.total(), 11_111_111);
}
