//! Shows a batch to the clients that have sent `MONITOR`. Must never show a password.

use std::collections::BTreeMap;
use std::fmt::Write;

use console::text::quoted;
use store::arguments::Arguments;
use store::categories::ADMIN;
use store::event_commands::Trace;

use super::pipeline::Pipeline;
use crate::route_target::RouteTarget;
use crate::server::RedisServer;
use crate::server::client_list::Client;

/// The commands that a batch's scripts have called, by the index of each script's request.
pub type Traces = BTreeMap<usize, Trace>;

/// Returns whether any client has sent `MONITOR`.
#[inline]
pub fn any_connected(server: &RedisServer) -> bool {
    server.shared_hub.as_ref().is_some_and(|it| it.hub.borrow().has_monitors())
}

/// Sends a batch's requests to the monitors. As in Redis, a transaction's commands appear with its
/// `EXEC`, and admin commands are omitted.
pub fn send_to_monitors(
    server: &RedisServer,
    client: &Client,
    requests: &Pipeline,
    traces: &Traces,
) {
    if let Some(shared_hub) = server.shared_hub.as_ref().filter(|_| any_connected(server)) {
        let lines = format_lines((server.settings.wall)().0, client, requests, traces);
        let now = (server.settings.clock)();
        shared_hub
            .with_hub(|hub| lines.into_iter().for_each(|line| hub.send_to_monitors(line, now)));
    }
}

fn format_lines(
    micros: u64,
    client: &Client,
    requests: &Pipeline,
    traces: &Traces,
) -> Vec<Vec<u8>> {
    let line = |database: u8, source: &str, words: Arguments, unredacted_words: usize| {
        let (seconds, micros) = (micros / 1_000_000, micros % 1_000_000);
        let mut line = format!("+{seconds}.{micros:06} [{database} {source}]");
        for (number, word) in words.enumerate() {
            let _ = write!(
                line,
                " {}",
                quoted(if number < unredacted_words { word } else { b"(redacted)" })
            );
        }
        Vec::from(line + "\r\n")
    };
    let of_client = |((target, request), database): ((RouteTarget, &[u8]), u8)| {
        let unredacted_words = is_shown(target).then(|| target.non_secret_word_count())?;
        Some(line(
            database,
            &client.address,
            Arguments::decode_unchecked(request),
            unredacted_words,
        ))
    };
    let (mut lines, mut executed) = (Vec::new(), requests.transactions_in_batch());
    for (index, request @ ((target, _), _)) in
        requests.iter_batch().zip(requests.databases()).enumerate()
    {
        let calls = traces.get(&index).into_iter().flat_map(Trace::calls);
        let calls = calls.map(|(database, words)| line(database, "lua", words, usize::MAX));
        match matches!(target, RouteTarget::Exec).then(|| executed.next()).flatten() {
            Some(transaction) => {
                let queued = transaction.queued().zip(transaction.databases());
                lines.extend(queued.filter_map(of_client).chain(calls).chain(of_client(request)));
            }
            None => lines.extend(of_client(request).into_iter().chain(calls)),
        }
    }
    lines
}

fn is_shown(target: RouteTarget) -> bool {
    match target {
        RouteTarget::Store(command) => !command.listed_categories.intersects(ADMIN),
        RouteTarget::Server(command) => !command.categories.intersects(ADMIN),
        RouteTarget::FixedReply(reply) => reply.starts_with(b"-EXECABORT"),
        _ => target.name().is_some(),
    }
}
