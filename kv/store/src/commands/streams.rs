//! Commands that add entries to a stream, remove them, and list them.

pub mod claiming;
pub mod deletions;
pub mod groups;
pub mod ids;
pub mod info;
pub mod nack;
pub mod pending;
pub mod reading;
mod replica_effects;
mod replies;

use deletions::ReferencePolicy;

use crate::commands::row::Price::PerArgument;
use crate::commands::row::{Call, Row, TENTH, row};
use crate::keyspace::store::Store;
use crate::keyspace::typed::STREAM_BLOCK_WORK;
use crate::keyspace::view::View;
use crate::memory::deadline::TimeBase;
use crate::memory::element::End::{self, Back, Front};
use crate::memory::stream::{Id, Stream, TrimRule};
use crate::protocol::arguments::Arguments;
use crate::protocol::categories::{FAST, STREAM};
use crate::protocol::error::{Error, Result};
use crate::protocol::key_uses::{DELETES, INSPECTS, READS, UPDATES, key};
use crate::protocol::numbers::integer;
use crate::protocol::reply::{self, SYNTAX_ERROR};

#[rustfmt::skip]
pub const COMMANDS: &[Row] = &[
    row("xadd", -5, TENTH, &[STREAM, FAST], key(UPDATES), PerArgument,
        "x * f N | x maxlen N T-* f N g N | x nomkstream minid ~ N T f N")
        .grows(xadd),
    row("xtrim", -4, TENTH, &[STREAM], key(DELETES), PerArgument, "x maxlen N | x minid N")
        .event_name("").writes(xtrim),
    row("xdel", -3, TENTH, &[STREAM, FAST], key(DELETES), PerArgument, "x N N")
        .writes(xdel),
    row("xsetid", -3, TENTH, &[STREAM, FAST], key(UPDATES), PerArgument, "x T entriesadded M")
        .grows(xsetid),
    row("xlen", 2, TENTH, &[STREAM, FAST], key(INSPECTS), PerArgument, "x")
        .reads(xlen),
    row("xrange", -4, TENTH, &[STREAM], key(READS), PerArgument, "x - + count N | x N N")
        .reads(|view, call| range(view, call, Front)),
    row("xrevrange", -4, TENTH, &[STREAM], key(READS), PerArgument, "x + N")
        .reads(|view, call| range(view, call, Back)),
];

/// Number of entries that a trim with `~` removes at most, unless it says otherwise.
const DEFAULT_TRIM_LIMIT: u64 = 10_000;

/// The options of `XADD` and `XTRIM`.
#[derive(Default)]
struct TrimOptions {
    excess: Option<TrimRule>,
    is_approximate: bool,
    limit: Option<u64>,
    is_fed: bool,
    /// Whether clients, and not only the link, may use `KEEPREF`, `DELREF` and `ACKED`.
    is_strict: bool,
    references: Option<ReferencePolicy>,
}

impl TrimOptions {
    fn new(store: &Store) -> TrimOptions {
        TrimOptions {
            is_fed: store.is_replaying_source(),
            is_strict: store.has_strict_limits(),
            ..TrimOptions::default()
        }
    }

    /// Consumes the option that starts with `word`. Returns false if `word` is not a trim option.
    fn take(&mut self, word: &[u8], rest: &mut Arguments) -> Result<bool> {
        let may_name = self.is_fed || (self.is_strict && self.references.is_none());
        if let Some(references) = may_name.then(|| ReferencePolicy::named(word)).flatten() {
            self.references = Some(references);
            return Ok(true);
        }
        let name = word[..word.len().min(7)].to_ascii_uppercase();
        if rest.len() == 0 || !matches!(&name[..], b"LIMIT" | b"MAXLEN" | b"MINID") {
            return Ok(false);
        }
        let number = |word, error| u64::try_from(integer(word)?).or(Err(Error::from(error)));
        if name == b"LIMIT" {
            self.limit = Some(number(rest.shift(), "ERR The LIMIT argument must be >= 0.")?);
            return Ok(true);
        }
        if self.excess.is_some() {
            return Err(
                "ERR syntax error, MAXLEN and MINID options at the same time are not compatible"
                    .into(),
            );
        }
        let mut value = rest.shift();
        if rest.len() > 0 && matches!(value, b"~" | b"=") {
            (self.is_approximate, value) = (value == b"~", rest.shift());
        }
        self.excess = Some(match &name[..] {
            b"MINID" => TrimRule::Before(ids::parse(value)?),
            _ => TrimRule::Above(number(value, "ERR The MAXLEN argument must be >= 0.")?),
        });
        Ok(true)
    }

    /// Validates the options. `LIMIT` without `~` is accepted from the link, because a master
    /// replicates an approximate trim as an exact one but keeps its `LIMIT`.
    fn check(&self, is_needed: bool) -> Result {
        Err(Error::from(match (self.excess, self.limit) {
            (None, Some(1..)) => {
                "ERR syntax error, LIMIT cannot be used without specifying a trimming strategy"
            }
            (None, _) if is_needed => {
                "ERR syntax error, XTRIM must be called with a trimming strategy"
            }
            (_, Some(_)) if !self.is_approximate && !self.is_fed => {
                "ERR syntax error, LIMIT cannot be used without the special ~ option"
            }
            _ => return Ok(()),
        }))
    }

    /// Returns how many entries a trim with `~` may remove.
    fn approximate_limit(&self) -> Option<u64> {
        let limit = self
            .limit
            .map_or(DEFAULT_TRIM_LIMIT, |limit| if limit == 0 { u64::MAX } else { limit });
        self.is_approximate.then_some(limit)
    }

    fn non_default_policy(&self) -> Option<ReferencePolicy> {
        self.references.filter(|references| *references != ReferencePolicy::Keep)
    }

    fn apply(&self, stream: &mut Stream) -> u64 {
        let excess = self.excess.filter(|_| self.non_default_policy().is_none());
        excess.map_or(0, |excess| stream.trim(excess, self.approximate_limit()))
    }

    /// Performs a trim with `DELREF` or `ACKED`, which [`apply`](TrimOptions::apply) skips. Emits
    /// the keyspace event if either method removed entries.
    fn finish(&self, store: &mut Store, key: &[u8], mut removed: u64) -> Result<u64> {
        if let Some((excess, references)) = self.excess.zip(self.non_default_policy()) {
            store.set_event_name("");
            removed = match self.is_strict {
                true => deletions::trim(store, key, excess, self.approximate_limit(), references),
                false => nack::trim(store, key, excess, references),
            }?;
        }
        if removed > 0 {
            store.notify("xtrim", key);
        }
        Ok(removed)
    }
}

fn xadd(store: &mut Store, call: &mut Call) -> Result {
    let (key, mut trim, mut makes) = (call.shift(), TrimOptions::new(store), true);
    let mut wanted = None;
    while wanted.is_none()
        && let Some(word) = call.arguments.next()
    {
        if word.eq_ignore_ascii_case(b"NOMKSTREAM") {
            makes = false;
        } else if trim.is_fed && word.to_ascii_uppercase().starts_with(b"IDMP") {
            return Err("ERR this server keeps no ids of producers (IDMP)".into());
        } else if !trim.take(word, &mut call.arguments)? {
            wanted = Some(ids::RequestedId::parse(word)?);
        }
    }
    trim.check(false)?;
    let are_pairs = call.arguments.len() > 0 && call.arguments.len().is_multiple_of(2);
    let wanted =
        wanted.filter(|_| are_pairs).ok_or_else(|| Error::wrong_arity(call.row.name))?.checked()?;
    let last = store.view().stream(key)?.map(|stream| stream.last);
    if last.is_none() && !makes {
        reply::null(call.reply);
        return Ok(());
    }
    let id = wanted
        .after(last.unwrap_or_default(), store.state.now.millis(TimeBase::Wall).max(0) as u64)?;
    let add = |store: &mut Store| {
        let removed = store.edit_stream(key, |stream| {
            stream.add(id, call.arguments.clone());
            trim.apply(stream)
        });
        replica_effects::replicate_add_and_trim(store, key, call.arguments.clone(), removed);
        trim.finish(store, key, removed).inspect_err(|error| store.view().record_limit_error(error))
    };
    // A trim with `DELREF` or `ACKED` can hit a limit after the entry was added, so it needs a
    // rollback.
    if trim.non_default_policy().is_some() { store.atomically(add) } else { add(store) }?;
    replies::put_id(call.reply, id);
    Ok(())
}

fn xtrim(store: &mut Store, call: &mut Call) -> Result {
    let (key, mut trim) = (call.shift(), TrimOptions::new(store));
    while let Some(word) = call.arguments.next() {
        trim.take(word, &mut call.arguments)?.then_some(()).ok_or(SYNTAX_ERROR)?;
    }
    trim.check(true)?;
    let is_there = store.view().stream(key)?.is_some();
    let removed = if is_there { store.edit_stream(key, |stream| trim.apply(stream)) } else { 0 };
    replica_effects::replicate_add_and_trim(store, key, Arguments::none(), removed);
    reply::count(call.reply, trim.finish(store, key, removed)? as usize);
    Ok(())
}

fn xdel(store: &mut Store, call: &mut Call) -> Result {
    let (key, mut found) = (call.shift(), Vec::new());
    if let Some(stream) = store.view().stream(key)? {
        store.view().try_spend(call.arguments.len() * 2 * STREAM_BLOCK_WORK)?;
        found = ids::parse_all(call.arguments.clone())?;
        found.retain(|id| stream.entry(*id).is_some());
    }
    let delete = |stream: &mut Stream| found.iter().filter(|id| stream.delete(**id)).count();
    reply::count(call.reply, if found.is_empty() { 0 } else { store.edit_stream(key, delete) });
    Ok(())
}

fn xsetid(store: &mut Store, call: &mut Call) -> Result {
    let (key, last) = (call.shift(), ids::parse(call.shift())?);
    let (mut added, mut last_deleted) = (None, Id::ZERO);
    while let Some(option) = call.arguments.next() {
        let value = call.arguments.next().ok_or(SYNTAX_ERROR)?;
        match &option.to_ascii_uppercase()[..] {
            b"ENTRIESADDED" => {
                added = Some(
                    u64::try_from(integer(value)?).or(Err("ERR entries_added must be positive"))?,
                );
            }
            b"MAXDELETEDID" => last_deleted = ids::parse(value)?,
            _ => return Err(SYNTAX_ERROR.into()),
        }
        if last < last_deleted {
            return Err(
                "ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id"
                    .into(),
            );
        }
    }
    let stream = store.view().stream(key)?.ok_or("ERR no such key")?;
    if last < stream.last_deleted && !store.is_lenient() {
        return Err(
            "ERR The ID specified in XSETID is smaller than current max_deleted_entry_id".into()
        );
    }
    if last < stream.id_at(Back) {
        return Err(
            "ERR The ID specified in XSETID is smaller than the target stream top item".into()
        );
    }
    if added.is_some_and(|added| added < stream.len) {
        return Err(
            "ERR The entries_added specified in XSETID is smaller than the target stream length"
                .into(),
        );
    }
    store.edit_stream(key, |stream| {
        (stream.last, stream.added) = (last, added.unwrap_or(stream.added));
        if last_deleted > Id::ZERO {
            stream.last_deleted = last_deleted;
        }
    });
    replica_effects::replicate_last_id(store, key);
    reply::ok(call.reply);
    Ok(())
}

fn xlen(view: View, call: &mut Call) -> Result {
    let stream = view.stream(call.shift())?;
    reply::count(call.reply, stream.map_or(0, |stream| stream.len as usize));
    Ok(())
}

fn range(view: View, call: &mut Call, from: End) -> Result {
    let [key, one, other] = call.arguments.shift_array();
    let ids =
        if from == Front { ids::parse_range(one, other) } else { ids::parse_range(other, one) }?;
    let mut count = usize::MAX;
    while let Some(option) = call.arguments.next() {
        let value = call.arguments.next().filter(|_| option.eq_ignore_ascii_case(b"COUNT"));
        count = integer(value.ok_or(SYNTAX_ERROR)?)?.max(0) as usize;
    }
    match view.stream(key)? {
        None => reply::array(call.reply, 0),
        Some(_) if count == 0 => reply::null_array(call.reply),
        Some(stream) => {
            replies::put_entries(view, call.reply, stream.entries(ids, from).take(count))?
        }
    }
    Ok(())
}
