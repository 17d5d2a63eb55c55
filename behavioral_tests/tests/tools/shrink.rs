//! Shrinking a failing plan.

use simulation::Plan;
use simulation::counters::Named;
use simulation::settings::Kind;
use simulation::shrink::shrink;

fn needs(kinds: &'static [Kind], steps: u64) -> impl FnMut(&Plan) -> bool {
    move |plan| plan.steps >= steps && !plan.without.iter().any(|kind| kinds.contains(kind))
}

#[test]
fn leaves_what_the_failure_needs() {
    let kinds = &[Kind::Crash, Kind::Loss];
    let small = shrink(&Plan::new(7, 20_000), needs(kinds, 317));
    assert_eq!((small.seed, small.steps), (7, 317));
    let left: Vec<Kind> =
        Kind::ALL.iter().copied().filter(|kind| !small.without.contains(kind)).collect();
    assert_eq!(left, [Kind::Loss, Kind::Crash]);
}

#[test]
fn keeps_a_plan_that_needs_all() {
    let plan = Plan { without: vec![Kind::Pause], ..Plan::new(1, 1) };
    let all_but_pause: &[Kind] = Kind::ALL;
    let kept = shrink(&plan, |smaller| {
        smaller.steps >= 1 && smaller.without.len() == 1 && all_but_pause.len() > 1
    });
    assert_eq!(kept, plan);
}
