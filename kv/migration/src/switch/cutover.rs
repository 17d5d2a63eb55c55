//! The switch from the old server to the cluster. The fence requires more replicas than the old
//! server ever has. `CLIENT PAUSE` would not work, since the writes that it holds back succeed when
//! it ends.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use client::Client;
use console::logging::say;
use console::text;

use super::worker::SwitchSides;
use super::{Direction, OpenError, Options};
use crate::inventory::{self, FENCE, RaftCluster};
use crate::link::{self, Link, Phase, Status};
use crate::requests::{self, request};
use crate::source_server::{Info, Server};

/// The fence also needs this setting to be nonzero, or the old server ignores its number of
/// replicas.
const MAX_LAG_SETTING: (&str, &str) = ("min-replicas-max-lag", "10");
/// Time between two checks of a replica that is behind.
pub const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// Time between two requests that keep a server from closing a connection as idle, which it may do
/// after a second.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_millis(200);
/// Time without progress after which a lagging replica counts as stalled.
pub const STALL_TIMEOUT: Duration = Duration::from_secs(10);

/// The switch from the old server to the cluster.
pub struct Cutover {
    server: Server,
    ours: RaftCluster,
    link: Link,
    /// The settings that the fence changes: name, original value, and fenced value. `None` if the
    /// user fences by hand.
    settings: Option<Vec<[String; 3]>>,
}

/// Returns whether the link's position is in the stream of the server with this `INFO replication`.
pub fn follows(status: &Status, replication: &Info) -> bool {
    status.position.split(' ').next() == replication.text("master_replid")
}

/// Returns whether the link to this server has ended, by a switch or by a cancellation.
pub fn has_ended(server: &Server, ours: &RaftCluster) -> anyhow::Result<bool> {
    let status = Link::new(ours.cluster()?).status()?;
    let replication = server.info(&mut server.connect()?, "replication")?;
    // Match the address too, since a master generates a new ID an hour after its last replica has
    // left.
    let is_source = status.source == server.address() || follows(&status, &replication);
    Ok(status.phase == Phase::Ended && is_source)
}

/// Returns whether the server has the fence of a switch.
pub fn is_fenced(server: &Server) -> anyhow::Result<bool> {
    Ok(server.setting(&mut server.connect()?, FENCE.0)?.is_some_and(|value| value == FENCE.1))
}

fn check_following(status: &Status, server: &Server, replication: &Info) -> anyhow::Result<()> {
    let source = text::plain(&status.source);
    match status.phase {
        Phase::Following if follows(status, replication) => Ok(()),
        Phase::Following => {
            bail!(
                "the cluster has the data of {source}, which is not the current data set of \
                 {server}"
            )
        }
        Phase::Loading => {
            bail!("the cluster is loading a full copy of {source}; wait until it follows")
        }
        Phase::Broken => bail!("the link to {source} is broken: {}", text::plain(&status.reason)),
        Phase::Ended if follows(status, replication) => {
            bail!(
                "the cluster has already switched from {server}, or the migration was cancelled; it \
                 accepts writes"
            )
        }
        _ => bail!(
            "the cluster is not following any server; run raft follow first, and leave it running"
        ),
    }
}

/// Connects to the old server as the master, and to the cluster as its replica.
pub fn connect_sides(server: &Server, ours: &RaftCluster) -> anyhow::Result<SwitchSides> {
    let (clients, server) = ([server.connect()?, ours.connect()?], server.clone());
    let (mut link, mut run) = (Link::new(ours.cluster()?), None);
    let mut pinged = Instant::now();
    let catch_up = move |[old, node]: &mut [&mut Client; 2]| {
        let replication = server.info(old, "replication")?;
        let goal = replication.number("master_repl_offset").context("INFO reports no offset")?;
        let mut last = (None, Instant::now());
        loop {
            if pinged.elapsed() >= KEEP_ALIVE_INTERVAL {
                pinged = Instant::now();
                for client in [&mut **old, &mut **node] {
                    requests::send(client, &[request!["PING"]])?;
                    requests::receive(client, 1)?; // a refusal serves the purpose too
                }
            }
            let status = link.status()?;
            // Tolerate `Loading` after the first check, since a large transaction is also loaded in
            // parts.
            if status.phase != Phase::Loading || run.is_none() {
                check_following(&status, &server, &replication)?;
            }
            if *run.get_or_insert(status.run) != status.run {
                bail!("the cluster has loaded a new full copy in the meantime; try again");
            }
            if status.phase == Phase::Following && status.offset() >= Some(goal) {
                return Ok(());
            } else if Some(status.serial) != last.0 {
                last = (Some(status.serial), Instant::now());
            } else if last.1.elapsed() > STALL_TIMEOUT {
                bail!(
                    "the cluster is behind {server} and is not receiving data; is raft follow \
                     running?"
                );
            }
            thread::sleep(POLL_INTERVAL);
        }
    };
    Ok(SwitchSides { clients, catch_up: Box::new(catch_up) })
}

impl Cutover {
    pub fn begin(
        server: &Server,
        ours: &RaftCluster,
        mut link: Link,
        options: &Options,
    ) -> anyhow::Result<Cutover> {
        let mut old = server.connect()?;
        let replication = server.info(&mut old, "replication")?;
        check_following(&link.status()?, server, &replication)?;
        if replication.text("role") != Some("master") {
            bail!("{server} is a replica, and has no writes to fence; give the URL of its master");
        }
        let mut settings = None;
        if !options.fence_by_hand {
            if let Some(why) = inventory::why_cannot_fence(server, &mut old)? {
                bail!(why);
            }
            let changes = settings.insert(Vec::new());
            for (name, fenced) in [MAX_LAG_SETTING, FENCE] {
                let before = server.setting(&mut old, name)?.unwrap_or_default();
                if before != fenced && (name == FENCE.0 || before == "0") {
                    changes.push([name.to_owned(), before, fenced.to_owned()]);
                }
            }
        }
        Ok(Cutover { server: server.clone(), ours: ours.clone(), link, settings })
    }

    /// Describes the commands that set the original or the fenced values, as selected by `column`.
    fn commands(&self, column: usize) -> String {
        let settings = self.settings.iter().flatten();
        let each = settings.map(|it| format!("CONFIG SET {} {}", it[0], text::plain(&it[column])));
        Vec::from_iter(each).join(" and ")
    }

    fn apply_settings(&self, column: usize) -> anyhow::Result<()> {
        let settings = self.settings.iter().flatten();
        let requests =
            Vec::from_iter(settings.map(|it| request!["CONFIG", "SET", it[0], it[column]]));
        // Use a new connection, since an idle one may have been closed by now.
        requests::ask_all(&mut self.server.connect()?, &requests).map(drop)
    }
}

const ORIGINAL_COLUMN: usize = 1;
const FENCED_COLUMN: usize = 2;

impl Direction for Cutover {
    fn replica(&self) -> anyhow::Result<Client> {
        self.ours.connect()
    }

    fn sides(&self) -> anyhow::Result<SwitchSides> {
        connect_sides(&self.server, &self.ours)
    }

    fn announce(&self) -> String {
        let server = &self.server;
        match self.settings.as_deref() {
            None => {
                return format!("Stop all writes to {server} now, permanently. Have they stopped?");
            }
            Some([]) => say(&format!("{server} is already fenced.")),
            Some(_) => say(&format!(
                "Next, {server} will be sent {}, and will refuse writes with NOREPLICAS. If the \
                 switch fails, this is undone. To undo it manually, send it {}.",
                self.commands(FENCED_COLUMN),
                self.commands(ORIGINAL_COLUMN),
            )),
        }
        "Switch now?".to_owned()
    }

    fn fence(&mut self) -> anyhow::Result<()> {
        self.apply_settings(FENCED_COLUMN).context("the fence cannot be set (see --fence-by-hand)")
    }

    fn lift_fence(&mut self) -> String {
        let server = &self.server;
        match self.settings.as_deref() {
            None => format!("The cluster was not opened for writes; resume writing to {server}."),
            Some([]) => format!(
                "{server} stays fenced, as it was before; CONFIG SET {} 0 lets it accept writes.",
                FENCE.0
            ),
            Some(_) => match self.apply_settings(ORIGINAL_COLUMN) {
                Ok(()) => format!("The fence is lifted: {server} accepts writes as before."),
                Err(error) => format!(
                    "The fence may still be in place ({error}). Send {server} {}.",
                    self.commands(ORIGINAL_COLUMN)
                ),
            },
        }
    }

    fn open(&mut self) -> Result<(), OpenError> {
        self.link.end().map_err(|error| match error {
            link::Error::Unavailable(_) => {
                let advice = format!(
                    "When the cluster is available again, check the phase in RAFT.LINK STATUS. If \
                     it is ended, the switch is done. If not, switch again, or let {} accept \
                     writes.",
                    self.server
                );
                OpenError::Unknown(error.into(), advice)
            }
            error => OpenError::Failed(error.into()),
        })
    }

    fn final_message(&self) -> String {
        let until =
            if self.settings.is_some() { ", and refuses writes until it restarts" } else { "" };
        format!(
            "The cluster accepts writes: point all clients at it now. {} still answers reads with \
             the old data{until}. To switch back to it, run raft switch --back.",
            self.server
        )
    }
}
