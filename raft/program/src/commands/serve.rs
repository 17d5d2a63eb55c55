//! `raft serve`: runs a node in the foreground, as a service does. Logs to stderr, and prints
//! nothing on stdout. Must never touch the data directory, except as directed by the node's
//! lifecycle or a staged restore.

mod member_list;
pub(super) mod systemd;

use std::path::Path;
use std::thread;
use std::time::Duration;

use admin::server::takeover::Requests;
use anyhow::Context;
use backup::ownership;
use backup::restore::pending::{self, PendingRestore};
use backup::restore::upload;
use config::{Address, Config, Loaded};
use console::exit::{self, Failure};
use console::logging;
use console::signals::{self, Hangup, Stop};
use messages::ClusterId;
use runtime::memory_limit::Allowance;
use runtime::{
    CheckUpload, Driver, DriverSettings, DriverStage, NotStarted, Restore, Security, Service,
};
use servers::lifecycle::{Directory, LifecycleStatus, StartParameters};
use servers::node::start::RunningNode;
use servers::storage::application::Application;
use succession::Plan;
use testbed::guard;
use tokio::sync::watch;

use super::check_config;
use crate::node::{hosting, listen};
use crate::options;

/// Pause between two attempts to read settings that depend on a name server.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Runs the subcommand.
pub fn serve(options: options::Serve) -> anyhow::Result<()> {
    // Install the signal handlers first, since reading the configuration may wait for a name
    // server.
    let mut stop = signals::take_over(Hangup::GoOn).context("cannot install signal handlers")?;
    if let Some(parent) = options.guarded {
        guard::die_with_parent(parent)?;
    }
    let Some(loaded) = load(&options, &stop)? else { return Ok(()) };
    check_config::check_exposure(&loaded)?;
    let mut config = loaded.config.clone();
    #[cfg(feature = "grpc")]
    if let Some(address) = &options.grpc {
        listen::check_grpc(&config, address)?;
    }
    ownership::require_directory(&config.data)?;
    let tls = tls::NodeTls::watch_credentials(&config)
        .map_err(|why| Failure::new(exit::CONFIGURATION, why))?;
    client::login::enable(config.password.as_ref(), tls.as_ref().map(tls::NodeTls::connector));
    logging::start(&config.name, config.log_level, config.log_format);
    loaded.warnings.iter().for_each(|line| log::warn!("{line}"));
    warn_of_unreachable_members(&config);
    let readable = listen::readable_secrets(&loaded);
    readable.iter().for_each(|line| log::warn!("{line}"));
    if stop.is_requested() {
        return Ok(());
    }
    let pinned = config.pinned();
    let capacity = hosting::capacity(Allowance::of(&config));
    let pending = PendingRestore::resume(&mut config, capacity)?;
    if let Some(cluster) = &options.join {
        let more = member_list::unlisted_members(&config, cluster);
        config.members.extend(more);
    }
    let mut security = tls.map_or_else(Security::plain, Security::from);
    security.dialer = client::login::dialer(); // it also knows passwords
    let settings = DriverSettings {
        capacity,
        config,
        security,
        application: Application::Store,
        migrates: false,
        waits_to_be_added: false,
        join: options.join.as_deref().map(member_list::addresses),
    };
    let store = StoreService {
        pending,
        pinned,
        #[cfg(feature = "grpc")]
        grpc: options.grpc,
    };
    let stop = async {
        stop.requested().await;
        systemd::notify_stopping();
    };
    let executor = tokio::runtime::Builder::new_current_thread().enable_time().build();
    Ok(executor.context("cannot start")?.block_on(Driver::new(settings, store)?.run(stop))?)
}

/// The [`Service`] that runs the key-value store and its client servers.
struct StoreService {
    pending: Option<PendingRestore>,
    /// The cluster id given in the settings. A restore may have replaced that cluster.
    pinned: Option<ClusterId>,
    #[cfg(feature = "grpc")]
    grpc: Option<String>,
}

impl Service for StoreService {
    fn start_node(
        &mut self,
        DriverSettings { config, security, .. }: &DriverSettings,
        start: &StartParameters,
        lifecycle_status: watch::Receiver<LifecycleStatus>,
        takeover: Requests,
    ) -> Result<RunningNode, NotStarted> {
        self.pending = None;
        pending::finish_at_standby(&config.data, self.pinned, start.identity.cluster)?;
        let warning = pending::stale_pin(self.pinned, start.identity.cluster);
        warning.iter().for_each(|warning| log::warn!("{}", warning.text));
        let node = hosting::start_store(
            config.clone(),
            start,
            lifecycle_status.clone(),
            security,
            warning,
            Some(takeover),
            |store| store,
        )?;
        #[cfg(feature = "grpc")]
        if let Some(address) = &self.grpc {
            grpc::store_clients::start(address, node.mailbox().clone(), lifecycle_status)
                .map_err(|error| Failure::new(exit::FAILED, format!("{error:#}")))?;
        }
        announce_ready(config);
        Ok(node)
    }

    fn check_upload(&self) -> Option<CheckUpload> {
        Some(upload::check)
    }

    fn inherit(
        &mut self,
        _: &DriverSettings,
        source: &Path,
        plan: Option<Plan>,
    ) -> Result<Restore, Failure> {
        pending::inherit(source, plan)
    }

    fn restore(
        &mut self,
        settings: &DriverSettings,
        found: &mut Directory,
    ) -> Result<Option<Restore>, Failure> {
        let Directory::Empty(Some(bootstrapper)) = found else { return Ok(None) };
        Ok(self.pending.take().map(|pending| pending.offer(bootstrapper, &settings.config.data)))
    }

    fn on_stage(&mut self, stage: DriverStage) {
        if let DriverStage::Bootstrap(status) = stage {
            systemd::notify_ready(status);
        }
    }
}

/// Reads the settings. A host may start before its name server, so this waits for a name that
/// decides which member the node is. Returns `None` if the node is stopped meanwhile.
fn load(options: &options::Serve, stop: &Stop) -> Result<Option<Loaded>, Failure> {
    let file = check_config::config_file("serve", options.config.as_deref(), options.standalone)?;
    let read = |flags: &[_]| {
        let mut has_warned = false;
        while !stop.is_requested() {
            match config::load(file.as_deref(), flags) {
                Ok(loaded) => return Ok(Some(loaded)),
                Err(error) if !error.is_temporary() => {
                    return Err(Failure::new(exit::CONFIGURATION, error.to_string()));
                }
                Err(_) if has_warned => thread::sleep(RETRY_INTERVAL),
                Err(error) => {
                    logging::say(&format!("raft: warning: waiting for a name to resolve: {error}"));
                    has_warned = true;
                }
            }
        }
        Ok(None)
    };
    let mut flags = flags(options);
    if let Some(port) = options.port {
        let Some(Loaded { config, .. }) = read(&flags)? else { return Ok(None) };
        if !config.is_standalone {
            let text =
                format!("--port needs --standalone; in a cluster, list each member as HOST:{port}");
            return Err(Failure::new(exit::USAGE, text));
        }
        let listen = Address::read(&config.client_listen).expect("it was checked");
        flags.push(("client-listen", listen.with_port(port.get()).to_string()));
    }
    read(&flags)
}

/// Warns of a member that other hosts cannot connect to, such as `0.0.0.0:7001`. `raft init`
/// refuses these, but older configuration files may have them, and on one host they work.
fn warn_of_unreachable_members(config: &Config) {
    let addresses = config.members.iter().flat_map(|member| [&member.client, &member.peer]);
    let called = addresses.filter_map(|address| Address::read(address).ok());
    if let Some(expected) = called.filter_map(|address| address.callable().err()).next() {
        log::warn!(
            "cluster.members: expected {expected}; other machines cannot connect to that node"
        );
    }
}

fn flags(options: &options::Serve) -> Vec<(&'static str, String)> {
    let flags = [
        ("standalone", &options.standalone.then(|| "true".to_owned())),
        ("witness", &options.witness.then(|| "true".to_owned())),
        ("standby", &options.standby.then(|| "true".to_owned())),
        ("client-listen", &options.client_listen),
        ("client-timeout", &options.client_timeout),
        ("peer-listen", &options.peer_listen),
        ("peer-transport", &options.peer_transport),
        ("data", &options.data),
        ("log-level", &options.log_level),
        ("log-format", &options.log_format),
    ];
    flags.into_iter().filter_map(|(name, value)| Some((name, value.clone()?))).collect()
}

fn announce_ready(config: &Config) {
    log::info!(
        "ready: raft {}, clients at {}, peers at {}, data in {}",
        super::version(),
        config.client_listen,
        config.peer_listen,
        config.data.display()
    );
    systemd::notify_ready(&format!("node {} of cluster {:016x}", config.name, config.cluster.0));
    listen::warn_if_exposed(config);
    listen::unlisted_addresses(config).iter().for_each(|line| log::warn!("{line}"));
}
