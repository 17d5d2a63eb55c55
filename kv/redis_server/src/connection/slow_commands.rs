//! Attributes slow log entries to the connection that sent the commands.

use std::time::Duration;

use states::Micros;
use store::arguments::Arguments;
use store::events::command_timer::{EXEC, fingerprint};

use super::pipeline::Pipeline;
use crate::execute;
use crate::server::RedisServer;
use crate::server::client_list::Client;
use crate::server::runtime_config::SLOWLOG_THRESHOLD;
use crate::server::traffic::LARGE_VALUE_BYTES;

/// Updates the slow log for a batch that was answered after `took`.
pub fn update_slowlog(server: &RedisServer, client: &Client, requests: &Pipeline, took: Micros) {
    let threshold = server.runtime_config.get(SLOWLOG_THRESHOLD);
    if !(0..=took.0 as i64).contains(&threshold) {
        return;
    }
    // Without the store's events, only the time of the whole batch is known.
    if threshold == 0 || server.shared_hub.is_none() {
        requests.iter_batch().for_each(|request| execute::log_slow(server, client, request, took));
    } else {
        attribute_to_client(server, client, requests);
    }
}

fn attribute_to_client(server: &RedisServer, client: &Client, requests: &Pipeline) {
    let (mut log, follows) = (server.slowlog(), server.is_replica.get());
    let Micros(age) = (server.settings.clock)() - client.last_request_at.get();
    let mut unclaimed = log.unattributed_entries(Duration::from_micros(age));
    if unclaimed.is_empty() && !follows {
        return;
    }
    let commands = requests.store_commands().map(|it| {
        (
            it.row.is_write() && (!it.row.is_quick() || it.request.byte_len() >= LARGE_VALUE_BYTES),
            it.request,
        )
    });
    let transactions =
        requests.transactions_in_batch().map(|it| (it.writes(), Arguments::decode_unchecked(EXEC)));
    for (may_be_slow_write, request) in commands.chain(transactions) {
        let may_come = follows && may_be_slow_write;
        if unclaimed.is_empty() && !may_come {
            continue;
        }
        let own = fingerprint(&request);
        match unclaimed.iter().rposition(|it| it.command.fingerprint == own) {
            Some(index) => _ = unclaimed.remove(index).sender.set(client.sender()),
            None if may_come => log.remember_sender(own, client.sender()),
            None => {}
        }
    }
}
