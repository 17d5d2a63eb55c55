//! `raft run --transport grpc`: a node that interoperates with implementations in other languages.
//! It runs the small state machine of `languages/raft.proto` instead of the store, and opens no
//! port for Redis clients.

use std::path::PathBuf;

use anyhow::Context;
use config::LevelFilter;
use console::exit::{self, Failure};
use console::logging::{self, LogFormat};
use console::print;
use console::signals::{self, Hangup};
use grpc::node::{self, GrpcSettings};

use crate::options;

/// Runs the subcommand.
pub fn run(options: &options::Run) -> anyhow::Result<()> {
    let address = |port: &u16| format!("127.0.0.1:{port}");
    let own = address(&options.port);
    let peers: Vec<String> = options.peers.iter().map(address).collect();
    if let Some(twice) =
        peers.iter().enumerate().find(|(at, it)| **it == own || peers[..*at].contains(it))
    {
        return Err(Failure::new(exit::USAGE, format!("{} is listed twice", twice.1)).into());
    }
    let default = || PathBuf::from("raft-data").join(format!("grpc-{}", options.port));
    let data = options.data.clone().unwrap_or_else(default);
    logging::start(&options.port.to_string(), LevelFilter::Info, LogFormat::Text);
    let mut stop = signals::take_over(Hangup::Stop).context("cannot install signal handlers")?;
    let name = options.port;
    let settings = GrpcSettings { own, peers, data };
    let running = node::start(&settings, move |now, leader| {
        logging::stands(now.term, now.role);
        let leader = leader.unwrap_or("unknown");
        // Ignore errors: the node keeps running even if stdout is closed.
        let _ = print::line(format_args!(
            "{name}  term {}  {:13}  leader {leader}",
            now.term, now.role
        ));
    })?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(running.until(stop.requested()))
}
