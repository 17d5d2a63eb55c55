//! The rollback from the cluster to the old server. The old server becomes a replica of one node
//! and discards its own data, which must be saved first.

use std::fs::{self, File};
use std::io::{BufRead, Read, Write};
use std::net::IpAddr;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use client::{Client, Reply};
use console::exit::{self, Failure};
use console::logging::say;
use console::progress::Progress;
use console::{text, units};

use super::cutover::{POLL_INTERVAL, STALL_TIMEOUT};
use super::operator::Operator;
use super::worker::SwitchSides;
use super::{Direction, OpenError, Options, readiness};
use crate::access_comparison::Protection;
use crate::inventory::{self, FENCE, RaftCluster, count_keys};
use crate::link::{Link, Phase};
use crate::requests::{self, request};
use crate::source_server::{Info, Server, TIMEOUT};

/// Interval between checks of a replica that is loading its full copy.
const SLOW_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The switch from the cluster back to the old server.
pub struct Rollback {
    server: Server,
    /// The address of the node that the old server replicates.
    node: String,
    link: Link,
    was_fenced: bool,
    /// Whether the old server is still fenced from the original cutover.
    has_old_fence: bool,
    /// The maximum time for which writes may be paused.
    pause: Duration,
    /// The connection to the old server that is used while the cluster is fenced.
    old: Option<Client>,
}

/// Returns the lines of a node's `INFO` about its replicas.
fn replicas(node: &Info) -> impl Iterator<Item = &str> {
    let lines = node.fields().filter(|(name, _)| name.starts_with("redis_replica"));
    lines.map(|(_, line)| line).filter(|line| line.starts_with("ip="))
}

/// Returns the offset at the end of a node's replication stream, if the server with the `INFO`
/// `old` is its replica.
fn produced_offset(node: &Info, old: &Info) -> Option<u64> {
    let id = old.text("master_replid").filter(|_| old.text("master_link_status") == Some("up"))?;
    let line = replicas(node).find(|line| line.contains(id))?;
    line.split(',').find_map(|field| field.strip_prefix("produced="))?.parse().ok()
}

fn replication_problem(node: &Info) -> &str {
    node.text("redis_replica_trouble").unwrap_or_default()
}

fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse().is_ok_and(|address: IpAddr| address.is_loopback())
}

fn host_and_port(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.trim().rsplit_once(':')?;
    Some((host.trim_matches(['[', ']']), port.parse().ok()?))
}

impl Rollback {
    /// Makes the old server a replica of the cluster, unless it already is one.
    pub fn begin(
        server: &Server,
        ours: &RaftCluster,
        mut link: Link,
        protection: &Protection,
        options: &Options,
        operator: &Operator,
    ) -> anyhow::Result<Rollback> {
        let mut old = server.connect()?;
        let (phase, replication) = (link.status()?.phase, server.info(&mut old, "replication")?);
        if phase.is_open() && phase != Phase::Fenced {
            bail!(
                "the cluster has not switched yet, so the old server has all data; just stop raft follow"
            );
        }
        let Some(fence) = server.setting(&mut old, FENCE.0)? else {
            bail!(
                "{server} forbids CONFIG, so it cannot be reconfigured; write a file for it with \
                 raft backup --format rdb"
            );
        };
        if fence == FENCE.1 {
            // Setting the same value changes nothing, but proves that the old fence can be lifted.
            requests::ask(&mut old, request!["CONFIG", "SET", FENCE.0, fence])?;
        }
        let is_its_master = |address: &String| {
            let node = inventory::connect(address)
                .and_then(|mut node| requests::info(&mut node, "replication"));
            node.is_ok_and(|node| produced_offset(&node, &replication).is_some())
        };
        let node = match ours.cluster()?.addresses().iter().find(|address| is_its_master(address)) {
            Some(address) => address.clone(),
            None if phase == Phase::Fenced => bail!(
                "the cluster is fenced, so another server may have newer data, which {server} \
                 would discard. If no server has newer data, send the cluster RAFT.LINK END first"
            ),
            None => {
                let mut node = ours.connect()?;
                readiness::check(server, &mut node, protection)
                    .and_then(|()| make_replica(server, &mut node, &replication, options, operator))
                    .context("not switched")?
            }
        };
        say(&format!("{server} is a replica of {node}; REPLICAOF NO ONE would end that."));
        let (was_fenced, has_old_fence) = (phase == Phase::Fenced, fence == FENCE.1);
        Ok(Rollback {
            server: server.clone(),
            node,
            link,
            was_fenced,
            has_old_fence,
            pause: options.pause,
            old: None,
        })
    }
}

/// Makes the old server a replica of a node, and waits for its full copy. Returns the node's
/// address.
fn make_replica(
    server: &Server,
    node: &mut Client,
    replication: &Info,
    options: &Options,
    operator: &Operator,
) -> anyhow::Result<String> {
    let usage = |text: String| Failure::new(exit::USAGE, text);
    let (_, own_port) = host_and_port(node.address()).expect("it is connected");
    let address = config::Address::read_at(
        options.node_address.as_deref().unwrap_or(node.address()),
        own_port,
    );
    let address =
        address.map_err(|what| usage(format!("--node-address: expected {what}")))?.to_string();
    let (host, port) = host_and_port(&address).expect("an address");
    let is_near = host_and_port(server.address()).is_some_and(|(host, _)| is_loopback(host));
    if options.node_address.is_none() && is_loopback(host) && !is_near {
        bail!(usage(format!("{server} cannot reach the node at {address}; give --node-address")));
    }
    let keys = count_keys(&mut server.connect()?)?;
    // An earlier attempt has left it a replica, which has accepted no write since.
    let is_saved = replication.text("master_host") == Some(host)
        && replication.number("master_port") == Some(port.into())
        && options.save.as_ref().is_some_and(|path| path.is_file());
    let kept = match &options.save {
        Some(path) if is_saved => format!(" {} is kept from the last attempt.", path.display()),
        Some(path) => format!(" They are first saved in {}.", path.display()),
        None if keys == 0 => String::new(),
        None => bail!(usage(format!(
            "{server} has {keys} keys, which it will discard when it becomes a replica; use --save \
             FILE"
        ))),
    };
    say(&format!(
        "Next, {server} will be sent REPLICAOF {host} {port}, and will replace its {keys} keys \
         with the cluster's {}.{kept}",
        count_keys(node)?
    ));
    operator.confirm("Make it a replica?")?;
    if let Some(path) = options.save.as_ref().filter(|_| !is_saved) {
        save(server, path, operator)?;
    }
    let mut old = server.connect()?;
    let (kind, version) = inventory::version(&server.info(&mut old, "server")?);
    let release = Vec::from_iter(version.split('.').take(2)).join(".");
    requests::ask(
        node,
        request!["CONFIG", "SET", "replica-target", format!("{}-{release}", kind.to_lowercase())],
    )?;
    let earlier_problem = replication_problem(&requests::info(node, "replication")?).to_owned();
    requests::ask(&mut old, request!["REPLICAOF", host, port.to_string()])?;
    await_copy(node, &mut old, &earlier_problem, operator).inspect_err(|_| {
        say(&format!("{server} remains a replica and keeps retrying; REPLICAOF NO ONE stops it."));
    })?;
    Ok(node.address().to_owned())
}

fn await_copy(
    node: &mut Client,
    old: &mut Client,
    earlier_problem: &str,
    operator: &Operator,
) -> anyhow::Result<()> {
    let (mut progress, mut absent) = (Progress::default(), Duration::ZERO);
    progress.begin("the old server is loading a full copy");
    loop {
        let (ours, theirs) =
            (requests::info(node, "replication")?, requests::info(old, "replication")?);
        if produced_offset(&ours, &theirs).is_some() {
            return Ok(());
        }
        let is_copying = replicas(&ours).any(|line| !line.contains("state=online"));
        absent += if is_copying { Duration::ZERO } else { SLOW_POLL_INTERVAL };
        match replication_problem(&ours) {
            "" if absent > STALL_TIMEOUT => bail!(
                "{} has not connected; see its log for the reason. It may need masteruser and \
                 masterauth, tls-replication, or --node-address",
                old.address()
            ),
            why if !why.is_empty() && (why != earlier_problem || absent > STALL_TIMEOUT) => {
                bail!("{} did not send a full copy: {}", node.address(), text::plain(why))
            }
            _ => {}
        }
        operator.check_interrupt()?;
        thread::sleep(SLOW_POLL_INTERVAL);
    }
}

/// Writes the old server's data into a new file. The server's own RDB file is no backup, since a
/// replica overwrites it.
fn save(server: &Server, path: &Path, operator: &Operator) -> anyhow::Result<()> {
    let created = File::options().write(true).create_new(true).mode(0o600).open(path);
    let mut file = created.map_err(|error| {
        Failure::new(exit::CANNOT_CREATE, format!("cannot create {}: {error}", path.display()))
    })?;
    let saved = download_rdb(server, &mut file, operator).and_then(|()| Ok(file.sync_all()?));
    saved.with_context(|| format!("cannot save into {}", path.display())).inspect_err(|_| {
        let _ = fs::remove_file(path); // report the original error instead
    })
}

fn download_rdb(server: &Server, file: &mut File, operator: &Operator) -> anyhow::Result<()> {
    let (mut old, mut progress, mut line) = (server.connect()?, Progress::default(), String::new());
    progress.begin("the old server is saving its data");
    requests::send(&mut old, &[request!["SYNC"]])?;
    // The server sends empty lines until the file is ready.
    while line.trim().is_empty() {
        operator.check_interrupt()?;
        if old
            .incoming()
            .take(1024)
            .read_line(&mut line)
            .map_err(|error| server.connection_failure(&error))?
            == 0
        {
            bail!("{server} has closed the connection");
        }
    }
    let line = line.trim();
    let size = line.strip_prefix('$').and_then(|size| size.parse::<u64>().ok());
    let size = size.ok_or_else(|| server.refusal("SYNC", line.trim_start_matches('-')))?;
    let mut input = old.incoming().take(size);
    while input.limit() > 0 {
        let part = input.fill_buf().map_err(|error| server.connection_failure(&error))?;
        if part.is_empty() {
            bail!("{server} has closed the connection");
        }
        let length = file.write(part)?;
        input.consume(length);
        let [done, all] = [size - input.limit(), size];
        progress.show(|| {
            format!("saved {} of {}", units::rounded_size(done), units::rounded_size(all))
        });
        operator.check_interrupt()?;
    }
    Ok(())
}

fn catch_up([node, old]: &mut [&mut Client; 2]) -> anyhow::Result<()> {
    // A linearizable read makes the node apply every write that was acknowledged before.
    requests::ask(node, request!["DBSIZE"])?;
    let (ours, mut last) = (requests::info(node, "replication")?, (None, Instant::now()));
    loop {
        let theirs = requests::info(old, "replication")?;
        let Some(goal) = produced_offset(&ours, &theirs) else {
            let why = text::plain(replication_problem(&requests::info(node, "replication")?));
            bail!("{} is no longer a replica of {}. {why}", old.address(), node.address());
        };
        match theirs.number("slave_repl_offset") {
            Some(offset) if offset >= goal => return Ok(()),
            offset if offset != last.0 => last = (offset, Instant::now()),
            _ if last.1.elapsed() > STALL_TIMEOUT => {
                bail!("{} is behind and is not receiving data", old.address())
            }
            _ => {}
        }
        thread::sleep(POLL_INTERVAL);
    }
}

impl Direction for Rollback {
    fn replica(&self) -> anyhow::Result<Client> {
        Ok(self.server.connect()?)
    }

    fn sides(&self) -> anyhow::Result<SwitchSides> {
        let clients = [inventory::connect(&self.node)?, self.replica()?];
        Ok(SwitchSides { clients, catch_up: Box::new(catch_up) })
    }

    fn announce(&self) -> String {
        let unfence = format!("CONFIG SET {} 0 and ", FENCE.0);
        say(&format!(
            "Next, the cluster will be sent RAFT.LINK FENCE, and will refuse writes with READONLY. \
             If the switch fails, this is undone. To undo it manually, send it RAFT.LINK END. Then \
             {} will be sent {}REPLICAOF NO ONE.",
            self.server,
            if self.has_old_fence { &unfence } else { "" },
        ));
        "Switch now?".to_owned()
    }

    fn fence(&mut self) -> anyhow::Result<()> {
        // Connect before fencing: if the old server hangs, connecting would outlast the pause.
        self.old = Some(self.server.connect()?);
        Ok(self.link.fence()?)
    }

    fn lift_fence(&mut self) -> String {
        if self.was_fenced {
            return "The cluster stays fenced, as it was before; RAFT.LINK END lifts that."
                .to_owned();
        }
        match self.link.end() {
            Ok(()) => "The fence is lifted: the cluster accepts writes as before.".to_owned(),
            Err(error) => {
                format!(
                    "The fence may still be in place ({error}). Send the cluster RAFT.LINK END."
                )
            }
        }
    }

    fn open(&mut self) -> Result<(), OpenError> {
        let mut old = self.old.take().expect("the cluster is fenced");
        // As long as the old server has not been told to take over, the fence can still be lifted.
        let mut prepare = || {
            old.set_timeout(self.pause / 2)?;
            let unfence = request!["CONFIG", "SET", FENCE.0, "0"];
            requests::ask(&mut old, if self.has_old_fence { unfence } else { request!["PING"] })?;
            anyhow::Ok(old.set_timeout(TIMEOUT)?)
        };
        prepare().map_err(OpenError::Failed)?;
        match self.server.call(&mut old, &["REPLICAOF", "NO", "ONE"]) {
            Ok(Reply::Error(error)) => {
                Err(OpenError::Failed(self.server.refusal("REPLICAOF", &error).into()))
            }
            Ok(_) => Ok(()),
            Err(error) => {
                let advice = format!(
                    "Ask {} for its ROLE. If it is a master, the switch is done. If not, switch again, \
                     or send the cluster RAFT.LINK END.",
                    self.server
                );
                Err(OpenError::Unknown(error.into(), advice))
            }
        }
    }

    fn final_message(&self) -> String {
        format!(
            "{} accepts writes: point all clients at it now. The cluster still answers reads with \
             the old data, and refuses writes until it receives RAFT.LINK END.",
            self.server
        )
    }
}
