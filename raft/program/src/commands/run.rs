//! `raft run`: runs a node for a demonstration, and prints a counter that the cluster shares. The
//! ports on the command line determine everything that `raft serve` reads from a file.

mod counter;
mod counter_output;
mod directory;
#[cfg(feature = "grpc")]
mod grpc_node;
mod observed_machine;

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::os::fd::AsFd;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context;
use config::create::PEER_PORT_OFFSET;
use config::{Config, LevelFilter, Member, Transport};
use console::exit::{self, Failure};
use console::logging::{self, LogFormat};
use console::outlet::Outlet;
use console::signals::{self, Hangup, Stop};
use console::units;
use runtime::{Security, node_settings};
use servers::group::api::Status;
use servers::lifecycle::directory::prepare_hashed;
use servers::lifecycle::{LifecycleStatus, creation};
use servers::node::mailbox::Mailbox;
use servers::node::start::RunningNode;
use servers::storage::Identity;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::sync::{oneshot, watch};

use self::observed_machine::{Change, ObservedMachine};
use crate::node::hosting;
use crate::options::{self, Protocol};

/// Maximum time to wait at exit for the remaining output to be written.
const OUTPUT_FLUSH_TIMEOUT: Duration = Duration::from_millis(400);

/// Runs the subcommand.
pub fn run(options: options::Run) -> anyhow::Result<()> {
    let transport = match options.transport {
        None => Transport::default(),
        Some(Protocol::Frames(transport)) => transport,
        #[cfg(feature = "grpc")]
        Some(Protocol::Grpc) => return grpc_node::run(&options),
    };
    let ports = ports(&options)?;
    let identity = creation::demo_identity(&ports, options.port);
    let config = config(&options, transport, &identity);
    let log = node_settings::log_options(&config);
    directory::claim(&config.data, &identity, options.fresh)?;
    let start = prepare_hashed(&config.data, &identity, &log)?;
    logging::start(&config.name, config.log_level, config.log_format);
    let stop = signals::take_over(Hangup::Stop).context("cannot install signal handlers")?;
    let (sender, changes) = unbounded_channel();
    let machine = |store| ObservedMachine::new(store, counter::query(), sender);
    let lifecycle_status = watch::channel(LifecycleStatus::default()).1;
    let node = hosting::start_store(
        config.clone(),
        &start,
        lifecycle_status,
        &Security::plain(),
        None,
        None,
        machine,
    )
    .map_err(Failure::from)?;
    let (outlet, closed) = stdout().context("cannot write to stdout")?;
    outlet.push(first_lines(&options, &config, &node.status()).into_bytes());
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.context("cannot start")?;
    let ended =
        runtime.block_on(run_until_stopped(&options, node, stop, changes, (&outlet, closed)));
    outlet.finish(OUTPUT_FLUSH_TIMEOUT);
    ended
}

/// Returns a buffered writer for stdout, and a receiver that is notified when stdout is closed.
/// Buffering ensures that a paused terminal delays only the output, and not the node.
fn stdout() -> io::Result<(Outlet, oneshot::Receiver<()>)> {
    let file = File::from(io::stdout().as_fd().try_clone_to_owned()?);
    let tell = |lost| {
        format!("({lost} lines were dropped because the output was not being read)\n").into_bytes()
    };
    let (close, closed) = oneshot::channel();
    let close = move || {
        let _ = close.send(()); // the receiver may be gone
    };
    Ok((Outlet::start(file, tell, close)?, closed))
}

/// Returns the client ports of all nodes, starting with this node's. Fails if a port would be used
/// twice.
fn ports(options: &options::Run) -> Result<Vec<u16>, Failure> {
    let clients: Vec<u16> = [options.port].into_iter().chain(options.peers.clone()).collect();
    let peers = clients.iter().map(|port| port + PEER_PORT_OFFSET);
    let mut taken = BTreeSet::new();
    match clients.iter().copied().chain(peers).find(|port| !taken.insert(*port)) {
        None => Ok(clients),
        Some(port) => {
            let text = format!(
                "port {port} would be used twice (each node uses its port and that port + \
                 {PEER_PORT_OFFSET}); see raft run --help"
            );
            Err(Failure::new(exit::USAGE, text))
        }
    }
}

fn config(options: &options::Run, transport: Transport, identity: &Identity) -> Config {
    let data = PathBuf::from("raft-data").join(options.port.to_string());
    let address = |port: u16| format!("127.0.0.1:{port}");
    let member = |name: &String| {
        let port: u16 = name.parse().expect("`raft run` names nodes by their ports");
        let (client, peer) = (address(port), address(port + PEER_PORT_OFFSET));
        Member { name: name.clone(), client, peer }
    };
    Config {
        name: options.port.to_string(),
        data: options.data.clone().unwrap_or(data),
        cluster: identity.cluster,
        members: identity.members.values().map(member).collect(),
        peer_listen: address(options.port + PEER_PORT_OFFSET),
        transport,
        client_listen: address(options.port),
        log_level: LevelFilter::Warn, // the lines on stdout report the rest
        log_format: LogFormat::Text,
        retention_size: 0,
        ..Config::default()
    }
}

fn first_lines(options: &options::Run, config: &Config, status: &Status) -> String {
    let (by, every) = (options.by, options.every);
    let adds = if every.is_zero() {
        format!("never adds to '{}'", counter::KEY)
    } else {
        let every = units::duration_text(every);
        let unit = every.find(char::is_alphabetic).unwrap_or(every.len());
        format!("adds {by} to '{}' every {} {}", counter::KEY, &every[..unit], &every[unit..])
    };
    let pid = std::process::id();
    let directory = config.data.display();
    let fresh = if options.fresh {
        "--fresh: discards the old data; use it on all nodes of the cluster, or on none\n"
    } else {
        ""
    };
    let begins = match status.last.index.0 {
        0 => format!("starting with an empty log in {directory}"),
        _ => format!("resuming from {} in {directory}", status.last),
    };
    format!(
        "demonstration: {adds}; for a service use raft serve\n\
         process {pid}; kill -9 {pid} crashes it\n{fresh}{begins}\n"
    )
}

/// Returns a message saying that the node is waiting for its peers, with the commands that start
/// them.
fn waiting_message(options: &options::Run) -> String {
    let all = [&[options.port][..], &options.peers].concat();
    let transport = match options.transport {
        Some(Protocol::Frames(transport)) => format!(" --transport {transport}"),
        _ => String::new(),
    };
    let command = |own: &u16| {
        let others = all.iter().filter(|port| *port != own).map(|port| format!(" {port}"));
        format!("\n  raft run {own}{}{transport}", others.collect::<String>())
    };
    let commands: String = options.peers.iter().map(command).collect();
    format!("waiting for the other nodes; start each in its own terminal:{commands}")
}

/// Runs until a signal requests a shutdown, the disk fails, or stdout is closed.
async fn run_until_stopped(
    options: &options::Run,
    mut node: RunningNode,
    mut stop: Stop,
    changes: UnboundedReceiver<Change>,
    (outlet, closed): (&Outlet, oneshot::Receiver<()>),
) -> anyhow::Result<()> {
    let mailbox = node.mailbox().clone();
    let name = options.port.to_string();
    let ended = node.ended();
    tokio::pin!(ended);
    tokio::select! {
        () = counter::print_changes(&name, waiting_message(options), &mailbox, changes, outlet) => {}
        () = add(options, &mailbox) => {}
        () = stop.requested() => {}
        _ = closed => {}
        failed = &mut ended => return failed.map_err(storage_failure),
    }
    mailbox.stop();
    ended.await.map_err(storage_failure)
}

async fn add(options: &options::Run, mailbox: &Mailbox) {
    if options.every.is_zero() {
        return std::future::pending().await;
    }
    counter::add(mailbox, options.by, options.every).await;
}

fn storage_failure(error: servers::storage::WalError) -> anyhow::Error {
    Failure::new(exit::STORAGE, error.to_string()).into()
}
