//! The commands by which nodes count their subscribers in the log.

use std::sync::Arc;

use messages::{Level, NodeId};

use crate::events::Event;
use crate::keyspace::store::Store;
use crate::memory::sorted_map::{decode_numbers, encode_numbers};
use crate::protocol::arguments::{self, Arguments};
use crate::protocol::error::Result;
use crate::protocol::scope::Scope;
use crate::subscriptions::{Epoch, SubscriptionKind};

const LISTEN: &[u8] = b"raft.listen";
const GONE: &[u8] = b"raft.gone";

/// The maximum memory of a subscription in addition to its name, in bytes.
const NAME_OVERHEAD: usize = 48;

/// Encodes a command or a query of the nodes, so that a log below level 10 refuses it.
pub(super) fn encode<'a>(words: impl IntoIterator<Item = &'a [u8]>) -> Vec<u8> {
    let request = arguments::encode(Vec::from_iter(words));
    Scope { level: Level::TENTH, ..Scope::default() }.wrap(&request)
}

/// Returns the command that counts one more subscriber of each name, or one fewer.
pub fn listen(
    epoch: Epoch,
    ticket: u64,
    audience: SubscriptionKind,
    adds: bool,
    names: &[&[u8]],
) -> Vec<u8> {
    let Epoch { node, number, timeout } = epoch;
    let head = encode_numbers(&[node.0, number, timeout, ticket, audience as u64, adds.into()]);
    encode([LISTEN, &head].into_iter().chain(names.iter().map(|name| name as &[u8])))
}

/// Returns the command that ends an epoch.
pub fn end_epoch(Epoch { node, number, timeout }: Epoch) -> Vec<u8> {
    encode([GONE, &encode_numbers(&[node.0, number, timeout])])
}

/// Executes a command of this module. Returns `None` for any other request.
pub(super) fn apply(store: &mut Store, mut request: Arguments) -> Option<Result> {
    let (name, [node, number, timeout, ticket, audience, adds]) =
        (request.next()?, decode_numbers(request.next()?));
    let epoch = Epoch { node: NodeId(node), number, timeout };
    match name {
        LISTEN => {
            let counted = count(
                store,
                epoch,
                *SubscriptionKind::ALL.get(audience as usize)?,
                adds > 0,
                request,
            );
            if counted.is_ok() {
                let users = &store.state.users;
                store.emit_to_subscribers(|| Event::SubscriptionsChanged {
                    epoch,
                    ticket,
                    users: Arc::clone(users),
                });
            }
            return Some(counted);
        }
        GONE if store.state.subscriptions.end(epoch) => store.emit_epochs(),
        GONE => {}
        _ => return None,
    }
    Some(Ok(()))
}

fn count(
    store: &mut Store,
    epoch: Epoch,
    audience: SubscriptionKind,
    adds: bool,
    names: Arguments,
) -> Result {
    let most = store.state.limits.reply;
    if adds
        && store.state.subscriptions.memory() + names.byte_len() + names.len() * NAME_OVERHEAD
            > most
    {
        return Err(format!(
            "ERR the subscriptions of the cluster would exceed {} MiB",
            most >> 20
        )
        .into());
    }
    if store
        .state
        .subscriptions
        .enter(epoch)
        .ok_or("ERR this node was taken for dead; subscribe again")?
    {
        store.emit_epochs();
    }
    store.view().spend(4 * names.len());
    names.for_each(|name| store.state.subscriptions.adjust_count(epoch.node, audience, name, adds));
    Ok(())
}
