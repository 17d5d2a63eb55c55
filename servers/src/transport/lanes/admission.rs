//! Which inbound connection a new one replaces. Must never let two running processes of one node
//! evict each other: a replaced host may keep calling, and only the gate can tell which one counts.

/// Maximum number of processes of one node that are connected at once. The connections of a host
/// that has lost power stay for some seconds.
const MAX_PROCESSES_PER_NODE: usize = 4;

/// What is known of a connection when it has sent its hello.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caller {
    /// The connection's name, which consists of node and lane.
    pub name: Vec<u8>,
    /// The process that has opened the connection, and the connection's number there, if known.
    pub origin: Option<(u64, u64)>,
    /// Number of connections accepted up to this one.
    pub accepted: u64,
}

/// The decision on a new inbound connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    /// The connection is added to the others.
    Added,
    /// The connection replaces the one at this index.
    Replaces(usize),
    /// The connection is refused, since a newer one has taken its place.
    Outdated,
}

impl Caller {
    /// Decides whether to admit this connection, given the existing ones.
    pub fn admission<'a>(&self, present: impl Iterator<Item = &'a Caller>) -> Admission {
        let namesakes = Vec::from_iter(present.enumerate().filter(|(_, it)| it.name == self.name));
        let earliest = || namesakes.iter().min_by_key(|(_, other)| other.accepted);
        let rival = namesakes.iter().find(|(_, other)| !self.is_of_another_process(other));
        match rival.or_else(|| earliest().filter(|_| namesakes.len() >= MAX_PROCESSES_PER_NODE)) {
            None => Admission::Added,
            Some((place, other)) if self.follows(other) => Admission::Replaces(*place),
            Some(_) => Admission::Outdated,
        }
    }

    fn is_of_another_process(&self, other: &Caller) -> bool {
        self.origin.zip(other.origin).is_some_and(|(own, its)| own.0 != its.0)
    }

    /// Returns whether this connection was opened after another one.
    fn follows(&self, other: &Caller) -> bool {
        match (self.origin, other.origin) {
            (Some((process, number)), Some((same, earlier))) if process == same => number > earlier,
            _ => self.accepted > other.accepted,
        }
    }
}
