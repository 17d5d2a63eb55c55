//! What a deep check says of this node when no digest has a majority, as with two data nodes, or
//! while a third one is down.
//!
//! Must never report a tie only because the digests of a healthy majority arrive one after another.

use std::collections::BTreeSet;

use messages::health::DataCondition;
use messages::{Membership, NodeId};
use states::{Time, quorum};

use super::{Digests, REPORT_TIMEOUT, reported_digest};

/// The result of a deep check in which no digest has a majority.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WithoutMajority {
    /// Another data voter has a different digest.
    Tie,
    /// No data voter has a different digest, and those that agree form a quorum with the witness.
    Unopposed,
}

impl Digests {
    /// Notes that a majority has decided the newest check.
    pub fn on_decided(&mut self) {
        self.undecided_since = None;
    }

    /// Returns what the last deep check says of the node `id` if no majority has decided it, once no
    /// other digest is expected. `holds_data` tells data nodes from a witness.
    pub fn without_majority(
        &mut self,
        id: NodeId,
        members: &Membership,
        holds_data: impl Fn(NodeId) -> bool,
        now: Time,
    ) -> Option<WithoutMajority> {
        let own = self.deep()?;
        let (mut agreeing, mut has_rival) = (BTreeSet::new(), false);
        let (mut is_expected, mut is_computing) = (false, false);
        for node in members.others(id).filter(|node| holds_data(*node)) {
            let Some(peer) = self.peers.get(&node) else {
                is_expected = true; // this node may have just started
                continue;
            };
            match reported_digest(&peer.report, own.check) {
                _ if peer.report.data_condition == DataCondition::DivergedState => {}
                Some(value) if value == own.value => drop(agreeing.insert(node)),
                Some(_) => has_rival = true,
                None if now < peer.heard + REPORT_TIMEOUT => {
                    is_expected = true;
                    is_computing |= peer.report.is_deep_check_running;
                }
                None => {}
            }
        }
        let accepts = |node| node == id || agreeing.contains(&node) || !holds_data(node);
        let result = if has_rival {
            WithoutMajority::Tie
        } else if !agreeing.is_empty() && quorum::is_quorum(members, accepts) {
            WithoutMajority::Unopposed
        } else {
            return None;
        };
        // A node that is far behind may never answer.
        let since = *self.undecided_since.get_or_insert(now);
        if is_computing || (is_expected && now < since + REPORT_TIMEOUT) {
            return None;
        }
        self.undecided_since = None;
        Some(result)
    }
}
