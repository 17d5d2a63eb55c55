//! How a follower's log becomes the leader's. A leads; positions are those behind what is
//! committed.

use std::time::{Duration, Instant};

use prost::Message;

use super::Check;
use super::kit::{A, B, Checked, Kit, TIMEOUT, Wrong, wrong};
use super::log::{Log, Position, at};
use super::words::{
    append, append_commands, append_entries, entry, harmless, heartbeat, heartbeat_reply, matched,
    mismatched, pre_vote, request_vote, vote_reply,
};
use crate::proto::command::Operation;
use crate::proto::peer_message::Kind;
use crate::proto::{Command, Digest, Increment, Pair, PeerMessage, Snapshot, SnapshotReply};

/// The checks of this file.
pub const CHECKS: &[Check] = &[
    Check::new(
        "A higher term in a request is taken",
        "2. The message's term is higher",
        higher_term_in_request,
    ),
    Check::new("A higher term in a reply is taken", "replies, too.", higher_term_in_reply),
    Check::new(
        "Older requests get answers that nobody can confuse",
        "in a way that cannot be taken",
        older_requests,
    ),
    Check::new(
        "Entries are appended, and the reply says how far the log matches",
        "If matched: the follower's log",
        appends,
    ),
    Check::new(
        "Where the logs differ, the reply says where to try next",
        "If not matched: the last position",
        try_position,
    ),
    Check::new("A log is repaired over several terms", "Nothing behind it can match", repair),
    Check::new(
        "A shorter message does not cut the log",
        "(never because a message is",
        shorter_message,
    ),
    Check::new(
        "Entries that conflict are replaced, with all behind them",
        "entries from the first one on that differs",
        conflict,
    ),
    Check::new(
        "Only what the message proves to match is committed",
        "but not beyond the last entry",
        commit_of_append,
    ),
    Check::new(
        "A heartbeat commits, and never takes anything back",
        "The follower may apply its log up to this. The",
        commit_of_heartbeat,
    ),
    Check::new(
        "Late and doubled messages change nothing",
        "(never because a message is",
        late_messages,
    ),
    Check::new("Unknown fields and unknown kinds are ignored", "UNKNOWN FIELDS", unknown),
    Check::new(
        "An unknown kind brings no term, and puts off no election",
        "does not count as hearing the sender",
        unknown_is_silence,
    ),
    Check::new("Entries with a gap or out of order are ignored", "If they have a gap", gaps),
    Check::new(
        "A leader that asks for votes is not named as the leader of a higher term",
        "It must forget it when",
        leader_asks,
    ),
    Check::new(
        "Clients hear from a follower who leads",
        "The address of the leader of the node's term",
        names_leader,
    ),
    Check::new(
        "A digest follows every thousandth entry",
        "Sent to all other members after",
        digest,
    ),
];

fn higher_term_in_request(kit: &mut Kit) -> Checked {
    let term = kit.follow(&[1])?.term + 3;
    kit.send(B, term, heartbeat(1, 0));
    kit.expect(B, term, heartbeat_reply(1))?;
    let leader = kit.played[B].address.clone();
    let expected = format!("term {term} and the leader {leader}");
    kit.status_with(&expected, |it| it.term == term && it.leader == leader).map(drop)
}

fn higher_term_in_reply(kit: &mut Kit) -> Checked {
    let term = kit.follow(&[1])?.term + 3;
    kit.send(B, term, heartbeat_reply(1));
    kit.status_with(&format!("term {term}"), |it| it.term == term).map(drop)
}

fn older_requests(kit: &mut Kit) -> Checked {
    let scene = kit.follow(&[1, 1])?;
    let older = scene.term - 1;
    kit.send(B, older, append(kit.last(), &[older], 0));
    kit.expect(B, scene.term, mismatched(0, at(0, 0)))?;
    kit.send(B, older, request_vote(kit.last()));
    kit.expect(B, scene.term, vote_reply(older, false))?;
    kit.send(B, older, snapshot(kit.last().index + 9, older));
    kit.send(B, older, heartbeat(9, 0));
    let answer = kit.next(
        B,
        "HeartbeatReply, as there is no answer to a Snapshot",
        "HeartbeatReply",
        &["SnapshotReply"],
    )?;
    match answer == (PeerMessage { term: scene.term, kind: Some(heartbeat_reply(0)) }) {
        true => Ok(()),
        false => wrong("round 0 in the node's term", super::words::shown(&answer)),
    }
}

fn snapshot(index: u64, term: u64) -> Kind {
    Kind::Snapshot(Snapshot { index, term, time: 1, ..Snapshot::default() })
}

fn appends(kit: &mut Kit) -> Checked {
    let term = kit.follow(&[1, 1])?.term;
    let last = kit.last();
    kit.send(A, term, append(last, &[term, term], 0));
    kit.expect(A, term, matched(last.index + 2))?;
    // A message without entries asks only whether the logs match.
    kit.send(A, term, append(at(last.index + 2, term), &[], 0));
    kit.expect(A, term, matched(last.index + 2))
}

fn try_position(kit: &mut Kit) -> Checked {
    let scene = kit.follow(&[1, 1, 2, 2, 4])?;
    for (previous, next) in [
        (scene.entry(9, 5), scene.entry(5, 4)), // behind the end
        (scene.entry(5, 3), scene.entry(4, 2)), // there is a higher term
        (scene.entry(4, 1), scene.entry(2, 1)),
        (scene.entry(2, 0), scene.committed), // nothing is left but what is committed
    ] {
        kit.send(A, scene.term, append(previous, &[], 0));
        kit.expect(A, scene.term, mismatched(previous.index, next))?;
    }
    Ok(())
}

fn repair(kit: &mut Kit) -> Checked {
    let scene = kit.follow(&[1, 1, 2, 2, 4, 4])?;
    // The leader's log has the terms 1 1 2 3 3 5. It goes back as the replies say.
    kit.send(A, scene.term, append(scene.entry(6, 5), &[], 0));
    kit.expect(A, scene.term, mismatched(scene.entry(6, 5).index, scene.entry(6, 4)))?;
    kit.send(A, scene.term, append(scene.entry(5, 3), &[], 0));
    kit.expect(A, scene.term, mismatched(scene.entry(5, 3).index, scene.entry(4, 2)))?;
    kit.send(A, scene.term, append(scene.entry(3, 2), &[], 0));
    kit.expect(A, scene.term, matched(scene.entry(3, 2).index))?;
    let rest = [scene.entry(4, 3), scene.entry(5, 3), scene.entry(6, 5)].map(|it| it.term);
    kit.send(A, scene.term, append(scene.entry(3, 2), &rest, 0));
    kit.expect(A, scene.term, matched(scene.entry(6, 5).index))?;
    kit.send(A, scene.term, append(scene.entry(6, 5), &[], 0));
    kit.expect(A, scene.term, matched(scene.entry(6, 5).index))
}

fn shorter_message(kit: &mut Kit) -> Checked {
    let scene = kit.follow(&[1, 1, 2, 2])?;
    let first = scene.entry(1, 1);
    kit.send(A, scene.term, append(scene.committed, &[first.term], 0));
    kit.expect(A, scene.term, matched(first.index))?;
    // What follows on that entry is still there.
    kit.send(A, scene.term, append(kit.last(), &[], 0));
    kit.expect(A, scene.term, matched(kit.last().index))
}

fn conflict(kit: &mut Kit) -> Checked {
    let scene = kit.follow(&[1, 1, 2, 2])?;
    let replaced = scene.entry(2, 3);
    kit.send(A, scene.term, append(scene.entry(1, 1), &[replaced.term], 0));
    kit.expect(A, scene.term, matched(replaced.index))?;
    // The third and the fourth entry are gone.
    kit.send(A, scene.term, append(scene.entry(4, 3), &[], 0));
    kit.expect(A, scene.term, mismatched(scene.entry(4, 3).index, replaced))
}

fn commit_of_append(kit: &mut Kit) -> Checked {
    let scene = kit.follow(&[1, 1, 2, 2])?;
    let proven = scene.entry(2, 1);
    // The leader has committed four entries, but the node's third and fourth may be other ones.
    kit.send(A, scene.term, append(proven, &[], scene.entry(4, 2).index));
    kit.expect(A, scene.term, matched(proven.index))?;
    commits(kit, proven.index)
}

fn commit_of_heartbeat(kit: &mut Kit) -> Checked {
    let scene = kit.follow(&[1, 1, 2, 2])?;
    let index = scene.entry(3, 2).index;
    kit.beat(scene.term, 1, index)?;
    commits(kit, index)?;
    kit.beat(scene.term, 2, index - 2)?;
    commits(kit, index)
}

/// Expects that the node commits and applies up to an index, and no further.
fn commits(kit: &mut Kit, index: u64) -> Checked {
    let status =
        kit.status_with(&format!("commit and applied {index}"), |it| it.applied >= index)?;
    match (status.commit, status.applied) == (index, index) {
        true => Ok(()),
        false => wrong(format!("commit {index}"), format!("commit {}", status.commit)),
    }
}

fn late_messages(kit: &mut Kit) -> Checked {
    let scene = kit.follow(&[1, 1])?;
    let (first, last) = (kit.last(), scene.term);
    for _ in 0..2 {
        kit.send(A, scene.term, append(first, &[last, last], 0));
        kit.expect(A, scene.term, matched(first.index + 2))?;
    }
    // An earlier message arrives late.
    kit.send(A, scene.term, append(first, &[last], 0));
    kit.expect(A, scene.term, matched(first.index + 1))?;
    kit.send(A, scene.term, append(at(first.index + 2, last), &[], 0));
    kit.expect(A, scene.term, matched(first.index + 2))
}

fn unknown(kit: &mut Kit) -> Checked {
    /// The field 1,000 with the number 7.
    const FIELD: [u8; 3] = [0xc0, 0x3e, 7];
    let term = kit.follow(&[1])?.term;
    send_unknown_kind(kit, term);
    let known = PeerMessage { term, kind: Some(heartbeat(5, 0)) }.encode_to_vec();
    kit.send_bytes(
        A,
        [&known[..], &FIELD].concat(),
        "Heartbeat { round: 5 } with an unknown field",
    );
    kit.expect(A, term, heartbeat_reply(5))
}

fn send_unknown_kind(kit: &mut Kit, term: u64) {
    /// The field 99 with two bytes.
    const KIND: [u8; 5] = [0x9a, 0x06, 2, 1, 2];
    let only_term = PeerMessage { term, kind: None }.encode_to_vec();
    let what = format!("a message of an unknown kind, term {term}");
    kit.send_bytes(A, [&only_term[..], &KIND].concat(), &what);
}

fn unknown_is_silence(kit: &mut Kit) -> Checked {
    let term = kit.follow(&[1])?.term;
    send_unknown_kind(kit, term + 5);
    kit.beat(term, 1, 0)?;
    // By a pre-vote, so that a node that never stands for election can pass.
    let begin = Instant::now();
    while begin.elapsed() < TIMEOUT {
        send_unknown_kind(kit, term);
        kit.pause(Duration::from_millis(100));
        kit.send(B, term, pre_vote(term + 1, kit.last(), 1));
        let answer = kit.next(B, "PreVoteReply", "PreVoteReply", &[])?;
        if matches!(answer.kind, Some(Kind::PreVoteReply(it)) if it.granted) {
            return Ok(());
        }
    }
    wrong("a pre-vote, as no leader is heard", format!("only refusals for {TIMEOUT:?}"))
}

fn gaps(kit: &mut Kit) -> Checked {
    let scene = kit.follow(&[1])?;
    let (last, term) = (kit.last(), scene.term);
    for steps in [[1, 1], [1, 3], [2, 3], [2, 1]] {
        let entries = steps.map(|step| entry(last.index + step, term));
        kit.send(A, term, append_entries(last, entries.into(), last.index));
        // The next answer is the one to this message, and tells where the log ends.
        kit.send(A, term, append(at(last.index + 9, term), &[], 0));
        kit.expect(A, term, mismatched(last.index + 9, last))?;
    }
    commits(kit, scene.committed.index)
}

fn leader_asks(kit: &mut Kit) -> Checked {
    let old = kit.follow(&[1])?.term;
    kit.send(A, old + 1, request_vote(kit.last()));
    let term = kit.next(A, "RequestVoteReply", "RequestVoteReply", &[])?.term;
    let leader = kit.status_with(&format!("term {term}"), |it| it.term == term)?.leader;
    match leader.is_empty() || (term == old && leader == kit.played[A].address) {
        true => Ok(()),
        false => wrong(format!("no leader of term {term}"), leader),
    }
}

fn names_leader(kit: &mut Kit) -> Checked {
    let term = kit.follow(&[1])?.term;
    kit.beat(term, 1, 0)?;
    let leader = kit.played[A].address.clone();
    match kit.execute(vec![harmless()]) {
        Ok(answer) if answer.replies.is_empty() && answer.leader == leader => Ok(()),
        answer => wrong(format!("no replies, and the leader {leader}"), format!("{answer:?}")),
    }
}

fn digest(kit: &mut Kit) -> Checked {
    let scene = kit.follow(&[1])?;
    let index = (scene.committed.index / 1_000 + 1) * 1_000;
    let missing = (index - kit.last().index) as usize;
    kit.send(A, scene.term, append(kit.last(), &vec![scene.term; missing], index));
    kit.expect(A, scene.term, matched(index))?;
    (0..missing).for_each(|_| kit.played[B].log.push(scene.term));
    let expected = format!("applied {index}");
    let digest = kit.status_with(&expected, |it| it.applied == index)?.digest;
    // A node may send it only with the next entry.
    kit.send(A, scene.term, append(kit.last(), &[scene.term], index + 1));
    kit.played[B].log.push(scene.term);
    kit.expect(A, scene.term, matched(index + 1))?;
    kit.expect(A, 0, Kind::Digest(Digest { index, digest }))?;
    kit.expect(B, 0, Kind::Digest(Digest { index, digest }))
}

/// The checks of snapshots. They come last, as they replace what the machine holds.
pub const SNAPSHOTS: &[Check] = &[
    Check::new(
        "A snapshot replaces log and machine",
        "It replaces the follower's log up to this",
        takes_snapshot,
    ),
    Check::new(
        "A snapshot of a position in the log commits it, and keeps what follows",
        "- The follower's log has that very position",
        snapshot_in_log,
    ),
    Check::new(
        "No snapshot replaces what is committed",
        "- The index is committed at the follower",
        snapshot_of_committed,
    ),
    Check::new(
        "The position to try next is never inside a snapshot",
        "If the search gets to entries",
        try_at_snapshot,
    ),
    Check::new(
        "Nothing is appended to another term than the snapshot's",
        "If it is `previous` that differs",
        other_term_at_snapshot,
    ),
    Check::new(
        "In the log, a client's number 0 is like any other",
        "In the log it is a number like any other",
        number_zero,
    ),
];

/// The digest of a machine with only the key `a` and its value `1`, as `machine.txt` has it.
const A_IS_1: u64 = 0x82ff_9761_81cd_5b35;

fn takes_snapshot(kit: &mut Kit) -> Checked {
    let scene = kit.follow(&[1, 1])?;
    let covered = at(kit.last().index + 50, scene.term);
    let pairs = vec![Pair { key: "a".into(), value: "1".into() }];
    let snapshot =
        Snapshot { index: covered.index, term: covered.term, time: 1, pairs, clients: vec![] };
    kit.send(A, scene.term, Kind::Snapshot(snapshot));
    kit.expect(A, scene.term, Kind::SnapshotReply(SnapshotReply { index: covered.index }))?;
    kit.played[B].log = Log::behind(covered);
    holds(kit, covered.index, A_IS_1)?;
    kit.send(A, scene.term, append(covered, &[scene.term], 0));
    kit.expect(A, scene.term, matched(covered.index + 1))
}

/// Expects that the node applies up to an index, and then has this digest.
pub fn holds(kit: &mut Kit, index: u64, digest: u64) -> Checked {
    let expected = format!("applied {index}, digest {digest:016x}");
    kit.status_with(&expected, |it| it.applied == index && it.digest == digest).map(drop)
}

/// Sends a snapshot without keys, and expects the answer.
fn send_snapshot(kit: &mut Kit, term: u64, covered: Position) -> Checked {
    kit.send(A, term, snapshot(covered.index, covered.term));
    kit.expect(A, term, Kind::SnapshotReply(SnapshotReply { index: covered.index }))
}

/// Leaves the node with only a snapshot without keys. Returns A's term, and the position, of the
/// term before.
pub fn emptied(kit: &mut Kit) -> Result<(u64, Position), Wrong> {
    let term = kit.follow(&[1])?.term;
    let covered = at(kit.last().index + 50, term - 1);
    send_snapshot(kit, term, covered)?;
    kit.played[B].log = Log::behind(covered);
    holds(kit, covered.index, 0)?;
    Ok((term, covered))
}

fn snapshot_in_log(kit: &mut Kit) -> Checked {
    emptied(kit)?;
    let scene = kit.follow(&[1, 1, 2])?;
    send_snapshot(kit, scene.term, scene.entry(2, 1))?;
    commits(kit, scene.entry(2, 1).index)?;
    kit.send(A, scene.term, append(kit.last(), &[], 0));
    kit.expect(A, scene.term, matched(kit.last().index))
}

fn snapshot_of_committed(kit: &mut Kit) -> Checked {
    let scene = kit.follow(&[1, 1])?;
    let (last, other) = (kit.last(), scene.entry(1, 2));
    kit.beat(scene.term, 1, last.index)?;
    commits(kit, last.index)?;
    send_snapshot(kit, scene.term, other)?;
    kit.send(A, scene.term, append(last, &[], 0));
    // If the node has taken the snapshot, the next check begins there.
    let kept = kit.expect(A, scene.term, matched(last.index));
    kept.inspect_err(|_| kit.played[B].log = Log::behind(other))?;
    commits(kit, last.index)
}

fn try_at_snapshot(kit: &mut Kit) -> Checked {
    let (term, covered) = emptied(kit)?;
    for previous_term in [term, covered.term - 1] {
        kit.send(A, term, append(at(covered.index + 1, previous_term), &[], 0));
        kit.expect(A, term, mismatched(covered.index + 1, covered))?;
    }
    // What lies inside matches.
    kit.send(A, term, append(at(covered.index - 5, covered.term), &[], 0));
    kit.expect(A, term, matched(covered.index - 5))
}

fn other_term_at_snapshot(kit: &mut Kit) -> Checked {
    let (term, covered) = emptied(kit)?;
    kit.send(A, term, append(at(covered.index, covered.term - 1), &[term], 0));
    // That need not be answered. The answer to this tells where the log ends.
    kit.send(A, term, append(at(covered.index + 9, term), &[], 0));
    let unchanged = mismatched(covered.index + 9, covered);
    let first = kit.next(A, "AppendEntriesReply", "AppendEntriesReply", &[])?;
    match &first.kind {
        Some(kind) if *kind == unchanged => Ok(()),
        Some(Kind::AppendEntriesReply(it)) if !it.matched && it.index == covered.index => {
            kit.expect(A, term, unchanged)
        }
        _ => wrong("matched: false or no answer, and no new entry", super::words::shown(&first)),
    }
}

fn number_zero(kit: &mut Kit) -> Checked {
    let (term, covered) = emptied(kit)?;
    let increment = |(number, by)| {
        let operation = Some(Operation::Increment(Increment { key: "a".into(), by }));
        Command { client: 5, number, operation }
    };
    // Executed, repeated, executed, old.
    let commands = [(0, 3), (0, 10), (1, -2), (0, 100)].map(increment);
    kit.send(A, term, append_commands(covered, term, commands.into(), covered.index + 1));
    kit.played[B].log.push(term);
    kit.expect(A, term, matched(covered.index + 1))?;
    holds(kit, covered.index + 1, A_IS_1)
}
