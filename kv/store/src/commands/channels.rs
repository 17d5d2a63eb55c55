//! `PUBLISH` and `PUBSUB`. Each message is a log entry, so all subscribers receive all messages in
//! the same order. A node delivers a message when it applies the entry.

use crate::commands::collection_helpers::put_each;
use crate::commands::row::Price::PerArgument;
use crate::commands::row::{Call, Row, TENTH, container, help, row};
use crate::events::{Event, Message};
use crate::keyspace::store::Store;
use crate::keyspace::view::View;
use crate::protocol::categories::{FAST, PUBSUB};
use crate::protocol::error::Result;
use crate::protocol::key_uses::{NO_KEY, NO_KEYS, key};
use crate::protocol::reply::{self, SYNTAX_ERROR};
use crate::subscriptions::SubscriptionKind::{self, Channel, Pattern, Shard};

#[rustfmt::skip]
pub const COMMANDS: &[Row] = &[
    row("publish", 3, TENTH, &[PUBSUB, FAST], NO_KEYS, PerArgument, "K N")
        .writes(|store, call| publish(store, call, Channel)),
    row("spublish", 3, TENTH, &[PUBSUB, FAST], key(NO_KEY), PerArgument, "K N")
        .writes(|store, call| publish(store, call, Shard)),
    container("pubsub", TENTH, &[PUBSUB], SUBCOMMANDS),
];

#[rustfmt::skip]
const SUBCOMMANDS: &[Row] = &[
    row("pubsub|channels", -2, TENTH, &[PUBSUB], NO_KEYS, PerArgument, "*")
        .reads(|view, call| list(view, call, Channel)),
    row("pubsub|shardchannels", -2, TENTH, &[PUBSUB], NO_KEYS, PerArgument, "")
        .reads(|view, call| list(view, call, Shard)),
    row("pubsub|numsub", -2, TENTH, &[PUBSUB], NO_KEYS, PerArgument, "K K")
        .reads(|view, call| count(view, call, Channel)),
    row("pubsub|shardnumsub", -2, TENTH, &[PUBSUB], NO_KEYS, PerArgument, "K")
        .reads(|view, call| count(view, call, Shard)),
    row("pubsub|numpat", 2, TENTH, &[PUBSUB], NO_KEYS, PerArgument, "")
        .reads(numpat),
    row("pubsub|help", 2, TENTH, &[], NO_KEYS, PerArgument, "")
        .reads(|_, call| help(call, HELP)),
];

const HELP: &[&str] = &[
    "PUBSUB <subcommand> [<argument> ...]. All of them tell of the whole cluster.",
    "CHANNELS [<pattern>], SHARDCHANNELS [<pattern>]: the channels that have subscribers.",
    "NUMSUB [<channel> ...], SHARDNUMSUB [<channel> ...]: how many each has.",
    "NUMPAT: the number of patterns that have subscribers.",
];

fn publish(store: &mut Store, call: &mut Call, audience: SubscriptionKind) -> Result {
    let ([channel, text], view) = (call.arguments.shift_array(), store.view());
    let (mut count, mut patterns) =
        (store.state.subscriptions.count(audience, channel), Vec::new());
    for (pattern, subscribers) in
        store.state.subscriptions.names(Pattern).take_while(|_| audience == Channel)
    {
        view.try_spend(1)?;
        if view.matches(pattern, channel)? {
            count += subscribers;
            patterns.push(pattern);
        }
    }
    if count > 0 {
        store.emit_to_subscribers(|| {
            let (channel, text) = (channel.into(), text.into());
            let patterns = patterns.iter().copied().map(Box::from).collect();
            Event::Published(Box::new(Message { audience, channel, text, patterns }))
        });
    }
    reply::count(call.reply, count);
    Ok(())
}

fn list(view: View, call: &mut Call, audience: SubscriptionKind) -> Result {
    let (pattern, mut names) = (call.arguments.next(), Vec::new());
    if call.arguments.len() > 0 {
        return Err(SYNTAX_ERROR.into());
    }
    view.try_spend(view.store.state.subscriptions.count_names(audience))?;
    for (name, _) in view.store.state.subscriptions.names(audience) {
        if pattern.map_or(Ok(true), |pattern| view.matches(pattern, name))? {
            names.push(name);
        }
    }
    reply::array(call.reply, names.len());
    put_each(view, call.reply, names, reply::bulk)
}

fn count(view: View, call: &mut Call, audience: SubscriptionKind) -> Result {
    reply::array(call.reply, 2 * call.arguments.len());
    put_each(view, call.reply, &mut call.arguments, |reply, name| {
        reply::bulk(reply, name);
        reply::count(reply, view.store.state.subscriptions.count(audience, name));
    })
}

fn numpat(view: View, call: &mut Call) -> Result {
    reply::count(call.reply, view.store.state.subscriptions.count_names(Pattern));
    Ok(())
}
