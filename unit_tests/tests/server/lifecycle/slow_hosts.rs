//! Hosts whose answers take longer than a round, as when each lookup of their names is slow.

use super::*;

const SECOND: u64 = 1_000_000;

/// Runs a scene for some seconds, in which the answers of `slow` hosts take `delay` seconds.
pub(super) fn pass_with_delay(
    scene: &mut Scene,
    seconds: u64,
    slow: &[(&str, HostAnswer)],
    delay: u64,
) {
    let (mut seen, mut under_way) = (0, VecDeque::new());
    for _ in 0..seconds {
        for action in &scene.actions[seen..] {
            if let Action::Ask { round, address, .. } = action
                && let Some((_, answer)) = slow.iter().find(|(host, _)| host == address)
            {
                let (round, address, answer) = (*round, address.clone(), answer.clone());
                let due = scene.now + Micros(delay * SECOND);
                under_way.push_back((due, LifecycleEvent::Answer { round, address, answer }));
            }
        }
        seen = scene.actions.len();
        scene.pass(1);
        while let Some((_, fact)) = under_way.pop_front_if(|(due, _)| *due <= scene.now) {
            scene.tell(fact);
        }
    }
}

#[test]
fn an_empty_or_damaged_node_heals_however_slowly_the_others_answer() {
    for (delay, is_damaged) in [(5, false), (5, true), (25, false), (25, true)] {
        let mut scene = Scene::created();
        let slow = Vec::from_iter(std::mem::take(&mut scene.answers));
        if is_damaged {
            scene.finds_damaged(CLUSTER);
        } else {
            scene.finds_empty();
        }
        pass_with_delay(&mut scene, 4 * delay, &slow, delay);
        assert!(!has_exited(&scene), "{delay} s");
        assert!(if is_damaged { has_quarantined(&scene) } else { creation(&scene).is_some() });
    }
}

#[test]
fn only_a_late_answer_lengthens_a_round_and_only_for_its_host() {
    let mut scene = Scene::new(Origin::Bootstrap(None));
    scene.answers.clear();
    scene.finds_empty();
    let slow = [("a", HostAnswer::Down), ("b", HostAnswer::Silent("packets vanish".into()))];
    pass_with_delay(&mut scene, 60, &slow, 10);
    let timeout = |scene: &Scene, host: &str| {
        let mut asked = scene.actions.iter().rev().filter_map(|action| match action {
            Action::Ask { address, timeout, .. } if address == host => Some(*timeout),
            _ => None,
        });
        asked.next().unwrap()
    };
    assert!(timeout(&scene, "a") >= Micros(20 * SECOND));
    assert_eq!(timeout(&scene, "b"), Micros(3 * SECOND));
    assert!(
        scene.has_logged("(a: connection refused); node b does not answer (b: packets vanish)")
    );

    scene.answers.insert("a", HostAnswer::Down);
    scene.pass(60);
    assert_eq!(timeout(&scene, "a"), Micros(3 * SECOND));
}
