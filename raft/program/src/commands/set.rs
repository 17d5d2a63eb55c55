//! `raft set`: changes a cluster-wide setting. Must never report success before a majority has
//! stored the change.

use client::cluster::Cluster;
use client::{login, status};
use console::exit::{self, Failure};
use console::print;

use crate::options;

/// Runs the subcommand.
pub fn set(options: options::Set) -> anyhow::Result<()> {
    let lease = options.value;
    let millis = lease.as_millis();
    if lease.as_micros() != millis * 1_000 {
        let text = format!("{lease:?}: expected a whole number of milliseconds");
        return Err(Failure::new(exit::USAGE, text).into());
    }
    let words = ["RAFT.SET", &options.setting, &millis.to_string()];
    let mut cluster = Cluster::new(options.at.as_deref())?;
    status::at_leader(&mut cluster, |status| login::dialer().administer(status, &words))?;
    Ok(print::line(match millis {
        0 => "the leader now confirms each read with a majority again".to_owned(),
        _ => format!(
            "for {millis} ms after a majority has confirmed its leadership, the leader serves \
             reads locally"
        ),
    })?)
}
