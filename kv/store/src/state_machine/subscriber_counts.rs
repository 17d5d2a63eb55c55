//! The commands by which nodes count their subscribers in the log.

use std::sync::Arc;

use messages::{Level, NodeId};

use crate::events::Event;
use crate::keyspace::store::Store;
use crate::memory::sorted_map::{numbers, of_numbers};
use crate::protocol::arguments::{self, Arguments};
use crate::protocol::error::Result;
use crate::protocol::scope::Scope;
use crate::subscriptions::{Audience, Epoch};

const LISTEN: &[u8] = b"raft.listen";
const GONE: &[u8] = b"raft.gone";

/// Bytes that a name takes besides its own, at most.
const OF_NAME: usize = 48;

/// Encodes a command or a query of the nodes, so that a log below level 10 refuses it.
pub(super) fn encode<'a>(words: impl IntoIterator<Item = &'a [u8]>) -> Vec<u8> {
    let request = arguments::encode(Vec::from_iter(words));
    Scope { level: Level::TENTH, ..Scope::default() }.around(&request)
}

/// Returns the command that counts one more subscriber of each name, or one fewer.
pub fn listen(
    epoch: Epoch,
    ticket: u64,
    audience: Audience,
    adds: bool,
    names: &[&[u8]],
) -> Vec<u8> {
    let Epoch { node, number, timeout } = epoch;
    let head = of_numbers(&[node.0, number, timeout, ticket, audience as u64, adds.into()]);
    encode([LISTEN, &head].into_iter().chain(names.iter().map(|name| name as &[u8])))
}

/// Returns the command that ends an epoch.
pub fn gone(Epoch { node, number, timeout }: Epoch) -> Vec<u8> {
    encode([GONE, &of_numbers(&[node.0, number, timeout])])
}

/// Executes one of these commands; `None` if the request is none.
pub(super) fn apply(store: &mut Store, mut request: Arguments) -> Option<Result> {
    let (name, [node, number, timeout, ticket, audience, adds]) =
        (request.next()?, numbers(request.next()?));
    let epoch = Epoch { node: NodeId(node), number, timeout };
    match name {
        LISTEN => {
            let counted =
                count(store, epoch, *Audience::ALL.get(audience as usize)?, adds > 0, request);
            if counted.is_ok() {
                let users = &store.state.users;
                store.tell_subscribers(|| Event::Listened {
                    epoch,
                    ticket,
                    users: Arc::clone(users),
                });
            }
            return Some(counted);
        }
        GONE if store.state.subscriptions.end(epoch) => store.tell_epochs(),
        GONE => {}
        _ => return None,
    }
    Some(Ok(()))
}

fn count(
    store: &mut Store,
    epoch: Epoch,
    audience: Audience,
    adds: bool,
    names: Arguments,
) -> Result {
    let most = store.state.limits.reply;
    if adds && store.state.subscriptions.memory() + names.length() + names.len() * OF_NAME > most {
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
        store.tell_epochs();
    }
    store.view().spend(4 * names.len());
    names.for_each(|name| store.state.subscriptions.step(epoch.node, audience, name, adds));
    Ok(())
}
