//! The options of `raft archive`.

use std::path::PathBuf;
use std::time::Duration;

use console::units;
use structopt::StructOpt;

/// Backs a cluster up continuously, for point-in-time recovery
#[derive(Debug, StructOpt)]
#[structopt(after_help = "\
It stores full backups and the committed log until you stop it, and resumes when
you start it again. `raft inspect PLACE` verifies the archive, and
`raft restore PLACE --until TIME` restores it.

EXAMPLES:
    raft archive /var/lib/raft-backups
    raft archive s3:my-bucket/raft --keep 30d --metrics 0.0.0.0:9122")]
pub struct Archive {
    /// Directory, or rclone path such as s3:my-bucket/raft
    #[structopt(value_name = "PLACE", parse(from_os_str))]
    pub place: PathBuf,
    /// Address of a node, or several to try [default: $RAFT_AT, else the local node]
    #[structopt(long, value_name = "HOST:PORT,...")]
    pub at: Option<String>,
    /// Serves /metrics for Prometheus at this address
    #[structopt(long, value_name = "HOST:PORT")]
    pub metrics: Option<String>,
    #[structopt(flatten)]
    pub plan: Plan,
}

#[derive(Clone, Copy, Debug, Default, StructOpt)]
pub struct Plan {
    /// How far back a restore must be possible; older files are deleted
    #[structopt(long, value_name = "DURATION", default_value = "7d", parse(try_from_str = period))]
    pub keep: Duration,
    /// Interval between full backups
    #[structopt(long, value_name = "DURATION", default_value = "1d", parse(try_from_str = period))]
    pub full_every: Duration,
}

fn period(text: &str) -> Result<Duration, &'static str> {
    let period = units::duration(text).ok().filter(|period| period.as_secs() > 0);
    period.ok_or("expected a duration of at least 1s, such as 12h or 7d")
}
