//! `RAFT.CHANGES`, which reads the change feed. This handler never blocks. A change must never be
//! skipped silently, so a cursor that may have missed one is rejected.

use std::time::Duration;

use crate::commands::row::Price::Forbidden;
use crate::commands::row::{Call, Row, TENTH, row};
use crate::commands::streams::ids;
use crate::feed::{Change, Feed};
use crate::keyspace::view::View;
use crate::memory::stream::Id;
use crate::protocol::arguments::Arguments;
use crate::protocol::categories::{BLOCKING, KEYSPACE};
use crate::protocol::error::Result;
use crate::protocol::key_uses::ANY_KEY;
use crate::protocol::numbers::{at_least, timeout_in_millis};
use crate::protocol::reply::{self, SYNTAX_ERROR};

#[rustfmt::skip]
pub const COMMANDS: &[Row] = &[
    row(NAME, -2, TENTH, &[KEYSPACE, BLOCKING], ANY_KEY, Forbidden, "0 match c* count N | $ block 1")
        .reads(changes),
];

pub const NAME: &str = "raft.changes";

/// Number of changes in a reply, unless the request says otherwise.
const DEFAULT_COUNT: usize = 1000;

/// A request scans at most this many changes, and stops once their keys total this many bytes.
const MAX_SCANNED_CHANGES: usize = 10_000;
const MAX_SCANNED_KEY_BYTES: usize = 1 << 20;

const FEED_DISABLED: &str =
    "ERR the feed of changes is off: CONFIG SET changes-max-bytes 16mb turns it on";
const INVALID_CURSOR: &str =
    "ERR invalid cursor: give one from a reply, $ for now, or 0 for the oldest";
const CURSOR_AHEAD: &str = "TRYAGAIN the cursor is ahead of what this node has applied";
const CURSOR_TOO_OLD: &str = "COMPACTED changes after this cursor are no longer kept";
const CURSOR_OF_OTHER_FEED: &str =
    "COMPACTED this cursor is of another cluster, or from before a restore or a pause of the feed";

/// The parsed arguments of `RAFT.CHANGES`.
pub struct Request<'a> {
    /// The position to read from, or `None` for `$`, which means the newest position.
    pub cursor: Option<Id>,
    pattern: Option<&'a [u8]>,
    count: usize,
    /// The argument of `BLOCK`.
    pub timeout: Option<Duration>,
}

impl<'a> Request<'a> {
    pub fn parse(mut rest: Arguments<'a>) -> Result<Request<'a>> {
        let cursor = Some(rest.shift()).filter(|word| *word != b"$").map(ids::parse).transpose();
        let cursor = cursor.or(Err(INVALID_CURSOR))?;
        let mut request = Request { cursor, pattern: None, count: DEFAULT_COUNT, timeout: None };
        while let Some(option) = rest.next() {
            let value = rest.next().ok_or(SYNTAX_ERROR)?;
            match &option.to_ascii_uppercase()[..] {
                b"MATCH" => request.pattern = Some(value).filter(|pattern| *pattern != b"*"),
                b"COUNT" => request.count = at_least(1, value, "ERR COUNT must be > 0")?,
                b"BLOCK" => request.timeout = Some(timeout_in_millis(value)?),
                _ => return Err(SYNTAX_ERROR.into()),
            }
        }
        Ok(request)
    }

    fn start_cursor(&self, feed: &Feed) -> Result<Id> {
        let refuse =
            |why| Err(format!("{why}; take a new one with $, and read all keys again").into());
        match self.cursor {
            _ if !feed.is_on() => Err(FEED_DISABLED.into()),
            None => Ok(feed.newest()),
            Some(Id::ZERO) => Ok(feed.oldest()),
            Some(cursor) if cursor.halves()[0] != feed.lineage => refuse(CURSOR_OF_OTHER_FEED),
            Some(cursor) if cursor < feed.oldest() => refuse(CURSOR_TOO_OLD),
            Some(cursor) if cursor > feed.newest() => Err(CURSOR_AHEAD.into()),
            Some(cursor) => Ok(cursor),
        }
    }

    fn includes(&self, view: View, change: Change) -> Result<bool> {
        let Some(key) = change.key else { return Ok(true) };
        Ok(view.store.state.users.may_read(view.store.effective_user(view.scope.user), key)
            && self.pattern.map_or(Ok(true), |pattern| view.matches(pattern, key))?)
    }
}

fn changes(view: View, call: &mut Call) -> Result {
    let (request, feed) = (Request::parse(call.arguments.clone())?, &view.store.state.feed);
    let (mut cursor, mut found, mut bytes) = (request.start_cursor(feed)?, Vec::new(), 0);
    for (after, change) in feed.after(cursor).take(MAX_SCANNED_CHANGES) {
        view.try_spend(1)?;
        (cursor, bytes) = (after, bytes + change.key.map_or(0, <[u8]>::len));
        if request.includes(view, change)? {
            found.push((after, change));
        }
        if found.len() == request.count || bytes > MAX_SCANNED_KEY_BYTES {
            break;
        }
    }
    put_reply_header(call.reply, cursor, found.len());
    for (after, Change { revision, database, event, key }) in found {
        reply::array(call.reply, 5);
        reply::bulk(call.reply, after.to_string().as_bytes());
        reply::count(call.reply, revision as usize);
        reply::count(call.reply, database.into());
        reply::bulk(call.reply, event);
        reply::optional_bulk(call.reply, key);
    }
    Ok(())
}

/// Appends the start of a reply: the cursor, and the header of the array of changes.
pub fn put_reply_header(reply: &mut Vec<u8>, cursor: Id, changes: usize) {
    reply::array(reply, 2);
    reply::bulk(reply, cursor.to_string().as_bytes());
    reply::array(reply, changes);
}

/// Returns the cursor of a reply that has no changes.
pub fn cursor_of_empty_reply(reply: &[u8]) -> Option<Id> {
    let mut lines = reply.strip_prefix(b"*2\r\n")?.splitn(3, |byte| *byte == b'\n').skip(1);
    let cursor = ids::parse(lines.next()?.trim_ascii_end()).ok()?;
    (lines.next()? == b"*0\r\n").then_some(cursor)
}
