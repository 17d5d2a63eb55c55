//! The arguments of `raft web`.

use structopt::StructOpt;

/// Shows a running cluster as a live page in the browser
#[derive(Debug, StructOpt)]
#[structopt(
    after_help = "The page is read-only, and shows no keys or values.\n\nEXAMPLES:\n    raft web \
         --at 127.0.0.1:7001\n    raft web --listen 0.0.0.0:8080"
)]
pub struct Web {
    /// Address of a node, or of several [default: $RAFT_AT, else the local node]
    #[structopt(long, value_name = "HOST:PORT,...")]
    pub at: Option<String>,
    /// Listen address of the page [default: a free port on 127.0.0.1]
    #[structopt(long, value_name = "HOST:PORT")]
    pub listen: Option<String>,
}
