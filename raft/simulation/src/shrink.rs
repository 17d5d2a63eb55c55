//! Makes a failing plan smaller: fewer kinds of faults, then fewer steps.

use crate::Plan;
use crate::counters::Named;
use crate::settings::Kind;

/// Returns the smallest plan found for which `fails` is true. Calls it a few dozen times.
pub fn shrink(plan: &Plan, mut fails: impl FnMut(&Plan) -> bool) -> Plan {
    let mut smallest = plan.clone();
    for kind in Kind::ALL {
        if smallest.without.contains(kind) {
            continue;
        }
        let mut smaller = smallest.clone();
        smaller.without.push(*kind);
        if fails(&smaller) {
            smallest = smaller;
        }
    }
    // With fewer steps the faults also stop sooner, so there is no threshold that a binary search
    // could find: try to remove half of the steps, then ever smaller parts.
    let mut part = smallest.steps / 2;
    while part > 0 {
        let smaller = Plan { steps: smallest.steps - part, ..smallest.clone() };
        if fails(&smaller) {
            smallest = smaller;
            part = part.min(smallest.steps / 2);
        } else {
            part /= 2;
        }
    }
    smallest
}
