//! The administrative port of an embedded node. With a secret, it must tell nothing to those who
//! have not proved it. Certificates are checked before, by the port's encryption.

use std::sync::Arc;
use std::time::Duration;

use messages::LogIndex;
use servers::net::listen::Listeners;
use servers::net::socket::Encryption;

use crate::client::dialer::Dialer;
use crate::protocol::protection;
use crate::protocol::resp::Reply;
use crate::server::audit::{self, Actor, User};
use crate::server::backup::{self, Backup};
use crate::server::commands::{self, MOST_ENTRIES, dispatch, dispatch_or_forward};
use crate::server::forwarding::Caller;
use crate::server::metrics;
use crate::server::node::Admin;
use crate::server::resp_server::{self, Connection};

/// Maximum size of a request, in bytes. The longest has the names and addresses of two sites.
const MAX_REQUEST: usize = 16 << 10;

const DENIED: &str =
    "DENIED this node answers only those who know its secret. Set $RAFT_CLUSTER_SECRET";

impl Admin {
    /// Answers at an embedded node's administrative port, and keeps its record, until it stops.
    pub async fn serve(
        self: Arc<Self>,
        listeners: Listeners,
        encryption: Option<Arc<dyn Encryption>>,
    ) {
        let shared = Arc::clone(&self);
        let answer = move |connection| Arc::clone(&shared).answer(connection);
        let take_client_latency = || std::mem::take(&mut self.counters().client_latency);
        let count_leader = || self.counters().leaders_seen += 1;
        // An application's requests are timed from its own thread, so they include this one's lag.
        let record = self.record_frames(|| self.present(None), take_client_latency, drop);
        tokio::select! {
            () = resp_server::serve(listeners, encryption, answer) => {}
            () = record => {}
            () = metrics::count_leaders(self.mailbox.published().leadership(), count_leader) => {}
            () = self.mailbox.stopping() => {}
        }
    }

    /// Sets the cluster's lease, as `RAFT.SET` does. Returns whether that was done.
    pub async fn set_lease(&self, lease: Duration) -> bool {
        let millis = lease.as_millis().to_string();
        !matches!(
            dispatch(self, "raft.set", ["lease", &millis].map(str::as_bytes)).await,
            Reply::Error(_)
        )
    }

    async fn answer(self: Arc<Self>, mut connection: Connection) -> Option<()> {
        connection.max_request = MAX_REQUEST;
        let mut backup = None;
        loop {
            let words = connection.request().await?;
            if self.settings.locks[protection::SECRET] && !connection.knows_secret() {
                return connection.reply(&Reply::Error(DENIED.into())).await;
            }
            let Some((name, arguments)) = words.split_first() else {
                return connection.reply(&self.refusal()).await;
            };
            connection.admit(MAX_REQUEST);
            let actor = connection.actor();
            let reply = self.execute(&lower_case(name), arguments, actor, &mut backup).await;
            connection.reply(&reply).await?;
        }
    }

    async fn execute(
        &self,
        name: &str,
        arguments: &[Vec<u8>],
        actor: Actor,
        backup: &mut Option<Backup>,
    ) -> Reply {
        match (name, arguments) {
            ("ping", []) => Reply::Status("PONG".into()),
            ("raft.status" | "raft.offer", []) => {
                Reply::text(self.describe(self.present(self.files().await), 0, false))
            }
            ("raft.status", [whose]) if whose.eq_ignore_ascii_case(b"leader") => {
                self.leader_status(caller(&actor)).await
            }
            ("raft.takeover", _) => {
                let arguments = Vec::from_iter(arguments.iter().map(Vec::as_slice));
                audit::admin_request(actor, name, &arguments, self.take_over(&arguments)).await
            }
            ("raft.history", []) => Reply::text(self.history()),
            ("raft.record", [from]) => {
                commands::record(from, |from| Some(self.record(self.present(None), from)))
            }
            ("raft.log", [count]) => {
                commands::log(count, &self.mailbox.log_tail(MOST_ENTRIES).await)
            }
            ("raft.backup", [step] | [step, _]) if step.eq_ignore_ascii_case(b"begin") => {
                let (begun, reply) = self.begin_backup(arguments.len() > 1).await;
                *backup = begun;
                reply
            }
            ("raft.backup", [step]) if step.eq_ignore_ascii_case(b"stale") => {
                let (begun, reply) = self.begin_stale_backup().await;
                *backup = begun;
                reply
            }
            ("raft.backup", [step, index]) if step.eq_ignore_ascii_case(b"digests") => {
                match str::from_utf8(index).ok().and_then(|digits| digits.parse().ok()) {
                    Some(index) => self.read_digests(Some(LogIndex(index))).await,
                    None => self.refusal(),
                }
            }
            ("raft.backup", [step]) if step.eq_ignore_ascii_case(b"read") => {
                let part = match backup {
                    Some(backup) => Some((backup.next, self.read_backup(backup).await)),
                    None => None,
                };
                backup::advance(backup, part)
            }
            ("raft.snapshot", []) => dispatch(self, name, []).await,
            ("raft.verify" | "raft.upgrade", []) | ("raft.transfer" | "raft.set", _) => {
                self.execute_at_leader(name, arguments, actor).await
            }
            ("raft.member", [subcommand, arguments @ ..]) => {
                let name = format!("{name}|{}", lower_case(subcommand));
                if let ("raft.member|add", [_version, _id, _name, _peer, address, ..]) =
                    (&*name, arguments)
                {
                    let (address, cluster) =
                        (String::from_utf8_lossy(address).into_owned(), self.cluster());
                    let check = move |dialer: &Dialer| dialer.check_program(&address, &cluster);
                    if let Ok(Err(refusal)) = self.dial(check).await {
                        return Reply::Error(format!("ERR {refusal}"));
                    }
                }
                self.execute_at_leader(&name, arguments, actor).await
            }
            _ => self.refusal(),
        }
    }

    async fn execute_at_leader(&self, name: &str, arguments: &[Vec<u8>], actor: Actor) -> Reply {
        let arguments = Vec::from_iter(arguments.iter().map(Vec::as_slice));
        let caller = caller(&actor);
        let forward = |words| self.forward(words, caller);
        let execute = dispatch_or_forward(self, name, arguments.clone(), forward);
        audit::admin_request(actor, name, &arguments, execute).await
    }

    fn refusal(&self) -> Reply {
        Reply::Error(format!(
            "ERR this node runs the application \"{}\", not the key-value store, and answers only \
             valid administrative commands, such as RAFT.STATUS",
            self.settings.application.as_deref().unwrap_or_default()
        ))
    }
}

fn caller(actor: &Actor) -> Caller {
    if matches!(actor.user, User::Secret) { Caller::KnowsSecret } else { Caller::DefaultUser }
}

fn lower_case(word: &[u8]) -> String {
    String::from_utf8_lossy(word).to_ascii_lowercase()
}
