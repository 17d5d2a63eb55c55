//! Requests that are too large for one log entry, while their parts arrive. They are replicated
//! state, from level 11 on.

use std::collections::BTreeMap;
use std::sync::Arc;

use messages::LogTime;

use crate::memory::hasher::{fold, hash_key};
use crate::memory::sorted_map::{decode_numbers, encode_numbers};
use crate::protocol::arguments;

/// Marks a chunk of a snapshot: the id, size and deadline of a request, and its next part.
pub const MARK: &[u8] = b"staged";

/// Seconds after its last part at which a request is dropped, since its sender may be gone.
pub const IDLE_SECONDS: u64 = 30;

/// The incomplete requests, by id.
#[derive(Clone, Debug, Default)]
pub struct StagedRequests(BTreeMap<u64, Request>);

#[derive(Clone, Debug, Default)]
struct Request {
    size: u64,
    deadline: LogTime,
    /// Shared with snapshots.
    parts: Vec<Arc<[u8]>>,
    received: u64,
    digest: u64,
}

impl Request {
    fn push(&mut self, part: &[u8]) -> Option<()> {
        self.received = Some(self.received + part.len() as u64).filter(|sum| *sum <= self.size)?;
        self.digest = fold(self.digest, hash_key(part));
        self.parts.push(part.into());
        Some(())
    }

    fn head(&self, id: u64) -> Vec<u8> {
        encode_numbers(&[id, self.size, self.deadline.0])
    }
}

impl StagedRequests {
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the total size of all staged requests once they are complete.
    pub fn reserved(&self) -> u64 {
        self.0.values().map(|request| request.size).sum()
    }

    /// Begins a request with an empty part, so that snapshots have a chunk for it.
    pub fn begin(&mut self, id: u64, size: u64, now: LogTime) {
        self.0.insert(id, Request { size, ..Request::default() });
        self.append(id, 0, &[], now);
    }

    /// Adds a part; `None` if it is not the next one of a request.
    pub fn append(&mut self, id: u64, offset: u64, part: &[u8], now: LogTime) -> Option<()> {
        let request = self.0.get_mut(&id).filter(|request| request.received == offset)?;
        request.deadline = LogTime(now.0.saturating_add(IDLE_SECONDS * 1_000_000));
        request.push(part)
    }

    /// Removes a request, and returns it if it is complete.
    pub fn take(&mut self, id: u64) -> Option<Vec<u8>> {
        let request = self.0.remove(&id).filter(|request| request.received == request.size)?;
        Some(request.parts.concat())
    }

    pub fn discard(&mut self, id: u64) {
        self.0.remove(&id);
    }

    #[inline]
    pub fn expire(&mut self, now: LogTime) {
        if !self.is_empty() {
            self.0.retain(|_, request| now < request.deadline);
        }
    }

    pub fn first_deadline(&self) -> Option<LogTime> {
        self.0.values().map(|request| request.deadline).min()
    }

    /// Returns 0 if there is no request.
    pub fn digest(&self) -> u64 {
        let all = self.0.iter().map(|(id, it)| fold(hash_key(&it.head(*id)), it.digest));
        all.fold(0, u64::wrapping_add)
    }

    pub fn into_chunks(self) -> impl Iterator<Item = Vec<u8>> {
        self.0.into_iter().flat_map(|(id, request)| {
            let head = request.head(id);
            request.parts.into_iter().map(move |part| arguments::encode([MARK, &head, &part]))
        })
    }

    /// Restores what follows the mark; `None` if it is invalid.
    pub fn read(&mut self, head: &[u8], part: &[u8]) -> Option<()> {
        let [id, size, deadline] = decode_numbers(head);
        let new = Request { size, deadline: LogTime(deadline), ..Request::default() };
        self.0.entry(id).or_insert(new).push(part)
    }
}
