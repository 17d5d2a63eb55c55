//! The port for clients of a node that has no cluster yet, and how nodes ask each other there. Nodes
//! get its offer (`docs/internals/wire.md`), and clients an error that says why it waits. If there is
//! a secret, it must never show the offer to one who has not proved it. It takes `RAFT.TAKEOVER` only
//! from those who could log in if the node ran.

use std::collections::BTreeSet;
use std::hint::black_box;
use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use admin::protocol::protection::PING_AS_CLIENT;
use admin::protocol::{report, takeover};
use admin::server::audit;
use admin::server::resp_server::{self, Connection};
use admin::server::takeover::{Requests, call_driver};
use admin::{Dialer, Reply, Unanswered};
use config::Password;
use console::exit::Failure;
use console::text;
use messages::{ClusterId, Level, NodeId, NodeKind};
use serde::{Deserialize, Serialize};
use servers::lifecycle::HostAnswer;
use servers::lifecycle::bootstrap::Offer;
use servers::net::listen::BoundAddress;
use servers::net::socket::Encryption;
use servers::os::log;
use servers::os::threads::{named, spawn_when_possible};
use servers::storage::application::Application;
use succession::Claim;
use tokio::runtime;
use tokio::sync::watch;

use crate::error::failed;
use crate::{DriverSettings, ports};

/// Without a secret, only this command tells a node from a client.
const OFFER: &str = "RAFT.OFFER";
const LOADING: &str = "LOADING";

/// An [`Offer`] in JSON.
#[derive(Deserialize, Serialize)]
struct Written {
    name: String,
    members: BTreeSet<String>,
    level: u64,
    ticket: u64,
    seen: Option<u64>,
    objection: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    restores: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    application: Option<String>,
    #[serde(default)]
    witness: bool,
    #[serde(default)]
    standby: bool,
    /// The epoch, the service and the predecessors.
    #[serde(skip_serializing_if = "Option::is_none")]
    claim: Option<(u64, u64, Vec<u64>)>,
}

/// Asks a host for its report or offer. Those of another application never reach the lifecycle.
pub fn ask(dialer: &Dialer, own: &Application, address: &str, timeout: Duration) -> HostAnswer {
    let reply = match dialer.status(address, timeout) {
        Err(Unanswered::Empty(_)) => dialer.json(address, timeout, OFFER),
        reply => reply,
    };
    match reply {
        Ok(json) => {
            let its = report::application(&json).map_or(Application::Store, Application::Named);
            match report::read(&json)
                .map(HostAnswer::Report)
                .or_else(|| offer_in(&json).map(HostAnswer::Empty))
            {
                None => HostAnswer::Silent("that is not a Raft node".to_owned()),
                Some(_) if its != *own => HostAnswer::Denied(format!("it runs {its}, not {own}")),
                Some(answer) => answer,
            }
        }
        Err(Unanswered::Outdated(outdated)) => HostAnswer::Outdated(outdated.to_string()),
        Err(Unanswered::Down) => HostAnswer::Down,
        Err(Unanswered::Busy) => HostAnswer::Busy,
        Err(Unanswered::Silent(why) | Unanswered::Empty(why)) => HostAnswer::Silent(why),
        Err(Unanswered::Denied { why, is_about_password })
            if !is_about_password || *own != Application::Store =>
        {
            HostAnswer::Denied(why)
        }
        Err(Unanswered::Denied { why, .. }) => HostAnswer::Denied(format!(
            "{why} for this node, or give all nodes a cluster.secret: they need no password then"
        )),
    }
}

/// Returns the offer that a node has answered, if that is one.
fn offer_in(json: &[u8]) -> Option<Offer> {
    let Written {
        name,
        members,
        level,
        ticket,
        seen,
        objection,
        restores,
        witness,
        standby,
        claim,
        ..
    } = serde_json::from_slice(json).ok()?;
    let (level, ticket, seen) = (Level(level), NodeId(ticket), seen.map(ClusterId));
    let kind = match (witness, standby) {
        (true, _) => NodeKind::Witness,
        (false, true) => NodeKind::Standby,
        (false, false) => NodeKind::Data,
    };
    let (epoch, service, predecessors) = claim.unwrap_or_default();
    let predecessors = predecessors.into_iter().map(ClusterId).collect();
    let claim = Claim { epoch, service: ClusterId(service), predecessors };
    Some(Offer { name, members, level, ticket, seen, objection, restores, kind, claim })
}

struct Replies {
    for_nodes: Reply,
    for_clients: Reply,
}

impl Replies {
    fn new(application: &Application, offer: &Offer, why: &str) -> Replies {
        let Offer { name, members, level, ticket, seen, objection, restores, kind, claim } =
            offer.clone();
        let (level, ticket, seen) = (level.0, ticket.0, seen.map(|cluster| cluster.0));
        let application = application.name().map(str::to_owned);
        let json = serde_json::to_string(&Written {
            name,
            members,
            level,
            ticket,
            seen,
            objection,
            restores,
            application,
            witness: kind == NodeKind::Witness,
            standby: kind == NodeKind::Standby,
            claim: (claim.epoch > 0).then(|| {
                (claim.epoch, claim.service.0, claim.predecessors.iter().map(|it| it.0).collect())
            }),
        });
        let json = json.expect("strings and numbers only");
        Replies {
            for_nodes: Reply::Bulk(json.into_bytes()),
            for_clients: Reply::Error(format!("{LOADING} {}", text::plain(why))),
        }
    }
}

/// Who gets in, and where their steps of a takeover go.
struct Access {
    has_secret: bool,
    password: Option<Password>,
    /// Without a secret or a password, only clients on this host get in.
    is_protected: bool,
    max_request: usize,
    requests: Requests,
}

impl Access {
    /// Returns why a connection may not take part in a takeover, if that is so.
    fn refusal(&self, connection: &Connection, is_logged_in: bool) -> Option<&'static str> {
        match (self.has_secret, &self.password) {
            (true, _) => (!connection.knows_secret()).then_some(
                "DENIED this node is empty, and needs the cluster's secret. Set $RAFT_CLUSTER_SECRET",
            ),
            (_, Some(_)) => {
                (!is_logged_in).then_some("NOAUTH this node is empty, and needs its own password.")
            }
            (_, None) => (self.is_protected && !connection.is_local())
                .then_some("DENIED this node runs in protected mode, and serves only its own host"),
        }
    }

    /// Returns whether a request is `AUTH` with the node's own password.
    fn is_login(&self, words: &[&[u8]]) -> bool {
        let ([name, given] | [name, b"default", given]) = words else { return false };
        // Every byte is compared, so that the time tells nothing of the password's beginning.
        let is_own = |own: &Password| {
            let pairs = own.expose().iter().zip(*given);
            let difference = pairs.fold(0, |bits, (one, other)| black_box(bits | (one ^ other)));
            difference == 0 && own.expose().len() == given.len()
        };
        name.eq_ignore_ascii_case(b"auth") && self.password.as_ref().is_some_and(is_own)
    }
}

/// Answers at the port until it is dropped.
pub struct BootstrapPort {
    offer: Offer,
    application: Application,
    replies: watch::Sender<Replies>,
    /// After `replies`, whose end ends it.
    _thread: Joined,
}

struct Joined(Option<JoinHandle<()>>);

impl Drop for Joined {
    fn drop(&mut self) {
        self.0.take().map(JoinHandle::join); // the node needs the port
    }
}

impl BootstrapPort {
    /// Begins to answer, on a thread of its own.
    pub fn open(
        settings: &DriverSettings,
        requests: Requests,
        offer: &Offer,
        why: &str,
    ) -> Result<BootstrapPort, Failure> {
        let claimed = ports::for_clients(&settings.config, |_| Ok(()))?;
        let (encryption, application) =
            (settings.security.clients.clone(), settings.application.clone());
        let config = &settings.config;
        let access = Access {
            has_secret: config.secret.get().is_some(),
            password: config.password.clone(),
            is_protected: application == Application::Store
                && config.protected
                && !config.tls.client_certificates,
            max_request: usize::try_from(config.max_request).unwrap_or(usize::MAX),
            requests,
        };
        let (replies, shown) = watch::channel(Replies::new(&application, offer, why));
        let runtime =
            runtime::Builder::new_current_thread().enable_all().build().map_err(failed)?;
        let answer = move || {
            if let Err(error) = runtime.block_on(serve(claimed, encryption, access, shown)) {
                log::error!("cannot reply to the other members: {error}");
            }
        };
        let _thread = Joined(Some(spawn_when_possible(|| named("lobby"), answer)));
        Ok(BootstrapPort { offer: offer.clone(), application, replies, _thread })
    }

    /// Returns what the node offers.
    pub fn offer(&self) -> &Offer {
        &self.offer
    }

    /// Sets the offer, and the reason why this node waits.
    pub fn show(&mut self, offer: &Offer, why: &str) {
        self.offer = offer.clone();
        self.replies.send_replace(Replies::new(&self.application, offer, why));
    }
}

async fn serve(
    claimed: BoundAddress,
    encryption: Option<Arc<dyn Encryption>>,
    access: Access,
    replies: watch::Receiver<Replies>,
) -> io::Result<()> {
    let (listeners, mut end) = (claimed.listen()?, replies.clone());
    let access = Arc::new(access);
    let answer = move |connection| answer(connection, Arc::clone(&access), replies.clone());
    tokio::select! {
        () = resp_server::serve(listeners, encryption, answer) => {}
        _ = end.wait_for(|_| false) => {}
    }
    Ok(())
}

async fn answer(
    mut connection: Connection,
    access: Arc<Access>,
    replies: watch::Receiver<Replies>,
) -> Option<()> {
    let (mut is_node, mut is_logged_in) = (connection.knows_secret(), false);
    loop {
        let words = connection.request().await?;
        let words = Vec::from_iter(words.iter().map(Vec::as_slice));
        is_node &= words != PING_AS_CLIENT.map(str::as_bytes);
        let reply = match &words[..] {
            [name, arguments @ ..] if name.eq_ignore_ascii_case(takeover::COMMAND.as_bytes()) => {
                match access.refusal(&connection, is_logged_in) {
                    Some(refusal) => Reply::Error(refusal.to_owned()),
                    None => {
                        connection.admit(access.max_request);
                        let step = call_driver(&access.requests, arguments, |_, _| None);
                        audit::admin_request(connection.actor(), "raft.takeover", arguments, step)
                            .await
                    }
                }
            }
            _ if is_node || (!access.has_secret && words == [OFFER.as_bytes()]) => {
                replies.borrow().for_nodes.clone()
            }
            _ => {
                is_logged_in |= access.is_login(&words);
                replies.borrow().for_clients.clone()
            }
        };
        connection.reply(&reply).await?;
    }
}
