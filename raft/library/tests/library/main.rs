//! The library as an application uses it, with real ports and directories.

mod administration;
mod backups;
mod callbacks;
mod cancellation;
mod cluster;
mod deploys;
mod edited_types;
mod failures;
mod footprint;
mod guest;
mod handle;
mod lifecycle;
mod migration;
mod nesting;
mod on_disk;
mod overload;
mod repairs;
mod settings;
mod shapes;
mod sharing;
mod timers;
mod upgrades;
mod values;
