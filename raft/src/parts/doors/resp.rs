//! The server for Redis's protocol.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use library::NodeId;
use states::{Time, WallTime};

pub use ::redis_server::{Backend, serve};

forward! {
    to redis_server;
    type Access;
    fn changes_no_key(name: &[u8]) -> bool;
    fn commands() -> BTreeSet<&'static str>;
}

pub type Door = inner::RedisServer;
pub type RedisServer = inner::RedisServer;
pub type FullMember = inner::Member;
pub type FullSettings = inner::Settings;

pub mod http {
    forward! {
        to redis_server::http;
        type Http<B>;
    }
}

pub mod parameters {
    use std::collections::BTreeMap;

    use crate::doors::resp::FullSettings;
    use crate::store::arguments::Arguments;

    forward! {
        to redis_server::parameters;
        fn get(settings: &FullSettings, asked: Arguments) -> BTreeMap<Vec<u8>, String>;
    }
}

pub mod parser {
    pub use ::redis_server::parser::{Progress, ProtocolError};

    forward! {
        to redis_server::parser;
        type Parser;
        const MAX_ARGUMENTS: i64;
        const MAX_LINE: usize;
    }
}

pub mod replies {
    pub use ::redis_server::replies::{Next, put};

    forward! {
        to redis_server::replies;
        type Asked, Replies<'a>;
        fn body(bulk: &[u8]) -> Option<&[u8]>;
        fn parts(array: &[u8]) -> Option<Vec<&[u8]>>;
    }
}

pub mod sentinel {
    forward! {
        to redis_server::sentinel;
        type Sentinel<B>;
    }
}

/// Time after which a node that was not heard counts as unreachable.
const SILENT_AFTER: Duration = Duration::from_millis(450);

/// Name and address of a node, for clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The node's name.
    pub name: String,
    /// The node's address for clients, `host:port`.
    pub client: String,
}

/// Settings of the server. [`FullSettings`] has more.
#[derive(Clone, Debug)]
pub struct Settings {
    /// This node's id.
    pub node: NodeId,
    /// The nodes of the cluster, as configured. The log may state others.
    pub members: BTreeMap<NodeId, Member>,
    /// Port at which the server listens, for `INFO` and `CONFIG GET`.
    pub port: u16,
    /// Maximum size of a request, in bytes.
    pub max_request: usize,
    /// Maximum number of connections at the same time.
    pub max_clients: usize,
    /// Time after which a client is disconnected if it reads none of its replies while the kernel's
    /// buffers are full.
    pub write_stall: Duration,
    /// The node's monotonic clock, for the time at which requests arrive.
    pub clock: fn() -> Time,
    /// The wall clock, for `TIME`.
    pub wall: fn() -> WallTime,
}

impl From<Settings> for FullSettings {
    fn from(settings: Settings) -> FullSettings {
        let Settings { node, members, port, max_request, max_clients, write_stall, clock, wall } =
            settings;
        let full = |Member { name, client }| FullMember { name, client, peer: String::new() };
        let members = members.into_iter().map(|(id, member)| (id, full(member))).collect();
        FullSettings {
            node,
            members,
            port,
            max_request,
            max_clients,
            write_stall,
            clock,
            wall,
            unavailable: ::config::Unavailable::default(),
            access: Access::default(),
            silent_after: SILENT_AFTER,
        }
    }
}

/// `CONFIG GET`.
pub mod config {
    use std::collections::BTreeMap;

    use store::arguments::Arguments;

    use super::{FullSettings, parameters};

    /// Returns the parameters that match any of the patterns, with their values.
    pub fn get(
        settings: &(impl Clone + Into<FullSettings>),
        patterns: Arguments,
    ) -> BTreeMap<Vec<u8>, String> {
        parameters::get(&settings.clone().into(), patterns)
    }
}
