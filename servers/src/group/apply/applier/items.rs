//! What one item of a batch does to the state machine and the sessions.

use bytes::Bytes;
use messages::{BatchOrigin, Entry, Item, Payload, SessionId, split_origin};

use crate::group::apply::disk_machine::OnDisk;
use crate::group::apply::sessions::Sessions;
use crate::group::outcomes::verifier::EntryOutcome;
use crate::machine::hooks::apply_and_record;
use crate::machine::typed::ALTERED;
use crate::machine::{Applied, MAX_PREFETCH, StateMachine};

/// A change of the state machine, as reported to subscribers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// A command took effect.
    Applied {
        /// See [`Applied::revision`].
        revision: u64,
        /// The command.
        command: Bytes,
        /// The state machine's reply.
        reply: Bytes,
    },
    /// The state has changed by commands that are not reported individually.
    Reset,
}

/// Executes an item and appends its reply. Records the item's command in `changes` if the machine
/// gets that command, and its reply in `outcome`.
pub(super) fn apply_item<M: StateMachine>(
    (machine, sessions): (&mut M, &mut Sessions),
    at: Applied,
    item: &Item,
    reply: &mut Vec<u8>,
    changes: &mut Option<Vec<Change>>,
    outcome: &mut Option<EntryOutcome>,
) {
    let mut apply = |command: &Bytes, reply: &mut Vec<u8>| {
        let begin = reply.len();
        match outcome {
            None => machine.apply(at, command, reply),
            Some(EntryOutcome { replies, unreadable, .. }) => {
                let result = apply_and_record(machine, at, command, reply, replies);
                *unreadable = unreadable.take().or(result.err());
            }
        }
        let is_altered = machine.scheduling().is_typed() && reply[begin..].starts_with(ALTERED);
        if let Some(changes) = changes {
            // The command may be a slice of a long frame, which a subscriber must not keep alive.
            let [command, reply] = [command, &reply[begin..]].map(Bytes::copy_from_slice);
            changes.push(Change::Applied { revision: at.revision(), command, reply });
        }
        if is_altered {
            reply.drain(begin..begin + ALTERED.len());
        }
        if let (Item::SessionCommand { .. }, Some(disk)) = (item, OnDisk::of(machine)) {
            disk.record_reply(at, &reply[begin..]);
        }
    };
    match item {
        Item::Command(command) => apply(command, reply),
        Item::SessionCommand { session, number, command } => {
            sessions.execute(*session, *number, reply, |reply| apply(command, reply));
        }
        Item::OpenSession => sessions.open(SessionId(at.revision()), reply),
        Item::QueryOutcome { session, number } => sessions.outcome(*session, *number, reply),
        Item::CloseSession(session) => sessions.close(*session, reply),
        Item::Origin(_) => {} // only the first item of a batch has a meaning
        Item::RaiseApplicationVersion(version) => sessions.raise_version(*version),
    }
}

pub(super) fn origin_of(entry: &Entry) -> Option<&BatchOrigin> {
    let Payload::Batch(items) = &entry.payload else { return None };
    split_origin(items).0
}

/// Returns the entry's items that correspond to operations of its batch.
pub(super) fn items_of(entry: &Entry) -> &[Item] {
    match &entry.payload {
        Payload::NoOp
        | Payload::RaiseLevel(_)
        | Payload::WallClock(_)
        | Payload::Members(_)
        | Payload::Roles(_)
        | Payload::Fence { .. } => &[],
        Payload::Batch(items) => split_origin(items).1,
    }
}

/// Returns the command that the state machine will get for an item, or nothing.
pub(super) fn command_of(item: &Item) -> &[u8] {
    item.command().map_or(&[], |command| command)
}

/// Lets the state machine prefetch for the next commands, unless there is only one. Returns their
/// number.
pub(super) fn prefetch<'a, M: StateMachine>(
    machine: &M,
    next: impl Iterator<Item = &'a [u8]>,
) -> usize {
    let mut commands = [&[][..]; MAX_PREFETCH];
    let count = commands.iter_mut().zip(next).map(|(place, command)| *place = command).count();
    if count > 1 {
        machine.scheduling().prefetch(&commands[..count]);
    }
    count
}
