//! The messages about outcomes.

use messages::digests::Digest;
use messages::outcomes::{DigestKind, OutcomeMessage, OutcomeRange, OutcomeRecord};
use messages::{Content, LogIndex};

fn record(index: u64, kind: DigestKind) -> OutcomeRecord {
    let (index, replies) = (LogIndex(index), "\x02ok".into());
    let record = OutcomeRecord { index, kind, version: 300, replies, ..OutcomeRecord::default() };
    let digest = Digest { shape: u64::MAX, content: 70_000, order: 0 };
    if kind == DigestKind::Absent {
        record
    } else {
        OutcomeRecord { digest, fields: vec![7], ..record }
    }
}

fn range(records: Vec<OutcomeRecord>) -> Content {
    let range = OutcomeRange { after: LogIndex(9), through: LogIndex(300), records };
    Content::Outcomes(OutcomeMessage::Records { range, decided: LogIndex(70_000) })
}

pub fn records() -> Content {
    range(vec![
        record(10, DigestKind::Absent),
        record(12, DigestKind::Cheap),
        record(13, DigestKind::Check),
        record(14, DigestKind::Pending),
        OutcomeRecord { is_finished: true, ..record(15, DigestKind::Check) },
    ])
}

/// What is left of a record that 0.6.0 has sent.
fn without_hashes((index, kind): (u64, DigestKind)) -> OutcomeRecord {
    OutcomeRecord { index: LogIndex(index), kind, ..OutcomeRecord::default() }
}

pub fn records_with_hashes() -> Content {
    use DigestKind::{Absent, Cheap, Check, Pending};
    range([(10, Absent), (12, Cheap), (13, Check), (14, Pending)].map(without_hashes).into())
}

pub fn repair_with_hashes() -> Content {
    let (applied, claim) = (LogIndex(70_000), without_hashes((12, DigestKind::Cheap)));
    Content::Outcomes(OutcomeMessage::Repair { applied, claim })
}

pub fn request(first_unchecked: u64) -> Content {
    let (after, first_unchecked) = (LogIndex(300), LogIndex(first_unchecked));
    Content::Outcomes(OutcomeMessage::Request { after, wants_check: true, first_unchecked })
}

pub fn repair() -> Content {
    let (applied, claim) = (LogIndex(70_000), record(12, DigestKind::Cheap));
    Content::Outcomes(OutcomeMessage::Repair { applied, claim })
}
