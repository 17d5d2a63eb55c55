//! A timer that ends a poll on time. On Linux, the timeout of a poll has a resolution of only a
//! millisecond; on macOS it is given in nanoseconds.

use std::io;
#[cfg(target_os = "linux")]
use std::os::fd::{AsRawFd, OwnedFd};
use std::time::{Duration, Instant};

use mio::{Poll, Token};
#[cfg(target_os = "linux")]
use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create,
    timerfd_settime,
};

#[derive(Debug)]
pub enum Timer {
    #[cfg(target_os = "linux")]
    Descriptor(OwnedFd),
    Deadline(Option<Instant>),
}

impl Timer {
    /// Returns a timer whose events, if it has any, carry this token.
    #[cfg_attr(not(target_os = "linux"), expect(unused_variables, reason = "it has no events"))]
    pub fn new(poll: &Poll, token: Token) -> io::Result<Timer> {
        #[cfg(target_os = "linux")]
        if servers::os::is_linux() {
            let flags = TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC;
            let timer = timerfd_create(TimerfdClockId::Monotonic, flags)?;
            let mut source = mio::unix::SourceFd(&timer.as_raw_fd());
            poll.registry().register(&mut source, token, mio::Interest::READABLE)?;
            return Ok(Timer::Descriptor(timer));
        }
        Ok(Timer::Deadline(None))
    }

    /// Makes it expire once, after a time above zero.
    pub fn set(&mut self, after: Duration) {
        match self {
            #[cfg(target_os = "linux")]
            Timer::Descriptor(timer) => {
                let it_value = Timespec::try_from(after).expect("a time within the load");
                let once = Itimerspec { it_interval: Timespec::default(), it_value };
                let set = timerfd_settime(timer, TimerfdTimerFlags::empty(), &once);
                set.expect("a timer takes every time above zero");
            }
            Timer::Deadline(deadline) => *deadline = Some(Instant::now() + after),
        }
    }

    /// Returns the timeout for the next poll, which is at most `most`.
    pub fn timeout(&mut self, most: Duration) -> Duration {
        let Timer::Deadline(Some(deadline)) = self else { return most };
        let left = deadline.saturating_duration_since(Instant::now());
        if left.is_zero() {
            *self = Timer::Deadline(None);
        }
        left.min(most)
    }
}
