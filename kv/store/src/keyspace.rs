//! The [`Store`](store::Store), and the operations that read and change its keys. This layer must
//! not depend on any command.

pub mod access_tracking;
pub mod database;
pub mod eviction;
pub mod field_expiry;
pub mod journal;
pub mod limits;
pub mod meter;
pub mod node_local;
pub mod notifications;
pub mod pair;
mod permissions;
pub mod random;
pub mod recent_reads;
pub mod removals;
pub mod replica_effects;
pub mod replica_writer;
pub mod state;
pub mod store;
pub mod typed;
pub mod undo;
pub mod view;
pub mod work_costs;
