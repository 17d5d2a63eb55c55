//! All keys at one moment, for commands that take effect one after the other. Shares no code with
//! the store that it is compared with.

use std::collections::HashMap;

use super::semantics::{self, Value, Values};
use super::{Command, Reply};

/// Keys and their values; empty at first.
#[derive(Debug, Default)]
pub struct Keyspace {
    values: HashMap<Vec<u8>, Value>,
}

impl Keyspace {
    /// Executes the command and returns its reply.
    pub fn execute(&mut self, command: &Command) -> Reply {
        semantics::execute(command, self)
    }
}

impl Values for Keyspace {
    fn of(&mut self, key: &[u8]) -> &mut Value {
        if !self.values.contains_key(key) {
            self.values.insert(key.to_vec(), None);
        }
        self.values.get_mut(key).expect("just there")
    }
}
