//! Performs the actions of the node's [lifecycle](servers::lifecycle) on real disks and sockets,
//! and supplies its facts. Must never decide anything.

use std::future::pending;
use std::thread;
use std::time::Duration;

use admin::Unanswered;
use config::extended::Extended;
use console::exit::{self, Failure};
use console::signals::Stop;
use console::{logging, text};
use messages::Contact;
use servers::group::status::Leadership;
use servers::lifecycle::{
    Action, Answer, Directory, Exit, Fact, Host, Lifecycle, Origin, REPLACEMENT_INTERVAL, Report,
    Settings, Standing, Start, directory,
};
use servers::node::founding::Offer;
use servers::node::start::{Node, StartError};
use servers::node::{clock, creation};
use servers::storage::{self, FolderDisk, OpenError, Options, WalError};
use tokio::sync::{mpsc, watch};

use super::lobby::{self, Lobby};
use super::{listed, service};
use crate::commands::hosting;
use crate::options;

/// The process of `raft serve`.
pub struct Driver {
    options: options::Serve,
    config: Extended,
    tls: Option<tls::Node>,
    lifecycle: Lifecycle,
    facts: (mpsc::UnboundedSender<Fact>, mpsc::UnboundedReceiver<Fact>),
    standing: watch::Sender<Standing>,
    /// Keeps the directory locked while no node has it.
    disk: Option<FolderDisk>,
    lobby: Option<Lobby>,
    node: Option<Node>,
}

impl Driver {
    pub fn new(options: options::Serve, config: Extended, tls: Option<tls::Node>) -> Driver {
        let others = config.members.iter().filter(|member| member.name != config.name);
        let host = |it: &config::Member| Host { name: it.name.clone(), address: it.client.clone() };
        let lifecycle = Lifecycle::new(Settings {
            name: config.name.clone(),
            directory: config.data.display().to_string(),
            others: others.map(host).collect(),
            origin: match config.forms_itself {
                true => Origin::Bootstrap(config.pinned()),
                false => Origin::Created(config.cluster),
            },
            is_standalone: config.is_standalone,
            readmits: config.readmit,
            replacement_interval: REPLACEMENT_INTERVAL,
            joins: options.join.is_some(),
            capacity: hosting::capacity(&config),
            heartbeat: config.heartbeat.into(),
            election: config.election.into(),
        });
        let (facts, standing) = (mpsc::unbounded_channel(), watch::Sender::default());
        Driver {
            options,
            config,
            tls,
            lifecycle,
            facts,
            standing,
            disk: None,
            lobby: None,
            node: None,
        }
    }

    /// Runs until a signal, the lifecycle or the node ends the process.
    pub async fn run(mut self, mut stop: Stop) -> anyhow::Result<()> {
        self.perform(Action::Inspect).await?;
        loop {
            let deadline = self.lifecycle.deadline();
            let span = Duration::from_micros(deadline.map_or(0, |at| (at - clock::now()).0));
            let fact = tokio::select! {
                biased;
                () = stop.requested() => break service::stops(),
                () = stopping(self.node.as_ref()) => break,
                Some(fact) = self.facts.1.recv() => fact,
                () = tokio::time::sleep(span), if deadline.is_some() => Fact::Tick(self.report()),
            };
            for action in self.lifecycle.step((clock::now(), clock::wall()), fact) {
                self.perform(action).await?;
            }
        }
        Ok(self.stop_node().await?)
    }

    async fn perform(&mut self, action: Action) -> anyhow::Result<()> {
        match action {
            Action::Inspect => {
                let found = self.inspect()?;
                self.facts.0.send(Fact::Directory(found))?;
            }
            Action::Ask { round, address, timeout } => self.in_background(move || {
                let answer = ask(&address, Duration::from_micros(timeout.0));
                Fact::Answer { round, address, answer }
            }),
            Action::Offer(..) if self.config.is_standalone => {} // no other node asks
            Action::Offer(offer, why) => self.offer(&offer, &why)?,
            Action::Create(new) => {
                let mut disk =
                    self.disk.take().map_or_else(|| FolderDisk::create(&self.config.data), Ok)?;
                directory::create(&mut disk, &new, &Options::default(), creation::seed())?;
                self.lobby = None;
            }
            Action::Start(start) => self.start(&start)?,
            Action::Join => {
                let cluster =
                    self.options.join.clone().unwrap_or_else(|| listed::others(&self.config));
                let own = self.config.me().map(|own| own.client.clone()).unwrap_or_default();
                self.in_background(move || {
                    let joined = client::cluster::Cluster::new(Some(&cluster))
                        .and_then(|it| client::login::dialer().join(it.addresses(), &own));
                    Fact::Joined(joined.map_err(|error| error.to_string()))
                });
            }
            Action::Publish(standing) => drop(self.standing.send_replace(standing)),
            Action::Stop => self.stop_node().await?,
            Action::Quarantine => {
                self.disk = None;
                let quarantine = storage::set_aside(&self.config.data)?;
                log::warn!(
                    "this node resyncs from the others. Its old files are quarantined in {}; \
                     delete them when you no longer need them",
                    quarantine.display()
                );
            }
            Action::Log(level, line) => {
                log::log!(level, "{line}");
                if self.lobby.is_some() {
                    service::is_up(&text::plain(&line));
                }
            }
            Action::Exit(Exit::Storage(error)) => return Err(error.into()),
            Action::Exit(Exit::Refused(why)) => return Err(Failure::new(exit::DATA, why).into()),
        }
        Ok(())
    }

    /// Supplies a fact from a thread that ends by its own timeouts.
    fn in_background(&self, find: impl FnOnce() -> Fact + Send + 'static) {
        let facts = self.facts.0.clone();
        thread::spawn(move || drop(facts.send(find())));
    }

    fn inspect(&mut self) -> Result<Directory, OpenError> {
        let data = &self.config.data;
        let disk = match self.config.forms_itself {
            _ if storage::is_half_aside(data) => return Ok(Directory::HalfQuarantined),
            true => FolderDisk::create(data)?,
            false if data.exists() => FolderDisk::open(data)?,
            false => return Ok(Directory::Empty(None)),
        };
        directory::inspect(self.disk.insert(disk), self.lifecycle.settings(), creation::seed())
    }

    fn offer(&mut self, offer: &Offer, why: &str) -> anyhow::Result<()> {
        if let Some(lobby) = &self.lobby {
            lobby.show(offer, why);
        } else {
            self.lobby = Some(Lobby::open(&self.config, self.tls.as_ref(), offer, why)?);
            service::is_up("asks the other members");
        }
        Ok(())
    }

    fn start(&mut self, start: &Start) -> anyhow::Result<()> {
        let cluster = start.identity.cluster;
        (self.disk, self.config.cluster) = (None, cluster);
        let on_leadership = Box::new(|now: Leadership| logging::stands(now.term, now.role));
        let (config, standing, tls) =
            (self.config.clone(), self.standing.subscribe(), self.tls.as_ref());
        let node = match hosting::start(config, start, standing, tls, |store| store, on_leadership)
        {
            Ok(node) => node,
            Err(error) => {
                let Some(StartError::Storage(damage @ OpenError::Damaged(_))) =
                    error.downcast_ref()
                else {
                    return Err(error);
                };
                let found = Directory::Damaged { cluster: Some(cluster), error: damage.clone() };
                return Ok(self.facts.0.send(Fact::Directory(found))?);
            }
        };
        #[cfg(feature = "grpc")]
        if let Some(address) = &self.options.grpc {
            grpc::store_clients::start(address, node.mailbox().clone(), self.standing.subscribe())?;
        }
        self.node = Some(node);
        super::announce(&self.config);
        Ok(())
    }

    async fn stop_node(&mut self) -> Result<(), WalError> {
        let Some(mut node) = self.node.take() else { return Ok(()) };
        node.stop();
        node.ended().await?;
        log::info!("stopped");
        Ok(())
    }

    fn report(&self) -> Option<Report> {
        let node = self.node.as_ref()?;
        let configured = hosting::members(&self.config, node.identity()).map(
            |(node, config::Member { name, client, peer })| Contact { node, name, peer, client },
        );
        let (status, check) = node.mailbox().checked_status();
        Some(Report::new(self.config.cluster, &status, check, &Vec::from_iter(configured)))
    }
}

/// Resolves when the node stops by itself, as after a failure of its disk.
async fn stopping(node: Option<&Node>) {
    match node {
        Some(node) => node.mailbox().stopping().await,
        None => pending().await,
    }
}

fn ask(address: &str, timeout: Duration) -> Answer {
    match client::login::dialer().status(address, timeout) {
        Ok(json) => (admin::report::read(&json).map(Answer::Report))
            .or_else(|| lobby::offer_in(&json).map(Answer::Empty))
            .unwrap_or_else(|| Answer::Silent("that is not a Raft node".to_owned())),
        Err(Unanswered::Down) => Answer::Down,
        Err(Unanswered::Busy) => Answer::Busy,
        Err(Unanswered::Silent(why)) => Answer::Silent(why),
        Err(Unanswered::Denied { why, is_about_password: false }) => Answer::Denied(why),
        Err(Unanswered::Denied { why, is_about_password: true }) => Answer::Denied(format!(
            "{why} for this node, or give all nodes a cluster.secret: they need no password then"
        )),
    }
}
