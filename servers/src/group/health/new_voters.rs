//! Tracks which members have only just become voters. Health reports list only voters, so the
//! absence of a new one says nothing about its links until each member has reported again.

use std::collections::BTreeMap;
use std::sync::Arc;

use messages::{Membership, NodeId};
use states::{Micros, Time};

use crate::group::integrity::digests::QUICK_CHECK_INTERVAL;

/// Time in which every member learns of a change, and sends its next report.
const REPORT_DELAY: Micros = Micros(2 * QUICK_CHECK_INTERVAL.0);

/// The voters that were added lately.
#[derive(Debug)]
pub(crate) struct NewVoters {
    known: Arc<Membership>,
    added_at: BTreeMap<NodeId, Time>,
}

impl NewVoters {
    pub fn new(members: &Arc<Membership>) -> NewVoters {
        NewVoters { known: Arc::clone(members), added_at: BTreeMap::new() }
    }

    pub fn update(&mut self, members: &Arc<Membership>, now: Time) {
        if Arc::ptr_eq(&self.known, members) {
            return;
        }
        self.added_at.retain(|node, _| members.is_voter(*node));
        let is_new = |node: &NodeId| members.is_voter(*node) && !self.known.is_voter(*node);
        self.added_at.extend(members.all().filter(is_new).map(|node| (node, now)));
        self.known = Arc::clone(members);
    }

    pub fn contains(&self, node: NodeId, now: Time) -> bool {
        self.added_at.get(&node).is_some_and(|at| now < *at + REPORT_DELAY)
    }
}
