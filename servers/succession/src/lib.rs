//! Decides how one cluster takes the place of another, in a forced takeover, a restore or a
//! recovery. All decisions are pure functions, so that they can be model-checked.
//!
//! **Which cluster serves** follows from one value, the [`Mandate`](messages::Mandate). Only an
//! operator's command creates one. Nodes of one service pass on the latest that they know, and a
//! node serves only if that names its own cluster. [`Lineage`] has this rule, and [`Claim`] says
//! which mandate a restore gets.
//!
//! **How the successor begins** is a [`Plan`], which all participants store before any creates it.
//! In a forced takeover, the standby with the newest log *founds* the successor with its state, and
//! the others enter it as voters with empty logs. So Raft itself lets it serve only once most of
//! them have the data. In a restore or a recovery, all hosts take part, and every data node is
//! first sent the state.
//!
//! A node uses only [`TakeoverState`]: it passes in a [`Request`] or what it has heard, and stores
//! the result before it acts on it. The decisions of the operator's commands are in [`command`].

#![cfg_attr(docsrs, doc(hidden))] // an internal of `raft-library`

mod claim;
pub mod command;
mod hearing;
mod lineage;
mod plan;
mod takeover_state;

pub use self::claim::{Claim, RestoreFacts};
pub use self::lineage::Lineage;
pub use self::plan::{INDEX_GAP, Plan, Upload, restored_index};
pub use self::takeover_state::{Move, Receiver, Request, Stage, Stop, Succession, TakeoverState};

/// Returns whether a witness that was left behind lets these voters survive a further failure.
pub fn is_witness_useful(voters: usize) -> bool {
    voters.is_multiple_of(2)
}
