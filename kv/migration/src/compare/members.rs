//! The comparison of a set or a hash. These have no order, so one server scans a chunk, and the
//! other is asked for the elements found.
//!
//! In Redis, the length of a hash includes expired fields until they are removed. So if the second
//! server's length differs from the number that the first has listed, the second is scanned too.

use std::slice::ChunksExact;

use client::Reply;
use store::link::LATEST_FIELD_DEADLINE;

use super::key_check::{CompareRules, Replies, Step, StepResult};
use crate::quoting::quote_word;
use crate::requests::{Request, bytes, items, number, request};

/// The expiry time that `HPEXPIRETIME` reports for a field that does not exist.
const ABSENT: i64 = -2;

pub struct MemberCheck {
    is_hash: bool,
    lengths: [usize; 2],
    /// The index of the server that is being scanned.
    scanned_side: usize,
    /// The cursor of that scan.
    cursor: Vec<u8>,
    /// Number of elements that the scans have listed so far.
    listed: usize,
    /// The last scan reply, until its elements have been looked up on the other server.
    part: Option<Reply>,
}

impl MemberCheck {
    pub fn new(is_hash: bool, lengths: [usize; 2]) -> MemberCheck {
        MemberCheck {
            is_hash,
            lengths,
            scanned_side: 0,
            cursor: b"0".to_vec(),
            listed: 0,
            part: None,
        }
    }

    pub fn add_requests(
        &self,
        key: &[u8],
        count: &str,
        rules: &CompareRules,
        requests: &mut [Vec<Request>; 2],
    ) {
        let [scan, look_up] =
            if self.is_hash { ["HSCAN", "HMGET"] } else { ["SSCAN", "SMISMEMBER"] };
        let Some(part) = &self.part else {
            return requests[self.scanned_side].push(request![
                scan,
                key,
                self.cursor,
                "COUNT",
                count
            ]);
        };
        let names = self.elements(part).map(|element| bytes(&element[0]).to_vec());
        let with_names = |head: Request| Vec::from_iter(head.into_iter().chain(names.clone()));
        requests[1 - self.scanned_side].push(with_names(request![look_up, key]));
        for side in (0..2).filter(|side| self.is_hash && rules.has_field_deadlines[*side]) {
            let head = request!["HPEXPIRETIME", key, "FIELDS", names.len().to_string()];
            requests[side].push(with_names(head));
        }
    }

    pub fn compare_replies(&mut self, rules: &CompareRules, replies: Replies) -> StepResult {
        let (part, is_looked_up) = match self.part.take() {
            Some(part) => (part, true),
            None => (replies[self.scanned_side][0].clone(), false),
        };
        let count = self.elements(&part).len();
        if is_looked_up {
            self.compare(&part, rules, replies)?;
        } else if count > 0 {
            self.part = Some(part);
            return Ok(Step::Next);
        }
        self.listed += count;
        self.cursor = items(&part).first().map_or(&b"0"[..], bytes).to_vec();
        if self.cursor != b"0" {
            return Ok(Step::NextChunk);
        }
        self.scanned_side += 1;
        Ok(if self.scanned_side == 2 || self.listed == self.lengths[1] {
            Step::Equal
        } else {
            Step::Next
        })
    }

    /// Discards the last chunk, so that it is scanned again.
    pub fn discard_chunk(&mut self) {
        self.part = None;
    }

    /// Fails if the lengths differ, in which case the rest cannot be equal unless fields have
    /// expired.
    pub fn require_equal_lengths(&self, rules: &CompareRules) -> StepResult<()> {
        rules.require_equal("its length", self.lengths).map(drop)
    }

    /// Returns the members in a reply to `SSCAN`, or the fields and values in one to `HSCAN`.
    fn elements<'a>(&self, part: &'a Reply) -> ChunksExact<'a, Reply> {
        items(part)
            .get(1)
            .map(items)
            .unwrap_or_default()
            .chunks_exact(1 + usize::from(self.is_hash))
    }

    fn compare(&self, part: &Reply, rules: &CompareRules, replies: Replies) -> StepResult<()> {
        let other = 1 - self.scanned_side;
        for (at, element) in self.elements(part).enumerate() {
            let name = || quote_word(bytes(&element[0]));
            let (value, found) = (element.get(1), items(&replies[other][0]).get(at));
            // The other server's first reply has the values.
            let deadline = |side: usize| {
                number(items(replies[side].get(usize::from(side == other))?).get(at)?)
            };
            // A full copy caps Valkey's later expiry times at this value.
            let deadlines =
                [0, 1].map(|side| deadline(side).unwrap_or(-1).min(LATEST_FIELD_DEADLINE));
            let is_over =
                |side: usize| deadlines[side] == ABSENT || rules.has_expired(deadlines[side]);
            if is_over(self.scanned_side) && (is_over(other) || found == Some(&Reply::Nil)) {
                continue;
            }
            if found != Some(value.unwrap_or(&Reply::Integer(1))) {
                return Err(match found {
                    Some(Reply::Bulk(_)) => format!("the value of its field {} differs", name()),
                    _ => rules.missing_at(&format!("its element {}", name()), other),
                });
            }
            rules.require_equal_deadline(
                || format!("the expiry time of its field {}", name()),
                deadlines,
            )?;
        }
        Ok(())
    }
}
