//! Runs real clusters, causes real faults in them, and checks what clients saw meanwhile: for the
//! demo and for longer tests. Must never access a node's memory: nodes are reached only through
//! their sockets, by signals, and through their files.
//!
//! - [`builder`]: a [`Builder`] with all options of a cluster; [`cluster`]: its [`node`]s on free
//!   [`ports`], a [`view`] of each, and a [`guard`] that kills them however the program that
//!   started them ends;
//! - [`links`]: a TCP proxy for each directed link between nodes, and [`configuration`], which
//!   sends a node's frames through them;
//! - [`faults`]: random faults of links, processes and whatever else a cluster offers;
//! - [`load`]: clients that send commands; [`history`]: their commands and replies, for the
//!   checker;
//! - [`fake`]: a server whose replies a test chooses.

pub mod builder;
pub mod cluster;
pub mod configuration;
pub mod fake;
pub mod faults;
pub mod guard;
pub mod history;
pub mod links;
pub mod load;
pub mod node;
pub mod os;
pub mod ports;
pub mod view;

pub use builder::Builder;
pub use cluster::Cluster;
