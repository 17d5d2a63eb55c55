//! A load with the examples of all commands of the store, for tests that change a cluster
//! meanwhile.

use std::sync::LazyLock;

use store::rows::{self, Row};
use testbed::load::{Mix, Plan};

/// Commands that would leave little to compare if they were as frequent as the others.
const SELDOM: [&str; 3] = ["flushall", "flushdb", "script|flush"];
/// One in this many draws of a [`SELDOM`] command is used.
const SELDOM_TAKEN: usize = 20;

/// Returns a load of all commands. `seed` decides which of them are drawn.
pub fn plan(clients: usize, seed: u64) -> Plan {
    Plan { clients, any: Some(draw), seed: seed * 1000, ..Plan::new(Mix::Everything, "", 1) }
}

fn draw(below: &mut dyn FnMut(usize) -> usize) -> Vec<Vec<u8>> {
    // A link would refuse the writes of all clients.
    static ROWS: LazyLock<Vec<&Row>> =
        LazyLock::new(|| rows::runnable().filter(|row| !row.is_link_command()).collect());
    let mut row = ROWS[below(ROWS.len())];
    while SELDOM.contains(&row.name) && below(SELDOM_TAKEN) > 0 {
        row = ROWS[below(ROWS.len())];
    }
    row.example(below)
}
