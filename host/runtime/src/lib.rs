//! The life of a node, for `raft serve` and for applications that embed one. A process may run
//! several, so this must never use signals, install a logger or keep credentials in a static.
//!
//! - [`Driver`] performs what the [lifecycle](servers::lifecycle) decides, and has a [`Service`]
//!   start each incarnation; `bootstrap_port` answers until there is a cluster;
//! - a [`RestoreSource`] has the state with which a restored cluster begins; [`takeover`] has the
//!   files of a forced takeover, `uploads` those of a restore or a recovery, and `notices` proves
//!   a mandate to nodes with outdated credentials;
//! - [`node_settings`] turns a configuration into the settings of a node; [`ports`], [`memory_limit`] and
//!   [`Security`] are what it needs of its host;
//! - [`Embedded`] describes the service of an application, and [`Running`] is the handle to it;
//!   `cannot_serve` ends it if it can never serve, and [`stopping_nodes`] lets the next one wait for it.

#![cfg_attr(docsrs, doc(hidden))] // an internal of `raft-library`

mod bootstrap_port;
mod boxed_machine;
mod cannot_serve;
mod deploy_check;
mod driver;
mod embedded;
mod error;
mod handle;
mod hashing_budget;
pub mod memory_limit;
pub mod node_settings;
#[cfg(feature = "tls")]
mod notices;
pub mod ports;
mod restore;
mod security;
pub mod stopping_nodes;
pub mod takeover;
mod uploads;
mod witness_machine;

pub use boxed_machine::{BoxedMachine, Factory};
pub use deploy_check::check_deploy;
pub use driver::{Driver, DriverSettings, DriverStage, Service};
pub use embedded::Embedded;
pub use error::{Error, ErrorKind, NotStarted};
pub use handle::Running;
pub use restore::{Restore, RestoreSource};
pub use security::Security;
pub use uploads::CheckUpload;
