//! Nodes that differ from others, and are not known to be the wrong ones.

use super::*;

#[test]
fn a_node_that_may_have_the_only_true_copy_keeps_its_files() {
    for integrity in [Integrity::Suspect, Integrity::Disputed, Integrity::Diverged] {
        let mut scene = Scene::created();
        scene.own.integrity = integrity;
        scene.finds_intact();
        scene.pass(30);
        assert!(!has_quarantined(&scene) && last!(scene, Action::Stop => ()).is_none());
    }
}

#[test]
fn a_rebuild_keeps_the_files_and_is_reported_for_a_while() {
    let mut scene = Scene::created();
    scene.own.integrity = Integrity::RebuildDue;
    scene.finds_intact();
    scene.pass(2);
    assert!(matches!(scene.actions[..], [.., Action::Stop, Action::Inspect]));
    scene.own.integrity = Integrity::Intact;
    scene.finds_intact();
    scene.pass(2);
    assert_eq!(lifecycle_status(&scene), (ServiceState::Open, Some("rebuilt")));
    scene.pass(600);
    assert_eq!(
        (lifecycle_status(&scene), has_quarantined(&scene)),
        ((ServiceState::Open, None), false)
    );
}
