//! Holds a request against the limits of work, replies and memory, by the store's meter.

use messages::Level;

use crate::keyspace::meter::Meter;
use crate::keyspace::store::Store;
use crate::keyspace::view::View;
use crate::protocol::deferral::BATCH_IS_SPENT;
use crate::protocol::error::{Error, Result};
use crate::protocol::glob;

/// Bytes that an empty store counts for. So `maxmemory 1` refuses writes, as tests expect of Redis.
const OF_STORE: usize = 64;

const NO_ROOM: &str = "OOM command not allowed when it would take used memory far above \
    'maxmemory'; not applied";

/// Bytes that a command needs for each element or argument that it gathers.
const OF_GATHERED: usize = 64;

/// Number of a pattern's bytes that are compared in a step.
const COMPARED: usize = 2;

impl Store {
    /// Returns whether the rules of level 10 hold.
    #[inline]
    pub(crate) fn is_metered(&self) -> bool {
        self.state.level >= Level::TENTH
    }

    /// Returns whether the rules of level 12 hold: all memory of a request has one limit, and more
    /// of its work has a price.
    #[inline]
    pub(crate) fn is_strict(&self) -> bool {
        self.state.level >= Level::TWELFTH
    }

    #[inline]
    pub(crate) fn meter(&self) -> &Meter {
        if self.request.is_applying { &self.request.of_entry } else { &self.local.of_queries }
    }

    /// The bytes that count towards the memory limit.
    #[inline]
    pub(crate) fn used(&self) -> usize {
        self.state.databases.memory(self.state.level) + self.state.feed.memory() + OF_STORE
    }

    /// Returns whether commands that may add data are refused.
    #[inline]
    pub(crate) fn is_full(&self) -> bool {
        (self.used() > self.state.limits.data && !self.can_evict())
            || !self.state.capacity.pressed.is_empty()
    }

    /// Returns how many bytes the present request may still add.
    #[inline]
    pub(crate) fn room(&self) -> usize {
        if !self.is_metered() {
            return usize::MAX;
        }
        let capacity = &self.state.capacity;
        let tolerated_debt = capacity.debt as usize - capacity.blocking_debt(self.state.level);
        let most = self.eviction_target() + tolerated_debt + self.state.limits.overshoot;
        most.saturating_sub(self.used() + self.request.journal.held)
    }

    #[cold]
    pub(crate) fn out_of_room(&self) -> Error {
        let is_behind = self.state.capacity.blocking_debt(self.state.level) > 0;
        if is_behind { Error::eviction_behind() } else { Error::over_limit(NO_ROOM) }
    }

    /// Refuses to add so many bytes if there is no room for them.
    #[inline]
    pub(crate) fn check_room(&self, bytes: usize) -> Result {
        self.request.journal.note_written(bytes);
        if bytes > self.room() { Err(self.out_of_room()) } else { Ok(()) }
    }

    /// Likewise for what it takes to empty a queue. From level 11 on, the part that is `present`
    /// already does not count. The rest may also use what the voters can hold beyond a lowered limit,
    /// and one more overshoot.
    pub(crate) fn check_room_to_drain(&self, bytes: usize, present: usize) -> Result {
        self.check_room(bytes).or_else(|refusal| {
            let (limits, smallest) = (&self.state.limits, self.state.capacity.smallest());
            let safe = smallest.map_or(0, |(_, host)| host.safe_limit() as usize);
            let most = limits.data.max(safe) + 2 * limits.overshoot;
            let fits =
                bytes <= present + most.saturating_sub(self.used() + self.request.journal.held);
            if fits && self.state.level >= Level::ELEVENTH { Ok(()) } else { Err(refusal) }
        })
    }
}

impl View<'_> {
    /// Notes that the request has met a limit, if the error is for one.
    pub fn note(self, error: &Error) {
        if error.is_limit() && self.store.is_metered() {
            self.store.meter().refuse(error);
        }
    }

    /// Refuses a request if those before it in its batch have taken too much.
    #[inline]
    pub fn check_batch(self) -> Result {
        let (meter, limits, request) =
            (self.store.meter(), &self.store.state.limits, &self.store.request);
        // A little more than one request may take, so that an endless script stops no other.
        let took_long = meter.earlier_steps() > limits.steps as usize / 8 * 9;
        let reason = match meter.replies() > limits.reply {
            _ if !self.store.is_metered() => return Ok(()),
            true => format!("have replies of more than {} MiB", limits.reply >> 20),
            false if took_long => "took too long".to_owned(),
            false if request.awaits_eviction && request.is_applying => "await eviction".to_owned(),
            false if request.is_blocked && request.is_applying => "are blocked".to_owned(),
            false => return Ok(()),
        };
        let [beginning, end] = BATCH_IS_SPENT;
        Err(format!("{beginning} {reason}{end}").into())
    }

    /// Returns whether commands pay for the part of a value that they visit, and not for all of it.
    #[inline]
    pub fn pays_per_visit(self) -> bool {
        self.store.state.level >= Level::ELEVENTH
    }

    /// Counts work that is done anyway.
    #[inline]
    pub fn charge(self, steps: usize) {
        self.store.meter().charge(steps);
    }

    /// Likewise, from level 12 on.
    #[inline]
    pub fn charge_if_strict(self, steps: impl FnOnce() -> usize) {
        if self.store.is_strict() {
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

    /// Counts work that is not done yet, or refuses it.
    #[inline]
    pub fn pay(self, steps: usize) -> Result {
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

    /// Begins a command, or refuses it if there is no memory for so many arguments.
    #[inline]
    pub fn check_arguments(self, count: usize) -> Result {
        if !self.store.is_strict() {
            return self.check_gathered(count);
        }
        self.store.meter().begin_command(count * OF_GATHERED);
        self.check_scratch(0)
    }

    /// Refuses a command that would need this many bytes while it runs.
    #[inline]
    pub fn check_scratch(self, bytes: usize) -> Result {
        let needed = if self.store.is_strict() { self.store.meter().gather(bytes) } else { bytes };
        let is_too_much = self.store.is_metered() && needed > self.store.state.limits.scratch;
        if is_too_much { Err(self.out_of_scratch()) } else { Ok(()) }
    }

    /// Refuses a command that would gather this many elements while it runs.
    #[inline]
    pub fn check_gathered(self, count: usize) -> Result {
        self.check_scratch(count.saturating_mul(OF_GATHERED))
    }

    #[cold]
    pub fn out_of_scratch(self) -> Error {
        let most = self.store.state.limits.scratch >> 20;
        Error::over_limit(format!(
            "ERR the request exceeds its limit of {most} MiB of memory; not applied"
        ))
    }

    /// Refuses a reply of this many bytes. `advice` says how to get a shorter one.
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
        if self.store.is_strict() && self.store.meter().gather(0) + bytes > state.limits.scratch {
            return Err(self.out_of_scratch());
        }
        Ok(())
    }

    /// Returns whether a text matches a pattern, which can take their lengths' product of steps.
    pub fn matches(self, pattern: &[u8], text: &[u8]) -> Result<bool> {
        let granted = self.steps_left().saturating_mul(COMPARED);
        let mut left = granted;
        let matches = glob::matches_within(pattern, text, &mut left);
        self.charge((granted - left).div_ceil(COMPARED));
        matches.ok_or_else(|| self.out_of_steps())
    }
}
