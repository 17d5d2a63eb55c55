//! The comparison of a stream: its counters, its groups with their pending entries, and its entries.
//! Times of deliveries, and how many entries a group has read, are left out: Redis's own replicas
//! differ in them.

use client::Reply;

use super::DataOrigin;
use super::key_check::{CompareRules, Replies, Step, StepResult};
use crate::quoting::quote_word;
use crate::requests::{Request, bytes, field, items, number, request};

/// The fields of `XINFO STREAM` that must match for equal streams. Redis 6 has only the first.
const COUNTERS: [&str; 3] = ["last-generated-id", "entries-added", "max-deleted-entry-id"];

/// The part of a stream that is compared next.
pub enum Stream {
    Outline,
    Consumers(Vec<Vec<u8>>),
    /// Groups, each with the start of its next chunk of pending entries.
    Pending(Vec<(Vec<u8>, Vec<u8>)>),
    /// The start of the next chunk of entries.
    Entries(Vec<u8>),
}

impl Stream {
    pub fn next_requests(&self, key: &[u8], count: &str) -> Vec<Request> {
        match self {
            Stream::Outline => {
                vec![request!["XINFO", "STREAM", key], request!["XINFO", "GROUPS", key]]
            }
            Stream::Consumers(groups) => {
                groups.iter().map(|group| request!["XINFO", "CONSUMERS", key, group]).collect()
            }
            Stream::Pending(groups) => {
                let each = groups.iter();
                each.map(|(group, from)| request!["XPENDING", key, group, from, "+", count])
                    .collect()
            }
            Stream::Entries(from) => vec![request!["XRANGE", key, from, "+", "COUNT", count]],
        }
    }

    pub fn compare_replies(
        &mut self,
        rules: &CompareRules,
        count: usize,
        replies: Replies,
    ) -> StepResult {
        let mut step = Step::Next;
        *self = match self {
            Stream::Outline => match compare_stream_outline(rules, replies)? {
                groups if rules.origin == DataOrigin::Copy => Stream::Consumers(groups),
                // Skip the consumers: a master does not replicate one that has received nothing.
                groups => Stream::pending(groups),
            },
            Stream::Consumers(groups) => {
                for (at, group) in groups.iter().enumerate() {
                    let [one, other] = replies.map(|replies| {
                        // A replica shows the consumer that holds the entries released by `XNACK`.
                        Vec::from_iter(names(&replies[at]).into_iter().filter(|it| !it.is_empty()))
                    });
                    if one != other {
                        return Err(format!(
                            "the consumers of its group {} differ",
                            quote_word(group)
                        ));
                    }
                }
                Stream::pending(std::mem::take(groups))
            }
            Stream::Pending(groups) => {
                let mut left = Vec::new();
                for (at, (group, _)) in groups.drain(..).enumerate() {
                    // Skip a replica's delivery counts: a master does not replicate that a consumer
                    // has reread its pending entries.
                    let compared =
                        [0, 1, 3].split_at(2 + usize::from(rules.origin == DataOrigin::Copy)).0;
                    // No command lets a replica release an entry whose message was deleted.
                    let is_released = |entry: &&[Reply]| entry.get(1).map(bytes) == Some(b"");
                    let compared = |both: [&[Reply]; 2]| match both.iter().any(is_released) {
                        true => &compared[..1],
                        false => compared,
                    };
                    let next =
                        compare_entries(replies.map(|replies| &replies[at]), compared, count);
                    let wrong = |id| {
                        format!("pending entry {id} of its group {} differs", quote_word(&group))
                    };
                    if let Some(next) = next.map_err(wrong)? {
                        left.push((group, next));
                        step = Step::NextChunk;
                    }
                }
                if left.is_empty() { Stream::Entries(b"-".to_vec()) } else { Stream::Pending(left) }
            }
            Stream::Entries(_) => {
                let next = compare_entries(replies.map(|replies| &replies[0]), |_| &[0, 1], count);
                let next = next.map_err(|id| format!("its entry {id} differs"))?;
                let Some(next) = next else { return Ok(Step::Equal) };
                step = Step::NextChunk;
                Stream::Entries(next)
            }
        };
        Ok(step)
    }

    fn pending(groups: Vec<Vec<u8>>) -> Stream {
        Stream::Pending(groups.into_iter().map(|group| (group, b"-".to_vec())).collect())
    }
}

/// Compares the counters of a stream and of its groups. Returns the names of the groups.
fn compare_stream_outline(rules: &CompareRules, replies: Replies) -> StepResult<Vec<Vec<u8>>> {
    // A full copy lowers a deleted ID that is above the last ID, which Redis 7.0 allows.
    let counters = &COUNTERS[..2 + usize::from(rules.origin == DataOrigin::Copy)];
    require_equal_fields(rules, replies.map(|replies| &replies[0]), counters, "the stream")?;
    let [one, other] = replies.map(|replies| &replies[1]);
    let groups = names(one);
    if groups != names(other) {
        return Err("its groups differ".to_owned());
    }
    for ((one, other), name) in items(one).iter().zip(items(other)).zip(&groups) {
        let whose = format!("its group {}", quote_word(name));
        require_equal_fields(rules, [one, other], &["last-delivered-id", "pending"], &whose)?;
    }
    Ok(groups)
}

/// Compares those fields that both servers have.
fn require_equal_fields(
    rules: &CompareRules,
    both: [&Reply; 2],
    names: &[&str],
    whose: &str,
) -> StepResult<()> {
    let text = |value: &Reply| match number(value) {
        Some(number) => number.to_string(),
        None => bytes(value).escape_ascii().to_string(),
    };
    for name in names {
        if let [Some(one), Some(other)] = both.map(|reply| field(reply, name).map(text)) {
            rules.require_equal(&format!("{name} of {whose}"), [one, other])?;
        }
    }
    Ok(())
}

/// Returns the names of groups or consumers, which all servers list in the order of their bytes.
fn names(list: &Reply) -> Vec<Vec<u8>> {
    let names = items(list).iter().filter_map(|each| field(each, "name"));
    names.map(|name| bytes(name).to_vec()).collect()
}

/// Compares selected fields of each entry; the first field is its ID. Returns where the next chunk
/// starts, if there may be one. The error is the ID of an entry that differs.
fn compare_entries(
    both: [&Reply; 2],
    compared: impl Fn([&[Reply]; 2]) -> &'static [usize],
    count: usize,
) -> StepResult<Option<Vec<u8>>> {
    const LAST_ID: &[u8] = b"18446744073709551615-18446744073709551615";
    let [one, other] = both.map(items);
    let id = |entry| items(entry).first().map(bytes).unwrap_or_default();
    for at in 0..one.len().max(other.len()) {
        let entries = [one.get(at), other.get(at)];
        let [one, other] = entries.map(|entry| entry.map(items).unwrap_or_default());
        if compared([one, other]).iter().any(|item| one.get(*item) != other.get(*item)) {
            let entry = entries.into_iter().flatten().next();
            return Err(entry.map(id).unwrap_or_default().escape_ascii().to_string());
        }
    }
    let last = one.last().map(id).filter(|last| one.len() == count && *last != LAST_ID);
    Ok(last.map(|last| [b"(", last].concat()))
}
