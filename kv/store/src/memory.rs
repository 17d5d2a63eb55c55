//! The structures that hold data. Each can be copied for a snapshot while it changes, or is made
//! anew from the others.

pub mod collection;
pub mod deadline;
pub mod element;
pub mod fields;
pub mod hasher;
pub mod short;
pub mod sorted;
pub mod stream;
pub mod table;
pub mod thin;
