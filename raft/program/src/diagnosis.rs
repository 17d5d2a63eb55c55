//! Asks the nodes of a cluster for their state, and explains what is wrong with it. Must never change
//! anything in the cluster.

pub mod doctor;
pub mod elections;
pub mod link_faults;
pub mod summary;
pub mod survey;
