//! Formats lines about the counter: first the value that a starting node has caught up to, then
//! each change. Must never lose or repeat a change after the first line.

use messages::LogIndex;
use servers::group::api::Status;

use super::observed_machine::Change;

/// Turns changes of the counter and of the node's status into output lines.
#[derive(Debug)]
pub struct CounterOutput {
    name: String,
    /// The newest value.
    value: String,
    /// Index of the entry that set the value.
    index: LogIndex,
    /// Whether the first line was printed.
    began: bool,
    /// The last log index at the time when the log first contained an entry of the current leader.
    awaited: Option<LogIndex>,
}

impl CounterOutput {
    /// Creates the state for a node of this name that has applied nothing.
    pub fn new(name: &str) -> CounterOutput {
        let value = "0".to_owned();
        CounterOutput {
            name: name.to_owned(),
            value,
            index: LogIndex(0),
            began: false,
            awaited: None,
        }
    }

    /// Returns whether the first line was printed.
    pub fn has_begun(&self) -> bool {
        self.began
    }

    /// Handles a change of the counter. Returns the line to print, or `None` if the node is still
    /// catching up.
    pub fn on_change(&mut self, change: &Change, status: &Status) -> Option<String> {
        assert!(change.index >= self.index, "changes come in the order of the log");
        self.value = value(&change.answer);
        self.index = change.index;
        self.began.then(|| self.line(status))
    }

    /// Handles a new status. All changes up to `status.applied_index` must have been handled
    /// already. Returns the first line once the node has learned the commit index from a leader,
    /// has applied up to it, and may vote: a user who sees three nodes counting may kill one.
    pub fn on_status(&mut self, status: &Status) -> Option<String> {
        // A restarted node has an old commit index. Wait for an entry of the leader's term, which
        // follows everything that was committed since.
        let last = status.last;
        let reached = status.leader.is_some()
            && last.term == status.term
            && status.applied_index >= last.index.min(*self.awaited.get_or_insert(last.index))
            && !status.forgetful
            && status.commit_index > LogIndex(0)
            && status.applied_index == status.commit_index;
        if self.began || !reached {
            return None;
        }
        self.began = true;
        Some(self.line(status))
    }

    fn line(&self, status: &Status) -> String {
        let role = status.role;
        let (name, term, value) = (&self.name, status.term.0, &self.value);
        format!("{name}  term {term}  {role:<8}  counter = {value}")
    }
}

/// Returns the value in a reply of the store. A missing value counts as 0.
fn value(reply: &[u8]) -> String {
    let text = String::from_utf8_lossy(reply);
    let mut lines = text.split("\r\n");
    match (lines.next(), lines.next()) {
        (Some(length), Some(value)) if length.starts_with('$') && length != "$-1" => {
            console::text::plain(value)
        }
        (Some(error), _) if error.starts_with('-') => console::text::plain(&error[1..]),
        _ => "0".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use messages::{LogPosition, NodeId, Term};

    use super::*;
    use messages::Level;
    use servers::group::api::Usage;
    use states::{Role, Space};

    fn status(role: Role, commit: u64, applied: u64) -> Status {
        Status {
            id: NodeId(1),
            role,
            term: Term(3),
            leader: Some(NodeId(1)),
            forgetful: false,
            commit_index: LogIndex(commit),
            applied_index: LogIndex(applied),
            last: LogPosition { term: Term(3), index: LogIndex(commit) },
            durable: LogIndex(commit),
            log_base: LogPosition::ZERO,
            log_bytes: 0,
            space: Space::Enough,
            usage: Usage::default(),
            upgrade: None,
            wrong_clocks: Vec::new(),
            snapshot: None,
            peers: Vec::new(),
            membership: Arc::default(),
            refused_frames: 0,
            level: Level::FIRST,
            replicates: None,
            survives: None,
            troubles: Arc::default(),
        }
    }

    fn change(index: u64, value: &str) -> Change {
        let answer = format!("${}\r\n{value}\r\n", value.len()).into_bytes();
        Change { index: LogIndex(index), answer }
    }

    #[test]
    fn a_commit_index_from_before_the_start_is_not_told() {
        let (mut output, old) = (CounterOutput::new("4000"), status(Role::Follower, 5, 5));
        for (term, index) in [(Term(2), LogIndex(5)), (Term(3), LogIndex(9))] {
            assert_eq!(
                output.on_status(&Status { last: LogPosition { term, index }, ..old.clone() }),
                None
            );
        }
        assert!(output.on_status(&status(Role::Follower, 9, 9)).is_some());
    }

    #[test]
    fn tells_the_value_reached_once_and_then_each_change() {
        let mut output = CounterOutput::new("4000");
        let status = |commit, applied| status(Role::Leader, commit, applied);
        assert_eq!(output.on_status(&status(0, 0)), None);
        assert_eq!(output.on_change(&change(2, "15"), &status(9, 2)), None);
        assert_eq!(output.on_status(&status(9, 2)), None);
        assert_eq!(output.on_change(&change(9, "16"), &status(9, 9)), None);
        let first = output.on_status(&status(9, 9));
        assert_eq!(first.as_deref(), Some("4000  term 3  leader    counter = 16"));
        assert_eq!(output.on_status(&status(9, 9)), None);
        let next = output.on_change(&change(10, "17"), &status(10, 10));
        assert_eq!(next.as_deref(), Some("4000  term 3  leader    counter = 17"));
    }

    #[test]
    fn a_follower_never_says_leader_and_nothing_counted_is_zero() {
        let mut output = CounterOutput::new("3000");
        let line = output.on_status(&status(Role::Follower, 1, 1));
        assert_eq!(line.as_deref(), Some("3000  term 3  follower  counter = 0"));
        let gone = Change { index: LogIndex(4), answer: b"$-1\r\n".to_vec() };
        let line = output.on_change(&gone, &status(Role::Follower, 4, 4));
        assert_eq!(line.as_deref(), Some("3000  term 3  follower  counter = 0"));
    }
}
