//! Exports a store as a Redis RDB file, and defines the command by which a node starts serving a
//! replica. The replica gets a copy of the data as of that command's position in the log, and the
//! effects of all later commands.

use crc::{Digest, Table};

use crate::capacity::{encode_decimal, parse_decimal};
pub use crate::events::replica_output::{CloseReason, Parts, ReplicaOptions, ReplicaOutput};
use crate::keyspace::pair::Pair;
use crate::keyspace::replica_writer;
use crate::keyspace::store::Store;
use crate::memory::deadline::Clock;
use crate::memory::table::Frozen;
use crate::protocol::arguments::Arguments;
use crate::state_machine::subscriber_counts::encode;
pub use crate::types::export_target::{Target, Unsupported};
use crate::types::rdb::{CHECKSUM, put_length, put_string};
use crate::users::registry::Users;

const COPY: &[u8] = b"raft.copy";

/// The size in bytes at which a part of a file is full, so that the next key begins a new part.
const PART_SIZE: usize = 64 << 10;

// The RDB opcodes, which appear in a file where a value type could.
const LIBRARY: u8 = 0xf5;
const SIZES: u8 = 0xfb;
const DEADLINE: u8 = 0xfc;
const DATABASE: u8 = 0xfe;
const END: u8 = 0xff;

/// Returns the command that starts the copy for the replica with this ticket. It changes no data,
/// and only the replica's own node knows the ticket.
pub fn copy(ticket: u64) -> Vec<u8> {
    encode([COPY, &encode_decimal(ticket)])
}

/// Executes `RAFT.COPY`. Returns `None` for any other request, or if the ticket is not a number.
pub(super) fn apply(store: &mut Store, request: &Arguments) -> Option<()> {
    store.attach_replica(parse_decimal(request.strip_name(COPY)?.shift())?, start_full_sync);
    Some(())
}

/// Passes the store's RDB file to a replica's output buffer, or closes the buffer if the export is
/// impossible. Returns whether it is open.
fn start_full_sync(store: &mut Store, outlet: &ReplicaOutput) -> bool {
    let ReplicaOptions { target, skips_unsupported: drops, .. } = outlet.terms;
    match unsupported(store, target).into_iter().next().filter(|_| !drops) {
        _ if store.state.link.status.is_partial => outlet.close(CloseReason::Loading),
        Some((first, _)) => outlet.close(CloseReason::Unsupported(first)),
        None => {
            outlet.begin([file(store, target), file(store, target)]);
            return true;
        }
    }
    false
}

/// Returns an example and a count for each kind of data that the target does not support.
pub fn unsupported(store: &Store, target: Target) -> Vec<(Unsupported, usize)> {
    let mut all = Vec::new();
    if let Some((_, database, key)) = store.first_deadline_among(|it| &it.field_deadlines)
        && !target.has_field_deadlines()
    {
        let count = store.state.databases.iter().map(|it| it.field_deadlines.count()).sum();
        all.push((Unsupported::FieldDeadlines(database, key.into()), count));
    }
    let libraries = &store.state.scripts.libraries;
    if let Some(library) = libraries.all().next().filter(|_| !target.has_functions()) {
        all.push((Unsupported::Library(library.name.clone()), libraries.all().count()));
    }
    all
}

/// Returns the users, which no RDB file has.
pub fn users(store: &Store) -> &Users {
    &store.state.users
}

/// Returns the store of this moment as a file, without what is [`unsupported`]. That takes hardly
/// any time; the parts can be made on another thread. Keys that have expired but are not removed go
/// along with their deadlines.
pub fn file(store: &mut Store, target: Target) -> Parts {
    let mut head = target.magic().into_bytes();
    for source in store.state.scripts.libraries.sources().filter(|_| target.has_functions()) {
        head.push(LIBRARY);
        put_string(source, &mut head);
    }
    let filled =
        store.state.databases.iter_mut().enumerate().filter(|(_, it)| !it.pairs.is_empty());
    let databases = filled.rev().map(|(number, database)| {
        let mut head = vec![DATABASE, number as u8, SIZES];
        put_length(database.pairs.len(), &mut head);
        put_length(database.deadlines.count(), &mut head);
        (head, database.pairs.freeze())
    });
    let (databases, checksum) = (databases.collect(), Some(CHECKSUM.digest()));
    Box::new(File { target, now: store.state.now, head, databases, checksum })
}

struct File {
    target: Target,
    now: Clock,
    head: Vec<u8>,
    /// The remaining pairs of each database, with the database's header. The last database is
    /// written first.
    databases: Vec<(Vec<u8>, Frozen<Pair>)>,
    /// The running checksum, or `None` after the last part.
    checksum: Option<Digest<'static, u64, Table<16>>>,
}

impl Iterator for File {
    type Item = Vec<u8>;

    fn next(&mut self) -> Option<Vec<u8>> {
        let (mut part, mut payload) = (std::mem::take(&mut self.head), Vec::new());
        while part.len() < PART_SIZE
            && let Some((head, pairs)) = self.databases.last_mut()
        {
            part.append(head);
            let Some(pair) = pairs.next() else {
                self.databases.pop();
                continue;
            };
            payload.clear();
            replica_writer::dump(&pair, self.target, self.now, &mut payload);
            let Some((kind, value)) = payload.split_first() else { continue };
            if let Some(deadline) = pair.deadline() {
                part.push(DEADLINE);
                part.extend(replica_writer::unix_millis(deadline, self.now).to_le_bytes());
            }
            part.push(*kind);
            put_string(pair.key(), &mut part);
            part.extend_from_slice(value);
        }
        part.extend(self.databases.is_empty().then_some(END));
        self.checksum.as_mut()?.update(&part);
        let last = self.checksum.take_if(|_| self.databases.is_empty());
        part.extend(last.into_iter().flat_map(|checksum| checksum.finalize().to_le_bytes()));
        Some(part)
    }
}
