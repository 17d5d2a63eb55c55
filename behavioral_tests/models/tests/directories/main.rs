//! The scenarios of replaced data directories that find seeded defects. The program `explore` runs
//! all.

use models::scenario::holds;

#[test]
fn a_follower_is_replaced() {
    holds("D0", 2);
}

#[test]
fn both_processes_of_one_id_stand() {
    holds("D3", 2);
}

#[test]
#[ignore = "slow"]
fn a_member_is_replaced_twice() {
    holds("D5", 2);
}

#[test]
#[ignore = "slow"]
fn a_removal_is_rolled_back() {
    holds("D7", 2);
}

#[test]
fn empty_nodes_without_fences() {
    holds("D10", 2);
}
