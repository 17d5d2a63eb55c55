//! The handle to an embedded node, which outlives its incarnations. Must never need the caller's
//! executor for a timer or a socket.

use std::fmt;
use std::sync::{Arc, Once, Weak};
use std::time::Duration;

use admin::Admin;
use config::Config;
use messages::Operation;
use servers::group::api::{Batch, Outcome};
use servers::group::requests::pending::Placement;
use servers::group::status::Leadership;
use servers::machine::typed::large_thread;
use servers::monitoring::warnings::health::SET_ASIDE;
use servers::node::mailbox::Mailbox;
use servers::os::clock::now;
use servers::os::log;
use servers::os::panics::catch;
use servers::os::threads::{Threads, poll_outside};
use servers::storage::WalError;
use tokio::runtime::{self, Handle};
use tokio::sync::{Notify, oneshot, watch};
use tokio::task::JoinSet;

use crate::boxed_machine::Factory;
use crate::embedded::{Published, StartInterrupt};
use crate::stopping_nodes::{self, End};
use crate::{Embedded, Error, RestoreSource};

/// Interval at which [`Running::ready`] looks at the node.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// An embedded node. Dropping the last clone stops it, without waiting for that.
#[derive(Clone)]
pub struct Running(Arc<RunningState>);

struct RunningState {
    embedded: Arc<Embedded>,
    /// `None` between incarnations. It closes at the end.
    admin: watch::Receiver<Option<Arc<Admin>>>,
    bootstrap: watch::Receiver<Option<String>>,
    leadership: watch::Receiver<Leadership>,
    end: End,
    stop: Arc<Notify>,
    interrupt: Arc<StartInterrupt>,
    stopped: Once,
    /// It holds descriptors, which must not outlive the node.
    executor: Weak<Handle>,
}

impl Running {
    /// Starts a node. Returns as soon as it runs or has to wait for other nodes, which the caller
    /// may be about to start.
    ///
    /// # Errors
    /// If the node ends before that.
    pub async fn launch(embedded: Embedded, factory: Factory) -> Result<Running, Error> {
        let mut directories = vec![&*embedded.config.data];
        if let Some(RestoreSource::Survivor(directory)) = &embedded.source {
            directories.push(directory);
        }
        stopping_nodes::wait_for(&directories, &stopping_nodes::ports_of(&embedded.config)).await;
        let published = Published::new();
        let mut needs_others = published.needs_others.subscribe();
        let spawned = RunningState::spawn(Arc::new(embedded), factory, published);
        let shared =
            spawned.map_err(|error| Error::new(format!("cannot start the node: {error}")))?;
        let running = Running(Arc::new(shared));
        tokio::select! {
            true = async { needs_others.wait_for(|needs| *needs).await.is_ok() } => {}
            Some(_) = running.next_node() => {}
            else => running.ended().await?,
        }
        Ok(running)
    }

    /// Submits a batch to the present incarnation, or to one that starts within the timeout.
    /// With `shares`, a small command may share its log entry with others.
    pub async fn submit(&self, batch: Batch, placement: Placement, shares: bool) -> Outcome {
        let (arrived, writes) = (batch.arrived, batch.operations.iter().any(Operation::is_command));
        if let Some(node) = self.serving().await {
            let outcome = match node.mailbox.refusal(&node.lifecycle_status).await {
                Some(refusal) => refusal,
                None if shares => node.mailbox.submit_shared(batch, placement).await,
                None => node.mailbox.submit_at(batch, placement).await,
            };
            node.count(arrived, writes, &outcome);
            if !matches!(outcome, Outcome::Stopped) {
                return outcome;
            }
            self.node().await; // shows whether it ends, or only heals
        }
        if self.0.admin.has_changed().is_err() {
            return Outcome::Stopped;
        }
        let members = self.config().members.len();
        Outcome::NoLeader { waited: (now() - arrived).0, heard: 1, members }
    }

    /// Returns the present incarnation, or one that starts within the timeout.
    pub async fn node(&self) -> Option<Mailbox> {
        Some(self.serving().await?.mailbox.clone())
    }

    /// Like [`node`](Self::node), with its administration.
    pub async fn serving(&self) -> Option<Arc<Admin>> {
        let present = self.admin();
        if is_running(&present) {
            return present;
        }
        Box::pin(async {
            tokio::select! {
                node = self.next() => node,
                () = self.sleep(self.config().client_timeout) => None,
            }
        })
        .await
    }

    /// Waits until an incarnation runs. Returns `None` after the end.
    pub async fn next_node(&self) -> Option<Mailbox> {
        Some(self.next().await?.mailbox.clone())
    }

    async fn next(&self) -> Option<Arc<Admin>> {
        self.0.admin.clone().wait_for(is_running).await.ok()?.clone()
    }

    /// Returns the administration of the present incarnation.
    pub fn admin(&self) -> Option<Arc<Admin>> {
        self.0.admin.borrow().clone()
    }

    /// Waits until the node is ready, as `/readyz` means it.
    ///
    /// # Errors
    /// If it ends before that, or if its program cannot continue the recorded state.
    pub async fn ready(&self) -> Result<(), Error> {
        while let Some(node) = self.next().await {
            if node.why_not_ready().is_none() {
                return Ok(());
            }
            if let Some(refusal) = node.mailbox.published().checked_status().1.refusal {
                return Err(Error::new(refusal));
            }
            node.catch_up().await; // only a read tells a follower how far it has to come
            self.sleep(POLL_INTERVAL).await;
        }
        self.ended().await.and(Err(Error::new("the node was shut down")))
    }

    /// Returns why [`ready`](Self::ready) would wait or fail at present.
    pub fn why_not_ready(&self) -> Option<String> {
        let Some(node) = self.admin() else {
            let bootstrap = self.0.bootstrap.borrow().clone();
            return Some(bootstrap.unwrap_or_else(|| "the node is not running".to_owned()));
        };
        let why = node.why_not_ready()?;
        let (status, check) = node.mailbox.published().checked_status();
        let set_aside = status.troubles.iter().find(|it| it.kind == SET_ASIDE);
        let why = check.refusal.or_else(|| Some(set_aside?.text.clone())).unwrap_or(why);
        // Followers hear only from their leader, so silence means something only without one.
        let is_silent = |id: &str| {
            let peer = status.peers.iter().find(|it| format!("{:016x}", it.id.0) == id);
            let limit = node.settings.names.silent_after;
            peer.is_some_and(|it| it.heard_ago.is_none_or(|ago| Duration::from_micros(ago) > limit))
        };
        let silent = node.cluster().members.into_iter().filter(|member| is_silent(&member.id));
        let silent = Vec::from_iter(silent.map(|member| member.address));
        Some(match status.leader.is_none() && !silent.is_empty() {
            true => format!("{why}; no answer from {}", silent.join(", ")),
            false => why,
        })
    }

    /// Waits until the node has ended, and has released its threads, ports and directory.
    ///
    /// # Errors
    /// The reason, unless that was [`stop`](Self::stop).
    pub async fn ended(&self) -> Result<(), Error> {
        self.0.end.clone().wait().await
    }

    /// Asks the node to stop.
    pub fn stop(&self) {
        self.0.stop();
    }

    /// Returns a receiver of the node's role, term and leader, through all incarnations.
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        let mut leadership = self.0.leadership.clone();
        leadership.mark_unchanged();
        leadership
    }

    /// Returns the node's configuration.
    pub fn config(&self) -> &Config {
        &self.0.embedded.config
    }

    /// Returns the ports at which the node listens.
    pub fn ports(&self) -> Vec<u16> {
        stopping_nodes::ports_of(self.config())
    }

    /// Returns the name of the application.
    pub fn application(&self) -> &str {
        &self.0.embedded.application
    }

    /// Waits for this long, or until the node has ended.
    pub async fn sleep(&self, duration: Duration) {
        self.run(async move { tokio::time::sleep(duration).await }).await;
    }

    /// Runs a future that needs tokio, as long as the caller waits. Returns `None` if the node ends
    /// first.
    pub async fn run<T: Send + 'static>(
        &self,
        future: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        let mut task = JoinSet::new();
        task.spawn_on(future, &*self.0.executor.upgrade()?);
        task.join_next().await?.ok()
    }
}

impl fmt::Debug for Running {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Running").field(&self.application()).field(&self.config().name).finish()
    }
}

impl RunningState {
    /// The driver blocks while a log is read, so it has another thread than the callers' timers.
    fn spawn(
        embedded: Arc<Embedded>,
        factory: Factory,
        published: Published,
    ) -> std::io::Result<RunningState> {
        let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
        let executor = Arc::new(runtime.handle().clone());
        let (ended, result) = watch::channel(None);
        let shared = RunningState {
            embedded: Arc::clone(&embedded),
            admin: published.admin.subscribe(),
            bootstrap: published.bootstrap.subscribe(),
            leadership: published.leadership.subscribe(),
            end: End { result, thread: Threads::default() },
            stop: Arc::default(),
            interrupt: Arc::clone(&published.interrupt),
            stopped: Once::new(),
            executor: Arc::downgrade(&executor),
        };
        let (stop, context) = (Arc::clone(&shared.stop), runtime.handle().clone());
        let drive = move || {
            let _entered = context.enter();
            let life = embedded.run(factory, &published, stop.notified());
            let result = catch(|| poll_outside(life, |wait| context.block_on(wait)))
                .unwrap_or_else(|panic| Err(Error::new(WalError::from(panic))));
            published.publish_stopped();
            if let Err(error) = &result
                && published.needs_others.is_closed()
            {
                log::error!("the node has exited: {error}"); // `launch` has returned without it
            }
            result
        };
        let (sender, driven) = oneshot::channel();
        shared.end.thread.spawn("runtime", move || {
            let result = runtime.block_on(driven);
            drop((runtime, executor));
            ended.send_replace(result.ok());
        })?;
        // A recovery replays the log on this thread.
        shared
            .end
            .thread
            .spawn_with(large_thread("lifecycle"), move || drop(sender.send(drive())))?;
        Ok(shared)
    }

    fn stop(&self) {
        self.stopped.call_once(|| {
            stopping_nodes::add(&self.embedded.config, self.end.clone());
            self.stop.notify_one();
            self.interrupt.raise();
        });
    }
}

impl Drop for RunningState {
    fn drop(&mut self) {
        self.stop();
    }
}

fn is_running(node: &Option<Arc<Admin>>) -> bool {
    node.as_ref().is_some_and(|node| !node.mailbox.is_stopping())
}
