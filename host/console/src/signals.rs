//! Signals. For a node, the first SIGTERM or SIGINT requests a stop; a second one ends the process
//! at once, and so does a stop that takes too long. SIGHUP, SIGUSR1 and SIGUSR2 do not end a
//! service. A thread of its own handles the signals, so that a node that hangs can be ended.

use std::collections::BTreeMap;
use std::process::Command;
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};
use std::{future, io, thread};

use servers::os;
use tokio::runtime;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;

use crate::{exit, logging};

/// Maximum time of a stop, so that the process ends within 5 s. No request that is unfinished then
/// was answered.
const STOP_LIMIT: Duration = Duration::from_millis(4_500);
/// Time within which a repeated signal counts as the same one: `timeout` and others send a signal
/// to the process, and at once again to its group.
const ECHO: Duration = Duration::from_millis(100);
/// Minimum time between two log lines about the same ignored signal.
const TOLD: Duration = Duration::from_secs(10);

/// Meaning of SIGHUP for a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hangup {
    /// SIGHUP is ignored: it may ask a service to reload its configuration or its log file.
    GoOn,
    /// SIGHUP stops the node, since its terminal was closed.
    Stop,
}

/// The request to stop the node.
#[derive(Clone, Debug)]
pub struct Stop {
    requested: watch::Receiver<bool>,
}

impl Stop {
    /// Waits until a signal requests the stop.
    pub async fn requested(&mut self) {
        // The sender lives as long as the process, or has requested the stop before.
        let _ = self.requested.wait_for(|requested| *requested).await;
    }

    /// Returns whether a signal has requested the stop.
    pub fn is_requested(&self) -> bool {
        *self.requested.borrow()
    }
}

/// Installs the handlers. No signal is missed after this has returned.
pub fn take_over(hangup: Hangup) -> io::Result<Stop> {
    take_over_within(hangup, STOP_LIMIT)
}

/// Like [`take_over`], for a process whose stop may take this long.
pub fn take_over_within(hangup: Hangup, limit: Duration) -> io::Result<Stop> {
    let (request, requested) = watch::channel(false);
    on_signals(move |runtime, signals| {
        runtime.block_on(watch_signals(signals, hangup, limit, request))
    })?;
    Ok(Stop { requested })
}

/// Effect of Ctrl-C on a process that need not clean up itself, because another process does it.
#[derive(Clone, Debug, Default)]
pub struct Interrupt(Arc<AtomicU8>);

/// Ctrl-C ends the process.
const ENDS: u8 = 0;
/// Ctrl-C only changes the state to [`REQUESTED`].
const SPARED: u8 = 1;
/// Ctrl-C was pressed since then.
const REQUESTED: u8 = 2;

impl Interrupt {
    /// From now on, Ctrl-C does not end the process, but only its present task.
    pub fn spare_process(&self) {
        self.0.store(SPARED, Ordering::SeqCst);
    }

    /// Returns whether Ctrl-C was pressed, so that the present task is to end.
    pub fn is_requested(&self) -> bool {
        self.0.load(Ordering::SeqCst) == REQUESTED
    }

    /// Returns whether Ctrl-C was pressed, and resets it.
    pub fn take(&self) -> bool {
        self.0.compare_exchange(REQUESTED, SPARED, Ordering::SeqCst, Ordering::SeqCst).is_ok()
    }
}

/// Ends the process at the first signal, even if it was started with SIGINT ignored, as shells do
/// with background processes. For a process that need not clean up itself, because another process
/// does it.
pub fn end_at_first() -> io::Result<Interrupt> {
    let interrupt = Interrupt::default();
    let Interrupt(state) = interrupt.clone();
    on_signals(move |runtime, mut signals| {
        loop {
            let code = match runtime.block_on(signals.next_of(&["SIGINT", "SIGTERM", "SIGHUP"])) {
                "SIGHUP" => 129,
                "SIGINT" if state.swap(REQUESTED, Ordering::SeqCst) != ENDS => continue,
                "SIGINT" => 130,
                _ => 143,
            };
            std::process::exit(code);
        }
    })?;
    Ok(interrupt)
}

/// Makes the process survive all signals that can be caught, for one that has work to do after a
/// signal has ended others.
pub fn outlast() -> io::Result<()> {
    install().map(|_| ()) // the streams are dropped, but the handlers stay installed
}

/// Handles signals on a thread of its own. Returns when the handlers are installed.
fn on_signals(answer: impl FnOnce(runtime::Runtime, Signals) + Send + 'static) -> io::Result<()> {
    let (ready, installed) = mpsc::channel();
    thread::Builder::new().name("signals".into()).spawn(move || match install() {
        Ok((runtime, signals)) => {
            let _ = ready.send(Ok(()));
            answer(runtime, signals);
        }
        Err(error) => {
            let _ = ready.send(Err(error));
        }
    })?;
    installed.recv().map_err(io::Error::other)?
}

/// The signals as streams.
struct Signals {
    terminate: Signal,
    interrupt: Signal,
    /// `None` if the process was started to survive its terminal (`nohup`).
    hangup: Option<Signal>,
    first_of_users: Signal,
    second_of_users: Signal,
    /// Time of the last log line about each ignored signal.
    told: BTreeMap<&'static str, Instant>,
}

impl Signals {
    async fn next(&mut self) -> &'static str {
        let hangup = async {
            match &mut self.hangup {
                Some(hangup) => hangup.recv().await,
                None => future::pending().await,
            }
        };
        tokio::select! {
            _ = self.terminate.recv() => "SIGTERM",
            _ = self.interrupt.recv() => "SIGINT",
            _ = hangup => "SIGHUP",
            _ = self.first_of_users.recv() => "SIGUSR1",
            _ = self.second_of_users.recv() => "SIGUSR2",
        }
    }

    /// Waits for one of these signals. Others are ignored, which is logged once in a while.
    async fn next_of(&mut self, awaited: &[&str]) -> &'static str {
        loop {
            let signal = self.next().await;
            if awaited.contains(&signal) {
                return signal;
            }
            if self.told.get(signal).is_none_or(|told| told.elapsed() > TOLD) {
                log::info!("{signal}: ignored, nothing to reload");
                self.told.insert(signal, Instant::now());
            }
        }
    }
}

fn install() -> io::Result<(runtime::Runtime, Signals)> {
    let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
    let within = runtime.enter();
    let hangup = SignalKind::hangup();
    let signals = Signals {
        terminate: signal(SignalKind::terminate())?,
        interrupt: signal(SignalKind::interrupt())?,
        hangup: if is_ignored(hangup) { None } else { Some(signal(hangup)?) },
        first_of_users: signal(SignalKind::user_defined1())?,
        second_of_users: signal(SignalKind::user_defined2())?,
        told: BTreeMap::new(),
    };
    drop(within);
    Ok((runtime, signals))
}

/// Returns whether the process was started with a signal ignored.
fn is_ignored(kind: SignalKind) -> bool {
    if !os::is_linux() {
        // A child inherits that, and then survives the signal.
        let script = format!("kill -{} $$", kind.as_raw_value());
        let shell = Command::new("/bin/sh").args(["-c", &script]).output();
        return shell.is_ok_and(|shell| shell.status.success());
    }
    let status = os::kernel_file("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let ignored = ignored.and_then(|bits| u64::from_str_radix(bits.trim(), 16).ok());
    ignored.is_some_and(|bits| bits >> (kind.as_raw_value() - 1) & 1 == 1)
}

async fn watch_signals(
    mut signals: Signals,
    hangup: Hangup,
    limit: Duration,
    request: watch::Sender<bool>,
) {
    const ENDING: [&str; 3] = ["SIGTERM", "SIGINT", "SIGHUP"];
    let first = match hangup {
        Hangup::GoOn => signals.next_of(&ENDING[..2]).await,
        Hangup::Stop => signals.next_of(&ENDING).await,
    };
    log::info!("{first}: stopping; a second signal exits immediately");
    request.send_replace(true);
    let asked = Instant::now();
    let second = async {
        loop {
            // SIGHUP does not count here: it comes from a closing terminal, not from an impatient
            // user.
            let second = signals.next_of(&ENDING[..2]).await;
            if asked.elapsed() > ECHO {
                return second;
            }
        }
    };
    tokio::select! {
        second = second => log::warn!("{second}: exiting immediately"),
        () = tokio::time::sleep(limit) => {
            log::error!("did not stop within {} ms; exiting", limit.as_millis());
        }
    }
    logging::finish();
    // Nothing waits for the node's thread, which may hang.
    std::process::exit(i32::from(exit::FAILED));
}
