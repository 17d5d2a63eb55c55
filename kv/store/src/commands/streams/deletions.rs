//! `XDELEX`, `XACKDEL`, and trims with `DELREF` or `ACKED`: deletions that heed the groups which have
//! not acknowledged an entry. They are those of Redis 8.8, from level 12 on.

use super::{ids, replica_effects};
use crate::commands::row::Price::PerArgument;
use crate::commands::row::{Call, Row, TWELFTH, row};
use crate::events::keys::KeyEvent;
use crate::keyspace::store::Store;
use crate::keyspace::typed::OF_STREAM;
use crate::keyspace::view::View;
use crate::memory::stream::groups::Group;
use crate::memory::stream::{Excess, Id, Stream};
use crate::protocol::arguments::Arguments;
use crate::protocol::categories::{FAST, STREAM};
use crate::protocol::error::Result;
use crate::protocol::key_uses::{DELETES, Use, key};
use crate::protocol::numbers::at_least;
use crate::protocol::reply::{self, SYNTAX_ERROR};

#[rustfmt::skip]
pub const ROWS: &[Row] = &[
    row("xdelex", -5, TWELFTH, &[STREAM, FAST], key(DELETES), PerArgument,
        "x ids 2 N N | x acked ids 1 N | x delref ids 1 N")
        .tells("").writes(|store, call| delete(store, call, false)),
    row("xackdel", -6, TWELFTH, &[STREAM, FAST], key(OF_XACKDEL), PerArgument,
        "x g ids 2 N N | x g acked ids 1 N | x g delref ids 1 N")
        .tells("").writes(|store, call| delete(store, call, true)),
];

const OF_XACKDEL: Use = &["RW", "update", "delete"];

// The replies for an id.
const UNKNOWN: i64 = -1;
const DELETED: i64 = 1;
const STILL_REFERRED_TO: i64 = 2;

/// What a deletion does about the groups that have not acknowledged an entry.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum References {
    #[default]
    Stay,
    Go,
    /// The entry stays.
    Prevent,
}

impl References {
    pub fn named(word: &[u8]) -> Option<References> {
        let all = [("KEEPREF", Self::Stay), ("DELREF", Self::Go), ("ACKED", Self::Prevent)];
        all.into_iter().find(|(name, _)| word.eq_ignore_ascii_case(name.as_bytes())).map(|it| it.1)
    }

    pub fn prevent(self, stream: &Stream, id: Id) -> bool {
        self == References::Prevent
            && stream.groups().any(|(_, it)| it.last < id || stream.pending(it, id).is_some())
    }

    /// Returns whether the entry was there, and has gone.
    pub fn delete(self, stream: &mut Stream, id: Id) -> bool {
        if self == References::Go {
            for group in Vec::from_iter(stream.groups().map(|(_, group)| group)) {
                stream.acknowledge(group, id);
            }
        }
        !self.prevent(stream, id) && stream.delete(id)
    }

    /// Like [`delete`](Self::delete), but the entries do not count as deleted.
    pub fn trim(self, stream: &mut Stream, ids: &[Id]) {
        let last_deleted = stream.last_deleted;
        ids.iter().for_each(|id| _ = self.delete(stream, *id));
        stream.last_deleted = last_deleted;
    }

    /// Returns whether a deletion changes the stream.
    fn affect(self, stream: &Stream, id: Id) -> bool {
        let is_pending = || stream.groups().any(|(_, it)| stream.pending(it, id).is_some());
        (stream.entry(id).is_some() && !self.prevent(stream, id))
            || (self == References::Go && is_pending())
    }
}

/// Pays for looking up so many entries, also in each group.
pub fn afford(view: View, stream: &Stream, entries: usize) -> Result {
    view.afford(entries.saturating_mul((2 + stream.count_groups()) * OF_STREAM))
}

fn parse<'a>(rest: &mut Arguments<'a>) -> Result<(References, Arguments<'a>)> {
    let (mut references, mut ids) = (None, None);
    while let Some(word) = rest.next() {
        if word.eq_ignore_ascii_case(b"IDS") && rest.len() > 0 {
            let count = at_least(1, rest.shift(), "ERR Number of IDs must be a positive integer")?;
            ids = Some(rest.first(count.min(rest.len())));
            let too_few = "ERR The `numids` parameter must match the number of arguments";
            rest.nth(count - 1).ok_or(too_few)?;
        } else {
            let named = References::named(word).filter(|_| references.is_none());
            references = Some(named.ok_or(SYNTAX_ERROR)?);
        }
    }
    Ok((references.unwrap_or_default(), ids.ok_or("ERR IDS option is required")?))
}

fn delete(store: &mut Store, call: &mut Call, has_group: bool) -> Result {
    let (key, name) = (call.shift(), has_group.then(|| call.shift()));
    let stream = store.view().stream(key)?;
    let (references, ids) = parse(&mut call.arguments)?;
    let group = name.zip(stream).and_then(|(name, stream)| stream.group(name));
    reply::array(call.reply, ids.len());
    let Some(stream) = stream.filter(|_| group.is_some() == has_group) else {
        ids.for_each(|_| reply::integer(call.reply, UNKNOWN));
        return Ok(());
    };
    let ids = ids::all(ids)?;
    match references {
        References::Stay => store.view().afford(ids.len() * 2 * OF_STREAM)?,
        _ => afford(store.view(), stream, ids.len())?,
    }
    let changes = |id: &Id| match group {
        Some(group) => stream.pending(group, *id).is_some(),
        None => references.affect(stream, *id),
    };
    if !ids.iter().any(changes) {
        for id in ids {
            let is_kept = !has_group && references.prevent(stream, id);
            reply::integer(call.reply, if is_kept { STILL_REFERRED_TO } else { UNKNOWN });
        }
        return Ok(());
    }
    let mut done = Done::default();
    store.edit_stream(key, |stream| {
        for id in ids {
            reply::integer(call.reply, done.delete(stream, group, id, references));
        }
    });
    let name = name.filter(|_| references != References::Go);
    replica_effects::deletions(store, key, name, &done.acknowledged, &done.deleted);
    match done.deleted.is_empty() {
        true => store.note(KeyEvent::ACKNOWLEDGED, key),
        false => store.notify("xdel", key),
    }
    Ok(())
}

/// What a command has changed so far.
#[derive(Default)]
struct Done {
    /// The entries that are no longer pending in its group, or with `DELREF` in any.
    acknowledged: Vec<Id>,
    deleted: Vec<Id>,
}

impl Done {
    /// Acknowledges an entry if there is a group, and deletes it. Returns the reply.
    fn delete(
        &mut self,
        stream: &mut Stream,
        group: Option<Group>,
        id: Id,
        references: References,
    ) -> i64 {
        if group.is_some_and(|group| !stream.acknowledge(group, id)) {
            return UNKNOWN;
        }
        self.acknowledged.extend((group.is_some() || references == References::Go).then_some(id));
        if references.delete(stream, id) {
            self.deleted.push(id);
            DELETED
        } else if references.prevent(stream, id) {
            STILL_REFERRED_TO
        } else {
            group.map_or(UNKNOWN, |_| DELETED)
        }
    }
}

/// Trims a stream, and returns how many entries have gone. As in Redis, it ends with the first block
/// that would not go as a whole, or before the one that could take it beyond `limit` entries.
pub fn trim(
    store: &mut Store,
    key: &[u8],
    excess: Excess,
    limit: Option<u64>,
    references: References,
) -> Result<u64> {
    let view = store.view();
    let Some(stream) = view.stream(key)? else { return Ok(0) };
    afford(view, stream, 1)?;
    let slowest = stream.groups().map(|(_, group)| group.last).min();
    let last = slowest.filter(|_| references == References::Prevent).unwrap_or(Id::MAX);
    let (mut going, mut has_holes, mut has_kept) = (Vec::new(), false, false);
    'blocks: for block in stream.in_blocks() {
        let (gone, count) = (going.len() as u64, block.len() as u64);
        if limit.is_some_and(|limit| gone + count > limit) {
            break;
        }
        for id in block.iter().map(|entry| entry.id) {
            match excess {
                _ if id > last => break 'blocks,
                Excess::Above(most) if stream.len - going.len() as u64 <= most => break 'blocks,
                Excess::Before(first) if id >= first => break 'blocks,
                _ => afford(view, stream, 1)?,
            }
            if references.prevent(stream, id) {
                has_kept = true;
            } else {
                has_holes = has_kept;
                going.push(id);
            }
        }
        view.check_gathered(going.len())?;
        if matches!(excess, Excess::Above(most) if stream.len - gone < most.saturating_add(count)) {
            break;
        }
    }
    if !going.is_empty() {
        store.edit_stream(key, |stream| references.trim(stream, &going));
        match has_holes {
            true => replica_effects::deletions(store, key, None, &[], &going),
            false => replica_effects::trim(
                store,
                key,
                if references == References::Go { &going } else { &[] },
            ),
        }
    }
    Ok(going.len() as u64)
}
