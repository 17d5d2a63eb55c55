//! The mark of a backup that has only selected keys. It is the file's first chunk. No store accepts
//! that chunk, so it must never be written to a file that a node loads.

use std::{fmt, io};

use console::text;
use servers::group::snapshots::tag_for_machine;
use servers::machine::Chunks;
use store::arguments::{self, Arguments};

use crate::selection::keys::Selection;

const MARK: &[u8] = b"partial-copy";

/// What a partial copy has of its cluster's data.
#[derive(Clone, Debug)]
pub struct PartialCopy {
    /// The [`Selection`], as it is displayed.
    keys: String,
    /// Whether the copy has the users.
    pub has_users: bool,
}

impl PartialCopy {
    /// Describes a selection from a source, which may be a partial copy itself.
    pub(crate) fn of(selection: Selection, source: Option<PartialCopy>) -> PartialCopy {
        match source {
            Some(PartialCopy { keys, has_users }) => PartialCopy {
                keys: format!("{keys} and {selection}"),
                has_users: has_users && selection.has_users,
            },
            None => PartialCopy { keys: selection.to_string(), has_users: selection.has_users },
        }
    }

    /// Decodes a state machine's chunk, if it is the mark.
    pub(super) fn read(chunk: &[u8]) -> Option<PartialCopy> {
        let mut parts =
            Arguments::has_name(chunk, MARK).then(|| Arguments::decode(chunk))??.skip(1);
        let keys = text::plain(str::from_utf8(parts.next()?).ok()?);
        Some(PartialCopy { keys, has_users: parts.next()? == [1] })
    }

    /// Returns the mark, followed by these chunks.
    pub(super) fn prepend_to(&self, rest: Box<dyn Chunks>) -> Box<dyn Chunks> {
        let mark = arguments::encode([MARK, self.keys.as_bytes(), &[self.has_users.into()]]);
        Box::new(Marked { mark: Some(tag_for_machine(&mark)), rest })
    }
}

impl fmt::Display for PartialCopy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let users = if self.has_users { "" } else { ", and no users" };
        write!(f, "a partial copy, with each key that {}{users}", self.keys)
    }
}

struct Marked {
    mark: Option<Vec<u8>>,
    rest: Box<dyn Chunks>,
}

impl Chunks for Marked {
    fn next(&mut self) -> Option<Vec<u8>> {
        self.mark.take().or_else(|| self.rest.next())
    }

    fn take_read_error(&mut self) -> Option<io::Error> {
        self.rest.take_read_error()
    }
}
