//! The counter that the cluster shares: the leader adds to it, and every node prints its changes. A
//! node that does not lead must never add to it.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use bytes::Bytes;
use console::outlet::Outlet;
use console::{logging, text};
use messages::Operation;
use servers::group::api::{Batch, Outcome};
use servers::node::mailbox::Mailbox;
use servers::os::clock::now;
use states::Role;
use store::arguments;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::{MissedTickBehavior, interval};

use super::counter_output::CounterOutput;
use super::observed_machine::Change;

/// Key of the counter.
pub const KEY: &str = "counter";

/// Interval at which a starting node checks whether it has caught up.
const CATCH_UP_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// How long a starting node waits for a leader before it prints that it is waiting for its peers.
const WAITING_MESSAGE_DELAY: Duration = Duration::from_secs(1);

/// Returns the query that reads the counter.
pub fn query() -> Vec<u8> {
    request(&["GET", KEY])
}

fn request(words: &[&str]) -> Vec<u8> {
    arguments::encode(words.iter().map(|word| word.as_bytes()).collect::<Vec<_>>())
}

/// Prints the changes of the counter, and never returns. If a starting node finds no leader for a
/// while, prints `waiting_message` once.
pub async fn print_changes(
    name: &str,
    waiting_message: String,
    mailbox: &Mailbox,
    mut changes: UnboundedReceiver<Change>,
    outlet: &Outlet,
) {
    let began = Instant::now();
    let mut waiting_message = Some(waiting_message);
    let mut output = CounterOutput::new(name);
    let mut ticks = interval(CATCH_UP_POLL_INTERVAL);
    loop {
        let first = tokio::select! {
            change = changes.recv() => change,
            _ = ticks.tick(), if !output.has_begun() => None,
        };
        // Read the status first, so that the queue contains all changes up to its applied index.
        let status = mailbox.published().status();
        let mut queue = VecDeque::from_iter(first);
        queue.extend(std::iter::from_fn(|| changes.try_recv().ok()));
        let told = queue.iter().filter_map(|change| output.on_change(change, &status));
        let mut lines: Vec<String> = told.collect();
        lines.extend(output.on_status(&status));
        let is_alone = status.leader.is_none() && !output.has_begun();
        lines.extend(
            waiting_message.take_if(|_| is_alone && began.elapsed() >= WAITING_MESSAGE_DELAY),
        );
        for line in lines {
            outlet.push((line + "\n").into_bytes());
        }
    }
}

/// Adds to the counter at intervals while the node leads, one addition at a time.
pub async fn add(mailbox: &Mailbox, by: i64, every: Duration) {
    let command = Bytes::from(request(&["INCRBY", KEY, &by.to_string()]));
    let mut ticks = interval(every);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        if mailbox.published().status().role != Role::Leader {
            continue;
        }
        let operations = vec![Operation::Command(command.clone())];
        let outcome = mailbox.submit(Batch { arrived: now(), operations, stale: None }).await;
        if let Outcome::Done { replies, .. } = outcome
            && let Some(error) = replies.first().and_then(|reply| reply.strip_prefix(b"-"))
        {
            let error = text::plain(String::from_utf8_lossy(error).trim_end());
            logging::say(&format!("cannot add to '{KEY}': {error}"));
        }
    }
}
