//! The maximum size of a request, and what decides it.

use std::fmt;

use console::units::rounded_size;
use messages::NodeId;
use servers::group::api::Status;
use store::capacity::{Capacity, Limits, PARTS_FOR_REQUEST, largest_request};
use store::{MAX_UNSTAGED, reply};

use crate::server::RedisServer;

/// A limit on requests and transactions.
pub struct SizeLimit {
    pub bytes: usize,
    cause: Cause,
}

enum Cause {
    Fixed(&'static str),
    /// The memory of the node that this describes.
    Memory(Box<str>),
}

impl SizeLimit {
    pub const OF_COMMAND: SizeLimit = SizeLimit::fixed(MAX_UNSTAGED, "for this command");

    const fn fixed(bytes: usize, cause: &'static str) -> SizeLimit {
        SizeLimit { bytes, cause: Cause::Fixed(cause) }
    }

    fn within(self, memory: u64, node: &str) -> SizeLimit {
        let bytes = largest_request(memory);
        if bytes < self.bytes {
            SizeLimit { bytes, cause: Cause::Memory(node.into()) }
        } else {
            self
        }
    }

    /// Returns the limit on what this node reads from a client.
    pub fn of_node(server: &RedisServer) -> SizeLimit {
        let configured = SizeLimit::fixed(server.settings.max_request, "client.max_request");
        match server.memory.host.get() {
            Some(host) => configured.within(host.memory, "this node"),
            None => configured,
        }
    }

    /// Returns the limit on what enters the log, or describes a data node whose memory is unknown.
    pub fn of_cluster(
        server: &RedisServer,
        status: &Status,
        capacity: &Capacity,
    ) -> Result<SizeLimit, String> {
        let readable = SizeLimit::fixed(Limits::of(capacity.limit()).reply, "half of maxmemory");
        server.members(status).data_holders().try_fold(readable, |limit, node: NodeId| {
            let name = server.member(status, node).map_or_else(|| node.to_string(), |it| it.name);
            let name = format!("node {name}");
            match capacity.memory_of(node) {
                Some(memory) => Ok(limit.within(memory, &name)),
                None => Err(name),
            }
        })
    }

    /// Returns the error reply for what is too large.
    pub fn refusal(&self, subject: &str) -> Vec<u8> {
        let mut error = Vec::new();
        reply::error(&mut error, &format!("ERR {subject} exceeds {self}"));
        error
    }
}

impl fmt::Display for SizeLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the limit of a request (")?;
        match &self.cause {
            Cause::Fixed(cause) => f.write_str(cause)?,
            Cause::Memory(node) => write!(f, "1/{PARTS_FOR_REQUEST} of the memory of {node}")?,
        }
        write!(f, "): {}", rounded_size(self.bytes as u64))
    }
}
