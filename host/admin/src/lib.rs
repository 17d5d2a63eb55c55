//! The administration of a node with any state machine, by the `RAFT.*` commands. The Redis server
//! answers them at its port for clients, an embedded node at its administrative port. Must never
//! interpret a machine's data, and never hold credentials for the whole process.
//!
//! - what is sent: [`resp`], and within it [`status`], [`report`], [`health`], [`locks`],
//!   [`history`], [`record`] and [`traffic`];
//! - the side that asks: [`Dialer`], which also finds the [`leader`], and changes the [`members`];
//!   `unattended` does that for an application;
//! - the side that answers: [`Admin`], with [`commands`], [`backup`], [`archives`], [`metrics`],
//!   [`witness`], [`standby`], [`takeover`] and `http`;
//! - [`port`]: a small server, at which `embedded` executes the commands;
//! - `web`: a small server for HTTP, for `http` and the live page.

#![cfg_attr(docsrs, doc(hidden))] // an internal of `raft-library`

pub mod archives;
pub mod backup;
pub mod commands;
pub mod dialer;
pub mod disk;
mod embedded;
pub mod health;
pub mod history;
#[cfg(feature = "http")]
pub mod http;
pub mod leader;
pub mod locks;
pub mod members;
pub mod metrics;
mod node;
mod os;
pub mod port;
pub mod record;
pub mod report;
pub mod resp;
pub mod standby;
pub mod status;
pub mod takeover;
pub mod traffic;
mod unattended;
#[cfg(feature = "http")]
pub mod web;
pub mod witness;

pub use dialer::{Dialer, Unanswered};
pub use node::{Admin, AdminSettings, Certificates, Present};
pub use resp::Reply;
