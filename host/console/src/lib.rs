//! Functions that all commands share: exit codes, printing, logging, signals, and the formats of
//! durations and sizes.

#![cfg_attr(docsrs, doc(hidden))] // an internal of `raft-library`

pub mod argument_parsers;
pub mod exit;
pub mod log_format;
#[cfg(feature = "process")]
pub mod logging;
pub mod outlet;
pub mod print;
pub mod progress;
#[cfg(feature = "process")]
pub mod signals;
pub mod split;
pub mod text;
pub mod units;
