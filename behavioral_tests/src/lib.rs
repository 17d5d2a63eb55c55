//! Shared code of the tests and tools that run whole clusters. Processes are only ever observed as
//! their clients and the operating system see them, never from within.
//!
//! - [`chaos`]: workloads on a cluster under faults, in any combination, each with its checks;
//! - [`random_operator`]: the manual's procedures in a random order, mixed with faults;
//! - [`rolling_upgrade`], with [`every_command`] as its load and [`same_data`] as its check;
//! - [`keys`]: the key-value store in the simulator; [`subject`]: that or a machine on disk;
//! - [`defects`]: known defects, seeded to check that tests find them;
//! - [`cluster_options`], [`command_line`], [`directory`], [`operator`], [`program`]: what the
//!   tools have in common.

#[cfg(feature = "processes")]
pub mod borders;
#[cfg(feature = "processes")]
pub mod chaos;
#[cfg(feature = "processes")]
pub mod cluster_options;
pub mod command_line;
#[cfg(feature = "processes")]
pub mod defects;
#[cfg(feature = "processes")]
pub mod directory;
#[cfg(feature = "processes")]
pub mod every_command;
pub mod keys;
#[cfg(feature = "processes")]
pub mod operator;
#[cfg(feature = "processes")]
pub mod program;
#[cfg(feature = "processes")]
pub mod random_operator;
#[cfg(feature = "processes")]
pub mod rolling_upgrade;
#[cfg(feature = "processes")]
pub mod same_data;
pub mod subject;
