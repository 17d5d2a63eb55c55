//! Deadlines of keys, and their order. They depend only on the log time, and on the wall clocks as
//! the log records them, so that all nodes agree.
//!
//! A span such as "ten minutes from now" is measured in log time, which does not change when clocks
//! are set. A moment since the UNIX epoch is a time of day, and so refers to the nodes' wall
//! clocks.

use std::num::NonZeroU64;

use machine::defrag::{Defragment, Pass};
use messages::LogTime;

use crate::memory::collection::tree::Tree;
use crate::memory::element::Element;

/// The time according to the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Clock {
    /// Log time.
    pub time: LogTime,
    /// Microseconds by which the nodes' wall clocks are ahead of the log time. It is `None` if the
    /// log does not record wall clocks, in which case the log time is used instead.
    pub wall_offset: Option<i64>,
    /// Whether expiry is suspended. It is for commands from the source server of a migration,
    /// because that server has already decided what has expired.
    pub is_expiry_paused: bool,
}

/// The clock that a moment refers to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimeBase {
    /// Log time.
    Log,
    /// The nodes' wall clocks.
    Wall,
}

impl Clock {
    /// Returns this clock advanced to `time`. It never moves backwards.
    pub fn at(self, time: LogTime) -> Clock {
        Clock { time: time.max(self.time), ..self }
    }

    /// Returns the clock by which absolute times in commands, such as that of `EXPIREAT`, are
    /// measured.
    pub fn absolute_time_base(self) -> TimeBase {
        if self.wall_offset.is_some() { TimeBase::Wall } else { TimeBase::Log }
    }

    /// Milliseconds by which the wall clocks are ahead of the log time.
    pub fn wall_offset_millis(self) -> i64 {
        self.wall_offset.unwrap_or(0).div_euclid(1000)
    }

    /// The time on this scale, in whole milliseconds since the UNIX epoch.
    pub fn millis(self, scale: TimeBase) -> i64 {
        let time = i64::try_from(self.time.0).unwrap_or(i64::MAX);
        match scale {
            TimeBase::Log => time / 1000,
            TimeBase::Wall => time.saturating_add(self.wall_offset.unwrap_or(0)).div_euclid(1000),
        }
    }
}

/// A point in time with millisecond precision, before or after the UNIX epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moment {
    /// Milliseconds since the epoch.
    pub millis: i64,
    /// The clock that the moment refers to.
    pub scale: TimeBase,
}

impl Moment {
    /// Returns whether a key is removed at once if its deadline is set to this moment.
    pub fn is_past(self, clock: Clock) -> bool {
        self.millis <= clock.millis(self.scale) && !clock.is_expiry_paused
    }

    /// Milliseconds until this moment; negative if it has passed.
    pub fn millis_left(self, clock: Clock) -> i64 {
        self.millis.saturating_sub(clock.millis(self.scale))
    }

    /// The wall clocks' time at this moment, in milliseconds since the UNIX epoch.
    pub fn on_wall(self, clock: Clock) -> i64 {
        match self.scale {
            TimeBase::Log => self.millis.saturating_add(clock.wall_offset_millis()),
            TimeBase::Wall => self.millis,
        }
    }
}

/// A flag in an encoded deadline: it refers to the wall clocks.
const BY_WALL: u64 = 1 << 63;

/// The last millisecond since the UNIX epoch in which a key exists. The key expires after it, as in
/// Redis.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Deadline(NonZeroU64);

impl Deadline {
    /// The deadline at this moment; `None` at or before the epoch, when no key can exist.
    pub fn at(moment: Moment) -> Option<Deadline> {
        let millis = u64::try_from(moment.millis).ok().filter(|millis| *millis > 0)?;
        let kind = if moment.scale == TimeBase::Wall { BY_WALL } else { 0 };
        NonZeroU64::new(millis | kind).map(Deadline)
    }

    /// Returns the time of the deadline, and the clock by which it is measured.
    pub fn moment(self) -> Moment {
        let scale = if self.0.get() & BY_WALL == 0 { TimeBase::Log } else { TimeBase::Wall };
        Moment { millis: (self.0.get() & !BY_WALL) as i64, scale }
    }

    /// Returns whether a key with this deadline has expired.
    pub fn is_over(self, clock: Clock) -> bool {
        self.moment().millis_left(clock) < 0 && !clock.is_expiry_paused
    }

    /// Returns the log time at which the deadline passes, assuming that the wall clocks are not
    /// adjusted.
    pub fn expires_at(self, clock: Clock) -> LogTime {
        let Moment { millis, scale } = self.moment();
        let over = (millis as u64 + 1).saturating_mul(1000);
        match scale {
            TimeBase::Log => LogTime(over),
            TimeBase::Wall => {
                LogTime(over.saturating_add_signed(clock.wall_offset.unwrap_or(0).saturating_neg()))
            }
        }
    }

    /// Encodes the deadline, for digests and snapshots: its milliseconds, with `BY_WALL` if it
    /// refers to the wall clocks.
    pub fn number(self) -> u64 {
        self.0.get()
    }

    /// Decodes a deadline; `None` if the number is invalid.
    pub fn of_number(number: u64) -> Option<Deadline> {
        let deadline = Deadline(NonZeroU64::new(number)?);
        (deadline.moment().millis > 0).then_some(deadline)
    }
}

/// All keys that have a deadline, ordered by deadline and then by key; separate for each scale,
/// since their order changes when clocks are set.
#[derive(Debug, Default)]
pub struct Deadlines {
    by_log: Tree,
    by_wall: Tree,
}

fn first_of(tree: &Tree) -> Option<(Deadline, &[u8])> {
    let (number, key) = (tree.len() > 0).then(|| tree.key(0))?;
    Some((Deadline::of_number(number)?, key))
}

impl Deadlines {
    pub fn count(&self) -> usize {
        self.by_log.len() + self.by_wall.len()
    }

    /// Returns the deadline that passes first, with its key.
    pub fn first(&self, clock: Clock) -> Option<(Deadline, &[u8])> {
        let firsts = [&self.by_log, &self.by_wall].into_iter().filter_map(first_of);
        firsts.min_by_key(|(deadline, _)| deadline.expires_at(clock))
    }

    /// Returns the key at an index below [`count`](Deadlines::count).
    pub fn key(&self, place: usize) -> &[u8] {
        match place.checked_sub(self.by_log.len()) {
            None => self.by_log.key(place).1,
            Some(place) => self.by_wall.key(place).1,
        }
    }

    /// Returns whether a key has expired by the wall clocks but is not removed yet.
    pub fn has_expired_by_wall_clock(&self, clock: Clock) -> bool {
        first_of(&self.by_wall).is_some_and(|(deadline, _)| deadline.is_over(clock))
    }

    /// Records that a key's deadline has changed.
    pub fn change(&mut self, key: &[u8], from: Option<Deadline>, to: Option<Deadline>) {
        if from == to {
            return;
        }
        if let Some(from) = from {
            self.of(from).delete(from.number(), key);
        }
        if let Some(to) = to {
            self.of(to).put(to.number(), Element::without_value(key), |_| ());
        }
    }

    /// Like [`change`](Deadlines::change), for a key that has a deadline on each scale.
    #[inline]
    pub fn change_both(
        &mut self,
        key: &[u8],
        from: [Option<Deadline>; 2],
        to: [Option<Deadline>; 2],
    ) {
        if from != to {
            from.into_iter().zip(to).for_each(|(from, to)| self.change(key, from, to));
        }
    }

    fn of(&mut self, deadline: Deadline) -> &mut Tree {
        match deadline.moment().scale {
            TimeBase::Log => &mut self.by_log,
            TimeBase::Wall => &mut self.by_wall,
        }
    }
}

impl Defragment for Deadlines {
    fn defragment(&mut self, pass: &mut Pass) {
        pass.fields([&mut self.by_log, &mut self.by_wall]);
    }
}
