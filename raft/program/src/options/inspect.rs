//! The arguments of `raft inspect`.

use std::ffi::OsString;
use std::path::PathBuf;

use backup::selection::until::Until;
use structopt::StructOpt;

/// Prints a stopped node's log, or checks a backup or archive
#[derive(Debug, StructOpt)]
#[structopt(after_help = "\
EXAMPLES:
    raft inspect ./cluster/n1
    raft inspect monday.raft
    raft inspect s3:my-bucket/raft --keys 'user:*' --since '2 hours ago'
    raft inspect --times s3:my-bucket/raft | grep -i -B1 flushall")]
pub struct Inspect {
    /// A node's data directory, a backup, an archive or a place with backups; - reads a backup from
    /// standard input
    #[structopt(value_name = "DIR|FILE", parse(from_os_str))]
    pub folder: PathBuf,
    /// Lists each entry with its time
    #[structopt(long)]
    pub times: bool,
    /// Lists the changes to the keys that match this pattern, as in KEYS, each with the --until
    /// value that undoes it; may be given several times
    #[structopt(long, value_name = "PATTERN", number_of_values = 1, parse(from_os_str))]
    pub keys: Vec<OsString>,
    /// Lists the changes in this database, as --keys does; may be given several times
    #[structopt(long, value_name = "NUMBER", number_of_values = 1, parse(try_from_str = client::url::database))]
    pub db: Vec<u8>,
    /// Skips the entries up to this time or index
    #[structopt(long, value_name = "TIME|INDEX")]
    pub since: Option<Until>,
}
