//! Log lines at level `debug` for each input and message, in the notation of the scripts in the
//! unit tests: `n1@3 leader ← propose #17`, `n1@3 → n2 AppendEntries prev=4@3 [5@3] commit=4`. Must
//! cost nothing when the level is off.

use std::fmt::{self, Display, Formatter};

use messages::{AppendOutcome, LentEntries, Message, NodeId, RecoveringReply, Round};
use states::{Input, Replica, State};

use crate::os::log::{Level, debug, log_enabled};

/// Logs an input before the state handles it.
pub fn received(replica: &Replica, state: &State, input: &Input) {
    if log_enabled!(Level::Debug) {
        let (id, term, role) = (replica.id, replica.term(), state.role());
        debug!("n{id}@{term} {role} ← {}", InputLine(input));
    }
}

/// Logs a message that the Raft core has produced.
pub fn sent(replica: &Replica, to: NodeId, message: &Message) {
    if log_enabled!(Level::Debug) {
        let (id, term) = (replica.id, replica.term());
        debug!("n{id}@{term} → n{to} {}", MessageLine(message));
    }
}

struct InputLine<'a>(&'a Input);

impl Display for InputLine<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self.0 {
            Input::Message { from, term, message } => {
                write!(f, "n{from}@{term} {}", MessageLine(message))
            }
            Input::Timeout => write!(f, "timeout"),
            Input::WriteDurable(id) => write!(f, "written w{}", id.0),
            Input::Propose { id, .. } => write!(f, "propose #{}", id.0),
            Input::ProposeNoOp(id) => write!(f, "no-op #{}", id.0),
            Input::RaiseLevel(id, level) => write!(f, "raise the level to {level} #{}", id.0),
            Input::ReadIndex(id) | Input::ReadIndexForFollower(id, ..) => {
                write!(f, "read #{}", id.0)
            }
            Input::TransferLeadership(_, Some(to)) => write!(f, "hand over to n{to}"),
            Input::TransferLeadership(_, None) => write!(f, "hand over"),
            Input::Resign(to) => write!(f, "resign in favour of n{to}"),
            Input::ChangeMembership(_, wanted) => write!(f, "change the members to {wanted:?}"),
            Input::SlowDisk(is_slow) => write!(f, "slow disk: {is_slow}"),
            Input::DiskSpaceChanged(space) => write!(f, "space for the log: {space:?}"),
            Input::ClusterEstablished => f.write_str("told of a commit"),
            Input::PeerReportedOurPastState { is_disk_outdated: true, .. } => {
                f.write_str("known by a later start")
            }
            Input::PeerReportedOurPastState { committed_position_we_held: kept, .. } => {
                write!(f, "known to have kept {kept}")
            }
            Input::EntriesFetched(fetch, all) => {
                write!(f, "read {} entries from {} on", all.len(), fetch.first)
            }
            Input::PeerDisconnected(peer) => write!(f, "lost n{peer}"),
            Input::SnapshotTaken(meta) => write!(f, "snapshot {} in place", meta.position),
            Input::SnapshotPart { from, term, meta, complete } => {
                let what = if *complete { "all" } else { "part" };
                write!(f, "n{from}@{term} {what} of snapshot {}", meta.position)
            }
            Input::SnapshotRestored(meta) => write!(f, "snapshot {} restored", meta.position),
            Input::SnapshotPartAcknowledged { follower: by, position, received_bytes: bytes } => {
                write!(f, "n{by} has {bytes} bytes of snapshot {position}")
            }
            Input::SnapshotFailed(peer) => write!(f, "snapshot to n{peer} failed"),
        }
    }
}

/// Displays a message without its sender and term.
pub struct MessageLine<'a>(pub &'a Message);

impl Display for MessageLine<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self.0 {
            Message::PreVote(ask) => {
                write!(f, "PreVote proposed={} last={}", ask.proposed, ask.last)?;
                round(f, ask.round)
            }
            Message::PreVoteReply(reply) => {
                write!(f, "PreVoteReply proposed={} {}", reply.proposed, verdict(reply.granted))?;
                round(f, reply.round)
            }
            Message::RequestVote(ask) => {
                write!(f, "RequestVote last={}", ask.last)?;
                if ask.is_transfer { write!(f, " handed over") } else { Ok(()) }
            }
            Message::TimeoutNow => write!(f, "TimeoutNow"),
            Message::RequestVoteReply(reply) => {
                write!(
                    f,
                    "RequestVoteReply answers={} {}",
                    reply.request_term,
                    verdict(reply.granted)
                )
            }
            Message::AppendEntries(append) => {
                write!(f, "AppendEntries prev={} ", append.previous)?;
                match append.entries.as_slice() {
                    [] => write!(f, "[]")?,
                    [only] => write!(f, "[{}]", only.position)?,
                    [first, .., last] => write!(f, "[{}..{}]", first.position, last.position)?,
                }
                write!(f, " commit={}", append.commit)
            }
            Message::AppendEntriesReply(reply) => match reply.outcome {
                AppendOutcome::Matched(index) => write!(f, "AppendEntriesReply matched={index}"),
                AppendOutcome::Mismatched { rejected, try_at } => {
                    write!(f, "AppendEntriesReply mismatched={rejected} try={try_at}")
                }
            },
            Message::Heartbeat(beat) => {
                write!(f, "Heartbeat round={} commit={}", beat.round, beat.commit)
            }
            Message::HeartbeatReply(reply) => {
                write!(f, "HeartbeatReply round={}", reply.round)?;
                if reply.is_disk_full { write!(f, " full") } else { Ok(()) }
            }
            Message::SnapshotReply(reply) => write!(f, "SnapshotReply {}", reply.position),
            Message::RecoveringReply(RecoveringReply { reply, .. }) => {
                write!(f, "{} forgetful", MessageLine(reply))
            }
            Message::Remind(position) => write!(f, "Remind {position}"),
            Message::ReplyWithGeneration(it) => {
                write!(f, "{} generation={}", MessageLine(&it.reply), it.generation)
            }
            Message::Fenced(fence) => write!(f, "Fenced below {fence}"),
            Message::Trust(_) => write!(f, "Trust"),
            Message::AskForEntries(after) => write!(f, "AskForEntries after={after}"),
            Message::LentEntries(LentEntries {
                sender_last_position: last,
                previous,
                entries,
                ..
            }) => {
                write!(f, "LentEntries prev={previous} {} of those up to {last}", entries.len())
            }
        }
    }
}

/// Writes the heartbeat round of a pre-vote, which only exists if a lost connection was the reason
/// for it.
fn round(f: &mut Formatter<'_>, round: Round) -> fmt::Result {
    if round == Round(0) { Ok(()) } else { write!(f, " round={round}") }
}

fn verdict(granted: bool) -> &'static str {
    if granted { "granted" } else { "refused" }
}
