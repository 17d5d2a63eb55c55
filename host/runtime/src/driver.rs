//! Performs the actions of the node's [lifecycle](servers::lifecycle) on real disks and sockets,
//! and supplies its facts. Must never decide anything.

mod replacing;

use std::collections::BTreeSet;
use std::future::pending;
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use admin::server::takeover::{Asked, Requests};
use config::Config;
use config::tls::Mode;
use console::exit::{self, Failure};
use console::text;
use servers::lifecycle::bootstrap::Offer;
use servers::lifecycle::{
    self, Action, Directory, ExitReason, HostAnswer, Lifecycle, LifecycleEvent, LifecycleStatus,
    ListedHost, Origin, REPLACEMENT_INTERVAL, Report, StartParameters, creation, directory,
};
use servers::net::MAX_CONNECT_TIME;
use servers::node::start::RunningNode;
use servers::os::clock;
use servers::os::log;
use servers::storage::application::{self, Application};
use servers::storage::{self, DirectoryDisk, Disk, OpenError, Options};
use succession::Plan;
use tokio::sync::{mpsc, watch};

use crate::bootstrap_port::{self, BootstrapPort};
use crate::{CheckUpload, NotStarted, Restore, Security, node_settings, takeover};

/// What a driver needs to know.
pub struct DriverSettings {
    /// The node's configuration.
    pub config: Config,
    /// Its secret and certificates.
    pub security: Security,
    /// Whose node it is.
    pub application: Application,
    /// It may take over a directory of `Node::start` of 0.5.0 or earlier.
    pub migrates: bool,
    /// The operator has told it to ask the cluster at these addresses for membership.
    pub join: Option<Vec<String>>,
    /// A new node does not ask for membership.
    pub waits_to_be_added: bool,
    /// The amount of data that fits into its memory, in bytes.
    pub capacity: u64,
}

/// A state machine, and what answers at the port for clients.
pub trait Service {
    /// Starts an incarnation with a new machine. It must answer `RAFT.STATUS` at that port.
    ///
    /// # Errors
    /// If the node does not start.
    fn start_node(
        &mut self,
        settings: &DriverSettings,
        start: &StartParameters,
        lifecycle_status: watch::Receiver<LifecycleStatus>,
        takeover: Requests,
    ) -> Result<RunningNode, NotStarted>;

    /// Returns how to verify an uploaded backup, unless this service takes none.
    fn check_upload(&self) -> Option<CheckUpload> {
        None
    }

    /// Returns the state for the successor in this plan. `source` is the plan's upload, or else the
    /// directory of a stopped node.
    ///
    /// # Errors
    /// If that state is unusable.
    fn inherit(
        &mut self,
        settings: &DriverSettings,
        source: &Path,
        plan: Option<Plan>,
    ) -> Result<Restore, Failure>;

    /// Returns the state with which a node that has found this would bootstrap a cluster, unless
    /// that is empty.
    ///
    /// # Errors
    /// If that state is unusable, or contradicts the directory.
    fn restore(
        &mut self,
        _: &DriverSettings,
        _: &mut Directory,
    ) -> Result<Option<Restore>, Failure> {
        Ok(None)
    }

    /// Learns what the driver does while no incarnation runs.
    fn on_stage(&mut self, stage: DriverStage);
}

/// What a driver does while no incarnation runs.
#[derive(Clone, Copy, Debug)]
pub enum DriverStage<'a> {
    /// It answers at its port without a cluster, and has this to say.
    Bootstrap(&'a str),
    /// Its directory is empty or damaged, so it cannot start before others answer.
    NeedsOthers,
    /// An incarnation has stopped.
    Stopped,
}

/// Runs one node, through all its incarnations.
pub struct Driver<S> {
    settings: DriverSettings,
    service: S,
    lifecycle: Lifecycle,
    facts: (mpsc::UnboundedSender<LifecycleEvent>, mpsc::UnboundedReceiver<LifecycleEvent>),
    requests: (Requests, mpsc::UnboundedReceiver<Asked>),
    lifecycle_status: watch::Sender<LifecycleStatus>,
    /// Keeps the directory locked while no node has it.
    disk: Option<DirectoryDisk>,
    is_intact: bool,
    /// The takeover state has more than its file, which an older version has written.
    has_unstored_marks: bool,
    restore: Option<Restore>,
    bootstrap_port: Option<BootstrapPort>,
    node: Option<RunningNode>,
}

impl<S: Service> Driver<S> {
    /// Creates a driver that has not looked at the node's files yet.
    ///
    /// # Errors
    /// If the takeover state cannot be read.
    pub fn new(mut settings: DriverSettings, service: S) -> Result<Driver<S>, Failure> {
        let config = &settings.config;
        let others = config.members.iter().filter(|member| member.name != config.name);
        let host =
            |it: &config::Member| ListedHost { name: it.name.clone(), address: it.client.clone() };
        let (takeover_state, has_unstored_marks) = takeover::read_marks(&config.data)?;
        let lifecycle = Lifecycle::new(lifecycle::LifecycleSettings {
            name: config.name.clone(),
            directory: config.data.display().to_string(),
            others: others.map(host).collect(),
            origin: match config.forms_itself {
                true => Origin::Bootstrap(config.pinned()),
                false => Origin::Created(config.cluster),
            },
            is_standalone: config.is_standalone,
            kind: config.kind(),
            has_secret: config.secret.get().is_some(),
            has_peer_tls: config.tls.peers != Mode::Off,
            takeover_state,
            readmits: config.readmit,
            replacement_interval: REPLACEMENT_INTERVAL,
            joins: settings.join.is_some(),
            capacity: settings.capacity,
            heartbeat: config.heartbeat.into(),
            election: config.election.into(),
        });
        let (facts, lifecycle_status) = (mpsc::unbounded_channel(), watch::Sender::default());
        let sender = facts.0.clone();
        settings.security.stray_calls =
            Arc::new(move |call| drop(sender.send(LifecycleEvent::StrayCall(call))));
        Ok(Driver {
            settings,
            service,
            lifecycle,
            facts,
            requests: mpsc::unbounded_channel(),
            lifecycle_status,
            disk: None,
            is_intact: false,
            has_unstored_marks,
            restore: None,
            bootstrap_port: None,
            node: None,
        })
    }

    /// Runs until `stop` resolves. Blocks its thread while it uses the disk.
    ///
    /// # Errors
    /// If the lifecycle refuses to go on, or the node fails.
    pub async fn run(mut self, stop: impl Future<Output = ()>) -> Result<(), Failure> {
        let mut stop = pin!(stop);
        self.refuse_foreign(application::at(&self.settings.config.data))?;
        self.perform(Action::Inspect).await?;
        if self.has_unstored_marks {
            // Only now does this process hold the directory's lock.
            self.perform(Action::Mark(self.lifecycle.settings().takeover_state.clone())).await?;
        }
        loop {
            let deadline = self.lifecycle.deadline();
            let span = Duration::from_micros(deadline.map_or(0, |at| (at - clock::now()).0));
            let fact = tokio::select! {
                biased;
                () = &mut stop => break,
                () = stopping(self.node.as_ref()) => break,
                Some(asked) = self.requests.1.recv() => {
                    self.answer(asked).await?;
                    continue;
                }
                Some(fact) = self.facts.1.recv() => fact,
                () = tokio::time::sleep(span), if deadline.is_some() => LifecycleEvent::Tick(self.report()),
            };
            for action in self.lifecycle.step((clock::now(), clock::wall()), fact) {
                self.perform(action).await?;
            }
        }
        self.stop_node().await
    }

    async fn perform(&mut self, action: Action) -> Result<(), Failure> {
        match action {
            Action::Inspect => {
                let mut found = self.inspect()?;
                self.restore = self.service.restore(&self.settings, &mut found)?;
                self.note(found);
            }
            Action::Ask { round, address, timeout } => {
                if !self.is_intact {
                    self.service.on_stage(DriverStage::NeedsOthers);
                }
                let (dialer, own) =
                    (self.settings.security.dialer.patient(), self.settings.application.clone());
                // An answer that misses its round still tells the lifecycle that the host is slow.
                let timeout = Duration::from_micros(timeout.0).max(MAX_CONNECT_TIME);
                let (successions, report) =
                    (self.settings.security.successions.clone(), self.report());
                let has_secret = self.lifecycle.settings().has_secret;
                let peers = self.peer_ports(&address, report.as_ref());
                self.in_background(move || {
                    let answer = bootstrap_port::ask(&dialer, &own, &address, timeout);
                    let proven = report
                        .filter(|own| answer.may_hide_successor(own.cluster, has_secret))
                        .zip(successions)
                        .and_then(|(own, successions)| {
                            peers
                                .iter()
                                .find_map(|(name, peer)| successions.find(name, peer, &own.lineage))
                        });
                    let answer = proven.map_or(answer, HostAnswer::Notice);
                    LifecycleEvent::Answer { round, address, answer }
                });
            }
            Action::Offer(..) if self.settings.config.is_standalone => {} // no other node asks
            Action::Offer(offer, why) => self.offer(&offer, &why)?,
            Action::Create(new) => {
                let mut disk = self.take_disk()?;
                self.mark(&mut disk)?;
                let offer = self.bootstrap_port.as_ref().map(BootstrapPort::offer);
                let is_standby = offer.is_some_and(|offer| !offer.kind.can_vote());
                if self.restore.take_if(|_| !new.is_initial_member()).is_some() && !is_standby {
                    log::warn!(
                        "skipping the restore, because the listed members already belong to \
                         a cluster"
                    );
                }
                match self.restore.take() {
                    Some(restore) => restore(&mut disk, &new.identity)?,
                    None => {
                        directory::create(&mut disk, &new, &Options::default(), creation::seed())?
                    }
                }
                self.bootstrap_port = None;
            }
            Action::Start(start) => self.start_incarnation(&start)?,
            Action::Join
                if self.settings.waits_to_be_added
                    && self.lifecycle.settings().takeover_state.succession.is_none() =>
            {
                log::info!("waiting to be added");
            }
            Action::Join => {
                let others =
                    self.lifecycle.settings().others.iter().map(|host| host.address.clone());
                let successor =
                    self.lifecycle.settings().takeover_state.succession.clone().map(|it| it.hosts);
                let told = successor.or_else(|| self.settings.join.clone());
                let cluster = told.unwrap_or_else(|| others.collect());
                let dialer = self.settings.security.dialer.patient();
                let own =
                    self.settings.config.me().map(|own| own.client.clone()).unwrap_or_default();
                self.in_background(move || {
                    LifecycleEvent::Joined(
                        dialer.join(&cluster, &own).map_err(|error| error.to_string()),
                    )
                });
            }
            Action::Publish(lifecycle_status) => {
                if let (Some(successions), Some(notices)) =
                    (&self.settings.security.successions, &lifecycle_status.notices)
                {
                    successions.announce(&self.settings.config.data, notices);
                }
                self.lifecycle_status.send_replace(lifecycle_status);
            }
            Action::Stop => self.stop_node().await?,
            Action::ClearRemovedDamage => {
                self.node.iter().for_each(|node| node.mailbox().clear_removed_damage());
            }
            Action::Quarantine => {
                self.disk = None;
                if let Some(quarantine) = takeover::quarantine_any(&self.settings.config.data)? {
                    log::warn!(
                        "this node is resyncing from the others. Its old files are quarantined in \
                         {}; delete them when you no longer need them",
                        quarantine.display()
                    );
                }
            }
            Action::Mark(takeover_state) => {
                takeover::write_marks(&self.settings.config.data, takeover_state.clone())?;
                if let Some(node) = &self.node {
                    node.mailbox().detach(takeover_state.detaches(node.identity().cluster));
                }
            }
            Action::Found(old, identity) => self.found(old, &identity)?,
            Action::Return(cluster) => {
                (self.disk, self.bootstrap_port) = (None, None);
                takeover::return_to(&self.settings.config.data, cluster)?;
                log::warn!(
                    "this node is switching back to its earlier files, from cluster {:016x}",
                    cluster.0
                );
            }
            Action::Tell(address, request) => self.tell(address, request),
            Action::Log(level, line) => {
                log::log!(level, "{line}");
                if self.bootstrap_port.is_some() {
                    self.service.on_stage(DriverStage::Bootstrap(&text::plain(&line)));
                }
            }
            Action::Exit(ExitReason::Storage(error)) => return Err(error.into()),
            Action::Exit(ExitReason::Refused(why)) => return Err(Failure::new(exit::DATA, why)),
        }
        Ok(())
    }

    /// Returns the names and peer addresses under which the log or the list knows the host with this
    /// client address. Without credentials there are none, since no proof could be checked.
    fn peer_ports(&self, address: &str, own: Option<&Report>) -> BTreeSet<(String, String)> {
        let logged = own.into_iter().flat_map(|own| &own.members);
        let logged = logged.map(|it| (&it.client, &it.name, &it.peer));
        let listed = self.settings.config.members.iter().map(|it| (&it.client, &it.name, &it.peer));
        let has_credentials = self.lifecycle.settings().has_credentials();
        let found =
            logged.chain(listed).filter(|(client, ..)| has_credentials && *client == address);
        found.map(|(_, name, peer)| (name.clone(), peer.clone())).collect()
    }

    /// Supplies a fact from a thread that ends by its own timeouts.
    fn in_background(&self, find: impl FnOnce() -> LifecycleEvent + Send + 'static) {
        let facts = self.facts.0.clone();
        drop(self.settings.security.pool.run(move || drop(facts.send(find()))));
    }

    fn inspect(&mut self) -> Result<Directory, Failure> {
        self.disk = None; // it is opened again, which needs its lock
        let data = &self.settings.config.data;
        let disk = match self.settings.config.forms_itself {
            _ if storage::is_half_quarantined(data) => return Ok(Directory::HalfQuarantined),
            true => DirectoryDisk::create(data)?,
            false if data.exists() => DirectoryDisk::open(data)?,
            false => return Ok(Directory::Empty(None)),
        };
        self.refuse_foreign(application::of(&disk)?)?;
        Ok(directory::inspect(
            self.disk.insert(disk),
            self.lifecycle.settings(),
            creation::new_ticket(),
        )?)
    }

    fn note(&mut self, found: Directory) {
        self.is_intact = matches!(found, Directory::Intact(_));
        self.facts.0.send(LifecycleEvent::Directory(found)).expect("this has the receiver");
    }

    fn refuse_foreign(&self, found: Option<Application>) -> Result<(), Failure> {
        let DriverSettings { config, application, migrates, .. } = &self.settings;
        match found.and_then(|found| application.refusal(&found, *migrates)) {
            Some(why) => Err(Failure::new(exit::DATA, format!("{} {why}", config.data.display()))),
            None => Ok(()),
        }
    }

    fn take_disk(&mut self) -> Result<DirectoryDisk, OpenError> {
        self.disk.take().map_or_else(|| DirectoryDisk::create(&self.settings.config.data), Ok)
    }

    fn mark(&self, disk: &mut DirectoryDisk) -> Result<(), OpenError> {
        self.settings.application.name().map_or(Ok(()), |name| application::mark(disk, name))
    }

    fn offer(&mut self, offer: &Offer, why: &str) -> Result<(), Failure> {
        if let Some(bootstrap_port) = &mut self.bootstrap_port {
            bootstrap_port.show(offer, why);
        } else {
            let requests = self.requests.0.clone();
            self.bootstrap_port = Some(BootstrapPort::open(&self.settings, requests, offer, why)?);
            self.service.on_stage(DriverStage::Bootstrap("asks the other members"));
        }
        Ok(())
    }

    fn start_incarnation(&mut self, start: &StartParameters) -> Result<(), Failure> {
        let mut unlocked = self.take_disk()?.another();
        self.discard_uploads();
        let cluster = start.identity.cluster;
        self.settings.config.cluster = cluster;
        self.settings.config.set_kind(self.lifecycle.settings().kind);
        let (lifecycle_status, requests) =
            (self.lifecycle_status.subscribe(), self.requests.0.clone());
        match self.service.start_node(&self.settings, start, lifecycle_status, requests) {
            Ok(node) => {
                // Only now, so that a failed migration leaves the directory as it was.
                self.mark(&mut unlocked)?;
                self.node = Some(node);
            }
            Err(NotStarted::Damaged(error)) => {
                self.note(Directory::Damaged { cluster: Some(cluster), error })
            }
            Err(NotStarted::Failed(failure)) => return Err(failure),
        }
        Ok(())
    }

    async fn stop_node(&mut self) -> Result<(), Failure> {
        let Some(mut node) = self.node.take() else { return Ok(()) };
        node.stop();
        node.ended().await.map_err(|error| Failure::new(exit::STORAGE, error.to_string()))?;
        self.service.on_stage(DriverStage::Stopped);
        log::info!("stopped");
        Ok(())
    }

    fn report(&self) -> Option<Report> {
        let node = self.node.as_ref()?;
        let names = node_settings::names(&self.settings.config, node.identity());
        let (status, check) = node.mailbox().published().checked_status();
        let takeover_state = &self.lifecycle.settings().takeover_state;
        Some(admin::protocol::report::own(&names, &status, check, takeover_state))
    }
}

/// Resolves when the node stops by itself, as after a failure of its disk.
async fn stopping(node: Option<&RunningNode>) {
    match node {
        Some(node) => node.mailbox().stopping().await,
        None => pending().await,
    }
}
