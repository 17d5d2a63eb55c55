//! A Raft server with its requests, sessions and snapshots, without threads, sockets or clocks; and
//! a whole node.

#[path = "../support/cluster.rs"]
mod cluster;
#[path = "../support/single_server.rs"]
mod single_server;
#[path = "../support/snapshots.rs"]
mod snapshot_files;
#[path = "../support/snapshot_leader.rs"]
mod snapshot_leader;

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
mod slow_disks;
mod snapshot_sending;
mod vitals;
