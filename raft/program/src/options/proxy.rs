//! The arguments of `raft proxy`.

use std::num::NonZeroU32;

use structopt::StructOpt;

/// Gives applications one address that hides failovers
#[derive(Debug, StructOpt)]
#[structopt(after_help = "\
Run it on each host of your application, and point Redis clients at it. Their
connections continue when a node dies, hangs or restarts, and each write is
applied once. Clients log in as they would at a node. For TLS to the nodes, set
$RAFT_CACERT, and $RAFT_CERT and $RAFT_KEY if they ask for a certificate.

EXAMPLE:
    raft proxy --at a.example:7001,b.example:7001,c.example:7001")]
pub struct Proxy {
    /// Addresses of some or all nodes [default: $RAFT_AT, else $RAFT_CLUSTER_MEMBERS]
    #[structopt(long, value_name = "HOST:PORT,...")]
    pub at: Option<String>,
    /// Listen address for clients
    #[structopt(long, value_name = "HOST:PORT", default_value = "127.0.0.1:6379")]
    pub listen: String,
    /// Listen address for /metrics, /livez and /readyz
    #[structopt(long, value_name = "HOST:PORT")]
    pub http: Option<String>,
    /// Maximum number of clients
    #[structopt(long, value_name = "N", default_value = "10000")]
    pub max_clients: NonZeroU32,
}
