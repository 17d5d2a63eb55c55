//! What a node concludes from findings about its own data.

use messages::LogIndex;
use servers::group::integrity::local_state::HealthEvent::{
    Agreed, Contradicted, Disputed, Diverged, FirstSegment, Outvoted, QuarantineCalledOff,
    Unopposed,
};
use servers::group::integrity::local_state::Integrity;
use servers::group::integrity::local_state::{Dispute, HealthAction, HealthEvent, OwnHealth};
use servers::storage::Damage;

fn damaged() -> HealthEvent {
    HealthEvent::Damaged(Damage { file: "log".into(), offset: 0, what: "garbage" })
}

#[test]
fn only_suspicion_ends_and_a_possibly_true_copy_is_never_given_up() {
    let outvoted = || Outvoted(LogIndex(5));
    for (findings, integrity, withholds) in [
        (vec![Contradicted, Agreed], Integrity::Intact, false),
        (vec![Contradicted, damaged()], Integrity::Suspect, true),
        (vec![Contradicted, damaged(), Agreed], Integrity::DamagedLog, false),
        (vec![outvoted(), Agreed, damaged()], Integrity::WrongData, true),
        (vec![Diverged, Agreed], Integrity::Diverged, true),
        (vec![Diverged, damaged(), outvoted()], Integrity::Diverged, true),
    ] {
        let (mut health, name) = (OwnHealth::default(), format!("{findings:?}"));
        let reactions = Vec::from_iter(findings.into_iter().flat_map(|it| health.step(it)));
        assert_eq!(reactions.contains(&HealthAction::MarkWrong), integrity == Integrity::WrongData);
        assert_eq!((health.integrity(), health.withholds_data()), (integrity, withholds), "{name}");
    }
}

#[test]
fn disputed_data_is_withheld_and_rebuilt_only_from_an_intact_log() {
    use Dispute::{Found, Lasting, RebuildDue, Tolerated};
    for (findings, expected) in [
        (vec![Disputed(Tolerated)], (Integrity::Intact, false, false)),
        (vec![Disputed(Found)], (Integrity::Disputed, true, true)),
        (vec![Disputed(Found), Disputed(RebuildDue)], (Integrity::RebuildDue, true, true)),
        (vec![Disputed(RebuildDue), damaged()], (Integrity::DamagedLog, true, false)),
        (vec![Disputed(RebuildDue), Contradicted], (Integrity::Suspect, true, false)),
        (vec![Disputed(Lasting), Disputed(Found)], (Integrity::Disputed, true, false)),
        (vec![Disputed(Lasting), Agreed], (Integrity::Intact, false, false)),
        (vec![Disputed(Found), Unopposed], (Integrity::Intact, false, false)),
        (vec![Contradicted, Unopposed], (Integrity::Suspect, true, false)),
    ] {
        let (mut health, name) = (OwnHealth::default(), format!("{findings:?}"));
        findings.into_iter().for_each(|finding| drop(health.step(finding)));
        let found = (health.integrity(), health.withholds_data(), health.awaits_rebuild());
        assert_eq!(found, expected, "{name}");
    }
}

#[test]
fn damage_ends_once_its_segments_are_removed_and_no_quarantine_can_follow() {
    let in_segment = |number: u64| {
        let file = format!("/data/{number:010}-00000000000000ab.log");
        HealthEvent::Damaged(Damage { file, offset: 0, what: "garbage" })
    };
    let outvoted = || Outvoted(LogIndex(5));
    for (findings, integrity) in [
        (vec![in_segment(2), FirstSegment(2), QuarantineCalledOff], Integrity::DamagedLog),
        (vec![in_segment(2), FirstSegment(3)], Integrity::RemovedDamage),
        (vec![in_segment(2), FirstSegment(3), QuarantineCalledOff], Integrity::Intact),
        (vec![in_segment(4), in_segment(2), FirstSegment(3)], Integrity::DamagedLog),
        (
            vec![in_segment(2), FirstSegment(3), damaged(), QuarantineCalledOff],
            Integrity::DamagedLog,
        ),
        (vec![damaged(), FirstSegment(3), QuarantineCalledOff], Integrity::DamagedLog),
        (
            vec![in_segment(2), outvoted(), FirstSegment(3), QuarantineCalledOff],
            Integrity::WrongData,
        ),
    ] {
        let (mut health, name) = (OwnHealth::default(), format!("{findings:?}"));
        findings.into_iter().for_each(|finding| drop(health.step(finding)));
        assert_eq!(health.integrity(), integrity, "{name}");
    }
}
