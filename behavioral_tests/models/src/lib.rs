//! Explores small clusters exhaustively within bounds, by `stateright`: the production rules
//! ([`states::State::step`] and `finish`) on a network and disks that do everything they may, in
//! every order. The only rules of Raft in this crate are the checks, which follow the paper. What
//! it has explored is not proved.
//!
//! # What is explored
//!
//! A state consists of all nodes (state object, replica, disk, writes under way, clock), all
//! messages under way, what clients wait for, and what an observer remembers. An action is one
//! input into one node, as a turn of its own, with what a server does with the effects
//! ([`Action`]). Each [`Setting`] bounds terms, requests, crashes and so on; within these bounds
//! every order of actions is explored.
//!
//! - *The network* is a set. A message may arrive at any time after it was sent, so also after
//!   later ones; one that never arrives is lost. A message that arrives twice is an action of its
//!   own, and bounded, but equal messages under way count as one. A message that would change
//!   nothing when it arrives stays under way.
//! - *The disk* writes in order: at once or, in some settings, at any later time, so that a crash
//!   loses what is not written. A crash after a write, before its promises have left, is covered,
//!   since messages that left may be lost.
//! - *Time.* With an election timeout of zero, timeouts have always expired: any node may stand for
//!   election at any moment, whoever leads, and no rule that looks at a clock prevents that. Safety
//!   must not depend on time, and here it cannot. Clocks then stand still, so that states do not
//!   differ in them. Not covered is what only time brings: heartbeats after a leader's first,
//!   appends sent again, probes after silence, votes refused because a leader is heard. The
//!   settings with clocks (M6 and M7) have these. There each node has its own clock, which moves to
//!   the node's next deadline, or on by an election timeout without a timeout of the node, as far
//!   as the bounds allow. So clocks may differ as if nodes were paused. Moments in between are not
//!   covered.
//! - *Connections*: in some settings a node learns that it lost a connection, though no message is
//!   lost.
//! - *Random numbers* have no effect: timeouts are so short that there is only one value to draw.
//! - *Pre-votes*: in most settings a node stands for election only if one other would vote for it,
//!   and that is one action, since pre-votes promise nothing. Late and crossing pre-votes are in M6
//!   and M7.
//! - *Members*: in settings where these change (C1 and on), or where a leader transfers leadership
//!   (H1), nodes stand at any moment, too. But a leader lets only those join or lead that it has
//!   heard lately, so there it hears all that it has ever heard, until it has waited for too long,
//!   which is an action. Heartbeats go only to those whose program it does not know.
//! - *Lost disks*: in the settings E1 and on, one node loses its disk once, at any moment, and
//!   starts with an empty one. The checks remember the lost one, since promises rested on it.
//!
//! Also not covered: turns with several inputs; pre-votes that fail, where they are one action;
//! heartbeats and messages of older terms, where a setting loses them; more crashes than a setting
//! allows.
//!
//! # What makes it quick
//!
//! States that differ only in what can have no effect are the same: in replies to a candidacy or
//! leadership that is over, and in leaders of terms that nobody can lead again. Disks write at once
//! when no crash may come any more. Of nodes with the same past, the first is the next to which
//! something happens. Each of these needs its reason where it is done: one that is wrong hides
//! faults.
//!
//! # In reading order
//!
//! [`settings`] · `world` (a state) · `node` · [`action`] (what may happen) · `stage` (performs it)
//! · `requests` · `checks` · `quorums` · [`marks`] · `quiet` (recovery without further faults) ·
//! `prelude` (preludes) · [`explore`] · [`script`] (writes a path as a golden script).
//!
//! There are no settings for snapshots. Replaced data directories and witnesses need longer paths,
//! and have models with larger steps: [`directories`] and [`witnesses`]. These share `process` (a
//! node) and `commits` (checks). [`takeovers`] explores the decisions of a forced takeover instead
//! of the rules. [`scenario`] explores all three.

pub mod action;
mod checks;
mod commits;
mod digest;
pub mod directories;
mod explore;
pub mod marks;
mod node;
mod prelude;
mod process;
mod quiet;
mod quorums;
mod requests;
pub mod scenario;
pub mod script;
pub mod settings;
mod stage;
pub mod takeovers;
pub mod witnesses;
mod world;

pub use action::Action;
pub use checks::{RULES, Rule};
pub use explore::{Explored, Limits, explore, underway};
pub use prelude::Prelude;
pub use settings::{SETTINGS, Setting};
pub use world::{Broken, World};
