//! Records removals of keys in bounded space, so that `WATCH` notices when an absent key was
//! created and removed again. Keys share buckets, so that the removal of another key may count,
//! too, but none is missed. What is recorded must be the same on all nodes.

use crate::keyspace::pair::Pair;
use crate::memory::hasher;

/// Number of buckets. Must be the same on all nodes and in all versions.
const BUCKETS: usize = 4096;

/// Size of a bucket in a snapshot, in bytes: its number, then its version, both little-endian.
const ENCODED_SIZE: usize = 2 + 8;

/// For each bucket, the highest version of a key that was removed from it. A key that was absent at
/// some revision, and was created and removed since, had a higher version than that.
#[derive(Clone, Debug)]
pub struct Removals {
    versions: Vec<u64>,
    /// Sum of the buckets' hashes.
    digest: u64,
}

impl Default for Removals {
    fn default() -> Removals {
        Removals { versions: vec![0; BUCKETS], digest: 0 }
    }
}

impl Removals {
    /// Records that a pair was removed.
    pub fn note(&mut self, removed: &Pair) {
        self.raise(bucket(removed.key()), removed.version);
    }

    fn raise(&mut self, bucket: usize, version: u64) {
        let before = self.versions[bucket];
        if version > before {
            self.versions[bucket] = version;
            let stands_for = |version| match version {
                0 => 0,
                version => hasher::fold(bucket as u64, version),
            };
            self.digest =
                self.digest.wrapping_sub(stands_for(before)).wrapping_add(stands_for(version));
        }
    }

    /// Returns whether a key that was absent at the revision `since` may have existed after it.
    pub fn may_have_existed_since(&self, key: &[u8], since: u64) -> bool {
        self.versions[bucket(key)] > since
    }

    /// Returns a hash of all buckets.
    pub fn digest(&self) -> u64 {
        self.digest
    }

    /// Encodes the buckets that were used, for a snapshot.
    pub fn encode(&self) -> Vec<u8> {
        let used = self.versions.iter().enumerate().filter(|(_, version)| **version > 0);
        let bytes = |(bucket, version): (usize, &u64)| {
            let bucket = (bucket as u16).to_le_bytes();
            bucket.into_iter().chain(version.to_le_bytes())
        };
        used.flat_map(bytes).collect()
    }

    /// Restores the buckets that [`encode`](Removals::encode) wrote; `None` if the bytes are
    /// invalid.
    pub fn read(&mut self, encoded: &[u8]) -> Option<()> {
        let (buckets, []) = encoded.as_chunks::<ENCODED_SIZE>() else { return None };
        for encoded in buckets {
            let (bucket, version) = encoded.split_first_chunk::<2>()?;
            let bucket = usize::from(u16::from_le_bytes(*bucket));
            let version = u64::from_le_bytes(version.try_into().ok()?);
            (bucket < BUCKETS).then(|| self.raise(bucket, version))?;
        }
        Some(())
    }
}

fn bucket(key: &[u8]) -> usize {
    (hasher::hash_key(key) % BUCKETS as u64) as usize
}
