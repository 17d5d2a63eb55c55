//! Finds the parts of a log in which an import or a link has loaded only half of its data.

use messages::{Entry, LogPosition, Payload};
use store::arguments::Arguments;
use store::scope::Scope;

/// Returns the arguments of an entry's `RAFT.LINK` commands.
fn link_commands(entry: &Entry) -> impl Iterator<Item = Arguments<'_>> {
    let items = if let Payload::Batch(items) = &entry.payload { &items[..] } else { &[] };
    items.iter().filter_map(|item| {
        let mut arguments = Arguments::decode(item.command()?)?;
        Scope::take(&mut arguments);
        arguments.next()?.eq_ignore_ascii_case(b"raft.link").then_some(arguments)
    })
}

/// Returns whether an entry has a `RAFT.LINK` command, and so can begin or end an import.
pub fn has_link_command(entry: &Entry) -> bool {
    link_commands(entry).next().is_some()
}

/// Tracks unfinished imports from the commands alone, so that nothing has to be replayed.
#[derive(Default)]
pub struct PartialImports {
    /// The entry before a `BEGIN` that may have been refused, as it is by a cluster that has data.
    attempted_after: Option<LogPosition>,
    /// While an import is in progress, the last entry at which the data was complete.
    pub open_after: Option<LogPosition>,
}

impl PartialImports {
    /// Processes the entry that follows `before`. If it ends an import, returns the last entry at
    /// which the data was complete before that import.
    pub fn note(&mut self, before: LogPosition, entry: &Entry) -> Option<LogPosition> {
        let mut ended = None;
        for arguments in link_commands(entry) {
            let words = Vec::from_iter(arguments);
            let is = |place: usize, word: &[u8]| {
                words.get(place).is_some_and(|it| it.eq_ignore_ascii_case(word))
            };
            let is_fed = is(0, b"feed");
            if is(0, b"begin") && !is(2, b"replace") {
                self.attempted_after = Some(before);
            } else if is(0, b"begin") || is(0, b"again") {
                self.attempted_after = None;
                self.open_after.get_or_insert(before);
            } else if is_fed && is(4, b"part") {
                self.open_after.get_or_insert(self.attempted_after.take().unwrap_or(before));
            } else if is_fed || (is(0, b"end") && is(1, b"discard")) {
                ended = self.open_after.take().or(self.attempted_after.take().filter(|_| is_fed));
            }
        }
        ended
    }
}
