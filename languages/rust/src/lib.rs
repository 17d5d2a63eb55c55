//! A node for clusters whose other nodes are written in other languages. They speak the protocol of
//! `languages/raft.proto` and replicate its small machine. Rules, log and snapshots are those of
//! any other node.
//!
//! In reading order: [`machine`], the replicated strings; [`convert`], the protocol's messages and
//! the ones that this program has for them; [`peers`], the streams to the other nodes as a
//! transport; [`snapshot`], the protocol's snapshots; [`clients`], the service for clients;
//! [`digests`], whether the nodes' machines agree; [`node`] puts it together. [`store_clients`] is
//! the service for clients over the key-value store instead. [`conformance`] checks nodes of any
//! language, and [`table`] reads what the machine must reply.

#![cfg(feature = "grpc")]

pub mod clients;
pub mod conformance;
pub mod convert;
pub mod digests;
pub mod machine;
pub mod node;
pub mod peers;
pub mod snapshot;
pub mod store_clients;
pub mod table;

/// What `languages/raft.proto` defines.
#[allow(missing_docs, clippy::all, rustdoc::bare_urls, reason = "generated")]
pub mod proto {
    tonic::include_proto!("raft.v1");
}

/// The name of the machine that the nodes of a cluster must share.
pub const MACHINE: &str = "strings-1";

/// Maximum size of a message, in bytes.
pub const LONGEST_MESSAGE: usize = 64 << 20;
