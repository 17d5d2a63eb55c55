//! What a node concludes from findings about its own data.

use messages::LogIndex;
use servers::group::health::own::Finding::{Agreed, Contradicted, Diverged, Outvoted};
use servers::group::health::own::{Finding, OwnHealth, Reaction};
use servers::group::health::vitals::Integrity;
use servers::storage::Damage;

fn damaged() -> Finding {
    Finding::Damaged(Damage { file: "log".into(), offset: 0, what: "garbage" })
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
        assert_eq!(reactions.contains(&Reaction::MarkWrong), integrity == Integrity::WrongData);
        assert_eq!((health.integrity(), health.withholds_data()), (integrity, withholds), "{name}");
    }
}
