//! `XDELEX`, `XACKDEL`, and trims with `DELREF` or `ACKED`. These deletions take into account the
//! groups that have not acknowledged an entry. They follow Redis 8.8, and exist from level 12 on.

use super::{ids, replica_effects};
use crate::commands::row::Price::PerArgument;
use crate::commands::row::{Call, Row, TWELFTH, row};
use crate::events::keys::KeyEvent;
use crate::keyspace::store::Store;
use crate::keyspace::typed::STREAM_BLOCK_WORK;
use crate::keyspace::view::View;
use crate::memory::stream::groups::Group;
use crate::memory::stream::{Id, Stream, TrimRule};
use crate::protocol::arguments::Arguments;
use crate::protocol::categories::{FAST, STREAM};
use crate::protocol::error::Result;
use crate::protocol::key_uses::{DELETES, KeyFlags, key};
use crate::protocol::numbers::at_least;
use crate::protocol::reply::{self, SYNTAX_ERROR};

#[rustfmt::skip]
pub const COMMANDS: &[Row] = &[
    row("xdelex", -5, TWELFTH, &[STREAM, FAST], key(DELETES), PerArgument,
        "x ids 2 N N | x acked ids 1 N | x delref ids 1 N")
        .event_name("").writes(|store, call| delete(store, call, false)),
    row("xackdel", -6, TWELFTH, &[STREAM, FAST], key(XACKDEL_KEY_USE), PerArgument,
        "x g ids 2 N N | x g acked ids 1 N | x g delref ids 1 N")
        .event_name("").writes(|store, call| delete(store, call, true)),
];

const XACKDEL_KEY_USE: KeyFlags = &["RW", "update", "delete"];

// The replies for an id.
const UNKNOWN: i64 = -1;
const DELETED: i64 = 1;
const STILL_REFERRED_TO: i64 = 2;

/// How a deletion treats groups that have not acknowledged the entry: `KEEPREF`, `DELREF` or
/// `ACKED`.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum ReferencePolicy {
    #[default]
    Keep,
    Delete,
    /// `ACKED`: the entry is only deleted once every group has acknowledged it.
    OnlyAcknowledged,
}

impl ReferencePolicy {
    pub fn named(word: &[u8]) -> Option<ReferencePolicy> {
        let all =
            [("KEEPREF", Self::Keep), ("DELREF", Self::Delete), ("ACKED", Self::OnlyAcknowledged)];
        all.into_iter().find(|(name, _)| word.eq_ignore_ascii_case(name.as_bytes())).map(|it| it.1)
    }

    pub fn prevents_deletion(self, stream: &Stream, id: Id) -> bool {
        self == ReferencePolicy::OnlyAcknowledged
            && stream.groups().any(|(_, it)| it.last < id || stream.pending(it, id).is_some())
    }

    /// Deletes an entry according to the policy. Returns whether the entry existed and was deleted.
    pub fn delete(self, stream: &mut Stream, id: Id) -> bool {
        if self == ReferencePolicy::Delete {
            for group in Vec::from_iter(stream.groups().map(|(_, group)| group)) {
                stream.acknowledge(group, id);
            }
        }
        !self.prevents_deletion(stream, id) && stream.delete(id)
    }

    /// Like [`delete`](Self::delete) for several entries, but leaves the stream's last deleted id
    /// unchanged.
    pub fn trim(self, stream: &mut Stream, ids: &[Id]) {
        let last_deleted = stream.last_deleted;
        ids.iter().for_each(|id| _ = self.delete(stream, *id));
        stream.last_deleted = last_deleted;
    }

    /// Returns whether a deletion changes the stream.
    fn deletion_changes_stream(self, stream: &Stream, id: Id) -> bool {
        let is_pending = || stream.groups().any(|(_, it)| stream.pending(it, id).is_some());
        (stream.entry(id).is_some() && !self.prevents_deletion(stream, id))
            || (self == ReferencePolicy::Delete && is_pending())
    }
}

/// Charges for looking up `entries` entries in the stream and in each of its groups.
pub fn charge_lookups(view: View, stream: &Stream, entries: usize) -> Result {
    view.try_spend(entries.saturating_mul((2 + stream.count_groups()) * STREAM_BLOCK_WORK))
}

fn parse<'a>(rest: &mut Arguments<'a>) -> Result<(ReferencePolicy, Arguments<'a>)> {
    let (mut references, mut ids) = (None, None);
    while let Some(word) = rest.next() {
        if word.eq_ignore_ascii_case(b"IDS") && rest.len() > 0 {
            let count = at_least(1, rest.shift(), "ERR Number of IDs must be a positive integer")?;
            ids = Some(rest.first(count.min(rest.len())));
            let too_few = "ERR The `numids` parameter must match the number of arguments";
            rest.nth(count - 1).ok_or(too_few)?;
        } else {
            let named = ReferencePolicy::named(word).filter(|_| references.is_none());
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
    let ids = ids::parse_all(ids)?;
    match references {
        ReferencePolicy::Keep => store.view().try_spend(ids.len() * 2 * STREAM_BLOCK_WORK)?,
        _ => charge_lookups(store.view(), stream, ids.len())?,
    }
    let changes = |id: &Id| match group {
        Some(group) => stream.pending(group, *id).is_some(),
        None => references.deletion_changes_stream(stream, *id),
    };
    if !ids.iter().any(changes) {
        for id in ids {
            let is_kept = !has_group && references.prevents_deletion(stream, id);
            reply::integer(call.reply, if is_kept { STILL_REFERRED_TO } else { UNKNOWN });
        }
        return Ok(());
    }
    let mut done = Deletions::default();
    store.edit_stream(key, |stream| {
        for id in ids {
            reply::integer(call.reply, done.delete(stream, group, id, references));
        }
    });
    let name = name.filter(|_| references != ReferencePolicy::Delete);
    replica_effects::replicate_deletions(store, key, name, &done.acknowledged, &done.deleted);
    match done.deleted.is_empty() {
        true => store.emit_key_event(KeyEvent::ACKNOWLEDGED, key),
        false => store.notify("xdel", key),
    }
    Ok(())
}

/// The entries that a command has acknowledged and deleted so far.
#[derive(Default)]
struct Deletions {
    /// The entries that are no longer pending in the command's group or, with `DELREF`, in any
    /// group.
    acknowledged: Vec<Id>,
    deleted: Vec<Id>,
}

impl Deletions {
    /// Acknowledges an entry if there is a group, and deletes it. Returns the reply.
    fn delete(
        &mut self,
        stream: &mut Stream,
        group: Option<Group>,
        id: Id,
        references: ReferencePolicy,
    ) -> i64 {
        if group.is_some_and(|group| !stream.acknowledge(group, id)) {
            return UNKNOWN;
        }
        self.acknowledged
            .extend((group.is_some() || references == ReferencePolicy::Delete).then_some(id));
        if references.delete(stream, id) {
            self.deleted.push(id);
            DELETED
        } else if references.prevents_deletion(stream, id) {
            STILL_REFERRED_TO
        } else {
            group.map_or(UNKNOWN, |_| DELETED)
        }
    }
}

/// Trims a stream, and returns the number of entries removed. As in Redis, it stops after the first
/// block that would not be removed entirely, or before a block that could take the total beyond
/// `limit`.
pub fn trim(
    store: &mut Store,
    key: &[u8],
    excess: TrimRule,
    limit: Option<u64>,
    references: ReferencePolicy,
) -> Result<u64> {
    let view = store.view();
    let Some(stream) = view.stream(key)? else { return Ok(0) };
    charge_lookups(view, stream, 1)?;
    let slowest = stream.groups().map(|(_, group)| group.last).min();
    let last =
        slowest.filter(|_| references == ReferencePolicy::OnlyAcknowledged).unwrap_or(Id::MAX);
    let (mut to_remove, mut has_holes, mut has_kept) = (Vec::new(), false, false);
    'blocks: for block in stream.entries_by_block() {
        let (gone, count) = (to_remove.len() as u64, block.len() as u64);
        if limit.is_some_and(|limit| gone + count > limit) {
            break;
        }
        for id in block.iter().map(|entry| entry.id) {
            match excess {
                _ if id > last => break 'blocks,
                TrimRule::Above(most) if stream.len - to_remove.len() as u64 <= most => {
                    break 'blocks;
                }
                TrimRule::Before(first) if id >= first => break 'blocks,
                _ => charge_lookups(view, stream, 1)?,
            }
            if references.prevents_deletion(stream, id) {
                has_kept = true;
            } else {
                has_holes = has_kept;
                to_remove.push(id);
            }
        }
        view.check_gathered(to_remove.len())?;
        if matches!(excess, TrimRule::Above(most) if stream.len - gone < most.saturating_add(count))
        {
            break;
        }
    }
    if !to_remove.is_empty() {
        store.edit_stream(key, |stream| references.trim(stream, &to_remove));
        match has_holes {
            true => replica_effects::replicate_deletions(store, key, None, &[], &to_remove),
            false => replica_effects::replicate_trim(
                store,
                key,
                if references == ReferencePolicy::Delete { &to_remove } else { &[] },
            ),
        }
    }
    Ok(to_remove.len() as u64)
}
