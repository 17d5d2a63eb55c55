//! A node that was removed while it was down or cut off. Its log does not say so, and no leader
//! sends it any more, so it has to be told by asking. Must never decide anything for the cluster:
//! it only sends this node's clients away.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

use client::status::ClusterStatus;
use servers::group::api::{Status, Trouble};
use servers::node::mailbox::Mailbox;

/// Interval at which a node without a leader asks the others.
const ASK_AGAIN: Duration = Duration::from_secs(5);

const TEXT: &str = "this node is no member of the cluster: it was removed while it was away; stop it, \
                    and delete its file and its data folder";

/// Whether the leader has said that this node is no member.
#[derive(Clone, Debug, Default)]
pub struct Removal(Arc<AtomicBool>);

impl Removal {
    /// Believes what the leader said before the start, and asks again while the node has no leader.
    pub fn watch(
        self,
        mailbox: Mailbox,
        first: Option<ClusterStatus>,
        ask: impl Fn() -> Option<ClusterStatus> + Send + 'static,
    ) {
        self.note(&mailbox.status(), first);
        thread::spawn(move || {
            while !mailbox.is_stopping() {
                thread::sleep(ASK_AGAIN);
                if mailbox.status().leader.is_none() {
                    let leader = ask();
                    self.note(&mailbox.status(), leader);
                } else {
                    self.0.store(false, Relaxed);
                }
            }
        });
    }

    fn note(&self, own: &Status, leader: Option<ClusterStatus>) {
        let Some(leader) = leader else { return };
        let id = format!("{:016x}", own.id.0);
        let is_removed = own.membership.is_member(own.id)
            && leader.members_version.is_some_and(|version| version > own.membership.version)
            && !leader.members.iter().any(|member| member.id == id);
        if !self.0.swap(is_removed, Relaxed) && is_removed {
            log::warn!("{TEXT}");
        }
    }

    /// Returns whether the node was removed. One that has a leader was added again.
    pub fn holds(&self, mailbox: &Mailbox) -> bool {
        self.0.load(Relaxed) && mailbox.status().leader.is_none()
    }

    /// Returns what a removed node reports, in place of the leader that it misses.
    pub fn trouble(own: &Status) -> Trouble {
        let lasts = own.troubles.iter().map(|trouble| trouble.lasts).max().unwrap_or(0);
        Trouble { kind: "no-member", about: None, lasts, text: TEXT.to_owned() }
    }
}
