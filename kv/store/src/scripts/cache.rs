//! The script cache for `EVALSHA`. The scripts are replicated state, and so is the order in which
//! they are evicted when the cache is full.

use std::collections::{BTreeMap, BTreeSet};

use scripting::Sha;

use crate::protocol::arguments::{self, Arguments};
use crate::scripts::source::ScriptSource;

/// Marks a chunk of a snapshot with one script.
pub const MARK: &[u8] = b"script";

/// Maximum size of all scripts, in bytes.
const MAX_SIZE: usize = 8 << 20;

/// The minimum size that is counted for a script, in bytes.
const MIN_SIZE: usize = 1 << 10;

/// The eviction order: whether the script came from `SCRIPT LOAD`, and the revision at which it was
/// last sent. The lowest rank is evicted first, so a client that embeds values in its `EVAL`
/// scripts evicts only other `EVAL` scripts.
type Rank = (bool, u64);

#[derive(Debug, Default)]
pub struct Cache {
    scripts: BTreeMap<Sha, (Rank, ScriptSource)>,
    ranked: BTreeSet<(Rank, Sha)>,
    size: usize,
}

fn size(source: &ScriptSource) -> usize {
    source.text.len().max(MIN_SIZE)
}

impl Cache {
    pub fn get(&self, sha: &Sha) -> Option<&ScriptSource> {
        self.scripts.get(sha).map(|(_, source)| source)
    }

    pub fn insert(&mut self, source: ScriptSource, is_loaded: bool, revision: u64) {
        let was_loaded = self.remove(source.sha).is_some_and(|(was_loaded, _)| was_loaded);
        self.size += size(&source);
        while self.size > MAX_SIZE
            && let Some(&(_, lowest)) = self.ranked.first()
        {
            self.remove(lowest);
        }
        let rank = (is_loaded || was_loaded, revision);
        self.ranked.insert((rank, source.sha));
        self.scripts.insert(source.sha, (rank, source));
    }

    fn remove(&mut self, sha: Sha) -> Option<Rank> {
        let (rank, source) = self.scripts.remove(&sha)?;
        self.ranked.remove(&(rank, sha));
        self.size -= size(&source);
        Some(rank)
    }

    /// Returns the steps that it takes to compile all scripts.
    pub fn price_of_compiling(&self) -> usize {
        self.scripts.values().map(|(_, source)| scripting::price_of_compiling(&source.text)).sum()
    }

    pub fn chunks(&self) -> impl Iterator<Item = Vec<u8>> {
        self.scripts.values().map(|((is_loaded, revision), source)| {
            arguments::encode([
                MARK,
                &[u8::from(*is_loaded)],
                &revision.to_le_bytes(),
                &source.text,
            ])
        })
    }

    /// Restores a chunk, given without its mark; `None` if it is invalid.
    pub fn read(&mut self, mut parts: Arguments) -> Option<()> {
        let &[is_loaded @ (0 | 1)] = parts.next()? else { return None };
        let revision = u64::from_le_bytes(parts.next()?.try_into().ok()?);
        self.insert(ScriptSource::new(parts.next()?), is_loaded == 1, revision);
        Some(())
    }
}
