//! Reads backups, archives, the data directories of stopped nodes and the files of Redis, and turns
//! them into a new cluster, or imports them into a running one.

pub mod archive_end;
pub mod archive_reader;
mod archive_replay;
pub mod archive_verification;
pub mod contents;
pub mod data_directory;
pub mod destination;
pub mod drill;
pub mod import;
pub mod once;
pub mod pending;
pub mod recovery;
pub mod source;
pub mod staging;
pub mod state;
pub mod supersede;
pub mod survey;
pub mod upload;
