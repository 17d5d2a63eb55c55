//! The [`Store`](store::Store), and the ways to read and change its keys. Must never know of a
//! command.

pub mod database;
pub mod draws;
pub mod effects;
pub mod eviction;
pub mod fields;
pub mod journal;
pub mod limits;
pub mod local;
pub mod meter;
pub mod notes;
pub mod pair;
pub mod reads;
pub mod removals;
pub mod state;
pub mod store;
pub mod tap;
pub mod touches;
pub mod typed;
pub mod undo;
pub mod view;
pub mod work;
