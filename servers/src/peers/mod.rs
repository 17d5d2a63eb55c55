//! The other nodes, as this process knows them.
//!
//! The [`registry`] has their names and newest incarnations, [`addresses`] decides where to call
//! them, and the [`gate`] checks each frame that arrives.

pub mod addresses;
pub mod gate;
pub mod registry;
