//! A Raft server with its requests, sessions and snapshots, without threads, sockets or clocks; and
//! a whole node.

mod bench;
mod busy;
mod dropped_state;
mod due;
mod embedding;
mod founding;
mod half_networks;
mod handed_on;
mod incarnations;
mod introductions;
mod leases;
mod lifecycle;
mod local_reads;
mod long_replies;
mod node;
mod orders;
mod own_snapshots;
mod priorities;
mod requests;
mod sessions;
mod single_server;
mod slow_disks;
mod snapshot_leader;
mod snapshot_sending;
mod vitals;
