//! The key-value store and the table of sessions as state machines.

mod collections;
mod commands;
mod determinism;
mod digests;
mod effects;
mod expiry;
mod feed;
mod fields;
mod footprint;
mod hubs;
mod keyspace;
mod limits;
mod link;
mod memory;
mod payloads;
mod prefetch;
mod query_time;
mod scripts;
mod sessions;
mod sessions_library;
mod sessions_snapshot;
mod staging;
mod streams;
mod wall_clocks;
