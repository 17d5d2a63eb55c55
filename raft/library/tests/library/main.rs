//! The library as an application uses it, with real ports and directories.

mod administration;
mod backups;
mod cluster;
mod failures;
mod footprint;
mod handle;
mod lifecycle;
mod migration;
mod on_disk;
mod settings;
mod sharing;
mod upgrades;
