//! The servers of Redis that replicate this node. They are no members: no majority and no `WAIT`
//! counts them, and clients are never sent to them.

use std::cell::{Cell, RefCell};
use std::rc::{Rc, Weak};
use std::sync::Arc;

use states::Time;
use store::export::{CloseReason, Outlet};

/// Maximum number of replicas and copies at one node. Each holds data that has changed meanwhile.
pub const MOST_REPLICAS: usize = 4;

/// How far a replica is.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ReplicaStage {
    Copying,
    /// It was sent the copy, and has not acknowledged that.
    Loading,
    Online,
}

/// One link. Its outlet closes when this is dropped.
pub struct Replica {
    pub outlet: Arc<Outlet>,
    /// Differs for each link, since none can be resumed.
    pub id: String,
    /// Where the replica takes its clients, as it says.
    pub address: (String, u16),
    pub stage: Cell<ReplicaStage>,
    pub acknowledged: Cell<u64>,
    /// When it acknowledged last, or else when the link began.
    pub heard: Cell<Time>,
}

impl Replica {
    /// Returns its fields in `INFO`.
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

/// All links of a node.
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

    /// Notes why a link ends, and logs that unless it is known: a replica tries again each second.
    pub fn note_problem(&self, address: &str, why: &str) {
        if self.problem.replace(why.to_owned()) != why {
            log::warn!("cannot replicate to the replica at {address}: {why}");
        }
    }
}
