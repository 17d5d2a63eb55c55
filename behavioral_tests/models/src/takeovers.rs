//! A model of forced takeovers over the production decisions: those of the command
//! (`Command::next`) and those of the nodes (`TakeoverState`). Every order of its actions is explored,
//! within the bounds of a scenario.
//!
//! - *Hosts:* the voter `a`, which stands for the first site, and the standbys `d`, `e` and `f`.
//! - *A scenario* is a list of events, such as crashes and commands. They happen in their order, but
//!   each at any moment between the actions of nodes and commands, unless it waits for those.
//! - *A command* reads all nodes at one moment, and then delivers its requests one at a time, so
//!   these may be outdated. Two commands can run at once.
//! - *A node* moves its files and records that in two steps, between which it may crash.
//! - *Nodes hear each other* whenever no partition parts them, whatever their lists say. So a copy
//!   that could stop a cluster does, and the addresses of old hosts are left to other tests.
//! - *Raft* is abstract: an election is one step, and so is the copying of a leader's log to one
//!   node. A write stands for any entry, also for a change of the users.
//!
//! The rules that are checked are in `checks`. Not covered: planned takeovers, witnesses, successors
//! of version 0.4.0, nodes without a secret, and the file operations themselves.

mod by_host;
mod checks;
mod node;
mod operator;
mod scenarios;
mod world;

use self::scenarios::SCENARIOS;
use self::world::World;
use crate::scenario::Exploration;

pub(crate) fn explorations() -> impl Iterator<Item = Exploration> {
    SCENARIOS.iter().map(|it| Exploration::of::<World>(it.name, it.about, it))
}
