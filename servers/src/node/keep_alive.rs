//! The thread that sends a node's signs of life while the node's own thread is too busy for a turn.
//! Must never receive, never touch the rules, and never speak for longer than `max_busy` at a time:
//! a node that hangs must be replaced.

use std::io;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use log::warn;
use messages::NodeId;
use states::Micros;
use tokio::runtime::Handle;

use crate::group::apply::overtime::Overtime;
use crate::os::clock::now;
use crate::os::panics::{Panic, catch};
use crate::transport::{Lane, Transport};

/// What the node's thread is doing. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct Pulse(Arc<Beats>);

#[derive(Debug, Default)]
struct Beats {
    /// Rises with each turn, and whenever the thread wakes.
    count: AtomicU64,
    is_asleep: AtomicBool,
    /// The stand-in has spoken since the last turn began.
    was_busy: AtomicBool,
}

impl Pulse {
    /// Notes that the thread has nothing to do.
    pub fn sleep(&self) {
        self.0.is_asleep.store(true, Relaxed);
    }

    /// Notes that the thread wakes, or begins a turn.
    pub fn beat(&self) {
        self.0.count.store(self.0.count.load(Relaxed) + 1, Relaxed);
        self.0.is_asleep.store(false, Relaxed);
    }
}

/// What both threads use. The node's thread never holds it while the state machine runs.
pub struct Shared {
    /// The connections to other nodes.
    pub transport: Box<dyn Transport>,
    /// The frames with the sign of life, each with its receiver.
    pub signs: Vec<(NodeId, Vec<u8>)>,
}

type Thread = JoinHandle<Result<(), Panic>>;

/// The handle of the thread, which ends when this is dropped.
pub struct StandIn {
    shared: Arc<Mutex<Shared>>,
    pulse: Pulse,
    thread: Option<(mpsc::Sender<()>, Thread)>,
}

fn lock(shared: &Mutex<Shared>) -> MutexGuard<'_, Shared> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

impl StandIn {
    /// Takes the transport. Nobody stands in until [`start`](StandIn::start).
    pub fn new(transport: Box<dyn Transport>, pulse: Pulse) -> StandIn {
        let shared = Arc::new(Mutex::new(Shared { transport, signs: Vec::new() }));
        StandIn { shared, pulse, thread: None }
    }

    /// Starts the thread, which looks at the pulse once in a `heartbeat`. Must be called within the
    /// transport's runtime.
    ///
    /// # Errors
    /// If the system refuses a thread.
    pub fn start(
        &mut self,
        heartbeat: Micros,
        max_busy: Micros,
        overtime: Overtime,
    ) -> io::Result<()> {
        let (shared, Pulse(beats)) = (Arc::clone(&self.shared), self.pulse.clone());
        let (runtime, (end, ended)) = (Handle::current(), mpsc::channel());
        let watch = move || {
            let _entered = runtime.enter(); // sending may set a timer
            let (mut seen, mut since, mut has_warned) = (0, now(), false);
            while ended.recv_timeout(Duration::from_micros(heartbeat.0))
                == Err(RecvTimeoutError::Timeout)
            {
                let count = beats.count.load(Relaxed);
                if count != seen || beats.is_asleep.load(Relaxed) {
                    (seen, since, has_warned) = (count, now(), false);
                    continue;
                }
                overtime.raise();
                if now() < since + max_busy {
                    beats.was_busy.store(true, Relaxed);
                    let Shared { transport, signs } = &mut *lock(&shared);
                    for (to, frame) in signs {
                        let _ = transport.send(*to, Lane::Control, frame.clone()); // more follow
                    }
                } else if max_busy > Micros(0) && !std::mem::replace(&mut has_warned, true) {
                    let seconds = max_busy.0 as f64 / 1e6;
                    warn!(
                        "busy with one request for over {seconds} s, or hanging: the others \
                         continue without this node"
                    );
                }
            }
        };
        self.thread = Some((
            end,
            std::thread::Builder::new().name("stand-in".into()).spawn(|| catch(watch))?,
        ));
        Ok(())
    }

    /// Notes that a turn begins. Returns whether the stand-in has spoken since the last one.
    ///
    /// # Errors
    /// If its thread has panicked.
    pub fn begin_turn(&mut self) -> Result<bool, Panic> {
        if let Some((_, thread)) = self.thread.take_if(|(_, thread)| thread.is_finished()) {
            thread.join().expect("it catches its panics")?;
        }
        self.pulse.beat();
        let was_busy = &self.pulse.0.was_busy;
        Ok(was_busy.load(Relaxed) && was_busy.swap(false, Relaxed))
    }

    /// Returns the transport, and what is sent for the node.
    pub fn lock(&self) -> MutexGuard<'_, Shared> {
        lock(&self.shared)
    }
}

impl Drop for StandIn {
    /// Waits for the thread, so that the transport's ports are free afterwards.
    fn drop(&mut self) {
        if let Some((end, thread)) = self.thread.take() {
            drop(end);
            drop(thread.join()); // a panic in it was printed
        }
    }
}
