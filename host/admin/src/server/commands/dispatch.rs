//! The one dispatcher of the administrative commands, for the store and for embedded nodes. Every
//! reason to refuse such a command, except for permissions, belongs here, so that both have it.

use std::sync::Arc;

use messages::{LogIndex, MemberRoles};
use servers::group::admin::requests::Order;
use servers::node::mailbox::Readiness;
use states::{Role, quorum};

use super::View;
use crate::client::dialer::Dialer;
use crate::protocol::resp::Reply;
use crate::protocol::takeover::transfer::Transfer;
use crate::protocol::witness::HAS_NO_DATA;
use crate::server::audit;
use crate::server::backup::{self, Backup};
use crate::server::frontend::{Forwarding, Frontend};
use crate::server::node::Admin;

const EXPECTED_INDEX: &str = "ERR expected at most one argument, a log index";

impl Admin {
    /// Executes an administrative command. `backup` is the one that the client's connection reads.
    pub async fn dispatch(
        self: &Arc<Self>,
        frontend: &impl Frontend,
        words: &[&[u8]],
        backup: &mut Option<Backup>,
    ) -> Reply {
        let Some((name, arguments)) = words.split_first() else {
            return self.refuse_invalid();
        };
        let name = &*lower_case(name);
        let present = |files| frontend.present(files, self.settings.segment);
        match (name, arguments) {
            ("raft.status" | "raft.offer", []) => {
                Reply::text(self.describe(present(self.files().await)))
            }
            ("raft.status", [whose]) if whose.eq_ignore_ascii_case(b"leader") => {
                self.leader_status(frontend.caller()).await
            }
            ("raft.history", []) => Reply::text(self.history()),
            ("raft.record", [from]) => super::record(from, |from| self.record(present(None), from)),
            ("raft.log", [count]) => {
                super::log(count, &self.mailbox.log_tail(super::MOST_ENTRIES).await)
            }
            ("raft.snapshot", []) => self.snapshot(frontend).await,
            ("raft.backup", [step, arguments @ ..]) => {
                self.dispatch_backup(frontend, &lower_case(step), arguments, backup).await
            }
            ("raft.takeover", _) => {
                let step = self.takeover_step(frontend, arguments);
                audit::admin_request(frontend.actor(), name, arguments, step).await
            }
            ("raft.verify", []) => self.on_leader(frontend, name, &[], self.verify(frontend)).await,
            ("raft.upgrade", []) => {
                self.on_leader(frontend, name, &[], self.upgrade(frontend)).await
            }
            ("raft.transfer" | "raft.set", _) => {
                let order = self.order(frontend, name, arguments);
                self.on_leader(frontend, name, arguments, order).await
            }
            ("raft.member", [subcommand, arguments @ ..]) => {
                let name = &format!("{name}|{}", lower_case(subcommand));
                if let Some(refusal) = self.refusal_of_old_program(name, arguments).await {
                    return refusal;
                }
                let order = self.order(frontend, name, arguments);
                self.on_leader(frontend, name, arguments, order).await
            }
            _ => self.refuse_invalid(),
        }
    }

    async fn dispatch_backup(
        self: &Arc<Self>,
        frontend: &impl Frontend,
        step: &str,
        arguments: &[&[u8]],
        backup: &mut Option<Backup>,
    ) -> Reply {
        let is_store = !self.is_embedded();
        if !is_store && matches!((step, arguments), ("begin", [] | [_] | [_, _]) | ("stale", [])) {
            *backup = None; // the store keeps the old one if the new one fails
        }
        match (step, arguments) {
            ("begin", []) => self.begin_backup(frontend, None, backup).await,
            ("begin", [how]) if how.eq_ignore_ascii_case(b"compare") || !is_store => {
                self.begin_backup(frontend, Some(Readiness::Complete), backup).await
            }
            ("begin", [how, when])
                if how.eq_ignore_ascii_case(b"compare")
                    && when.eq_ignore_ascii_case(b"growing") =>
            {
                self.begin_backup(frontend, Some(Readiness::Growing), backup).await
            }
            ("stale", []) => self.begin_stale_backup(frontend, backup).await,
            ("read", []) => {
                let part = match backup {
                    Some(backup) => self.read_backup(backup).await,
                    None => None,
                };
                backup::advance(backup, part)
            }
            ("digests", [word]) if let Some(index) = log_index(word) => {
                self.read_digests(Some(index)).await
            }
            // Only the store can be archived.
            _ if !is_store => self.refuse_invalid(),
            ("digests", []) => self.read_digests(None).await,
            ("log", []) => self.read_log(frontend, None).await,
            ("log", [word]) if let Some(index) = log_index(word) => {
                self.read_log(frontend, Some(index)).await
            }
            ("report", [report]) => self.note_archive(Some(report)).await,
            ("forget", []) => self.note_archive(None).await,
            ("digests" | "log", _) => Reply::Error(EXPECTED_INDEX.into()),
            _ => self.refuse_invalid(),
        }
    }

    /// Refuses an invalid request. An embedded node says what it is, since the client may have
    /// taken it for the store.
    pub(crate) fn refuse_invalid(&self) -> Reply {
        Reply::Error(match &self.settings.application {
            Some(application) => format!(
                "ERR this node runs the application \"{application}\", not the key-value store, and \
                 answers only valid administrative commands, such as RAFT.STATUS"
            ),
            None => "ERR syntax error".to_owned(),
        })
    }

    /// Forwards a request to the leader, and adds it to the audit trail. Runs `here` instead if
    /// this node leads or finds no leader. `name` includes the subcommand, as in `raft.member|add`.
    async fn on_leader(
        &self,
        frontend: &impl Frontend,
        name: &str,
        arguments: &[&[u8]],
        here: impl Future<Output = Reply>,
    ) -> Reply {
        let execute = async {
            if frontend.view().status.role == Role::Leader {
                return here.await;
            }
            let mut words = Vec::from_iter(name.split('|').map(Vec::from));
            words.extend(arguments.iter().map(|word| word.to_vec()));
            let reply = match frontend.check_forwarding(&words).await {
                Forwarding::Allowed => self.forward(words, frontend.caller()).await,
                Forwarding::Denied(error) => Some(error),
                Forwarding::NoLeader => None,
            };
            match reply {
                Some(reply) => reply,
                None => here.await,
            }
        };
        audit::admin_request(frontend.actor(), name, arguments, execute).await
    }

    async fn snapshot(&self, frontend: &impl Frontend) -> Reply {
        if self.roles().witnesses.contains(&frontend.view().status.id) {
            return Reply::Error(format!("ERR {HAS_NO_DATA}"));
        }
        // An application's machine may be on disk, and need not be exported to shorten the log.
        let snapshot = match self.is_embedded() {
            true => self.mailbox.checkpoint().await,
            false => self.mailbox.snapshot().await,
        };
        frontend.view().snapshot(snapshot)
    }

    async fn takeover_step(&self, frontend: &impl Frontend, arguments: &[&[u8]]) -> Reply {
        match Transfer::read(arguments) {
            Some(Transfer::Users) if let Some(users) = frontend.export_users() => {
                Reply::Bulk(users)
            }
            _ => self.take_over(arguments).await,
        }
    }

    async fn verify(&self, frontend: &impl Frontend) -> Reply {
        let verified = self.mailbox.verify().await;
        frontend.view().verified(&verified, &self.roles().witnesses)
    }

    async fn upgrade(&self, frontend: &impl Frontend) -> Reply {
        let level = self.mailbox.raise_level().await;
        frontend.view().upgraded(level)
    }

    /// Executes a leadership transfer or a membership change at this node.
    pub(crate) async fn order(
        &self,
        frontend: &impl Frontend,
        name: &str,
        arguments: &[&[u8]],
    ) -> Reply {
        match self.admit(&frontend.view(), name, arguments) {
            Ok(order) => {
                let result = self.mailbox.administer(order).await;
                frontend.view().carried_out(result)
            }
            Err(refusal) => refusal,
        }
    }

    /// Parses a leadership transfer or a membership change. Refuses changes that Raft allows, but
    /// that would become unsafe if a node lost its disk.
    fn admit(&self, view: &View, name: &str, arguments: &[&[u8]]) -> Result<Order, Reply> {
        let (how, frozen) = match self.is_embedded() {
            true => {
                ("with Builder::members", self.lifecycle_status.borrow().why_members_are_fixed())
            }
            // Only applications migrate from `Node::start`.
            false => ("with cluster.members instead of --standalone", None),
        };
        // After losing its disk, such a node would ask nobody, and bootstrap a second cluster.
        if name == "raft.member|add" && self.settings.is_standalone {
            return Err(Reply::Error(format!("ERR this node runs alone; restart it {how} first")));
        }
        let roles = self.roles();
        match (view.parse_admin_request(name, arguments.iter().copied(), &roles)?, frozen) {
            (Order::Change(_), Some(why)) => Err(Reply::Error(format!("TRYAGAIN {why}"))),
            // The rules refuse this too, but cannot say why.
            (Order::Change(wanted), _)
                if name == "raft.member|remove"
                    && let Some(why) = quorum::witness_rule_violation(&wanted.voters, |node| {
                        roles.witnesses.contains(&node)
                    }) =>
            {
                Err(Reply::Error(format!(
                    "ERR {why}: use `raft member replace`, or remove the witness too"
                )))
            }
            (order, _) => Ok(order),
        }
    }

    /// Refuses to add an application's node whose program is too old for the cluster.
    async fn refusal_of_old_program(&self, name: &str, arguments: &[&[u8]]) -> Option<Reply> {
        let ("raft.member|add", [_version, _id, _name, _peer, address, ..], true) =
            (name, arguments, self.is_embedded())
        else {
            return None;
        };
        let (address, cluster) = (String::from_utf8_lossy(address).into_owned(), self.cluster());
        let check = move |dialer: &Dialer| dialer.check_program(&address, &cluster);
        let refusal = self.dial(check).await.ok()?.err()?;
        Some(Reply::Error(format!("ERR {refusal}")))
    }

    fn roles(&self) -> Arc<MemberRoles> {
        self.mailbox.published().checked_status().1.roles
    }
}

fn lower_case(word: &[u8]) -> String {
    String::from_utf8_lossy(word).to_ascii_lowercase()
}

fn log_index(word: &[u8]) -> Option<LogIndex> {
    str::from_utf8(word).ok()?.parse().ok().map(LogIndex)
}
