//! Checks a node of any language against `languages/raft.proto`, rule by rule. The kit plays the
//! other two members of the node's cluster: it sends what they might send, and looks at the node's
//! answers.
//!
//! A check is a short script. In reading order: [`voting`], `following`, [`standing`], [`leading`],
//! [`strings`], [`greeting`] and [`restarting`] are the checks; [`scenes`] has the situations in
//! which they begin; [`kit`] sends and expects; [`streams`] are the streams to the node.

pub mod applying;
mod following;
pub mod greeting;
pub mod kit;
pub mod leading;
pub mod log;
pub mod restarting;
pub mod scenes;
pub mod standing;
pub mod streams;
pub mod strings;
pub mod voting;
pub mod words;

use std::collections::VecDeque;
use std::fmt;
use std::io::ErrorKind;
use std::net::TcpListener;
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use prost::Message;
use tokio::sync::mpsc::unbounded_channel;
use tokio::sync::watch;
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Channel, Endpoint, Server};

use self::kit::{B, Checked, Kit, Played, Process, Wrong};
use self::streams::{Side, Wire};
use crate::MACHINE;
use crate::proto::clients_client::ClientsClient;
use crate::proto::peer_message::Kind;
use crate::proto::{Hello, PeerMessage, StatusReply, StatusRequest};

/// A rule, and the script that checks it.
pub struct Check {
    rule: &'static str,
    /// Words of the line in `raft.proto` where the rule stands.
    place: &'static str,
    run: fn(&mut Kit) -> Checked,
}

impl Check {
    const fn new(rule: &'static str, place: &'static str, run: fn(&mut Kit) -> Checked) -> Check {
        Check { rule, place, run }
    }

    /// Returns the rule's line in `raft.proto`.
    fn line(&self) -> usize {
        let lines = include_str!("../raft.proto").lines();
        lines.zip(1..).find(|(line, _)| line.contains(self.place)).map_or(0, |(_, number)| number)
    }
}

/// What a check cannot do without.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Needs {
    Nothing,
    /// A member that the node calls: B, if any.
    Called,
    /// A way to start the node again.
    Start,
}

/// All checks in their order.
fn checks() -> impl Iterator<Item = (&'static Check, Needs)> {
    let groups = [
        (greeting::CHECKS, Needs::Nothing),
        (greeting::OF_CALLERS, Needs::Called),
        (following::CHECKS, Needs::Nothing),
        (voting::CHECKS, Needs::Nothing),
        (standing::CHECKS, Needs::Nothing),
        (leading::CHECKS, Needs::Nothing),
        (strings::CHECKS, Needs::Nothing),
        (leading::LATE, Needs::Nothing),
        (applying::CHECKS, Needs::Nothing),
        (following::SNAPSHOTS, Needs::Nothing),
        (restarting::CHECKS, Needs::Start),
    ];
    groups.into_iter().flat_map(|(checks, needs)| checks.iter().map(move |check| (check, needs)))
}

/// What a check found.
#[derive(Clone, Debug)]
pub struct Row {
    /// The rule, in a few words.
    pub rule: &'static str,
    /// Its line in `raft.proto`.
    pub line: usize,
    /// The result.
    pub outcome: Outcome,
}

/// The result of a check.
#[derive(Clone, Debug)]
pub enum Outcome {
    /// The node keeps the rule.
    Passed,
    /// The node breaks the rule. Holds the last messages between the kit and the node.
    Failed(Wrong, Vec<String>),
    /// The kit could not check it, for this reason.
    NotChecked(&'static str),
}

/// No node answers.
#[derive(Clone, Debug)]
pub struct Unreachable(String);

impl fmt::Display for Unreachable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

impl std::error::Error for Unreachable {}

/// Returns an address as nodes write it: `HOST:PORT` in lower case, where a `PORT` alone means
/// `127.0.0.1:PORT`. Never anything that could be read as another host.
///
/// # Errors
/// If the text is no address.
pub fn address(text: &str) -> Result<String, String> {
    let (host, port) = text.rsplit_once(':').unwrap_or(("127.0.0.1", text));
    let fits = |c: char| c.is_ascii_alphanumeric() || "-._:[]".contains(c);
    let is_port = port.bytes().all(|byte| byte.is_ascii_digit());
    match port.parse::<u16>() {
        Ok(1..) if is_port && !host.is_empty() && host.chars().all(fits) => {
            Ok(format!("{host}:{port}").to_lowercase())
        }
        _ => Err(format!("'{text}' is neither HOST:PORT nor PORT")),
    }
}

/// Checks the node at an address, as [`address`] returns it. `tell` gets each row as soon as it is
/// known. Returns whether nothing failed.
///
/// # Errors
/// [`Unreachable`], or what hinders the kit, or an error of `tell`.
pub fn check(
    node: &str,
    process: Option<Box<dyn Process>>,
    mut tell: impl FnMut(&Row) -> anyhow::Result<()>,
) -> anyhow::Result<bool> {
    let mut kit = start(node, process)?;
    let mut passed = true;
    let mut lost = false;
    for (check, needs) in checks() {
        let outcome = if lost {
            Outcome::NotChecked("the node answers no more")
        } else if needs == Needs::Called && kit.node > kit.played[B].address {
            Outcome::NotChecked("needs a member whose address comes after the node's")
        } else if needs == Needs::Start && kit.process.is_none() {
            Outcome::NotChecked("needs --start")
        } else {
            kit.begin();
            match (check.run)(&mut kit) {
                Ok(()) => Outcome::Passed,
                Err(wrong) => Outcome::Failed(wrong, kit.exchanged()),
            }
        };
        if matches!(outcome, Outcome::Failed(..)) {
            passed = false;
            // Late answers must not confuse the next check.
            kit.pause(Duration::from_millis(200));
            // A node that has ended fails no more rules.
            let back = |kit: &mut Kit| kit.process.is_some() && kit.restart().is_ok();
            lost = (kit.status().is_err() || kit.connect().is_err()) && !back(&mut kit);
        }
        tell(&Row { rule: check.rule, line: check.line(), outcome })?;
    }
    Ok(passed)
}

fn start(node: &str, mut process: Option<Box<dyn Process>>) -> anyhow::Result<Kit> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let _inside = runtime.enter();
    let endpoint = Endpoint::from_shared(format!("http://{node}"))
        .with_context(|| format!("'{node}' is no address"))?;
    let channel = endpoint.connect_timeout(Duration::from_secs(1)).connect_lazy();
    let timeout = if process.is_some() { scenes::START } else { Duration::from_secs(2) };
    if let Some(process) = &mut process {
        process.start().map_err(anyhow::Error::msg)?;
    }
    let status = runtime.block_on(reach(node, &channel, timeout, || process.as_mut()?.ended()))?;
    let StatusReply { node: name, members, machine, last, .. } = status;
    ensure!(
        machine == MACHINE,
        "the node has the machine '{machine}', and the kit knows {MACHINE}"
    );
    ensure!(
        members.len() == 3 && members.contains(&name),
        "the node must be one of three members, and it says that it is '{name}' of '{}'",
        members.join(" ")
    );
    ensure!(last == 0, "the node has {last} entries: start it with an empty data directory");
    let others: Vec<&String> = members.iter().filter(|member| **member != name).collect();
    let (sender, events) = unbounded_channel();
    let played = [others[0], others[1]].map(|address| {
        let greeting = watch::Sender::new(Wire(hello(address, &members).encode_to_vec()));
        Played { address: address.clone(), greeting, ..Played::default() }
    });
    for (member, Played { address, greeting, .. }) in played.iter().enumerate() {
        let side = Side { member, hello: greeting.subscribe(), events: sender.clone() };
        let listener = listen(address)?;
        runtime.spawn(serve(listener, side.clone()));
        if *address < name {
            runtime.spawn(side.call(channel.clone()));
        }
    }
    drop(_inside);
    Ok(Kit {
        node: name,
        played,
        term: 0,
        confirmed: 0,
        process,
        channel,
        runtime: Rc::new(runtime),
        events,
        exchanged: VecDeque::new(),
    })
}

/// Asks for the node's status until it answers.
async fn reach(
    node: &str,
    channel: &Channel,
    timeout: Duration,
    mut ended: impl FnMut() -> Option<String>,
) -> anyhow::Result<StatusReply> {
    let begin = Instant::now();
    loop {
        let mut client = ClientsClient::new(channel.clone());
        let call = tokio::time::timeout(timeout, client.status(StatusRequest {})).await;
        let why = match call {
            Ok(Ok(status)) => return Ok(status.into_inner()),
            Ok(Err(status)) => kit::said(&status),
            Err(_) => "no answer".to_owned(),
        };
        if let Some(why) = ended() {
            bail!(Unreachable(why));
        }
        if begin.elapsed() >= timeout {
            bail!(Unreachable(format!("cannot reach a node at {node}: {why}")));
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

fn listen(address: &str) -> anyhow::Result<TcpListener> {
    let listener = TcpListener::bind(address).map_err(|error| match error.kind() {
        ErrorKind::AddrInUse => anyhow::anyhow!(
            "cannot play the member {address}: its port is in use. Stop the other nodes"
        ),
        ErrorKind::AddrNotAvailable => anyhow::anyhow!(
            "cannot play the member {address}: it is not on this machine. Start the node with members \
             that are"
        ),
        _ => anyhow::anyhow!("cannot play the member {address}: {error}"),
    })?;
    listener.set_nonblocking(true)?;
    Ok(listener)
}

async fn serve(listener: TcpListener, side: Side) {
    let listener = tokio::net::TcpListener::from_std(listener).expect("in the kit's runtime");
    let incoming = TcpIncoming::from(listener).with_nodelay(Some(true));
    let serving = Server::builder().add_service(side).serve_with_incoming(incoming);
    serving.await.expect("a listener that stays open");
}

/// Returns the first message of a member.
fn hello(node: &str, members: &[String]) -> PeerMessage {
    let (node, members, machine) = (node.to_owned(), members.to_vec(), MACHINE.to_owned());
    PeerMessage { term: 0, kind: Some(Kind::Hello(Hello { node, members, machine })) }
}
