//! Timers for periodic work that may run a little late. They fire at the end of a turn, for which the
//! node's thread is awake anyway, so an idle node wakes for its heartbeats and little else.

// Design notes on an idle node:
//
// - What wakes it? Heartbeats and their replies, the keep-alive thread, and a few checks each
//   second. Other periodic work runs at the end of a turn that happens anyway. An ordinary tokio
//   timer would often cost two wake-ups, since its timer wheel also wakes to refile it.
// - What does that give up? Below 20 requests and entries a second, the doctor's record notices
//   only pauses of over 170 ms.
// - Which files does it open? Those of `/proc` and cgroups stay open. It lists its data directory,
//   and opens the log and the superblock by name, since that is how it notices their loss. TLS
//   files are read each second.
// - How many syncs does a write cost? One, while writes are less than 0.9 s apart, plus one each
//   second for the superblock. The last write before a pause costs up to three more: the empty
//   batch that proves it, and both slots of the superblock.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::task::{Poll, Waker};
use std::time::Duration;

use states::Time;

use crate::os::clock::now;

/// How long a timer waits for a turn before it wakes the thread itself. tokio may wake 64 ms before
/// a distant deadline to refile its timer, and the default heartbeat must come before that.
pub const SLACK: Duration = Duration::from_millis(150);

const NEVER: Time = Time(u64::MAX);

thread_local! {
    static SLEEPERS: RefCell<Vec<(Time, Waker)>> = const { RefCell::new(Vec::new()) };
    /// The earliest time in `SLEEPERS`.
    static NEXT_DUE: Cell<Time> = const { Cell::new(NEVER) };
}

/// Sleeps for at least `duration`, and for at most [`SLACK`] more. On a thread that runs no node, it
/// usually takes all of that.
pub async fn sleep(duration: Duration) {
    let due = now() + duration.into();
    let woken = poll_fn(|context| {
        let now = now();
        if now >= due {
            return Poll::Ready(());
        }
        wake_due(now); // keeps the list short where there are no turns
        register(due, context.waker());
        Poll::Pending
    });
    let _ = tokio::time::timeout(duration + SLACK, woken).await;
}

fn register(due: Time, waker: &Waker) {
    NEXT_DUE.set(NEXT_DUE.get().min(due));
    SLEEPERS.with_borrow_mut(|sleepers| {
        if !sleepers.iter().any(|(time, known)| *time == due && known.will_wake(waker)) {
            sleepers.push((due, waker.clone()));
        }
    });
}

/// Wakes the tasks of this thread whose time has come.
#[inline]
pub(crate) fn wake_due(now: Time) {
    if now < NEXT_DUE.get() {
        return;
    }
    SLEEPERS.with_borrow_mut(|sleepers| {
        sleepers.extract_if(.., |(due, _)| *due <= now).for_each(|(_, waker)| waker.wake());
        NEXT_DUE.set(sleepers.iter().map(|(due, _)| *due).min().unwrap_or(NEVER));
    });
}
