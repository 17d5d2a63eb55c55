//! The switch from the old server to our cluster. The fence is a number of replicas that the old
//! server never has. `CLIENT PAUSE` would not do: the writes that it holds succeed when it ends.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use client::Client;
use console::logging::say;
use console::text;

use super::worker::Sides;
use super::{NotOpened, Options, Way};
use crate::inventory::{self, FENCE, Ours};
use crate::link::{self, Link, Phase, Status};
use crate::requests::{self, request};
use crate::source_server::{Info, Server};

/// With 0 here, the old server ignores how many replicas it has.
const LAG: (&str, &str) = ("min-replicas-max-lag", "10");
/// Time between two checks of a replica that is behind.
pub const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// Time after which a replica that is behind and does not move counts as stopped.
pub const STOPPED: Duration = Duration::from_secs(10);

pub struct Inward {
    server: Server,
    ours: Ours,
    link: Link,
    /// The settings that the fence changes: name, value before, and value behind the fence. `None`
    /// if the user fences.
    settings: Option<Vec<[String; 3]>>,
}

/// Returns whether the link's position is in the stream of the server with this `INFO replication`.
pub fn follows(status: &Status, replication: &Info) -> bool {
    status.position.split(' ').next() == replication.text("master_replid")
}

/// Returns whether the link to this server has ended, by a switch or by a cancellation.
pub fn has_ended(server: &Server, ours: &Ours) -> anyhow::Result<bool> {
    let status = Link::new(ours.cluster()?).status()?;
    let replication = server.info(&mut server.connect()?, "replication")?;
    // An hour after its last replica has left, a master draws a new id.
    let is_source = status.source == server.address() || follows(&status, &replication);
    Ok(status.phase == Phase::Ended && is_source)
}

/// Returns whether the server has the fence of a switch.
pub fn is_fenced(server: &Server) -> anyhow::Result<bool> {
    Ok(server.setting(&mut server.connect()?, FENCE.0)?.is_some_and(|value| value == FENCE.1))
}

fn check(status: &Status, server: &Server, replication: &Info) -> anyhow::Result<()> {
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

pub fn sides(server: &Server, ours: &Ours) -> anyhow::Result<Sides> {
    let (clients, server) = ([server.connect()?, ours.connect()?], server.clone());
    let (mut link, mut run) = (Link::new(ours.cluster()?), None);
    let catch_up = move |[old, _]: &mut [&mut Client; 2]| {
        let replication = server.info(old, "replication")?;
        let goal = replication.number("master_repl_offset").context("INFO reports no offset")?;
        let mut last = (None, Instant::now());
        loop {
            let status = link.status()?;
            // A large transaction also comes in parts.
            if status.phase != Phase::Loading || run.is_none() {
                check(&status, &server, &replication)?;
            }
            if *run.get_or_insert(status.run) != status.run {
                bail!("the cluster has loaded a new full copy in the meantime; try again");
            }
            if status.phase == Phase::Following && status.offset() >= Some(goal) {
                return Ok(());
            } else if Some(status.serial) != last.0 {
                last = (Some(status.serial), Instant::now());
            } else if last.1.elapsed() > STOPPED {
                bail!(
                    "the cluster is behind {server} and is not receiving data; is raft follow \
                     running?"
                );
            }
            thread::sleep(POLL_INTERVAL);
        }
    };
    Ok(Sides { clients, catch_up: Box::new(catch_up) })
}

impl Inward {
    pub fn begin(
        server: &Server,
        ours: &Ours,
        mut link: Link,
        options: &Options,
    ) -> anyhow::Result<Inward> {
        let mut old = server.connect()?;
        let replication = server.info(&mut old, "replication")?;
        check(&link.status()?, server, &replication)?;
        if replication.text("role") != Some("master") {
            bail!("{server} is a replica, and has no writes to fence; give the URL of its master");
        }
        let mut settings = None;
        if !options.fence_by_hand {
            if let Some(why) = inventory::why_no_fence(server, &mut old)? {
                bail!(why);
            }
            let changes = settings.insert(Vec::new());
            for (name, fenced) in [LAG, FENCE] {
                let before = server.setting(&mut old, name)?.unwrap_or_default();
                if before != fenced && (name == FENCE.0 || before == "0") {
                    changes.push([name.to_owned(), before, fenced.to_owned()]);
                }
            }
        }
        Ok(Inward { server: server.clone(), ours: ours.clone(), link, settings })
    }

    /// Returns the commands that set the values at a place of the settings, for a sentence.
    fn commands(&self, place: usize) -> String {
        let settings = self.settings.iter().flatten();
        let each = settings.map(|it| format!("CONFIG SET {} {}", it[0], text::plain(&it[place])));
        Vec::from_iter(each).join(" and ")
    }

    fn set(&self, place: usize) -> anyhow::Result<()> {
        let settings = self.settings.iter().flatten();
        let requests =
            Vec::from_iter(settings.map(|it| request!["CONFIG", "SET", it[0], it[place]]));
        // A connection that has waited may be closed by now.
        requests::ask_all(&mut self.server.connect()?, &requests).map(drop)
    }
}

const BEFORE: usize = 1;
const FENCED: usize = 2;

impl Way for Inward {
    fn replica(&self) -> anyhow::Result<Client> {
        self.ours.connect()
    }

    fn sides(&self) -> anyhow::Result<Sides> {
        sides(&self.server, &self.ours)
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
                self.commands(FENCED),
                self.commands(BEFORE),
            )),
        }
        "Switch now?".to_owned()
    }

    fn fence(&mut self) -> anyhow::Result<()> {
        self.set(FENCED).context("the fence cannot be set (see --fence-by-hand)")
    }

    fn lift(&mut self) -> String {
        let server = &self.server;
        match self.settings.as_deref() {
            None => format!("The cluster was not opened for writes; resume writing to {server}."),
            Some([]) => format!(
                "{server} stays fenced, as it was before; CONFIG SET {} 0 lets it accept writes.",
                FENCE.0
            ),
            Some(_) => match self.set(BEFORE) {
                Ok(()) => format!("The fence is lifted: {server} accepts writes as before."),
                Err(error) => format!(
                    "The fence may still be in place ({error}). Send {server} {}.",
                    self.commands(BEFORE)
                ),
            },
        }
    }

    fn open(&mut self) -> Result<(), NotOpened> {
        self.link.end().map_err(|error| match error {
            link::Error::Unavailable(_) => {
                let advice = format!(
                    "When the cluster is available again, check the phase in RAFT.LINK STATUS. If \
                     it is ended, the switch is done. If not, switch again, or let {} accept \
                     writes.",
                    self.server
                );
                NotOpened::Perhaps(error.into(), advice)
            }
            error => NotOpened::Surely(error.into()),
        })
    }

    fn farewell(&self) -> String {
        let until =
            if self.settings.is_some() { ", and refuses writes until it restarts" } else { "" };
        format!(
            "The cluster accepts writes: point all clients at it now. {} still answers reads with \
             the old data{until}. To switch back to it, run raft switch --back.",
            self.server
        )
    }
}
