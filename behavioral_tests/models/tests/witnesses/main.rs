//! The scenario with a witness that finds seeded defects. The program `explore` runs all.

use models::scenario::holds;

#[test]
fn any_one_of_three_nodes_can_be_lost() {
    holds("W0", 2);
}
