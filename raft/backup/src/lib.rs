//! The engine behind `raft backup`, `archive`, `restore`, `recover` and `import`. It knows nothing of
//! the command line.
//!
//! Each module uses only those before it in this list:
//!
//! - [`output`]: helpers for messages;
//! - [`selection`]: which keys, and which point in time, an operation covers;
//! - [`ownership`]: whether data belongs to the key-value store or to an application;
//! - [`storage`]: the directories and rclone remotes in which files are stored;
//! - [`formats`]: the content of a backup, and the files of an archive;
//! - [`full`]: takes a full backup of a running cluster;
//! - [`archiver`]: stores full backups and the committed log continuously;
//! - [`restore`]: reads all of these back, into a new cluster or a running one.

pub mod archiver;
pub mod formats;
pub mod full;
pub mod output;
pub mod ownership;
pub mod restore;
pub mod selection;
pub mod storage;
