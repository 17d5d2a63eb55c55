//! Servers for clients.

pub mod resp;
