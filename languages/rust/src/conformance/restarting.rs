//! What a node still knows after `kill -9`. This does not show whether the node waits for `fsync`:
//! what was written survives the end of a process, and only a crash of the machine takes it away.

use std::time::{Duration, Instant};

use super::Check;
use super::kit::{A, B, Checked, Kit, wrong};
use super::words::{append, append_commands, matched, mismatched, request_vote, vote_reply};
use crate::proto::Command;

/// The checks of this file.
pub const CHECKS: &[Check] = &[
    Check::new(
        "Term and vote survive a kill",
        "The vote and the term are durable before",
        vote_survives,
    ),
    Check::new(
        "The log and the machine survive a kill",
        "They are durable before this message leaves",
        log_survives,
    ),
    Check::new(
        "A node ends at an entry with an unknown operation",
        "A node that finds an operation it does not know",
        unknown_operation,
    ),
    Check::new(
        "An unknown operation behind a mismatch ends the node, or is not taken",
        "If the node would not take the entry anyway",
        unknown_behind_mismatch,
    ),
    Check::new(
        "No other entry replaces a committed one",
        "are committed never differ",
        other_committed,
    ),
];

/// Maximum time until a node that must end has ended.
const ENOUGH: Duration = Duration::from_secs(1);

fn vote_survives(kit: &mut Kit) -> Checked {
    kit.follow(&[1, 2])?;
    let term = kit.leaderless()? + 1;
    kit.send(B, term, request_vote(kit.last()));
    kit.expect(B, term, vote_reply(term, true))?;
    kit.restart()?;
    let known = kit.status()?.term;
    if known != term {
        return wrong(format!("term {term}"), format!("term {known}"));
    }
    kit.send(A, term, request_vote(kit.last()));
    kit.expect(A, term, vote_reply(term, false))?;
    kit.send(B, term, request_vote(kit.last()));
    kit.expect(B, term, vote_reply(term, true))
}

fn log_survives(kit: &mut Kit) -> Checked {
    let scene = kit.follow(&[1, 1, 2])?;
    let (last, committed) = (kit.last(), scene.entry(2, 1).index);
    kit.beat(scene.term, 1, committed)?;
    let expected = format!("applied {committed}");
    let digest = kit.status_with(&expected, |it| it.applied == committed)?.digest;
    kit.restart()?;
    kit.send(A, scene.term, append(last, &[], 0));
    kit.expect(A, scene.term, matched(last.index))?;
    kit.beat(scene.term, 2, committed)?;
    let expected = format!("{expected}, digest {digest:016x}, last {}", last.index);
    let is_same = |it: &crate::proto::StatusReply| {
        (it.applied, it.digest, it.last) == (committed, digest, last.index)
    };
    kit.status_with(&expected, is_same).map(drop)
}

fn unknown_operation(kit: &mut Kit) -> Checked {
    let scene = kit.follow(&[1])?;
    let (last, term) = (kit.last(), scene.term);
    kit.send(A, term, append_commands(last, term, vec![Command::default()], 0));
    ends(kit)
}

fn unknown_behind_mismatch(kit: &mut Kit) -> Checked {
    let scene = kit.follow(&[1])?;
    let (last, term) = (kit.last(), scene.term);
    kit.send(A, term, append_commands(scene.entry(1, 2), term, vec![Command::default()], 0));
    match has_ended(kit) {
        true => ended(kit)?,
        false => kit.expect(A, term, mismatched(last.index, last))?,
    }
    kit.status_with(&format!("last {}", last.index), |it| it.last == last.index).map(drop)
}

fn other_committed(kit: &mut Kit) -> Checked {
    let scene = kit.follow(&[1, 1])?;
    kit.beat(scene.term, 1, kit.last().index)?;
    let last = kit.last().index;
    kit.send(A, scene.term, append(scene.entry(1, 1), &[scene.term], 0));
    match has_ended(kit) {
        true => ended(kit),
        false => kit.status_with(&format!("last {last}"), |it| it.last == last).map(drop),
    }
}

/// Expects that the node ends, without a promise, and starts it again.
fn ends(kit: &mut Kit) -> Checked {
    if has_ended(kit) { ended(kit) } else { wrong("the node ends", "it goes on") }
}

fn has_ended(kit: &mut Kit) -> bool {
    let begin = Instant::now();
    while kit.status().is_ok() {
        if begin.elapsed() > ENOUGH {
            return false;
        }
        kit.pause(Duration::from_millis(20));
    }
    true
}

/// Starts a node that has ended. It must not have promised anything before.
fn ended(kit: &mut Kit) -> Checked {
    let promised =
        kit.played[A].inbox.iter().any(|it| super::words::name(it) == "AppendEntriesReply");
    kit.restart()?;
    match promised {
        true => wrong("no AppendEntriesReply", "one, before the node ended"),
        false => Ok(()),
    }
}
