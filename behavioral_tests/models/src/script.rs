//! Writes a path through a small world as a golden script: each command with its output.
//!
//! A message arrives by a command that contains all of it, whatever else is under way. Scripts have
//! one clock for all nodes, in milliseconds. So for settings with clocks, a script repeats the
//! inputs but not the times, and only notes where time passed. Where members change, a script is
//! for people alone: it shows entries by their positions, and its one election timeout refuses
//! changes. The same is so for what a node that lost its disk says or is told, as no script can
//! name its start.

use std::fmt::Write as _;

use messages::{AppendOutcome, Message, Round};
use rules::notation::{self, entries};
use states::Micros;

use crate::action::{Action, Parcel};
use crate::marks::Met;
use crate::settings::Setting;
use crate::stage::Stage;
use crate::world::World;

impl Stage<'_> {
    /// Writes a command of the script; its output follows.
    pub(crate) fn say(&mut self, command: impl FnOnce() -> String) {
        if let Some(trace) = &mut self.trace {
            end_block(trace);
            let _ = write!(trace, "\n{}\n---\n", command());
        }
    }

    /// Writes a comment about something that scripts have no command for.
    pub(crate) fn remark(&mut self, remark: impl FnOnce() -> String) {
        if let Some(trace) = &mut self.trace {
            end_block(trace);
            let _ = write!(trace, "\n# {}\n", remark());
        }
    }
}

/// The golden script for these actions, from the beginning of the setting's world.
pub fn tell(setting: &Setting, actions: &[Action]) -> String {
    let met = Met::default();
    let mut stage = Stage::new(setting, &met, World::start(setting));
    stage.trace = Some(opening(setting));
    for action in actions {
        let before = stage.world.clone();
        stage.perform(&before, action);
    }
    let mut told = stage.trace.unwrap_or_default();
    end_block(&mut told);
    told
}

/// Ends a command's output, which is `ok` if there was none.
fn end_block(trace: &mut String) {
    if trace.ends_with("---\n") {
        trace.push_str("ok\n");
    }
}

fn opening(setting: &Setting) -> String {
    let (voters, election) = (setting.voters, setting.election.0);
    let heartbeat = setting.heartbeat.0;
    let clocks = if setting.election > Micros(0) { "# in µs, not ms:\n" } else { "" };
    let first_level = if setting.changes { " first_level=13" } else { "" };
    let strangers = voters + 1..=setting.nodes();
    let strangers: String = strangers.map(|node| format!("(add n{node})\n")).collect();
    format!(
        "{clocks}(cluster {voters} election={election} heartbeat={heartbeat}{first_level})\n{strangers}"
    )
}

/// The command by which this message arrives.
pub(crate) fn arrival(parcel: &Parcel) -> String {
    let Parcel { from, to, term, message, .. } = parcel;
    let yes = |granted: bool| if granted { "yes" } else { "no" };
    let named = |round: Round| match round {
        Round(0) => String::new(),
        _ => format!(" round={round}"),
    };
    let (name, rest) = match message {
        Message::PreVote(m) => ("pre_vote", format!("last={}{}", m.last, named(m.round))),
        Message::PreVoteReply(m) => {
            let (granted, round) = (yes(m.granted), named(m.round));
            ("pre_vote_reply", format!("proposed={} granted={granted}{round}", m.proposed))
        }
        Message::RequestVote(m) => {
            let is_transfer = if m.is_transfer { " transfer=yes" } else { "" };
            ("request_vote", format!("last={}{is_transfer}", m.last))
        }
        Message::RequestVoteReply(m) => {
            ("vote", format!("answers={} granted={}", m.request_term, yes(m.granted)))
        }
        Message::AppendEntries(m) => {
            let entries = entries(&m.entries);
            let entries = entries.trim_matches(['[', ']']);
            ("append", format!("previous={} commit={} {entries}", m.previous, m.commit))
        }
        Message::AppendEntriesReply(m) => match m.outcome {
            AppendOutcome::Matched(index) => ("matched", format!("at={index}")),
            AppendOutcome::Mismatched { rejected, try_at } => {
                ("mismatched", format!("rejected={rejected} try={try_at}"))
            }
        },
        Message::Heartbeat(m) => ("heartbeat", format!("round={} commit={}", m.round, m.commit)),
        Message::HeartbeatReply(m) => ("echo", format!("round={}", m.round)),
        Message::SnapshotReply(m) => ("snapshotted", format!("snapshot={}", m.position)),
        Message::TimeoutNow => ("timeout_now", String::new()),
        Message::RecoveringReply(_)
        | Message::ReplyWithGeneration(_)
        | Message::Remind(_)
        | Message::Fenced(_)
        | Message::Trust(_)
        | Message::AskForEntries(_)
        | Message::LentEntries(_) => {
            return format!("# n{to} ← n{from}@{term} {}", notation::message(message));
        }
    };
    format!("{name} n{to} from=n{from} term={term} {rest}").trim_end().to_owned()
}
