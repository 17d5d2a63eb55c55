//! The digests by which running nodes compare their stores. The digest of a given state must never
//! change within a level, or a node would appear to have diverged during an upgrade.

use std::iter;

use machine::DigestSteps;

use crate::commands::prefetch;
use crate::keyspace::database::{AccessRecord, Database};
use crate::keyspace::pair::Pair;
use crate::keyspace::state::Replicated;
use crate::keyspace::store::Store;
use crate::memory::hasher::{self, fold};
use crate::protocol::scope::DATABASES;
use crate::state_machine::event_commands;

/// Size of the pairs that one step of a deep digest visits, in bytes.
const BYTES_PER_STEP: usize = 1 << 20;

/// Returns a digest of the names, versions, deadlines and sizes of all keys. Reads no value.
pub fn quick(store: &Store) -> u64 {
    sum_of_databases(store, |database| database.quick_digest)
        .wrapping_add(store.state.feed.quick_digest())
}

/// Returns the steps of a digest of the store as it is now.
pub fn deep(store: &mut Store) -> DigestSteps {
    let rest =
        combine_with_other_state(store, sum_of_databases(store, |database| database.swap_revision));
    let changes = store.state.feed.freeze().map(|block| (block.digest(), block.size()));
    let databases = store.state.databases.iter_mut().zip(0..).map(|(database, number)| {
        let prefetch = |pair: &Pair| prefetch::values(iter::once(pair));
        let pairs = database.pairs.freeze_map(prefetch, |pair| (pair.digest(), pair.memory()));
        let access_records = database
            .access_records
            .freeze()
            .map(|touch| (touch.digest(), size_of::<AccessRecord>()));
        pairs.chain(access_records).map(move |(digest, size)| (fold(digest, number), size))
    });
    let mut parts = Vec::from_iter(databases).into_iter().flatten().chain(changes);
    let step = move || {
        let (mut sum, mut visited) = parts.next()?;
        while visited < BYTES_PER_STEP
            && let Some((digest, size)) = parts.next()
        {
            (sum, visited) = (sum.wrapping_add(digest), visited + size);
        }
        Some(sum)
    };
    Box::new(iter::once(rest).chain(iter::from_fn(step)))
}

/// Returns the digest that the store would have with additional keys. `further` has the sum of
/// their digests for each database.
pub fn whole(store: &Store, further: &[u64; DATABASES as usize]) -> u64 {
    let databases = further.iter().zip(0..).map(|(further, number)| {
        let each = store.state.databases.get(number);
        let sum = each.digest_of_keys().wrapping_add(each.swap_revision).wrapping_add(*further);
        if number == 0 || sum == 0 { sum } else { fold(sum, number.into()) }
    });
    let changes = store.state.feed.freeze().map(|block| block.digest());
    combine_with_other_state(store, databases.chain(changes).fold(0, u64::wrapping_add))
}

/// Combines one number from each database. Zeros are skipped, so it does not matter whether an
/// unused database is allocated.
fn sum_of_databases(store: &Store, number_of: impl Fn(&Database) -> u64) -> u64 {
    let used = store.state.databases.iter().map(number_of).zip(0..).filter(|(each, _)| *each != 0);
    used.map(|(each, number)| fold(each, number)).fold(0, u64::wrapping_add)
}

/// Combines a digest of the databases with the rest of the replicated state.
fn combine_with_other_state(store: &Store, databases: u64) -> u64 {
    let Replicated {
        scripts,
        hasher,
        users,
        now,
        logged_wall_offset,
        removals,
        revision,
        capacity,
        parameters,
        subscriptions,
        notified,
        feed,
        link,
        staged,
        lanes,
        databases: _, // the argument
        level: _,     // a property of the log
        limits: _,    // derived
        backlog: _, // a difference matters only if it defers a request, and then shows in the keys
    } = &store.state;
    let seed = hasher.replicated_seed().unwrap_or(0);
    let pairs = databases.wrapping_add(seed).wrapping_add(users.digest());
    let all = fold(pairs.wrapping_add(removals.digest()), *revision);
    let chunks = [
        capacity.chunk(),
        event_commands::chunk(*notified, feed),
        link.chunk(),
        parameters.chunk(),
    ];
    let of_chunks = chunks.iter().flatten().map(|chunk| hasher::hash_key(chunk));
    let all = of_chunks
        .chain([scripts.digest(), subscriptions.digest(), staged.digest(), lanes.digest()])
        .fold(all, u64::wrapping_add);
    match (now.wall_offset.unwrap_or(0), *logged_wall_offset) {
        (0, 0) => all,
        (ahead, told) => fold(fold(all, ahead as u64), told as u64),
    }
}
