//! Brings what the next commands, or the next chunk of a snapshot, need into the processor's
//! caches. Each step reads from all its places without deciding anything by that, so that the
//! processor waits for memory once for all of them. `black_box` keeps the compiler from removing
//! the reads, and from mixing the steps.

use std::hint::black_box;

use machine::MAX_PREFETCH;

use crate::commands::table;
use crate::keyspace::pair::Pair;
use crate::keyspace::view::View;
use crate::memory::collection::prefetch::{self, Access};
use crate::memory::thin_bytes::LINE;
use crate::protocol::arguments::Arguments;
use crate::protocol::categories::FAST;
use crate::protocol::scope::Scope;

/// Prefetches only the first key of each command: most commands have one key, as their first
/// argument. And most use the same database as the others.
pub fn first_keys(view: View, commands: &[&[u8]]) {
    let mut hashes = [0; MAX_PREFETCH];
    let mut requests = [(); MAX_PREFETCH].map(|()| Arguments::none());
    let (mut scope, mut last) = (Scope::default(), None::<(&[u8], u64)>);
    for ((hash, request), command) in hashes.iter_mut().zip(&mut requests).zip(commands) {
        let mut arguments = Arguments::again(command);
        scope = Scope::take(&mut arguments).unwrap_or_default();
        *request = arguments.clone();
        let key = arguments.nth(1).unwrap_or_default();
        // The commands of a pipeline often go to one collection.
        let known = last.filter(|(before, _)| is_same(before, key));
        *hash = last.insert(known.unwrap_or_else(|| (key, view.store.state.hasher.hash(key)))).1;
    }
    let pairs = View { scope, ..view }.database().pairs.likely(hashes);
    let pairs = &pairs[..commands.len().min(MAX_PREFETCH)];
    values(pairs.iter().flatten().copied());
    let large = |at: usize| (*pairs.get(at)?)?.collection().filter(|all| all.is_large());
    if pairs.len() > 1 && (0..pairs.len()).any(|at| large(at).is_some()) {
        prefetch::members::<MAX_PREFETCH>(std::array::from_fn(|at| {
            let (collection, mut arguments) = (large(at)?, requests[at].clone());
            // The others are about ranges, or about all members.
            let row = table::find(arguments.next()?).filter(|row| row.stated.meets(FAST))?;
            Some(Access { collection, is_write: row.is_write(), arguments })
        }));
    }
}

/// Prefetches the keys and values of pairs.
pub fn values<'a>(pairs: impl Iterator<Item = &'a Pair> + Clone) {
    pairs.clone().filter_map(Pair::short).for_each(|short| short.bytes().prefetch());
    let spans = pairs.filter_map(Pair::held).map(|value| value.as_type().spans());
    black_box(spans.clone().map(|[first, _]| first.len()).fold(0, usize::wrapping_add));
    black_box(spans.flatten().map(read_lines).fold(0, u8::wrapping_add));
}

/// Most keys differ in their last byte, which saves a call of `memcmp`.
fn is_same(one: &[u8], other: &[u8]) -> bool {
    one.last() == other.last() && one == other
}

/// Reads from the first two lines and the last. The processor fetches others by itself when they
/// are read in order.
fn read_lines(bytes: &[u8]) -> u8 {
    [bytes.first(), bytes.get(LINE), bytes.last()]
        .into_iter()
        .flatten()
        .fold(0, |all, byte| all ^ byte)
}
