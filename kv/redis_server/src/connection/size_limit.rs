//! The maximum size of a request, and the setting or resource that imposes it.

use std::fmt;

use console::units::rounded_size;
use messages::NodeId;
use servers::group::api::Status;
use store::capacity::{Capacity, Limits, REQUEST_MEMORY_DIVISOR, largest_request};
use store::{MAX_UNSTAGED, reply};

use crate::server::RedisServer;

/// A size limit for requests and transactions, with its cause for the error message.
pub struct SizeLimit {
    pub bytes: usize,
    cause: Cause,
}

enum Cause {
    Fixed(&'static str),
    /// The limit derives from the memory of the named node.
    Memory(Box<str>),
}

impl SizeLimit {
    /// The limit for commands that must fit into one log entry.
    pub const UNSTAGED: SizeLimit = SizeLimit::fixed(MAX_UNSTAGED, "for this command");

    const fn fixed(bytes: usize, cause: &'static str) -> SizeLimit {
        SizeLimit { bytes, cause: Cause::Fixed(cause) }
    }

    fn capped_by_memory(self, memory: u64, node: &str) -> SizeLimit {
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
            Some(host) => configured.capped_by_memory(host.memory, "this node"),
            None => configured,
        }
    }

    /// Returns the limit on requests that enter the log. The error names a data node whose memory
    /// is unknown.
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
                Some(memory) => Ok(limit.capped_by_memory(memory, &name)),
                None => Err(name),
            }
        })
    }

    /// Returns the error reply saying that `subject` exceeds the limit.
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
            Cause::Memory(node) => write!(f, "1/{REQUEST_MEMORY_DIVISOR} of the memory of {node}")?,
        }
        write!(f, "): {}", rounded_size(self.bytes as u64))
    }
}
