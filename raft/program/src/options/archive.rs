//! The options of `raft archive`.

use std::path::PathBuf;
use std::time::Duration;

use console::{argument_parsers, units};
use structopt::StructOpt;

/// Backs up a cluster continuously, for point-in-time recovery
#[derive(Debug, StructOpt)]
#[structopt(after_help = "\
Stores full backups and the committed log until it is stopped, and resumes when
it is restarted. `raft inspect PLACE` verifies the archive, and
`raft restore PLACE --until TIME` restores it.

EXAMPLES:
    raft archive /var/lib/raft-backups
    raft archive s3:my-bucket/raft --keep 30d --metrics 0.0.0.0:9122")]
pub struct Archive {
    /// Directory, or rclone path such as s3:my-bucket/raft
    #[structopt(value_name = "PLACE", required_unless = "forget", parse(from_os_str))]
    pub place: Option<PathBuf>,
    /// Address of a node, or several to try [default: $RAFT_AT, else the local node]
    #[structopt(long, value_name = "HOST:PORT,...")]
    pub at: Option<String>,
    /// Serves /metrics for Prometheus at this address
    #[structopt(long, value_name = "HOST:PORT")]
    pub metrics: Option<String>,
    /// Instead of archiving, tells the nodes to stop warning about the archiver and restore drills
    #[structopt(long, conflicts_with_all = &["place", "metrics"])]
    pub forget: bool,
    /// How far back a restore must be possible; older files are deleted
    #[structopt(long, value_name = "DURATION", default_value = "7d", parse(try_from_str = period))]
    pub keep: Duration,
    /// Interval between full backups
    #[structopt(long, value_name = "DURATION", default_value = "1d", parse(try_from_str = period))]
    pub full_every: Duration,
    /// Interval at which new entries are stored. [default: 1s in a directory, 5s through rclone]
    #[structopt(long, value_name = "DURATION", parse(try_from_str = period))]
    pub interval: Option<Duration>,
    /// Space to keep free on a local volume [default: 2GiB plus four full backups, but at most a
    /// quarter of the volume]
    #[structopt(long, value_name = "SIZE", parse(try_from_str = size))]
    pub reserve: Option<u64>,
}

pub(super) fn size(text: &str) -> Result<u64, String> {
    units::size(text).map_err(|what| format!("expected {what}"))
}

fn period(text: &str) -> Result<Duration, String> {
    match argument_parsers::duration(text)? {
        period if period.as_secs() > 0 => Ok(period),
        _ => Err("expected a duration of at least 1s, such as 12h or 7d".to_owned()),
    }
}
