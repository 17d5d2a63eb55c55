//! Shows a batch to the clients that have sent `MONITOR`. Must never show a password.

use std::fmt::Write;

use console::text::quoted;
use store::arguments::Arguments;
use store::categories::ADMIN;

use super::requests::Pipeline;
use super::slow;
use crate::server::RedisServer;
use crate::server::roster::Client;
use crate::slot::Slot;

/// Shows the requests that are about to be executed. As in Redis, those of a transaction come with
/// its `EXEC`, and those for operators not at all.
#[inline]
pub fn show(server: &RedisServer, client: &Client, requests: &Pipeline) {
    if let Some(listeners) = server.listeners.as_ref().filter(|it| it.hub.borrow().has_monitors()) {
        let lines = lines((server.settings.wall)().0, client, requests);
        let now = (server.settings.clock)();
        listeners.tell(|hub| lines.into_iter().for_each(|line| hub.show(line, now)));
    }
}

fn lines(micros: u64, client: &Client, requests: &Pipeline) -> Vec<Vec<u8>> {
    let (mut lines, mut executed) = (Vec::new(), requests.executed());
    for request @ ((slot, _), _) in requests.slots().zip(requests.databases()) {
        let transaction = matches!(slot, Slot::Exec).then(|| executed.next()).flatten();
        let queued = transaction.into_iter().flat_map(|it| it.queued().zip(it.databases()));
        for ((slot, request), database) in
            queued.chain([request]).filter(|((slot, _), _)| is_shown(*slot))
        {
            let (seconds, micros) = (micros / 1_000_000, micros % 1_000_000);
            let mut line = format!("+{seconds}.{micros:06} [{database} {}]", client.address);
            let harmless = slow::harmless_words(slot);
            for (number, word) in Arguments::again(request).enumerate() {
                let _ = write!(
                    line,
                    " {}",
                    quoted(if number < harmless { word } else { b"(redacted)" })
                );
            }
            lines.push((line + "\r\n").into());
        }
    }
    lines
}

fn is_shown(slot: Slot) -> bool {
    match slot {
        Slot::Store(command) => !command.stated.meets(ADMIN),
        Slot::Own(command) => !command.marks.meets(ADMIN),
        _ => slot.name().is_some(),
    }
}
