//! Describes a connection's state after each batch, so that its proxy can recreate it at another node.
//! The parser runs ahead of the replies, but the description must hold at the last answered request.

use std::io;
use std::time::Duration;

use admin::protocol::resp;
use servers::group::api::ANY_STALENESS;

use crate::backend::Backend;
use crate::connection::Connection;
use crate::connection_state::{ConnectionState, ReplyMode};
use crate::protocol::Protocol;
use crate::proxy_protocol::{End, Phase, Setup};
use crate::route_target::RouteTarget;

impl<B: Backend> Connection<B> {
    /// Notes that the batch is answered. Must be called before it is removed from the pipeline.
    pub(in crate::connection) fn checkpoint(&mut self) -> io::Result<()> {
        let is_recorded = self.ticket().is_some();
        let (requests, state) = (&self.requests, &self.client_session);
        let (Some(stay), Some(end)) = (&mut self.stay, requests.batch_end()) else { return Ok(()) };
        if stay.opening.is_some() {
            return Ok(());
        }
        let is_plain = requests.has_only_store_commands();
        if is_recorded && !is_plain && self.permit.server.stopping.get() {
            // The server's own replies, such as that of `WAIT`, may have been cut short by the stop.
            return Err(stay.end_with(End::Interrupted));
        }
        let boundary = requests.last_boundary(std::mem::replace(&mut stay.answered, end));
        (stay.is_pinned, stay.waited) = (is_pinned(state), Duration::ZERO);
        let Some((offset, mut modes)) = boundary.filter(|_| !is_plain) else { return Ok(()) };
        let watched = match requests.last() {
            _ if modes.watch != Phase::On => None,
            // Nothing is parsed behind a `WATCH` until it is answered.
            Some((RouteTarget::Watch, _)) => requests.transactions.watched_versions(),
            _ => Some(stay.setup.watched.clone()).filter(|it| !it.is_empty()),
        };
        if modes.watch == Phase::On && watched.is_none() {
            modes.watch = Phase::Failed;
        }
        let setup = Setup {
            commands: commands(state, modes.database),
            has_login: state.credentials.is_some(),
            modes,
            watched: watched.unwrap_or_default(),
            transaction_start: (offset < end).then_some(offset),
        };
        if std::mem::take(&mut stay.is_setup_partial) || setup != stay.setup {
            (stay.setup, stay.is_setup_unsent) = (setup, true);
        }
        Ok(())
    }
}

/// Returns whether the client would miss something if it continued at another node.
fn is_pinned(state: &ConnectionState) -> bool {
    let client = &state.client;
    client.inbox.is_subscribed()
        || client.is_monitor.get()
        || client.tracking.borrow().is_some()
        || state.reply_mode != ReplyMode::On
        || state.backup.is_some()
}

/// Returns the requests that give a new connection this state.
fn commands(state: &ConnectionState, database: u8) -> Vec<u8> {
    let (client, mut all) = (&state.client, Vec::new());
    if let Some([user, password]) = state.credentials.as_deref() {
        all = resp::request(&[&b"AUTH"[..], user, password]);
    }
    let mut add = |is_wanted: bool, words: &[&str]| {
        if is_wanted {
            all.extend(resp::request(words));
        }
    };
    // `HELLO` names a connection even if its user may not run `CLIENT SETNAME`.
    let (name, is_resp3) = (client.name.borrow(), state.protocol == Protocol::Resp3);
    add(
        is_resp3 || !name.is_empty(),
        &["HELLO", if is_resp3 { "3" } else { "2" }, "SETNAME", &name],
    );
    for (attribute, value) in ["lib-name", "lib-ver"].into_iter().zip(&client.library) {
        add(!value.borrow().is_empty(), &["CLIENT", "SETINFO", attribute, &value.borrow()]);
    }
    add(client.no_evict.get(), &["CLIENT", "NO-EVICT", "ON"]);
    add(client.no_touch.get(), &["CLIENT", "NO-TOUCH", "ON"]);
    match state.max_staleness {
        Some(ANY_STALENESS) => add(true, &["READONLY"]),
        Some(age) => add(true, &["RAFT.STALENESS", &(age.0 / 1_000).to_string()]),
        None => {}
    }
    add(database != 0, &["SELECT", &database.to_string()]);
    all
}
