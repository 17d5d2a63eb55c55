//! What an archive gets of the log's files: all committed entries, and no others.

use bytes::Bytes;
use messages::{Entry, Level, LogIndex, LogPosition, Payload, Term};
use servers::storage::committed::CommittedLog;
use servers::storage::format::excerpt::Excerpt;
use states::{HardState, Write, WriteId};

use crate::log::{Fixture, OWNER, Random, TINY, entry};

#[test]
fn no_entry_is_returned_that_a_leader_or_a_snapshot_has_replaced() {
    for seed in 0..150 {
        let (mut random, mut fixture) = (Random(seed), Fixture::among_leftovers(TINY));
        let (mut log, mut reader) = (Vec::<Entry>::new(), CommittedLog::default());
        let (mut term, mut commit, mut installed) = (1, 0, 0);
        for id in 1..60 {
            let (mut reset, is_elected) = (None, random.one_in(5));
            if is_elected {
                term += 1;
                log.truncate(commit + random.below(log.len() - commit + 1));
            }
            let new = (1..2 + random.below(3)).map(|it| entry((log.len() + it) as u64, term, 90));
            let mut entries = Vec::from_iter(new);
            log.extend(entries.clone());
            if is_elected && random.one_in(4) {
                reset = entries.drain(..).next_back().map(|last| last.position);
                (commit, installed) = (log.len(), log.len());
            }
            let hard_state = HardState { term: Term(term), ..HardState::NEW };
            fixture
                .wal()
                .stage(&Write { id: WriteId(id), hard_state, reset_log_to: reset, entries })
                .unwrap();
            fixture.wal().sync().unwrap();
            commit = (commit + 1).min(log.len());
            let (after, last) = (random.below(commit), log[commit - 1].position);
            match reader.read(&fixture.disk, LogIndex(after as u64), last, 900) {
                Some((before, read)) => {
                    assert_eq!(
                        before,
                        log[..after].last().map_or(LogPosition::ZERO, |it| it.position)
                    );
                    assert!(
                        !read.is_empty() && log[after..commit].starts_with(&read),
                        "seed {seed}"
                    );
                }
                None => assert!(after < installed, "seed {seed}: nothing after {after}"),
            }
        }
    }
}

#[test]
fn an_excerpt_that_is_truncated_or_has_any_bit_changed_is_refused() {
    let entries = [entry(5, 2, 9), entry(6, 3, 0)];
    let intact = Excerpt::encode(OWNER.cluster, LogPosition::new(4, 2), &entries);
    let take = |bytes: &[u8]| Excerpt::take(&mut Bytes::copy_from_slice(bytes));
    assert_eq!(take(&intact).unwrap().entries().unwrap(), entries);
    for bit in 0..8 * intact.len() {
        let mut changed = intact.clone();
        changed[bit / 8] ^= 1 << (bit % 8);
        assert!(take(&changed).is_none() && take(&intact[..bit / 8]).is_none(), "bit {bit}");
    }
}

#[test]
fn entries_of_a_newer_level_are_not_decoded() {
    let raise =
        Entry { payload: Payload::RaiseLevel(Level(Level::NEWEST.0 + 1)), ..entry(1, 1, 0) };
    let mut bytes = Excerpt::encode(OWNER.cluster, LogPosition::ZERO, &[raise]).into();
    assert_eq!(Excerpt::take(&mut bytes).unwrap().entries(), None);
}
