//! `RAFT.LINK`, which manages the link that imports data from another server, and applies the items
//! (batches of commands) sent over it. Each item is applied atomically and at most once.

pub mod replicated_commands;

use machine::MAX_PREFETCH;
use messages::Level;

use crate::capacity::parse_decimal;
use crate::commands::prefetch;
use crate::commands::row::Price::Forbidden;
use crate::commands::row::{Call, CommandLookup, Row, TENTH, container, help, row};
use crate::keyspace::store::Store;
use crate::keyspace::view::View;
use crate::link::{
    self, CLAIMED, COMMAND_OVERHEAD, Item, Link, Phase, STALE_LINK_ERROR, Status, SwitchClaim,
};
use crate::memory::deadline::TimeBase;
use crate::protocol::arguments::{Arguments, take_argument};
use crate::protocol::categories::ADMIN;
use crate::protocol::error::{Error, Result};
use crate::protocol::key_uses::NO_KEYS;
use crate::protocol::reply::{self, SYNTAX_ERROR};
use crate::protocol::scope::DATABASES;
use crate::scripts::libraries::Libraries;

pub const COMMANDS: &[Row] = &[container("raft.link", TENTH, &[ADMIN], SUBCOMMANDS)];

#[rustfmt::skip]
const SUBCOMMANDS: &[Row] = &[
    row("raft.link|status", 2, TENTH, &[ADMIN], NO_KEYS, Forbidden, "")
        .reads(status),
    row("raft.link|begin", -3, TENTH, &[ADMIN], NO_KEYS, Forbidden, "K | K replace")
        .writes(|store, call| outside_transaction(store, call, begin)),
    row("raft.link|again", 3, TENTH, &[ADMIN], NO_KEYS, Forbidden, "N")
        .writes(|store, call| outside_transaction(store, call, restart_copy)),
    row("raft.link|resume", 3, TENTH, &[ADMIN], NO_KEYS, Forbidden, "N")
        .writes(|store, call| outside_transaction(store, call, resume)),
    row("raft.link|feed", 7, TENTH, &[ADMIN], NO_KEYS, Forbidden, "N 0 K part K")
        .writes(|store, call| outside_transaction(store, call, feed)),
    row("raft.link|fence", 2, TENTH, &[ADMIN], NO_KEYS, Forbidden, "")
        .writes(|store, call| outside_transaction(store, call, fence)),
    row("raft.link|end", -2, TENTH, &[ADMIN], NO_KEYS, Forbidden, " | discard")
        .writes(|store, call| outside_transaction(store, call, end)),
    row("raft.link|switch", -4, Level::FOURTEENTH, &[ADMIN], NO_KEYS, Forbidden, "K claim N | K renew N | K release | K fence | K end")
        .writes(|store, call| outside_transaction(store, call, switch)),
    row("raft.link|help", 2, TENTH, &[ADMIN], NO_KEYS, Forbidden, "")
        .reads(|_, call| help(call, HELP)),
];

const HELP: &[&str] = &[
    "RAFT.LINK <subcommand> [<argument> ...]",
    "STATUS: where the link to another server stands.",
    "END: lets clients write again, unless the data are half loaded.",
    "END DISCARD: removes what an open link has brought, and ends it.",
    "FENCE: refuses all writes until END.",
    "BEGIN, AGAIN, RESUME, FEED: for raft import and raft follow.",
];

const INVALID_LINE: &str = "ERR a source or a position is a line of at most 1024 bytes";
const DAMAGED: &str = "ERR the item does not consist of commands; not applied";

/// Runs `act`, unless a transaction is open. The undo journal does not cover the link's state, so a
/// transaction could not roll it back.
fn outside_transaction(
    store: &mut Store,
    call: &mut Call,
    act: fn(&mut Store, &mut Call) -> Result,
) -> Result {
    match store.request.journal.is_open() {
        true => Err("ERR RAFT.LINK is not allowed inside a transaction".into()),
        false => act(store, call),
    }
}

/// Returns whether the only argument that is left is this option.
fn has_option(call: &mut Call, name: &[u8]) -> Result<bool> {
    match (call.arguments.next(), call.arguments.len()) {
        (None, _) => Ok(false),
        (Some(option), 0) if option.eq_ignore_ascii_case(name) => Ok(true),
        _ => Err(SYNTAX_ERROR.into()),
    }
}

fn status(view: View, call: &mut Call) -> Result {
    reply::map(call.reply, Status::FIELDS.len());
    for (name, value) in Status::FIELDS.iter().zip(view.store.state.link.status.words()) {
        reply::bulk(call.reply, name.as_bytes());
        reply::bulk(call.reply, &value);
    }
    Ok(())
}

fn already_open(Status { phase, source, .. }: &Status) -> Error {
    match phase {
        Phase::Fenced => "ERR the cluster is fenced".into(),
        _ => format!("ERR the cluster has a link to {source}, which is {phase}").into(),
    }
}

fn flush(store: &mut Store) {
    store.clear_all();
    store.state.scripts.libraries = Libraries::default();
}

/// Increments the link's run number, and replies with the new one.
fn begin_next_run(store: &mut Store, call: &mut Call) {
    store.state.link.status.run = store.state.link.status.run.wrapping_add(1);
    reply::count(call.reply, store.state.link.status.run as usize);
}

fn record_feed_time(store: &mut Store) {
    let now = store.state.now.millis(TimeBase::Wall).max(0) as u64;
    store.state.link.fed_at = (store.state.level > TENTH).then_some(now);
}

fn begin_copy(store: &mut Store, call: &mut Call, source: String) {
    flush(store);
    let (phase, run) = (Phase::Loading, store.state.link.status.run);
    let status = Status { phase, source, run, is_partial: true, ..Status::default() };
    store.state.link = Link { status, claim: store.state.link.claim.take(), ..Link::default() };
    record_feed_time(store);
    begin_next_run(store, call);
}

fn begin(store: &mut Store, call: &mut Call) -> Result {
    let source = link::printable_text(call.shift()).ok_or(INVALID_LINE)?;
    if !has_option(call, b"REPLACE")? {
        if store.state.link.is_open() {
            return Err(already_open(&store.state.link.status));
        }
        let (keys, libraries) = (store.len(), store.state.scripts.libraries.all().count());
        if keys + libraries > 0 {
            let held = format!("keys: {keys}, libraries of functions: {libraries}");
            return Err(format!("ERR the cluster is not empty ({held})").into());
        }
    }
    begin_copy(store, call, source);
    Ok(())
}

/// Consumes a run number, and fails unless it is the current run of a link that has a source.
fn check_run(Link { status, .. }: &Link, call: &mut Call) -> Result {
    let is_present = parse_decimal(call.shift()).ok_or(reply::NOT_AN_INTEGER)? == status.run;
    if status.phase.has_source() && is_present { Ok(()) } else { Err(STALE_LINK_ERROR.into()) }
}

fn restart_copy(store: &mut Store, call: &mut Call) -> Result {
    check_run(&store.state.link, call)?;
    begin_copy(store, call, store.state.link.status.source.clone());
    Ok(())
}

fn resume(store: &mut Store, call: &mut Call) -> Result {
    check_run(&store.state.link, call).map(|()| begin_next_run(store, call))
}

fn fence(store: &mut Store, call: &mut Call) -> Result {
    let status = &mut store.state.link.status;
    if status.phase.is_open() && status.phase != Phase::Fenced {
        return Err(already_open(status));
    }
    *status = Status { phase: Phase::Fenced, run: status.run, ..Status::default() };
    reply::ok(call.reply);
    Ok(())
}

/// Handles `RAFT.LINK END`. It does nothing if no link is open, so it is safe to repeat.
fn end(store: &mut Store, call: &mut Call) -> Result {
    match (has_option(call, b"DISCARD")?, store.state.link.status.phase) {
        (_, Phase::None | Phase::Ended) => {}
        (true, Phase::Fenced) => {
            return Err("ERR the cluster is fenced, and its data are no copy to discard".into());
        }
        (true, _) => {
            flush(store);
            store.state.link.status.is_partial = false;
            store.state.link.partial_command = Vec::new();
        }
        (false, _) if store.state.link.status.is_partial => {
            return Err("ERR the data are half loaded; RAFT.LINK END DISCARD removes them".into());
        }
        (false, _) => {}
    }
    store.end_link_if_complete();
    reply::ok(call.reply);
    Ok(())
}

/// Executes one step of `raft switch`. Any step other than `claim` is only allowed for the switch
/// that claimed the link last, even if that claim has expired.
fn switch(store: &mut Store, call: &mut Call) -> Result {
    let token = link::printable_text(call.shift()).ok_or(SYNTAX_ERROR)?;
    let (step, now) =
        (call.shift().to_ascii_lowercase(), store.state.now.millis(TimeBase::Log) as u64);
    let until = match (&step[..], call.arguments.len()) {
        (b"claim" | b"renew", 1) => {
            now.saturating_add(parse_decimal(call.shift()).ok_or(reply::NOT_AN_INTEGER)?)
        }
        (b"release" | b"fence" | b"end", 0) => 0,
        _ => return Err(SYNTAX_ERROR.into()),
    };
    match (&step[..], &mut store.state.link.claim) {
        (b"claim", Some(other)) if other.token != token && other.until > now => {
            let seconds = (other.until - now).div_ceil(1_000);
            return Err(format!("ERR {CLAIMED}; if it was killed, try again in {seconds} s").into());
        }
        (b"claim", claim) if claim.as_ref().is_none_or(|it| it.token != token) => {
            *claim = Some(SwitchClaim { token, until });
        }
        (_, Some(own)) if own.token == token => match &step[..] {
            b"fence" => return fence(store, call),
            b"end" => return end(store, call),
            b"release" => own.until = 0,
            // A delayed renewal must not shorten a claim that a newer renewal has extended.
            _ => own.until = own.until.max(until),
        },
        _ => return Err("ERR another raft switch has claimed the link; not applied".into()),
    }
    reply::ok(call.reply);
    Ok(())
}

fn feed(store: &mut Store, call: &mut Call) -> Result {
    check_run(&store.state.link, call)?;
    let [serial, position, kind, commands] = call.arguments.shift_array();
    let serial = parse_decimal(serial).ok_or(reply::NOT_AN_INTEGER)?;
    let position = link::printable_text(position).ok_or(INVALID_LINE)?;
    let is_whole = kind.eq_ignore_ascii_case(b"WHOLE");
    if !is_whole && !kind.eq_ignore_ascii_case(b"PART") {
        return Err(SYNTAX_ERROR.into());
    }
    if !store.state.link.status.phase.is_fed() || serial != store.state.link.status.serial {
        return Err(STALE_LINK_ERROR.into());
    }
    let item = Item { serial, position: &position, completes_copy: is_whole, commands };
    if let Err(error) = apply_item(store, item, call.find) {
        if error.is_limit() {
            return Err(error);
        }
        let reason = String::from_utf8_lossy(error.text()).into_owned();
        let error = format!("ERR the link is broken: {reason}");
        (store.state.link.status.phase, store.state.link.status.reason) = (Phase::Broken, reason);
        return Err(error.into());
    }
    let status = &mut store.state.link.status;
    status.phase = if is_whole { Phase::Following } else { Phase::Loading };
    (status.serial, status.is_partial) = (item.next_serial(), !is_whole);
    status.position = position;
    record_feed_time(store);
    reply::ok(call.reply);
    Ok(())
}

/// Runs the commands that an item completes, and buffers a trailing partial command. On error,
/// nothing changes.
fn apply_item(store: &mut Store, item: Item, find: CommandLookup) -> Result {
    let mut bytes = std::mem::take(&mut store.state.link.partial_command);
    let before = bytes.len();
    bytes.extend_from_slice(item.commands);
    let taken = store.atomically(|store| {
        let taken = run_complete_commands(store, &bytes, item.completes_copy, find);
        taken.inspect_err(|error| store.meter().refuse(error))
    });
    match taken {
        Ok(0) => {}
        Ok(taken) => bytes = bytes[taken..].to_vec(),
        Err(_) => bytes.truncate(before),
    }
    store.state.link.partial_command = bytes;
    taken.map(drop)
}

/// Runs the complete commands at the start of `bytes`, and returns their total size.
fn run_complete_commands(
    store: &mut Store,
    bytes: &[u8],
    is_whole: bool,
    find: CommandLookup,
) -> Result<usize> {
    let (mut runner, mut rest) = (replicated_commands::Runner::new(store, find), bytes);
    let (mut remaining, mut upcoming) = (rest, rest);
    while let Some(command) = take_argument(&mut remaining) {
        if upcoming.len() >= rest.len() {
            let requests = [(); MAX_PREFETCH].map(|()| {
                let mut after = upcoming;
                let request = take_argument(&mut after).and_then(|command| command.get(1..));
                upcoming = request.map_or(&[], |_| after);
                request.unwrap_or_default()
            });
            prefetch::first_keys(store.view(), &requests, find);
        }
        let [database @ 0..DATABASES, request @ ..] = command else {
            return Err(Error::over_limit(DAMAGED));
        };
        runner.run(
            store,
            *database,
            Arguments::decode(request).ok_or(Error::over_limit(DAMAGED))?,
        )?;
        rest = remaining;
    }
    let most = store.state.limits.reply + COMMAND_OVERHEAD;
    if is_whole && !rest.is_empty() {
        Err(Error::over_limit(DAMAGED))
    } else if rest.len() > most {
        Err(Error::over_limit(format!("ERR a command exceeds {} MiB; not applied", most >> 20)))
    } else {
        Ok(bytes.len() - rest.len())
    }
}

impl Store {
    /// Returns the status of the link.
    pub fn link(&self) -> &Status {
        &self.state.link.status
    }

    /// Ends an open link, unless the data are half loaded.
    pub fn end_link_if_complete(&mut self) {
        if self.state.link.is_open() && !self.state.link.status.is_partial {
            self.state.link.status.phase = Phase::Ended;
        }
    }
}
