//! Whom a simulated node can call, and whose connections it keeps. The production code decides both.

use messages::NodeId;
use servers::machine::StateMachine;
use servers::peers::registry::LinkState;
use servers::transport::Lane;
use servers::transport::lanes::admission::{Admission, Caller};
use servers::transport::lanes::preamble;

use super::Node;

/// Interval at which the real driver checks for peers to reconnect to, in microseconds.
const REDIAL_EVERY: u64 = 500_000;

/// A process, by its node and its run.
pub(crate) type ProcessId = (NodeId, u32);

/// A connection from another process.
pub(super) struct Connection {
    from: ProcessId,
    lane: Lane,
    caller: Caller,
}

impl<M: StateMachine> Node<M> {
    /// Updates peer addresses as the real driver does after a turn. Returns the peers to reconnect
    /// to.
    pub(crate) fn redial(&mut self, now: u64) -> Vec<NodeId> {
        let Some(up) = &mut self.up else { return Vec::new() };
        for contact in &up.server.replica().membership().contacts {
            up.gate.directory.learn(contact);
        }
        if now < up.redials_at {
            return Vec::new();
        }
        up.redials_at = now + REDIAL_EVERY;
        up.gate.directory.redial(&up.server, |_| LinkState::Up).into_keys().collect()
    }

    /// The address at which it calls a node, if it has one.
    pub(crate) fn address_of(&self, node: NodeId) -> Option<&str> {
        self.up.as_ref()?.gate.directory.addresses.dialed_address(node)
    }

    /// Accepts a connection, unless it has that one. Returns the process whose connection it has
    /// closed for that.
    pub(crate) fn accept(&mut self, from: ProcessId, lane: Lane, now: u64) -> Option<ProcessId> {
        let inbound = &mut self.up.as_mut()?.inbound;
        if inbound.iter().any(|it| (it.from, it.lane) == (from, lane)) {
            return None;
        }
        let (name, origin) = (preamble::name(from.0, lane), Some((from.1.into(), 0)));
        let new = Connection { from, lane, caller: Caller { name, origin, accepted: now } };
        match new.caller.admission(inbound.iter().map(|it| &it.caller)) {
            Admission::Added => inbound.push(new),
            Admission::Replaces(place) => {
                return Some(std::mem::replace(&mut inbound[place], new).from);
            }
            Admission::Outdated => {}
        }
        None
    }

    /// Drops the connections of a process that has ended.
    pub(crate) fn hang_up(&mut self, from: ProcessId) {
        self.up.iter_mut().for_each(|up| up.inbound.retain(|it| it.from != from));
    }

    /// Its present or last process.
    pub(crate) fn process_id(&self) -> ProcessId {
        (self.id, self.run)
    }
}
