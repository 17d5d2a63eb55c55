//! The arguments of `raft doctor`.

use std::time::Duration;

use admin::protocol::traffic::KEPT_SECONDS;
use structopt::StructOpt;

#[derive(Debug, StructOpt)]
pub struct Doctor {
    /// Addresses of the cluster, tried in this order [default: $RAFT_AT, else the local node]
    #[structopt(long, value_name = "HOST:PORT,...")]
    pub at: Option<String>,
    /// How far to look back, from 5s to 10m
    #[structopt(long, value_name = "TIME", default_value = "1m", parse(try_from_str = period))]
    pub last: Duration,
}

fn period(text: &str) -> Result<Duration, String> {
    let period = console::argument_parsers::duration(text)?;
    match period.as_secs() as usize {
        ..5 => Err("at least 5s are needed to distinguish a problem from noise".into()),
        5..=KEPT_SECONDS => Ok(period),
        _ => Err("nodes keep measurements for only the last 10m".into()),
    }
}
