//! The log and the snapshots on disk: what is durable, what damage is found, how a start reads
//! them.

mod backups;
mod child_processes;
mod committed;
mod damage;
mod early_restore;
mod full_disk;
mod locking;
mod log;
mod log_format;
mod log_on_disk;
mod lost_files;
mod notes;
mod pipe;
mod records;
mod recovery;
mod retention;
mod snapshot_crashes;
mod snapshots;
mod staged;
mod superblock;
