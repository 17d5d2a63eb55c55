//! The Redis servers that replicate this node. They are not cluster members: they count towards no
//! majority and no `WAIT`, and clients are never sent to them.

use std::cell::{Cell, RefCell};
use std::rc::{Rc, Weak};
use std::sync::Arc;

use states::Time;
use store::export::{CloseReason, ReplicaOutput};

/// Maximum number of replicas and full copies at one node. Each pins the data that has changed
/// since it began.
pub const MAX_REPLICAS: usize = 4;

/// The progress of a replica's synchronization.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ReplicaStage {
    Copying,
    /// The replica was sent the full copy, and has not acknowledged it yet.
    Loading,
    Online,
}

/// The replication link to one Redis replica. Its outlet closes when this is dropped.
pub struct Replica {
    pub outlet: Arc<ReplicaOutput>,
    /// The replication ID. It differs for each link, since no link can be resumed.
    pub id: String,
    /// The address at which the replica says that it accepts clients.
    pub address: (String, u16),
    pub stage: Cell<ReplicaStage>,
    pub acknowledged: Cell<u64>,
    /// When the replica last sent an acknowledgement, or else when the link began.
    pub heard: Cell<Time>,
}

impl Replica {
    /// Returns the replica's fields for `INFO`.
    pub fn line(&self, now: Time) -> String {
        let Replica { id, address: (ip, port), outlet, .. } = self;
        let state = ["copying", "loading", "online"][self.stage.get() as usize];
        format!(
            "ip={ip},port={port},state={state},replid={id},target={},produced={},offset={},lag={}",
            outlet.terms.target,
            outlet.produced(),
            self.acknowledged.get(),
            (now - self.heard.get()).0 / 1_000_000,
        )
    }
}

impl Drop for Replica {
    fn drop(&mut self) {
        self.outlet.close(CloseReason::Left);
    }
}

/// All replication links of a node.
#[derive(Default)]
pub struct Replicas {
    links: RefCell<Vec<Weak<Replica>>>,
    /// Why a link was last refused or closed, until one is online again.
    pub problem: RefCell<String>,
}

impl Replicas {
    /// Returns the links, oldest first.
    pub fn all(&self) -> Vec<Rc<Replica>> {
        self.links.borrow().iter().filter_map(Weak::upgrade).collect()
    }

    pub fn add(&self, replica: &Rc<Replica>) {
        let mut links = self.links.borrow_mut();
        links.retain(|link| link.strong_count() > 0);
        links.push(Rc::downgrade(replica));
    }

    /// Records why a link ends. Logs the reason only if it is new, since a replica retries every
    /// second.
    pub fn record_problem(&self, address: &str, why: &str) {
        if self.problem.replace(why.to_owned()) != why {
            log::warn!("cannot replicate to the replica at {address}: {why}");
        }
    }
}
