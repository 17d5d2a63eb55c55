//! Executes the commands of `raft demo`. Must never resend a command unless it certainly was not
//! sent before. Commands for links are in `network_faults`, those for load, faults and
//! linearizability in `load_test`, `wipe` in `lost_disks`, and the page in `live_page`.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use anyhow::{anyhow, bail};
use client::connection_setup::ConnectionSetup;
use client::{CallError, Client, LostTransaction, Reply, TransactionState, reason, render};
use console::text;
use page::Collector;
use testbed::cluster::Cluster;
use testbed::history::{Connection, History};
use testbed::links::Cut;
use testbed::load::Load;

use super::background_clients::BackgroundClients;
use super::formatting;
use super::parser::{HELP, Line, Target};
use crate::diagnosis::elections;
use crate::terminal::screen;

pub const NO_NODE_RUNNING: &str = "no node is running; 'restart 1' starts one";

/// Result of a line.
#[derive(Debug)]
pub enum LineResult {
    /// Text to print. Nothing is printed if it is empty.
    Text(String),
    /// Text to print for a failed line: the cluster replied with an error, or `verify` did not find
    /// all answers linearizable.
    Refused(String),
    /// The line ends the demonstration.
    Quit,
}

/// The demo's cluster, and the connections over which commands are sent to it.
#[derive(Debug)]
pub struct Session {
    pub cluster: Cluster,
    /// The connection for client commands, with the number of its node. It is reused as long as it
    /// works and the node is connected to a majority.
    connection: Option<(usize, Connection)>,
    lost: LostTransaction,
    choices: ConnectionSetup,
    /// Log position of the last write over `connection`, as far as known.
    position: Option<String>,
    /// Connections for `at`, one for each node. They are separate so that `READONLY` on one of them
    /// does not affect other lines.
    direct: Vec<(Option<Connection>, ConnectionSetup)>,
    /// Requests and replies of lines, load and chaos, which `verify` checks.
    pub(super) history: Arc<History>,
    /// The load in the background, if it is on.
    pub(super) load: Option<Load>,
    /// Number of loads started so far. Each load puts this number in its key names, so that it has
    /// its own keys.
    pub(super) loads: usize,
    pub(super) background: BackgroundClients,
    /// The numbers of the nodes whose data `wipe` has deleted.
    pub(super) wiped: BTreeSet<usize>,
    /// Those of them that have not been seen to vote again.
    pub(super) recovering: BTreeSet<usize>,
    /// The URL and the data collector of the live page, if it is being served.
    pub(super) page: Option<(String, Collector)>,
    /// A reference to this session, through which the page's buttons run commands.
    pub(super) weak_self: Weak<Mutex<Session>>,
}

impl Session {
    /// Creates a session with a running cluster.
    pub fn new(cluster: Cluster, weak_self: Weak<Mutex<Session>>) -> Session {
        let direct = cluster.nodes.iter().map(|_| (None, ConnectionSetup::default())).collect();
        Session {
            cluster,
            connection: None,
            lost: LostTransaction::default(),
            choices: ConnectionSetup::default(),
            position: None,
            direct,
            history: History::new(),
            load: None,
            loads: 0,
            background: BackgroundClients::new(),
            wiped: BTreeSet::new(),
            recovering: BTreeSet::new(),
            page: None,
            weak_self,
        }
    }

    /// Executes a line, and wraps the demonstration's own messages at `width`. An error means that
    /// this line failed, not the session.
    pub fn run(&mut self, line: &str, width: usize) -> anyhow::Result<LineResult> {
        let line = Line::parse(line, self.cluster.nodes.len()).map_err(|error| anyhow!(error))?;
        self.cluster.interrupt.take(); // Ctrl-C was meant for an earlier line
        self.check_for_crashed_nodes()?;
        self.note_recovered_nodes();
        let text = match line {
            Line::Empty => String::new(),
            Line::Quit => return Ok(LineResult::Quit),
            Line::Client(words) if self.occupies_connection(&words) => {
                return self.in_background(None, &words);
            }
            Line::At(number, words) if self.occupies_connection(&words) => {
                return self.in_background(Some(number), &words);
            }
            Line::Unsubscribe => {
                format!("blocked commands and subscribers closed: {}", self.background.close_all())
            }
            Line::Client(words) => return self.client(&words),
            Line::At(number, words) => return self.at(number, &words).map(LineResult::Text),
            Line::Verify => return Ok(self.verify()),
            Line::Status => self.status(),
            Line::Why => self.why()?,
            Line::Log(count) => self.log(count)?,
            Line::Kill(target) => self.kill(target)?,
            Line::Wipe(target) => self.wipe(target)?,
            Line::Restart(number) => self.restart(number)?,
            Line::Pause(target) => self.pause(target)?,
            Line::Resume(number) => self.resume(number)?,
            Line::Partition(groups) => self.partition(&groups)?,
            Line::Isolate(target) => self.isolate(target, Cut::Silent)?,
            Line::Unplug(target) => self.isolate(target, Cut::Refused)?,
            Line::Cut(from, to) => self.cut(from, to),
            Line::Slow(target, delay) => self.slow(target, delay)?,
            Line::Heal => self.heal()?,
            Line::Load(true) => self.load_on()?,
            Line::Load(false) => self.load_off()?,
            Line::Chaos(time) => self.chaos(time)?,
            Line::Web => return self.web().map(LineResult::Text),
            Line::Help => HELP.to_owned(),
        };
        Ok(LineResult::Text(screen::wrapped(&text, width)))
    }

    /// Handles Ctrl-C at an empty prompt: stops the load in the background if there is one.
    pub fn interrupt(&mut self) -> anyhow::Result<String> {
        match self.load {
            Some(_) => self.load_off(),
            None => Ok("Ctrl-D or quit stops the cluster".to_owned()),
        }
    }

    /// Fails if any node has exited unexpectedly since the last command, so that a crash never goes
    /// unnoticed.
    fn check_for_crashed_nodes(&mut self) -> anyhow::Result<()> {
        let mut crashes = Vec::new();
        for number in 1..=self.cluster.nodes.len() {
            if let Some(description) = self.cluster.node(number).take_exit_description() {
                self.disconnect(number);
                crashes.push(description);
            }
        }
        if crashes.is_empty() { Ok(()) } else { bail!("{}", crashes.join("\n")) }
    }

    fn client(&mut self, words: &[Vec<u8>]) -> anyhow::Result<LineResult> {
        let called = self.call(words);
        self.choices.record(words, called.as_ref().ok().map(|(reply, _)| reply));
        let (reply, time) = called?;
        let mut text = render::reply(&reply);
        if let Reply::Error(_) = reply {
            return Ok(LineResult::Refused(text));
        }
        if let Some(position) = self.position() {
            text.push_str(&format!("\n  {position}, {}", formatting::duration(time)));
        }
        Ok(LineResult::Text(text))
    }

    /// Returns whether a command would occupy its connection, by blocking or subscribing.
    fn occupies_connection(&self, words: &[Vec<u8>]) -> bool {
        let is_queued = self
            .connection
            .as_ref()
            .is_some_and(|(_, open)| open.transaction_state() == TransactionState::Queue);
        !is_queued
            && (client::is_subscribe_command(words) || client::blocking_timeout(words).is_some())
    }

    /// Runs a blocking command or a subscription in the background. Unless `number` names a node,
    /// it prefers a follower, which survives `kill leader`.
    fn in_background(
        &mut self,
        number: Option<usize>,
        words: &[Vec<u8>],
    ) -> anyhow::Result<LineResult> {
        let (order, leader) =
            (self.nodes_to_try(), self.cluster.leader().map(|(number, _)| number));
        let follower = order.iter().find(|each| Some(**each) != leader).or(order.first());
        let number = number.or(follower.copied()).ok_or_else(|| anyhow!(NO_NODE_RUNNING))?;
        self.require_running(number)?;
        let timeout = self.cluster.pace.client_timeout();
        let mut client = Client::connect(&self.cluster.node(number).address, timeout)?;
        self.choices
            .replay(words, |choice| client.call(choice))
            .map_err(|error| anyhow!("{error}"))?;
        Ok(match self.background.start(client, number, words, timeout)? {
            Some(error @ Reply::Error(_)) => LineResult::Refused(render::reply(&error)),
            Some(reply) if !client::is_subscribe_command(words) => {
                LineResult::Text(render::reply(&reply))
            }
            Some(_) => LineResult::Text(format!("listening on node {number} until 'unsubscribe'")),
            None => LineResult::Text(format!(
                "waiting on node {number}; the reply is shown when it arrives"
            )),
        })
    }

    /// Tries the nodes in turn until one accepts the command. Returns its reply and the time that
    /// it took.
    fn call(&mut self, words: &[Vec<u8>]) -> anyhow::Result<(Reply, Duration)> {
        let mut refusals = Vec::new();
        for number in self.nodes_to_try() {
            let start = Instant::now();
            self.drop_connection_if(|connected| connected != number);
            if let Some(refusal) = self.lost.refuse_command(words) {
                return Ok((refusal, start.elapsed()));
            }
            let called = self.connect(number, words).and_then(|connection| connection.call(words));
            match called {
                Ok(reply) => return Ok((reply, start.elapsed())),
                Err(CallError::NotSent(error)) => {
                    self.disconnect(number);
                    refusals.push(format!("node {number}: {}", reason(&error)));
                }
                Err(CallError::Unknown(error)) => {
                    self.disconnect(number);
                    self.lost.refuse_command(words);
                    bail!(
                        "no answer from node {number} ({}): the outcome is unknown, it may or may \
                         not have been applied; read the key before repeating",
                        reason(&error)
                    );
                }
            }
        }
        match &refusals[..] {
            [] => bail!(NO_NODE_RUNNING),
            _ => bail!("{}; not sent, safe to repeat", refusals.join(", ")),
        }
    }

    /// Returns the nodes to try, in order. Nodes that are connected to a majority come first,
    /// starting with the node of the current connection, or else the leader.
    fn nodes_to_try(&mut self) -> Vec<usize> {
        let heard = self.cluster.nodes_with_majority();
        let connected = self.connection.as_ref().map(|(number, _)| *number);
        let connected = connected.filter(|number| heard.contains(number));
        let first = connected.or_else(|| self.cluster.leader().map(|(number, _)| number));
        let awake = self.cluster.nodes.iter().filter(|node| node.is_awake() && !node.is_witness());
        let mut order: Vec<usize> = awake.map(|node| node.number).collect();
        order.sort_by_key(|number| (!heard.contains(number), Some(*number) != first));
        order
    }

    /// Returns the connection for client commands to this node, and opens it if there is none.
    fn connect(&mut self, number: usize, next: &[Vec<u8>]) -> Result<&mut Connection, CallError> {
        if self.connection.as_ref().is_none_or(|(connected, _)| *connected != number) {
            let address = &self.cluster.nodes[number - 1].address;
            let timeout = self.cluster.pace.client_timeout();
            let connection = Connection::open(&self.history, address, timeout);
            let mut connection = connection.map_err(CallError::NotSent)?;
            self.choices.replay(next, |choice| connection.call(choice))?;
            self.connection = Some((number, connection));
            self.position = None;
        }
        Ok(&mut self.connection.as_mut().expect("just made").1)
    }

    /// Returns the log position of the last command, if it was a write and the node knows it.
    fn position(&mut self) -> Option<String> {
        let (_, connection) = self.connection.as_mut()?;
        if connection.transaction_state() == TransactionState::Queue {
            return None; // this query would be queued, too
        }
        let position = match connection.call(&[b"raft.position".to_vec()]) {
            Ok(Reply::Bulk(position)) => Some(text::plain(&String::from_utf8_lossy(&position))),
            _ => None,
        };
        // The node reports the position of the last write, which may be older than the last
        // command.
        let before = std::mem::replace(&mut self.position, position.clone());
        position.filter(|position| before.as_ref() != Some(position))
    }

    /// Sends a command to one node and returns its reply, which may be an error.
    fn at(&mut self, number: usize, words: &[Vec<u8>]) -> anyhow::Result<String> {
        self.require_running(number)?;
        let timeout = self.cluster.pace.client_timeout();
        let address = self.cluster.node(number).address.clone();
        let (slot, choices) = &mut self.direct[number - 1];
        let mut connection = match slot.take() {
            Some(connection) => connection,
            None => {
                let mut connection = Connection::open(&self.history, &address, timeout)
                    .map_err(|error| anyhow!("node {number}: {}", reason(&error)))?;
                choices
                    .replay(words, |choice| connection.call(choice))
                    .map_err(|error| anyhow!("node {number}: {error}"))?;
                connection
            }
        };
        let called = connection.call(words);
        choices.record(words, called.as_ref().ok());
        match called {
            Ok(reply) => {
                *slot = Some(connection);
                Ok(render::reply(&reply))
            }
            Err(error) => bail!("node {number}: {error}"),
        }
    }

    pub(super) fn require_running(&mut self, number: usize) -> anyhow::Result<()> {
        let node = self.cluster.node(number);
        if node.is_paused() {
            bail!("node {number} is paused; 'resume {number}' resumes it");
        }
        if node.pid().is_none() {
            bail!("node {number} is not running; 'restart {number}' starts it");
        }
        Ok(())
    }

    fn status(&mut self) -> String {
        let views = self.cluster.views();
        formatting::status(&self.cluster.nodes, &views, &self.cluster.links)
    }

    fn why(&mut self) -> anyhow::Result<String> {
        let Some(&number) = self.nodes_to_try().first() else {
            bail!(NO_NODE_RUNNING);
        };
        elections::explain(&self.cluster.node(number).address)
    }

    fn log(&mut self, count: usize) -> anyhow::Result<String> {
        let views = self.cluster.views();
        let mut text = Vec::new();
        for number in 1..=views.len() {
            let committed = match &views[number - 1] {
                Some(view) => view.commit,
                None => {
                    let why = formatting::why_silent(self.cluster.node(number));
                    text.push(format!("node {number}  {why}"));
                    continue;
                }
            };
            let address = &self.cluster.nodes[number - 1].address;
            let mut connection = Client::connect(address, self.cluster.pace.client_timeout())?;
            match connection.call(&["raft.log", &count.to_string()])? {
                Reply::Array(entries) => text.push(formatting::log(number, &entries, committed)),
                other => bail!("node {number}: {}", render::reply(&other)),
            }
        }
        text.push("* committed".to_owned());
        Ok(text.join("\n"))
    }

    /// Returns the node numbers of the target and of the leader. If the target is `leader` and
    /// there is none, waits for an election, or fails if no node can win one.
    pub(super) fn resolve(&mut self, target: Target) -> anyhow::Result<(usize, Option<usize>)> {
        let leader = self.cluster.leader().map(|(number, _)| number);
        if let (Target::Node(number), _) | (Target::Leader, Some(number)) = (target, leader) {
            return Ok((number, leader));
        }
        if let Some(lack) = self.why_no_leader_is_possible() {
            bail!("there is no leader now; {lack}");
        }
        let (elected, ..) = self.cluster.wait_for_leader(Instant::now())?;
        Ok((elected, Some(elected)))
    }

    pub(super) fn kill(&mut self, target: Target) -> anyhow::Result<String> {
        let (number, leader) = self.resolve(target)?;
        let Some(pid) = self.cluster.node(number).pid() else {
            return Ok(format!("node {number} is not running; 'restart {number}' starts it"));
        };
        self.disconnect(number);
        let start = Instant::now();
        self.cluster.node(number).kill()?;
        let led = leader == Some(number);
        let role = if led { "leader, " } else { "" };
        let first = format!("killed node {number} ({role}process {pid})");
        Ok(format!("{first}\n{}", self.describe_leader_change(start, leader.is_some() && !led)?))
    }

    fn restart(&mut self, number: usize) -> anyhow::Result<String> {
        let committed = self.cluster.highest_commit_index();
        let node = self.cluster.node(number);
        let first = match (node.pid(), node.is_paused()) {
            (Some(_), true) => {
                return Ok(format!("node {number} is paused; 'resume {number}' resumes it"));
            }
            (Some(pid), false) => format!("node {number} is already running (process {pid})"),
            (None, _) => {
                self.cluster.start_node(number)?;
                let pid = self.cluster.node(number).pid().unwrap_or_default();
                format!("node {number} is running again (process {pid})")
            }
        };
        if let Some(lack) = self.why_no_leader_is_possible() {
            return Ok(format!("{first}; {lack}"));
        }
        self.cluster.wait_until_all_follow()?;
        self.cluster.wait_until_applied(committed)?;
        let cut_off = self.cluster.nodes_with_majority().len() < self.cluster.awake_count();
        let heard = if cut_off { " that are not cut off" } else { "" };
        Ok(format!("{first}; all running nodes{heard} have applied entry {committed}"))
    }

    fn pause(&mut self, target: Target) -> anyhow::Result<String> {
        let (number, leader) = self.resolve(target)?;
        let node = self.cluster.node(number);
        if node.is_paused() {
            return Ok(format!("node {number} is already paused"));
        }
        self.require_running(number)?;
        self.disconnect(number);
        let start = Instant::now();
        self.cluster.node(number).pause()?;
        let led = leader == Some(number);
        let first = format!("paused node {number}{}", if led { " (leader)" } else { "" });
        Ok(format!("{first}\n{}", self.describe_leader_change(start, leader.is_some() && !led)?))
    }

    fn resume(&mut self, number: usize) -> anyhow::Result<String> {
        let node = self.cluster.node(number);
        if !node.is_paused() {
            self.require_running(number)?;
            return Ok(format!("node {number} is not paused"));
        }
        node.resume()?;
        Ok(format!("node {number} resumed"))
    }

    /// Waits for a leader. Returns a text that names it and, unless `leader_stays`, says how long
    /// there was none since `start`. Does not wait if there is no majority, but says so.
    pub(super) fn describe_leader_change(
        &mut self,
        start: Instant,
        leader_stays: bool,
    ) -> anyhow::Result<String> {
        if let Some(lack) = self.why_no_leader_is_possible() {
            return Ok(lack);
        }
        let (number, view, gap) = self.cluster.wait_for_leader(start)?;
        let term = view.term;
        Ok(if leader_stays {
            format!("node {number} leads term {term}")
        } else {
            format!("no leader for {}; node {number} leads term {term}", formatting::duration(gap))
        })
    }

    /// Drops all connections to a node that will not answer on them.
    pub(super) fn disconnect(&mut self, number: usize) {
        self.direct[number - 1].0 = None;
        self.drop_connection_if(|connected| connected == number);
    }

    /// Drops the connection for client commands if `predicate` holds for its node.
    fn drop_connection_if(&mut self, predicate: impl Fn(usize) -> bool) {
        if let Some((_, gone)) = self.connection.take_if(|(connected, _)| predicate(*connected)) {
            self.lost.record(gone.transaction_state());
        }
    }
}
