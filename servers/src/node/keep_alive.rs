//! The thread that sends keep-alive messages while the node's own thread is too busy for a turn.
//! Must never receive, never touch the Raft core, and never send for longer than `max_busy` at a
//! time: a node that hangs must be replaced.

// Design notes:
//
// - Why a keep-alive thread, and no thread for the state machine? That would add two hand-offs to
//   each read. Commands that can pause would mean another form of every handler, and cannot cover
//   Lua or the library's machines.
// - Why is a sign of life a heartbeat of round 0? It is then no more than a late message, so safety
//   needs no new argument, and older followers understand it. It confirms no round, or a leader
//   that was replaced meanwhile would renew its lease.
// - Why do followers send it, too? They apply after the leader, and it would step down meanwhile.
// - Why does the keep-alive thread not look at the processor time? A machine may be busy waiting,
//   and a starved host gives none. So a node that hangs leads for `raft.max_busy`; a stopped
//   process takes its keep-alive thread with it.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::JoinHandle;
use std::time::Duration;

use messages::NodeId;
use states::{Config, Micros};
use tokio::runtime::Handle;

use crate::group::apply::turn_deadline::EndTurnFlag;
use crate::os::clock::now;
use crate::os::log::warn;
use crate::os::panics::{Panic, catch, lock};
use crate::os::threads::{named, spawn_when_possible};
use crate::transport::{Lane, Transport};

/// Lets the keep-alive thread see whether the node's event loop is idle, making progress, or stuck
/// in one iteration. Clones share the same state.
#[derive(Clone, Debug, Default)]
pub struct EventLoopActivity(Arc<EventLoopActivityState>);

#[derive(Debug, Default)]
struct EventLoopActivityState {
    /// Rises with each turn, and whenever the thread wakes.
    count: AtomicU64,
    is_asleep: AtomicBool,
    /// Whether keep-alive messages were sent since the last turn began.
    was_busy: AtomicBool,
}

impl EventLoopActivity {
    /// Notes that the node's thread has nothing to do.
    pub fn sleep(&self) {
        self.0.is_asleep.store(true, Relaxed);
    }

    /// Notes that the node's thread wakes, or begins a turn.
    pub fn beat(&self) {
        self.0.count.store(self.0.count.load(Relaxed) + 1, Relaxed);
        self.0.is_asleep.store(false, Relaxed);
    }
}

/// The connections to other nodes, which the node's thread shares with the keep-alive thread.
#[derive(Clone)]
pub struct SharedTransport(Arc<Mutex<Box<dyn Transport>>>);

impl SharedTransport {
    /// Takes the transport. Its ports are free when the last clone is dropped.
    pub fn new(transport: Box<dyn Transport>) -> SharedTransport {
        SharedTransport(Arc::new(Mutex::new(transport)))
    }

    /// Locks the transport. The node's thread must not hold the lock while the state machine runs.
    pub fn lock(&self) -> MutexGuard<'_, Box<dyn Transport>> {
        lock(&self.0)
    }
}

/// The encoded keep-alive frames, each with its receiver.
type Frames = Vec<(NodeId, Vec<u8>)>;

type Thread = JoinHandle<Result<(), Panic>>;

/// The handle of the keep-alive thread, which ends when this is dropped.
pub struct KeepAlive {
    frames: Arc<Mutex<Frames>>,
    activity: EventLoopActivity,
    thread: Option<(mpsc::Sender<()>, Thread)>,
}

impl KeepAlive {
    /// Starts the thread, which checks the event loop's activity once per heartbeat interval, or
    /// less often while the node is asleep. Must be called within the transport's runtime.
    pub fn start(
        transport: SharedTransport,
        activity: EventLoopActivity,
        &Config { heartbeat, election, .. }: &Config,
        (max_busy, client_timeout): (Micros, Micros),
        end_turn_flag: EndTurnFlag,
    ) -> KeepAlive {
        // Keep-alives prevent elections and extend client timeouts, so they must precede both.
        let (heartbeat, timeout) =
            (heartbeat.0.min(client_timeout.0 / 6), election.min(client_timeout).0);
        let frames: Arc<Mutex<Frames>> = Arc::default();
        let (signs, EventLoopActivity(beats)) = (Arc::clone(&frames), activity.clone());
        let (runtime, (end, ended)) = (Handle::current(), mpsc::channel());
        let watch = move || {
            let _entered = runtime.enter(); // sending may set a timer
            let (mut seen, mut since, mut has_warned) = (0, now(), false);
            let (mut pause, mut was_asleep) = (heartbeat, false);
            while ended.recv_timeout(Duration::from_micros(pause)) == Err(RecvTimeoutError::Timeout)
            {
                let (count, is_asleep) = (beats.count.load(Relaxed), beats.is_asleep.load(Relaxed));
                pause = match (std::mem::replace(&mut was_asleep, is_asleep), is_asleep) {
                    // The first keep-alive is then sent within two thirds of either timeout after
                    // the last heartbeat.
                    (true, true) => {
                        (timeout * 2 / 3).saturating_sub(heartbeat * 3 / 2).max(heartbeat)
                    }
                    // The node may have been busy for all of a long pause.
                    (true, false) => heartbeat / 2,
                    (false, _) => heartbeat,
                };
                if count != seen || is_asleep {
                    (seen, since, has_warned) = (count, now(), false);
                    continue;
                }
                end_turn_flag.raise();
                if now() < since + max_busy {
                    beats.was_busy.store(true, Relaxed);
                    let mut transport = transport.lock();
                    for (to, frame) in lock(&signs).iter() {
                        let _ = transport.send(*to, Lane::Control, frame.clone()); // more follow
                    }
                } else if max_busy > Micros(0) && !std::mem::replace(&mut has_warned, true) {
                    let seconds = max_busy.0 as f64 / 1e6;
                    warn!(
                        "busy with one request for over {seconds} s, or hung: the other nodes will \
                         continue without this one"
                    );
                }
            }
        };
        let thread = spawn_when_possible(|| named("keep-alive"), || catch(watch));
        KeepAlive { frames, activity, thread: Some((end, thread)) }
    }

    /// Sets what the thread sends while the node is busy.
    pub fn set_frames(&self, frames: Frames) {
        *lock(&self.frames) = frames;
    }

    /// Records that a turn begins. Returns whether keep-alive messages were sent since the last
    /// turn.
    ///
    /// # Errors
    /// If the keep-alive thread has panicked.
    pub fn begin_turn(&mut self) -> Result<bool, Panic> {
        if let Some((_, thread)) = self.thread.take_if(|(_, thread)| thread.is_finished()) {
            thread.join().expect("it catches its panics")?;
        }
        self.activity.beat();
        let was_busy = &self.activity.0.was_busy;
        Ok(was_busy.load(Relaxed) && was_busy.swap(false, Relaxed))
    }
}

impl Drop for KeepAlive {
    /// Waits for the thread, so that its clone of the transport is gone afterwards.
    fn drop(&mut self) {
        if let Some((end, thread)) = self.thread.take() {
            drop(end);
            drop(thread.join()); // a panic in it was printed
        }
    }
}
