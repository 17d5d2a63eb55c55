//! The extension module `raft_library._native`, a binding of `raft-library`. The public API is the
//! Python code in `raft_library`, and `_native.pyi` has the signatures of this module.
//!
//! Only the state machine takes the GIL on a node's threads. Results and log records wait in Rust
//! until a Python thread fetches them, so a busy interpreter does not delay replication.

// Design notes:
//
// A node's state machine is an instance of the user's class together with the batteries
// (`raft/python/src/machine.rs`).
//
// - Why are calls batched before the log? A node sends all calls that wait as one command of one
//   session (`raft/python/src/calls.rs`). That keeps their order, needs one session instead of one
//   for each call in flight, and takes the GIL once. Beside a busy thread, each acquisition costs 5
//   ms.
// - How does an exception reach its caller? Every node runs every command, so the caller's own
//   replica has the exception object and its traceback. The leader's reply holds only the class's
//   name and the message. They are used if that replica has raised another class, or has skipped
//   the entry by a snapshot; the class is then looked up among the loaded modules, and nothing is
//   imported.
// - Why does a snapshot keep shared references? `self.jobs[name] = job; self.queue.append(job)` is
//   ordinary Python. A restored replica with two copies would diverge at the next change of the
//   job.
// - Why does a cancelled `get` put its item back, instead of leasing it first? The acknowledgement
//   of a lease could be cancelled just the same, and one sent after the call has returned could
//   fail and deliver the item twice. So the library asks the session for the outcome of the dropped
//   command, and undoes it (`raft/library/src/batteries/undo.rs`). Python does that for a result
//   that it has not delivered.
// - Which descriptors does a forked child release? Files in the data directory, sockets at the
//   node's ports, and connections to the members' replication ports. It recognizes the last by the
//   port alone, so it also loses a connection of the application to another host at such a port.
// - Why do transactions compare fingerprints, not versions? A commit carries a hash of the reply to
//   each read, and the machine repeats the reads. That covers absent keys, lengths and scans with
//   one rule, and stores nothing for a key. Reads need no protection, so Python makes them on the
//   caller's thread (`raft/library/src/batteries/transaction.rs`).
// - Why does a transaction not starve? After its second conflict it reserves what it has read, for
//   a short lease. Younger transactions then wait, and older ones take the reservation over, so the
//   oldest gets through (`batteries/machine/commits.rs`). Writes outside transactions ignore
//   reservations, so that a dead caller never blocks them.
// - Why do nodes take turns with snapshots? Encoding an instance holds the GIL and the node's
//   thread. Each member has a slot of wall time, so a majority keeps answering, and snapshots take
//   at most a tenth of the time (`servers/src/group/snapshots/turns.rs`). The bytes are verified on
//   another thread, which lets go of the GIL every millisecond.
// - Why is `raft.now()` not log time? Log time never jumps, so it keeps the error of the clock that
//   the cluster was formed with. `now()` adds the replicated offset to the voters' wall clocks, and
//   runs at half speed instead of going back (`raft/python/src/clock.rs`).
// - Why a build backend of its own? The program aborts on a panic and the extension must unwind, so
//   they are two builds. The program is a real executable, since the demo starts its nodes from it.
//
// Logs and snapshots store the batches, the chunks of `snapshot.rs`, and the MessagePack of
// `raft/python/src/values.rs`.

mod calls;
mod clock;
mod holds;
mod logs;
mod machine;
mod node;
mod objects;
mod pending;
mod results;
mod snapshot;
mod transactions;
mod values;
mod watchdog;
mod watches;

use std::sync::{Mutex, MutexGuard, PoisonError};

#[pyo3::pymodule(gil_used = true)]
mod _native {
    #[pymodule_export]
    use crate::{
        holds::Hold,
        node::{Node, check_deploy},
        pending::{Inbox, Pending},
        transactions::Transaction,
        values::{decode, encode, encode_state, has_new_types, layout::Layout, verify_state},
        watches::Subscription,
    };
}

/// Locks a mutex, ignoring poisoning. Its content must be consistent between any two statements.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Encodes one of this crate's own types as MessagePack.
fn pack(value: &impl serde::Serialize) -> Vec<u8> {
    rmp_serde::to_vec(value).expect("plain data can be serialized")
}
