//! The scenarios of replaced data directories that find seeded defects. The program `explore` runs
//! all.

use models::directories::Scenario;

fn holds(name: &str) {
    if let Err(why) = Scenario::named(name).expect("a scenario").explore(2) {
        panic!("{name}: {why}");
    }
}

#[test]
fn a_follower_is_replaced() {
    holds("D0");
}

#[test]
fn both_processes_of_one_id_stand() {
    holds("D3");
}

#[test]
#[ignore = "slow"]
fn a_member_is_replaced_twice() {
    holds("D5");
}

#[test]
#[ignore = "slow"]
fn a_removal_is_rolled_back() {
    holds("D7");
}

#[test]
fn empty_nodes_without_fences() {
    holds("D10");
}
