//! The service of a node that an application embeds: a machine from its factory, the administrative
//! port, and HTTP.

use std::cell::Cell;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use admin::Admin;
use admin::server::takeover::Requests;
use config::{Config, OFF};
use console::exit::{self, Failure};
use messages::{NodeKind, Term};
use servers::group::outcomes::Program;
use servers::group::server::ServerSettings;
use servers::group::status::Leadership;
use servers::lifecycle::{Directory, LifecycleStatus, StartParameters};
use servers::net::listen::BoundAddress;
use servers::node::mailbox::Mailbox;
use servers::node::start::{RunningNode, StartError};
use servers::os::lazy_timer;
use servers::os::log;
use servers::os::threads::Interrupt;
use servers::storage::OpenError;
use servers::storage::application::Application;
use states::Role;
use succession::Plan;
use tokio::sync::watch;
use tokio::task::spawn_local;

use crate::boxed_machine::{BoxedMachine, Factory};
use crate::error::failed;
use crate::witness_machine::NoMachine;
use crate::{
    Driver, DriverSettings, DriverStage, Error, ErrorKind, NotStarted, Restore, RestoreSource,
    Security, Service, cannot_serve, memory_limit, node_settings, ports, restore,
};

/// The RAM that is assumed where the system does not tell it.
const UNKNOWN_RAM: u64 = 1 << 30;
/// Interval at which a leader checks whether it has to state the membership.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// What an application says of its node.
pub struct Embedded {
    /// The application's name.
    pub application: String,
    /// The versions of this program.
    pub program: Program,
    /// Its machine takes commands as bytes, so it may continue a directory of `Node::start`.
    pub is_untyped: bool,
    /// The lease that the node sets for the cluster while it leads.
    pub lease: Option<Duration>,
    /// The cluster was created by `Node::start` of 0.5.0 or earlier.
    pub migrates: bool,
    /// A new node does not ask for membership.
    pub waits_to_be_added: bool,
    /// The state with which it bootstraps a cluster.
    pub source: Option<RestoreSource>,
    /// All other settings.
    pub config: Config,
}

/// What the service tells its handles.
pub(crate) struct Published {
    pub admin: watch::Sender<Option<Arc<Admin>>>,
    /// The node has come as far as it can without the others.
    pub needs_others: watch::Sender<bool>,
    /// What the node waits for while it has no cluster.
    pub bootstrap: watch::Sender<Option<String>>,
    pub leadership: watch::Sender<Leadership>,
    pub interrupt: Arc<StartInterrupt>,
}

impl Published {
    pub fn new() -> Published {
        let leadership = Leadership { role: Role::Follower, term: Term(0), leader: None };
        let (admin, needs_others, bootstrap, interrupt) = Default::default();
        let leadership = watch::Sender::new(leadership);
        Published { admin, needs_others, bootstrap, leadership, interrupt }
    }

    /// Publishes that the node is not running: clears the admin handle, and reports a follower
    /// without a leader.
    pub fn publish_stopped(&self) {
        self.admin.send_replace(None);
        self.bootstrap.send_replace(None);
        let term = self.leadership.borrow().term;
        tell(&self.leadership, Leadership { role: Role::Follower, term, leader: None });
    }
}

fn tell(leadership: &watch::Sender<Leadership>, new: Leadership) {
    leadership.send_if_modified(|known| std::mem::replace(known, new) != new);
}

/// Interrupts the present or the next start of an incarnation. One that runs stops in its own order.
#[derive(Default)]
pub(crate) struct StartInterrupt(Mutex<Interrupt>);

impl StartInterrupt {
    pub fn raise(&self) {
        self.lock().raise();
    }

    fn lock(&self) -> MutexGuard<'_, Interrupt> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Why an incarnation has not started, where the driver's message does not suffice.
#[derive(Clone, Copy)]
pub(crate) enum Cause {
    Outdated,
    Interrupted,
}

/// Closes a node's connections when it is dropped, also by a panic.
struct Closing(Security);

impl Drop for Closing {
    fn drop(&mut self) {
        self.0.close();
    }
}

struct EmbeddedService<'a> {
    embedded: &'a Embedded,
    factory: Factory,
    published: &'a Published,
    cause: &'a Cell<Option<Cause>>,
}

impl Embedded {
    /// Runs the node until `stop` resolves, it fails, or its cluster excludes it.
    pub(crate) async fn run(
        &self,
        factory: Factory,
        published: &Published,
        stop: impl Future<Output = ()>,
    ) -> Result<(), Error> {
        let (cause, mut exclusion) = (Cell::new(None), None);
        let stop = async {
            tokio::select! {
                () = stop => {}
                why = cannot_serve::wait(self, published.admin.subscribe()) => exclusion = Some(why),
            }
        };
        let service = EmbeddedService { embedded: self, factory, published, cause: &cause };
        let Err(failure) = self.drive(service, stop).await else {
            return exclusion.map_or(Ok(()), Err);
        };
        let last = published.admin.borrow().as_ref().map(|admin| admin.mailbox.result());
        let is_outdated = matches!(last, Some(Err(error)) if error.is_outdated());
        match cause.get().or(is_outdated.then_some(Cause::Outdated)) {
            Some(Cause::Interrupted) => Ok(()),
            Some(Cause::Outdated) => Err(Error::of_kind(ErrorKind::Outdated, failure)),
            None => Err(Error::new(failure)),
        }
    }

    async fn drive(
        &self,
        service: impl Service,
        stop: impl Future<Output = ()>,
    ) -> Result<(), Failure> {
        let ram = memory_limit::ram().unwrap_or(UNKNOWN_RAM);
        let available = memory_limit::Allowance::of(&self.config).memory(Some(ram));
        let config = self.config.clone().fitted(available);
        let security = Security::from_config(&config)?;
        let _closing = Closing(security.clone());
        // A new node needs most of them only once it has a cluster, which is too late to tell.
        drop((claim_ports(&config)?, claim(&config.peer_listen, "peers", "Builder::peer_listen")?));
        let settings = DriverSettings {
            config,
            security,
            application: Application::Named(self.application.clone()),
            migrates: self.migrates,
            join: None,
            waits_to_be_added: self.waits_to_be_added,
            capacity: u64::MAX,
        };
        Driver::new(settings, service)?.run(stop).await
    }
}

impl Service for EmbeddedService<'_> {
    fn start_node(
        &mut self,
        settings: &DriverSettings,
        start: &StartParameters,
        lifecycle_status: watch::Receiver<LifecycleStatus>,
        takeover: Requests,
    ) -> Result<RunningNode, NotStarted> {
        let DriverSettings { config, security, application, .. } = settings;
        let (port, http) = claim_ports(config)?;
        let of_admin = node_settings::admin_settings(
            config,
            &start.identity,
            security,
            application,
            Some(takeover),
        );
        let (published, encryption) = (self.published.admin.clone(), security.clients.clone());
        let Embedded { lease, migrates, .. } = *self.embedded;
        let serve = move |mailbox: Mailbox| async move {
            let admin = Admin::new(of_admin, mailbox, lifecycle_status);
            published.send_replace(Some(Arc::clone(&admin)));
            spawn_local(become_ready(Arc::clone(&admin)));
            if lease.is_some() || migrates {
                spawn_local(state_membership(Arc::clone(&admin), lease, migrates));
            }
            let listen = |port: BoundAddress| port.listen().expect("the runtime takes a socket");
            #[cfg(feature = "http")]
            if let Some(http) = http {
                spawn_local(Arc::clone(&admin).serve_http(listen(http)));
            }
            #[cfg(not(feature = "http"))]
            drop(http);
            admin.serve(listen(port), encryption).await;
        };
        let network = node_settings::network(config, start, security);
        let mut node = node_settings::node_settings(config, start, network);
        let Program { version, oldest_version, accepts_differences } = self.embedded.program;
        let sentinel = Some(OFF.to_owned());
        node.server = ServerSettings {
            version,
            oldest_version,
            accepts_differences,
            sentinel,
            ..node.server
        };
        let (leadership, interrupt) =
            (self.published.leadership.clone(), &self.published.interrupt);
        node.on_leadership = Box::new(move |new| tell(&leadership, new));
        (node.is_guest, node.interrupt) = (true, interrupt.lock().clone());
        let machine = match config.kind() {
            NodeKind::Witness => BoxedMachine::new(NoMachine),
            NodeKind::Data | NodeKind::Standby => (self.factory)(),
        };
        let started = RunningNode::start(node, machine, serve);
        let is_interrupted = std::mem::take(&mut *interrupt.lock()).is_raised();
        self.cause.set(match &started {
            Err(StartError::Storage(OpenError::Outdated { .. })) => Some(Cause::Outdated),
            Err(StartError::Storage(OpenError::Io(error))) if error.is_outdated() => {
                Some(Cause::Outdated)
            }
            Err(StartError::Storage(OpenError::Io(_))) if is_interrupted => {
                Some(Cause::Interrupted)
            }
            _ => None,
        });
        let node = started?;
        log::info!(
            "ready: {application}, administration at {}, peers at {}, data in {}",
            config.client_listen,
            config.peer_listen,
            config.data.display()
        );
        Ok(node)
    }

    fn inherit(
        &mut self,
        settings: &DriverSettings,
        source: &Path,
        plan: Option<Plan>,
    ) -> Result<Restore, Failure> {
        let (embedded, machine) = ((self.embedded, self.cause), (self.factory)());
        let purpose = restore::Purpose::Takeover(plan.map(Box::new));
        let read = restore::of_survivor(source, &settings.application, embedded, machine, purpose);
        read.map(|(.., restore)| restore).map_err(|why| Failure::new(exit::DATA, why))
    }

    fn restore(
        &mut self,
        settings: &DriverSettings,
        found: &mut Directory,
    ) -> Result<Option<Restore>, Failure> {
        let source = self.embedded.source.as_ref().filter(|_| settings.config.kind().holds_data());
        let Some(source) = source else { return Ok(None) };
        source.prepare(settings, found, (self.embedded, self.cause), &mut self.factory)
    }

    fn on_stage(&mut self, stage: DriverStage) {
        match stage {
            DriverStage::NeedsOthers => drop(self.published.needs_others.send_replace(true)),
            DriverStage::Stopped => self.published.publish_stopped(),
            DriverStage::Bootstrap(why) => {
                self.published.bootstrap.send_replace(Some(why.to_owned()));
            }
        }
    }
}

/// Returns the administrative port, and that for HTTP.
fn claim_ports(config: &Config) -> Result<(BoundAddress, Option<BoundAddress>), Failure> {
    let http = match config.http_listen.as_str() {
        OFF => None,
        address if cfg!(feature = "http") => Some(claim(address, "HTTP", "Builder::http")?),
        _ => return Err(failed("http.listen needs the Cargo feature `http`")),
    };
    Ok((claim(&config.client_listen, "administration", "Builder::address")?, http))
}

fn claim(address: &str, what: &str, setter: &str) -> Result<BoundAddress, Failure> {
    ports::claim(address, |_| Ok(()), what, setter)
}

/// Reads until the node is ready, also if its application never waits for that. Only a read tells a
/// follower how far it has to come.
async fn become_ready(admin: Arc<Admin>) {
    while admin.why_not_ready().is_some() {
        if admin.mailbox.published().status().leader.is_some() {
            admin.catch_up().await;
        }
        lazy_timer::sleep(POLL_INTERVAL).await;
    }
}

/// Has a leader write its lease into the membership. A migrated cluster needs such an entry anyway.
/// It is refused until all nodes use the builder, and so records that for when one of them is gone.
async fn state_membership(admin: Arc<Admin>, lease: Option<Duration>, migrates: bool) {
    loop {
        let status = admin.mailbox.published().status();
        let stated = Duration::from_micros(status.membership.lease);
        let wanted = lease.unwrap_or(stated);
        let is_due = wanted != stated || (migrates && status.membership.version == 0);
        if status.role == Role::Leader && is_due {
            admin.set_lease(wanted).await;
        }
        lazy_timer::sleep(POLL_INTERVAL).await;
    }
}
