//! The library as an application uses it, with real ports and directories.

mod administration;
mod backups;
mod cancellation;
mod cluster;
mod failures;
mod footprint;
mod guest;
mod handle;
mod lifecycle;
mod migration;
mod on_disk;
mod settings;
mod sharing;
mod timers;
mod upgrades;
mod values;
