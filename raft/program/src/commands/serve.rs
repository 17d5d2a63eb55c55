//! `raft serve`: runs a node in the foreground, as a service does. Logs to stderr, and prints
//! nothing on stdout. Must never initialize a data folder, except for a node that forms its cluster
//! ([`forming`]), and for a member that has lost its folder ([`emptied`]) or set it aside ([`healing`]).

mod emptied;
mod forming;
mod healing;
mod listed;
mod lobby;
mod service;
mod standing;

use std::pin::pin;
use std::thread;

use anyhow::Context;
use config::extended::Extended;
use config::{Address, Config, PASSWORD_VARIABLE};
use console::exit::{self, Failure};
use console::logging;
use console::signals::{self, Hangup, Stop};
use messages::{LogPosition, NodeId};
use servers::group::status::Leadership;
use servers::node::start::Node;
use servers::storage::{self, Expected, FolderDisk, Superblock};
use testbed::guard;
use tokio::runtime;

use super::hosting::Known;
use super::removal::Removal;
use super::{check_config, hosting, init, listen, member};
use crate::options;

/// Runs the subcommand.
pub fn serve(mut options: options::Serve) -> anyhow::Result<()> {
    if let Some(parent) = options.guarded {
        guard::die_with_parent(parent)?;
    }
    let (mut config, loaded) =
        check_config::load("serve", options.config.as_deref(), &flags(&options))?;
    #[cfg(feature = "grpc")]
    if let Some(address) = &options.grpc {
        listen::check_grpc(&config, address)?;
    }
    let tls = tls::Node::start(&config).map_err(|why| Failure::new(exit::CONFIGURATION, why))?;
    client::login::enable(config.password.as_ref(), tls.as_ref().map(tls::Node::connector));
    logging::start(&config.name, config.log_level, config.log_format);
    config::strangers(std::env::vars_os()).iter().for_each(|line| log::warn!("{line}"));
    warn_of_members(&config);
    let readable = listen::readable_secrets(&config, &loaded);
    readable.iter().for_each(|line| log::warn!("{line}"));
    let mut stop = signals::take_over(Hangup::GoOn).context("cannot take signals over")?;
    if let Some(cluster) = options.join.as_ref().filter(|_| emptied::is_empty(&config.data)) {
        let more = listed::lacking(&config, cluster);
        config.members.extend(more);
    }
    loop {
        let damage = match live(&mut options, &mut config, tls.as_ref(), &mut stop) {
            Ok(End::Stopped) => return Ok(()),
            Ok(End::Unwell) => None,
            Err(error) if healing::damage(&error).is_some() => Some(error),
            Err(error) => return Err(error),
        };
        let aside = healing::set_aside(&config, damage.as_ref().and_then(healing::damage));
        match (unless_stopped(&mut stop, aside)?.transpose()?, damage) {
            (None, _) => return Ok(()),
            (Some(false), Some(error)) => return Err(error),
            (Some(_), _) => {}
        }
    }
}

/// Reason why a node has ended without an error.
enum End {
    /// It was asked to.
    Stopped,
    /// It is to set its files aside.
    Unwell,
}

/// Starts the node, and waits until it ends.
fn live(
    options: &mut options::Serve,
    config: &mut Extended,
    tls: Option<&tls::Node>,
    stop: &mut Stop,
) -> anyhow::Result<End> {
    if storage::is_half_aside(&config.data) {
        healing::finish(config)?;
    }
    if config.forms_itself {
        let Some(cluster) = unless_stopped(stop, forming::fill(config, tls))?.transpose()? else {
            return Ok(End::Stopped);
        };
        config.cluster = cluster;
    } else if config.readmit
        && emptied::is_empty(&config.data)
        && unless_stopped(stop, emptied::make_anew(config))?.transpose()?.is_none()
    {
        return Ok(End::Stopped);
    }
    let Superblock { identity, boot, .. } = superblock(config)?;
    let others = standing::ask(config);
    match config.forms_itself {
        true => forming::refuse_foreign(config, &others)?,
        false => listed::check(config, &identity, &others.heard)?,
    }
    if let Some(leader) = &others.leader {
        standing::refuse_twin(config, identity.node, leader)?;
    }
    let is_older = others.know_later(identity.node, boot);
    if is_older {
        log::warn!(
            "{} is older than what this node had when it last ran: it votes for nobody until it has \
             everything from a leader",
            config.data.display()
        );
    }
    let members = others.leader.as_ref().and_then(init::members).unwrap_or_default();
    let is_called = |node: &NodeId| {
        let name = identity.members.get(node);
        config.members.iter().any(|listed| Some(&listed.name) == name)
    };
    let more = members.into_iter().filter(|(node, _)| !is_called(node));
    let more = more.map(|(node, member)| (node, member.peer)).collect();
    let removal = Removal::default();
    let known = Known { more, is_older, removal: removal.clone() };
    let on_leadership = |now: Leadership| logging::stands(now.term, now.role);
    let node = hosting::start(
        config.clone(),
        &identity,
        known,
        tls,
        |store| store,
        Box::new(on_leadership),
    )?;
    #[cfg(feature = "grpc")]
    if let Some(address) = &options.grpc {
        grpc::store_clients::start(address, node.mailbox().clone())?;
    }
    let asked = config.clone();
    removal.watch(node.mailbox().clone(), others.leader, move || standing::ask(&asked).leader);
    announce(config);
    // A node that was removed has a log, and must not come back by itself.
    let is_new = identity.joined && node.mailbox().status().last == LogPosition::ZERO;
    let listed = (config.forms_itself && is_new).then(|| listed::others(config));
    if let (Some(cluster), Some(own)) =
        (options.join.take().or(listed), config.me().map(|own| own.client.clone()))
    {
        thread::spawn(move || member::join(&cluster, &own)); // until it is one, or the process ends
    }
    wait(node, config, stop)
}

/// Warns of a member that other hosts cannot connect to, such as `0.0.0.0:7001`. `raft init`
/// refuses these, but older configuration files may have them, and on one host they work.
fn warn_of_members(config: &Config) {
    let addresses = config.members.iter().flat_map(|member| [&member.client, &member.peer]);
    let called = addresses.filter_map(|address| Address::read(address).ok());
    if let Some(expected) = called.filter_map(|address| address.callable().err()).next() {
        log::warn!("cluster.members: expected {expected}; other machines cannot call that node");
    }
}

fn flags(options: &options::Serve) -> Vec<(&'static str, String)> {
    let flags = [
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

/// Waits for some work. Returns `None` if a signal has ended it.
fn unless_stopped<T>(stop: &mut Stop, work: impl Future<Output = T>) -> anyhow::Result<Option<T>> {
    let runtime = runtime::Builder::new_current_thread().enable_time().build();
    Ok(runtime.context("cannot start")?.block_on(async {
        tokio::select! {
            done = work => Some(done),
            () = stop.requested() => None,
        }
    }))
}

/// Returns the superblock of the data folder, whose identity must match the configuration. The
/// folder is unlocked on return; the node locks it again.
fn superblock(config: &Config) -> anyhow::Result<Superblock> {
    let expected = Expected { cluster: config.cluster, name: config.name.clone() };
    let disk = FolderDisk::open(&config.data)?;
    let superblock = Superblock::read(&disk)?;
    superblock.check(&disk, &expected)?;
    Ok(superblock)
}

fn announce(config: &config::extended::Extended) {
    log::info!(
        "ready: raft {}, clients at {}, peers at {}, data in {}",
        super::version(),
        config.client_listen,
        config.peer_listen,
        config.data.display()
    );
    service::is_up(&format!("node {} of cluster {:016x}", config.name, config.cluster.0));
    listen::warn_if_exposed(config);
    listed::warn_if_elsewhere(config);
    if config.password.is_none() && std::env::var_os(PASSWORD_VARIABLE).is_some() {
        log::warn!(
            "${PASSWORD_VARIABLE} only logs in to other nodes; client.password protects this one"
        );
    }
}

/// Waits until the node has ended: by itself, because a signal requested it, or to heal.
fn wait(mut node: Node, config: &Config, stop: &mut Stop) -> anyhow::Result<End> {
    let runtime = runtime::Builder::new_current_thread().enable_time().build();
    let mailbox = node.mailbox().clone();
    let end = runtime.context("cannot start")?.block_on(async {
        let mut ended = pin!(node.ended());
        let end = tokio::select! {
            result = &mut ended => return result.map(|()| End::Stopped),
            () = stop.requested() => {
                service::stops();
                End::Stopped
            }
            () = healing::due(config, &mailbox) => End::Unwell,
        };
        mailbox.stop();
        ended.await.map(|()| end)
    })?;
    log::info!("stopped");
    Ok(end)
}
