//! The commands that the server answers itself, each a function that `commands` lists.

pub mod acl;
pub mod clients;
pub mod cluster;
pub mod durability;
pub mod handshake;
pub mod info;
pub mod latency;
pub mod memory;
pub mod parameters;
pub mod replication;
pub mod role;
pub mod slowlog;
pub mod tracking;
pub mod traffic;
