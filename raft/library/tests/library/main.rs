//! The library as an application uses it, with real ports and directories.

mod cluster;
mod handle;
mod upgrades;
