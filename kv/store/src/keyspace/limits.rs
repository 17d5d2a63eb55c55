//! Enforces the limits on the work, the reply size and the memory of a request, using the store's
//! meter.

use messages::Level;

use crate::keyspace::meter::Meter;
use crate::keyspace::store::Store;
use crate::keyspace::view::View;
use crate::protocol::error::{Error, Result};
use crate::protocol::glob;

/// The memory that an empty store counts as. It makes `maxmemory 1` refuse writes, which tests
/// written for Redis expect.
const EMPTY_STORE_BYTES: usize = 64;

const NO_ROOM: &str = "OOM command not allowed when it would take used memory far above \
    'maxmemory'; not applied";

/// Bytes that a command needs for each element or argument that it gathers.
const BYTES_PER_GATHERED_ITEM: usize = 64;

/// Number of a pattern's bytes that are compared in a step.
const PATTERN_BYTES_PER_STEP: usize = 2;

impl Store {
    /// Returns whether requests are metered and limited, as they are from level 10 on.
    #[inline]
    pub(crate) fn is_metered(&self) -> bool {
        self.state.level >= Level::TENTH
    }

    /// Returns whether the limits of level 12 apply: one limit covers all memory of a request, and
    /// more kinds of work are charged.
    #[inline]
    pub(crate) fn has_strict_limits(&self) -> bool {
        self.state.level >= Level::TWELFTH
    }

    #[inline]
    pub(crate) fn meter(&self) -> &Meter {
        if self.request.is_applying { &self.request.entry_meter } else { &self.local.query_meter }
    }

    /// The bytes that count towards the memory limit.
    #[inline]
    pub(crate) fn used_memory(&self) -> usize {
        self.state.databases.memory(self.state.level) + self.state.feed.memory() + EMPTY_STORE_BYTES
    }

    /// Returns whether commands that may add data are refused.
    #[inline]
    pub(crate) fn is_full(&self) -> bool {
        (self.used_memory() > self.state.limits.data && !self.can_evict())
            || !self.state.capacity.under_pressure.is_empty()
    }

    /// Returns how many bytes the current request may still add.
    #[inline]
    pub(crate) fn available_memory(&self) -> usize {
        if !self.is_metered() {
            return usize::MAX;
        }
        let capacity = &self.state.capacity;
        let tolerated_debt = capacity.debt as usize - capacity.blocking_debt(self.state.level);
        let most = self.eviction_target() + tolerated_debt + self.state.limits.overshoot;
        most.saturating_sub(self.used_memory() + self.request.journal.held)
    }

    #[cold]
    pub(crate) fn out_of_memory_error(&self) -> Error {
        let is_behind = self.state.capacity.blocking_debt(self.state.level) > 0;
        if is_behind { Error::eviction_behind() } else { Error::over_limit(NO_ROOM) }
    }

    /// Returns an error unless there is memory for `bytes` more bytes.
    #[inline]
    pub(crate) fn check_room(&self, bytes: usize) -> Result {
        self.request.journal.add_written_bytes(bytes);
        if bytes > self.available_memory() { Err(self.out_of_memory_error()) } else { Ok(()) }
    }

    /// Like [`check_room`](Self::check_room), but more lenient for commands that drain a queue.
    /// From level 11 on, the `present` bytes are already stored and do not count. The rest may also
    /// use what the voters can hold beyond a lowered limit, plus one more overshoot.
    pub(crate) fn check_room_to_drain(&self, bytes: usize, present: usize) -> Result {
        self.check_room(bytes).or_else(|refusal| {
            let (limits, smallest) = (&self.state.limits, self.state.capacity.smallest_voter());
            let safe = smallest.map_or(0, |(_, host)| host.safe_limit() as usize);
            let most = limits.data.max(safe) + 2 * limits.overshoot;
            let fits = bytes
                <= present + most.saturating_sub(self.used_memory() + self.request.journal.held);
            if fits && self.state.level >= Level::ELEVENTH { Ok(()) } else { Err(refusal) }
        })
    }
}

impl View<'_> {
    /// If `error` reports an exceeded limit, marks the current request as refused.
    pub fn record_limit_error(self, error: &Error) {
        if error.is_limit() && self.store.is_metered() {
            self.store.meter().refuse(error);
        }
    }

    /// Refuses a request if the earlier requests of its batch have used up the batch's limits, or
    /// were deferred.
    #[inline]
    pub fn check_batch(self) -> Result {
        let (meter, limits, request) =
            (self.store.meter(), &self.store.state.limits, &self.store.request);
        // The batch may take a little more than one request, so that a single endless script does
        // not defer the others.
        let took_long = meter.earlier_steps() > limits.steps as usize / 8 * 9;
        let reason = match meter.replies() > limits.reply {
            _ if !self.store.is_metered() => return Ok(()),
            true => format!("have replies of more than {} MiB", limits.reply >> 20),
            false if took_long => "took too long".to_owned(),
            false if request.awaits_eviction && request.is_applying => "await eviction".to_owned(),
            false if request.is_blocked && request.is_applying => "are blocked".to_owned(),
            false => return Ok(()),
        };
        let error = "ERR the requests before it in this pipeline";
        Err(format!("{error} {reason}; not applied, safe to repeat").into())
    }

    /// Returns whether commands pay for the part of a value that they visit, and not for all of it.
    #[inline]
    pub fn pays_per_visit(self) -> bool {
        self.store.state.level >= Level::ELEVENTH
    }

    /// Charges steps for work that cannot be refused.
    #[inline]
    pub fn charge(self, steps: usize) {
        self.store.meter().charge(steps);
    }

    /// Like [`charge`](Self::charge), but only from level 12 on.
    #[inline]
    pub fn charge_if_strict(self, steps: impl FnOnce() -> usize) {
        if self.store.has_strict_limits() {
            self.charge(steps());
        }
    }

    /// Returns the steps that the request has left.
    #[inline]
    pub fn steps_left(self) -> usize {
        match self.store.is_metered() {
            true => {
                (self.store.state.limits.steps as usize).saturating_sub(self.store.meter().steps())
            }
            false => usize::MAX,
        }
    }

    /// Charges steps before the work is done, or returns an error if too few are left.
    #[inline]
    pub fn try_charge(self, steps: usize) -> Result {
        if steps > self.steps_left() {
            return Err(self.out_of_steps());
        }
        self.charge(steps);
        Ok(())
    }

    #[cold]
    pub fn out_of_steps(self) -> Error {
        let steps = self.store.state.limits.steps;
        Error::over_limit(format!(
            "ERR the request exceeds its limit of {steps} steps of work; not applied"
        ))
    }

    /// Starts metering a command, or refuses it if there is no memory for `count` arguments.
    #[inline]
    pub fn check_arguments(self, count: usize) -> Result {
        if !self.store.has_strict_limits() {
            return self.check_gathered(count);
        }
        self.store.meter().begin_command(count * BYTES_PER_GATHERED_ITEM);
        self.check_scratch(0)
    }

    /// Returns an error if `bytes` of temporary memory would exceed the request's limit.
    #[inline]
    pub fn check_scratch(self, bytes: usize) -> Result {
        let needed =
            if self.store.has_strict_limits() { self.store.meter().gather(bytes) } else { bytes };
        let is_too_much = self.store.is_metered() && needed > self.store.state.limits.scratch;
        if is_too_much { Err(self.out_of_scratch()) } else { Ok(()) }
    }

    /// Returns an error if collecting `count` elements would exceed the request's limit of
    /// temporary memory.
    #[inline]
    pub fn check_gathered(self, count: usize) -> Result {
        self.check_scratch(count.saturating_mul(BYTES_PER_GATHERED_ITEM))
    }

    #[cold]
    pub fn out_of_scratch(self) -> Error {
        let most = self.store.state.limits.scratch >> 20;
        Error::over_limit(format!(
            "ERR the request exceeds its limit of {most} MiB of memory; not applied"
        ))
    }

    /// Returns an error if a reply of `bytes` bytes is too large. `advice` tells the client how to
    /// get a shorter one.
    #[inline]
    pub fn check_reply(self, bytes: usize, advice: &str) -> Result {
        let most = self.store.state.limits.reply;
        if bytes > most {
            return Err(Error::over_limit(format!(
                "ERR reply exceeds {} MiB: {advice}",
                most >> 20
            )));
        }
        let Store { state, .. } = self.store;
        if self.store.has_strict_limits()
            && self.store.meter().gather(0) + bytes > state.limits.scratch
        {
            return Err(self.out_of_scratch());
        }
        Ok(())
    }

    /// Returns whether a text matches a glob pattern, and charges for the work. In the worst case,
    /// that is the product of both lengths.
    pub fn matches(self, pattern: &[u8], text: &[u8]) -> Result<bool> {
        let granted = self.steps_left().saturating_mul(PATTERN_BYTES_PER_STEP);
        let mut left = granted;
        let matches = glob::matches_within(pattern, text, &mut left);
        self.charge((granted - left).div_ceil(PATTERN_BYTES_PER_STEP));
        matches.ok_or_else(|| self.out_of_steps())
    }
}
