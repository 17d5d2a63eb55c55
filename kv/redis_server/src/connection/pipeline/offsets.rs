//! Names a batch's requests by the offsets of their ends in the input, as a proxy does.

use super::{PendingRequest, Pipeline};
use crate::proxy_protocol::{Modes, Phase};
use crate::route_target::RouteTarget;

impl Pipeline {
    /// Returns the offset of the batch's last request.
    pub fn batch_end(&self) -> Option<u64> {
        self.pending[..self.batch_len].last().map(|held| held.offset)
    }

    /// Iterates over the offsets of the requests that have an operation in the batch.
    pub fn operation_offsets(&self) -> impl Iterator<Item = u64> {
        let batch = self.pending[..self.batch_len].iter();
        batch.filter(|held| held.kind.is_some()).map(|held| held.offset)
    }

    /// Returns the last offset in or around the batch at which no request is queued for `EXEC`, and
    /// the modes there. The batch begins at `start`.
    pub fn last_boundary(&self, start: u64) -> Option<(u64, Modes)> {
        let before = |index: usize| {
            let next = self.pending.get(index);
            let modes = next.map_or_else(|| self.transactions.modes(), |it| it.modes_before);
            (self.pending[..index].last().map_or(start, |it| it.offset), modes)
        };
        (0..=self.batch_len).rev().map(before).find(|(_, modes)| modes.transaction != Phase::On)
    }

    /// Leaves the requests after `offset` to the next batch. Does nothing, and returns false, if that
    /// would be all of them.
    pub fn truncate_batch_after(&mut self, offset: u64) -> bool {
        let count = self.pending[..self.batch_len].partition_point(|held| held.offset <= offset);
        if count > 0 {
            self.batch_len = count;
        }
        count > 0
    }

    /// Gives `reply` to the requests that this node would not submit, although another has.
    pub fn replace_refusals(&mut self, was_applied: impl Fn(u64) -> bool, reply: &'static [u8]) {
        let mut transactions_before = 0;
        for PendingRequest { target, kind, offset, .. } in &mut self.pending[..self.batch_len] {
            let is_exec = matches!(target, RouteTarget::Exec);
            if kind.is_none() && was_applied(*offset) {
                *target = RouteTarget::FixedReply(reply);
                if is_exec {
                    self.transactions.remove_closed(transactions_before);
                }
            } else {
                transactions_before += usize::from(is_exec);
            }
        }
    }
}
