//! The shape of the clusters that tests start, which `$TEST_SHAPE` chooses for the whole process.
//!
//! A test asks for a number of nodes, and the helpers that start them apply the shape. `.ci/run shapes`
//! runs every test on every shape, except for those that `../shapes.toml` lists with a reason.

mod secure;
mod standbys;

use std::ffi::OsString;

pub use secure::{log_in_as_user, operator_variables, tool_variables};
use standbys::Standbys;

use super::application::is_embedded;

/// Environment variables of a process.
pub type Variables = Vec<(&'static str, OsString)>;

/// The variable that makes a node a witness.
pub const WITNESS: (&str, &str) = ("RAFT_WITNESS", "true");

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// Only the nodes that the test asks for, all of which hold the data.
    Plain,
    /// The last node is a witness. A cluster of one or two nodes is filled up to three.
    Witness,
    /// Standbys join the nodes that the test asks for.
    Standby,
    /// All ports require TLS, and clients and subcommands log in as an ACL user.
    Secure,
}

/// The parts of a shape that were added to a running cluster. They end when this is dropped.
pub struct Additions {
    _standbys: Option<Standbys>,
}

impl Shape {
    pub fn current() -> Shape {
        match std::env::var("TEST_SHAPE").as_deref() {
            Err(_) | Ok("" | "plain") => Shape::Plain,
            Ok("witness") => Shape::Witness,
            Ok("standby") => Shape::Standby,
            Ok("secure") => Shape::Secure,
            Ok(other) => panic!("TEST_SHAPE={other}: expected plain, witness, standby or secure"),
        }
    }

    /// Returns the number of standbys in each cluster.
    pub fn standbys(self) -> usize {
        if self == Shape::Standby { standbys::NAMES.len() } else { 0 }
    }

    /// Returns the variables that a node with this name needs, whatever its kind.
    pub fn node_variables(self, name: &str) -> Variables {
        match self {
            Shape::Plain | Shape::Witness => Vec::new(),
            // The standbys have no configuration file, so they use the library's default transport.
            // With a secret, an application's port would answer only tools that have it.
            Shape::Standby if is_embedded() => vec![("RAFT_PEER_TRANSPORT", "tcp".into())],
            Shape::Standby => vec![("RAFT_CLUSTER_SECRET", standbys::SECRET.into())],
            Shape::Secure => secure::node_variables(name),
        }
    }

    /// Adds the parts of the shape that need a leader, and waits until they are in effect. `voters`
    /// are the names and addresses of the running nodes, and `settings` those that they share.
    pub fn complete(self, voters: &[(String, String)], settings: &Variables) -> Additions {
        let standbys = match self {
            Shape::Plain | Shape::Witness => None,
            Shape::Standby => Some(Standbys::join(voters, settings)),
            Shape::Secure => {
                secure::create_user(voters);
                None
            }
        };
        Additions { _standbys: standbys }
    }
}
