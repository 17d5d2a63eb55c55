//! Prefetches the memory that the next commands, or the next snapshot chunk, will need. Each step
//! reads for all commands without branching on the results, so that the cache misses overlap.
//! `black_box` keeps the compiler from removing the reads, and from interleaving the steps.

use std::hint::black_box;

use machine::MAX_PREFETCH;

use crate::commands::row::CommandLookup;
use crate::keyspace::pair::Pair;
use crate::keyspace::view::View;
use crate::memory::collection::prefetch::{self, Access};
use crate::memory::thin_bytes::CACHE_LINE;
use crate::protocol::arguments::Arguments;
use crate::protocol::categories::FAST;
use crate::protocol::scope::Scope;

/// Prefetches only the first key of each command: most commands have one key, as their first
/// argument. And most use the same database as the others.
pub fn first_keys(view: View, commands: &[&[u8]], find: CommandLookup) {
    let mut hashes = [0; MAX_PREFETCH];
    let mut requests = [(); MAX_PREFETCH].map(|()| Arguments::none());
    let (mut scope, mut last) = (Scope::default(), None::<(&[u8], u64)>);
    for ((hash, request), command) in hashes.iter_mut().zip(&mut requests).zip(commands) {
        let mut arguments = Arguments::decode_unchecked(command);
        scope = Scope::take(&mut arguments).unwrap_or_default();
        *request = arguments.clone();
        let key = arguments.nth(1).unwrap_or_default();
        // The commands of a pipeline often go to one collection.
        let known = last.filter(|(before, _)| is_same(before, key));
        *hash = last.insert(known.unwrap_or_else(|| (key, view.store.state.hasher.hash(key)))).1;
    }
    let pairs = View { scope, ..view }.database().pairs.prefetch(hashes);
    let pairs = &pairs[..commands.len().min(MAX_PREFETCH)];
    values(pairs.iter().flatten().copied());
    let large = |at: usize| (*pairs.get(at)?)?.collection().filter(|all| all.is_large());
    if pairs.len() > 1 && (0..pairs.len()).any(|at| large(at).is_some()) {
        prefetch::members::<MAX_PREFETCH>(std::array::from_fn(|at| {
            let (collection, mut arguments) = (large(at)?, requests[at].clone());
            // Commands that are not `fast` work on ranges or on all members, so there is no single
            // member to prefetch.
            let row =
                find(arguments.next()?).filter(|row| row.listed_categories.intersects(FAST))?;
            Some(Access { collection, is_write: row.is_write(), arguments })
        }));
    }
}

/// Prefetches the keys and values of pairs.
pub fn values<'a>(pairs: impl Iterator<Item = &'a Pair> + Clone) {
    pairs.clone().filter_map(Pair::short).for_each(|short| short.bytes().prefetch());
    let spans = pairs.filter_map(Pair::full_value).map(|value| value.as_type().spans());
    black_box(spans.clone().map(|[first, _]| first.len()).fold(0, usize::wrapping_add));
    black_box(spans.flatten().map(read_lines).fold(0, u8::wrapping_add));
}

/// Most keys differ in their last byte, which saves a call of `memcmp`.
fn is_same(one: &[u8], other: &[u8]) -> bool {
    one.last() == other.last() && one == other
}

/// Reads from the first two cache lines and the last one. The processor prefetches the others by
/// itself during a sequential read.
fn read_lines(bytes: &[u8]) -> u8 {
    [bytes.first(), bytes.get(CACHE_LINE), bytes.last()]
        .into_iter()
        .flatten()
        .fold(0, |all, byte| all ^ byte)
}
