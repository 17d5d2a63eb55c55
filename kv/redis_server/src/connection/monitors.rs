//! Shows a batch to the clients that have sent `MONITOR`. Must never show a password.

use std::collections::BTreeMap;
use std::fmt::Write;

use console::text::quoted;
use store::arguments::Arguments;
use store::categories::ADMIN;
use store::event_commands::Trace;

use super::requests::Pipeline;
use crate::route_target::Slot;
use crate::server::RedisServer;
use crate::server::client_list::Client;

/// The commands that a batch's scripts have called, by the index of each script's request.
pub type Traces = BTreeMap<usize, Trace>;

/// Returns whether any client has sent `MONITOR`.
#[inline]
pub fn exist(server: &RedisServer) -> bool {
    server.listeners.as_ref().is_some_and(|it| it.hub.borrow().has_monitors())
}

/// Sends a batch's requests to the monitors. As in Redis, a transaction's commands appear with its
/// `EXEC`, and admin commands are omitted.
pub fn show(server: &RedisServer, client: &Client, requests: &Pipeline, traces: &Traces) {
    if let Some(listeners) = server.listeners.as_ref().filter(|_| exist(server)) {
        let lines = lines((server.settings.wall)().0, client, requests, traces);
        let now = (server.settings.clock)();
        listeners.tell(|hub| lines.into_iter().for_each(|line| hub.show(line, now)));
    }
}

fn lines(micros: u64, client: &Client, requests: &Pipeline, traces: &Traces) -> Vec<Vec<u8>> {
    let line = |database: u8, source: &str, words: Arguments, harmless: usize| {
        let (seconds, micros) = (micros / 1_000_000, micros % 1_000_000);
        let mut line = format!("+{seconds}.{micros:06} [{database} {source}]");
        for (number, word) in words.enumerate() {
            let _ =
                write!(line, " {}", quoted(if number < harmless { word } else { b"(redacted)" }));
        }
        Vec::from(line + "\r\n")
    };
    let of_client = |((slot, request), database): ((Slot, &[u8]), u8)| {
        let harmless = is_shown(slot).then(|| slot.harmless_words())?;
        Some(line(database, &client.address, Arguments::again(request), harmless))
    };
    let (mut lines, mut executed) = (Vec::new(), requests.executed());
    for (place, request @ ((slot, _), _)) in requests.slots().zip(requests.databases()).enumerate()
    {
        let calls = traces.get(&place).into_iter().flat_map(Trace::calls);
        let calls = calls.map(|(database, words)| line(database, "lua", words, usize::MAX));
        match matches!(slot, Slot::Exec).then(|| executed.next()).flatten() {
            Some(transaction) => {
                let queued = transaction.queued().zip(transaction.databases());
                lines.extend(queued.filter_map(of_client).chain(calls).chain(of_client(request)));
            }
            None => lines.extend(of_client(request).into_iter().chain(calls)),
        }
    }
    lines
}

fn is_shown(slot: Slot) -> bool {
    match slot {
        Slot::Store(command) => !command.stated.meets(ADMIN),
        Slot::Own(command) => !command.marks.meets(ADMIN),
        Slot::Said(reply) => reply.starts_with(b"-EXECABORT"),
        _ => slot.name().is_some(),
    }
}
