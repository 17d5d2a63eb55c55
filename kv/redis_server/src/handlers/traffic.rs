//! `RAFT.TRAFFIC`. Must not reveal any key or client that the user could not otherwise see.

use admin::protocol::traffic::{self, BusyClient, HotKey, LargeValues, Second, SlowCommand};
use console::text::quoted;
use store::arguments::Arguments;
use store::categories::{ADMIN, CONNECTION};
use store::reply;
use store::rows::NO_KEYS;
use store::users::AccessRequest;

use crate::connection_state::{Call, ConnectionState};
use crate::server::slowlog::Sender;
use crate::server::traffic::Sample;

pub fn traffic(state: &mut ConnectionState, mut call: Call) {
    let Some(count @ 1..) = reply::parse_decimal(call.arguments.shift()) else {
        return reply::error(call.out, "ERR the number of seconds must be a positive integer");
    };
    let server = call.node.server;
    let (now, users) = ((server.settings.clock)(), server.access_control.mirror.users());
    let marks = ADMIN.union(CONNECTION).with_implied();
    let listing = AccessRequest::new("client|list", marks, &NO_KEYS, Arguments::none());
    let sees_clients = state.login.check(|| [listing].into_iter()).is_ok();
    let sees_key = |key: &&[u8]| users.may_inspect(state.login.user_id(), key);
    let second = |sample: &Sample| Second {
        ago: (now - sample.ended).0,
        span: sample.span.0,
        commands: sample.commands,
        accesses: sample.accesses,
        key: sample.key.as_ref().map(|it| HotKey {
            name: it.name.as_deref().filter(sees_key).map(quoted),
            database: it.database,
            accesses: it.accesses,
        }),
        client: sample
            .client
            .clone()
            .map(|it| BusyClient { label: it.label.filter(|_| sees_clients), ..it }),
        slowest: sample.heavy.slowest.as_ref().map(|it| SlowCommand {
            name: it.command.name.to_owned(),
            took: it.command.took,
            client: it.sender.get().filter(|_| sees_clients).map(Sender::label),
        }),
        slow_time: sample.heavy.micros,
        large: sample.large.as_ref().map(|it| LargeValues {
            key: it.key.as_deref().filter(sees_key).map(quoted),
            client: it.values.client.clone().filter(|_| sees_clients),
            ..it.values.clone()
        }),
    };
    let present = Sample { ended: now, heavy: server.slowlog().heavy.clone(), ..Sample::default() };
    let past = server.traffic.borrow();
    let samples = [&present].into_iter().chain(past.iter().take(count as usize));
    reply::bulk(call.out, traffic::to_json(&Vec::from_iter(samples.map(second))).as_bytes());
}
