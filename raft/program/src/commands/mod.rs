//! The subcommands, one per file. Each returns its result instead of exiting the process.

pub mod archive;
pub mod backup;
pub mod check_config;
pub mod cli;
pub mod clients;
pub mod completions;
#[cfg(feature = "grpc")]
pub mod conformance;
pub mod database;
pub mod demo;
pub mod doctor;
pub mod follow;
pub mod import;
pub mod init;
pub mod inspect;
pub mod member;
pub mod proxy;
pub mod recover;
pub mod restore;
pub mod run;
pub mod serve;
pub mod set;
pub mod snapshot;
pub mod status;
pub mod switch;
pub mod takeover;
pub mod transfer;
pub mod upgrade;
pub mod verify;
pub mod watch;
pub mod web;
pub mod why;

/// Returns the version of the program, and that of the ZeroMQ library that it was built with.
#[cfg(feature = "libzmq")]
pub fn version() -> String {
    let (major, minor, patch) = zmq::version();
    let curve = if zmq::has("curve").unwrap_or(false) { "with CURVE" } else { "without CURVE" };
    format!("{} (libzmq {major}.{minor}.{patch} {curve})", env!("CARGO_PKG_VERSION"))
}

/// Returns the version of the program.
#[cfg(not(feature = "libzmq"))]
pub fn version() -> String {
    let lacks = if cfg!(feature = "zeromq") { "" } else { " (without ZeroMQ)" };
    format!("{}{lacks}", env!("CARGO_PKG_VERSION"))
}
