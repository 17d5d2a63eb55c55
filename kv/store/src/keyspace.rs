//! The [`Store`](store::Store), and the ways to read and change its keys. Must never know of a
//! command.

pub mod database;
pub mod draws;
pub mod pair;
pub mod removals;
pub mod store;
pub mod typed;
pub mod view;
pub mod work;
