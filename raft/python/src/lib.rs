//! The extension module `raft_library._native`, a binding of `raft-library`. The public API is the
//! Python code in `raft_library`, and `_native.pyi` has the signatures of this module.
//!
//! Only the state machine takes the GIL on a node's threads. Results and log records wait in Rust
//! until a Python thread fetches them, so a busy interpreter does not delay replication.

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
