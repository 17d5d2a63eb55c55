//! Properties of all code that takes input from outside: one function for each target, which
//! accepts any bytes. The tests of this package, the fuzzer (`unit_tests/fuzz`) and the program
//! that makes the corpus share these functions.
//!
//! A check must depend on its bytes alone. It returns the cases that it met, because a property
//! proves nothing about cases that never occur.
//!
//! - [`choices`]: bytes read as decisions, which turns any bytes into a structured input;
//! - [`peer_frame`]: the decoder of frames; [`tree`] encodes envelopes by `docs/internals/wire.md` alone, and
//!   [`hostile`] draws them;
//! - [`peer_sequence`]: a production server that receives frames, clients' batches, time and disk
//!   events: [`sequence_node`], observed by [`sequence_checks`];
//! - [`resp_parser`]: the parser of clients' requests, compared with a [`plain_parser`];
//! - [`store_requests`]: the store's limits, with requests at the borders;
//! - [`wal_open`]: opening damaged directories; [`written_log`] makes them, [`damage`] damages
//!   them;
//! - [`superblock`]: a node's identity and its incarnation counter;
//! - [`config_file`]: configuration files;
//! - [`redis_files`]: the files of Redis, and the payloads of `RESTORE`;
//! - [`zmtp`]: the reader of ZeroMQ's protocol.

pub mod choices;
pub mod config_file;
pub mod damage;
pub mod hostile;
pub mod peer_frame;
pub mod peer_sequence;
pub mod plain_parser;
pub mod redis_files;
pub mod resp_parser;
pub mod sequence_checks;
pub mod sequence_node;
pub mod store_requests;
pub mod superblock;
pub mod tree;
pub mod wal_open;
pub mod written_log;
pub mod zmtp;

use std::collections::BTreeSet;
use std::panic::{self, AssertUnwindSafe};

pub use choices::Choices;

/// The names of the cases that an input met.
pub type Marks = BTreeSet<&'static str>;

/// A property.
pub struct Target {
    /// The name of the property, its fuzz target and the directory of its corpus.
    pub name: &'static str,
    /// Checks the property for one input.
    ///
    /// # Panics
    /// If the property does not hold.
    pub check: fn(&[u8]) -> Marks,
    /// All cases; the corpus must meet each.
    pub marks: &'static [&'static str],
    /// Maximum length of random inputs, in bytes; long enough to meet the cases.
    pub longest: usize,
}

/// Every property.
pub const TARGETS: [Target; 9] = [
    peer_frame::TARGET,
    peer_sequence::TARGET,
    resp_parser::TARGET,
    store_requests::TARGET,
    wal_open::TARGET,
    superblock::TARGET,
    config_file::TARGET,
    redis_files::TARGET,
    zmtp::TARGET,
];

/// Runs a function that may allocate at most `bytes` bytes at a time.
///
/// # Panics
/// If it allocates more, or panics itself.
pub fn within<T>(bytes: usize, run: impl FnOnce() -> T) -> T {
    let mut outcome = None;
    // A panic must not pass through `measure`, which would lose its count.
    let run = || outcome = Some(panic::catch_unwind(AssertUnwindSafe(run)));
    let taken = allocation_counter::measure(run).bytes_max;
    let outcome = outcome.expect("it ran").unwrap_or_else(|why| panic::resume_unwind(why));
    assert!(taken <= bytes as u64, "{taken} bytes of memory taken, {bytes} allowed");
    outcome
}
