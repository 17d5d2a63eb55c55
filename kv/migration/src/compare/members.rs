//! The comparison of a set or a hash. They have no order, so one server lists a part, and the other
//! is asked for what that has found.
//!
//! The length of a hash in Redis counts fields that have expired until they are removed. So if the
//! second server's length is not what the first has listed, it lists its own fields, too.

use std::slice::ChunksExact;

use client::Reply;
use store::link::LATEST_FIELD_DEADLINE;

use super::check::{Replies, Rules, Step, Verdict};
use crate::quoting::shown;
use crate::requests::{Request, bytes, items, number, request};

/// The deadline of a field that does not exist.
const ABSENT: i64 = -2;

pub struct Members {
    is_hash: bool,
    lengths: [usize; 2],
    /// The server that lists, from where on, and how many it has listed.
    lister: usize,
    cursor: Vec<u8>,
    listed: usize,
    /// Its last reply, until that is looked up.
    part: Option<Reply>,
}

impl Members {
    pub fn new(is_hash: bool, lengths: [usize; 2]) -> Members {
        Members { is_hash, lengths, lister: 0, cursor: b"0".to_vec(), listed: 0, part: None }
    }

    pub fn ask(&self, key: &[u8], count: &str, rules: &Rules, requests: &mut [Vec<Request>; 2]) {
        let [scan, look_up] =
            if self.is_hash { ["HSCAN", "HMGET"] } else { ["SSCAN", "SMISMEMBER"] };
        let Some(part) = &self.part else {
            return requests[self.lister].push(request![scan, key, self.cursor, "COUNT", count]);
        };
        let names = self.elements(part).map(|element| bytes(&element[0]).to_vec());
        let with_names = |head: Request| Vec::from_iter(head.into_iter().chain(names.clone()));
        requests[1 - self.lister].push(with_names(request![look_up, key]));
        for side in (0..2).filter(|side| self.is_hash && rules.has_field_deadlines[*side]) {
            let head = request!["HPEXPIRETIME", key, "FIELDS", names.len().to_string()];
            requests[side].push(with_names(head));
        }
    }

    pub fn take(&mut self, rules: &Rules, replies: Replies) -> Verdict {
        let (part, is_looked_up) = match self.part.take() {
            Some(part) => (part, true),
            None => (replies[self.lister][0].clone(), false),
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
            return Ok(Step::NextPart);
        }
        self.lister += 1;
        Ok(if self.lister == 2 || self.listed == self.lengths[1] {
            Step::Equal
        } else {
            Step::Next
        })
    }

    /// Lets the last part be listed again.
    pub fn forget_part(&mut self) {
        self.part = None;
    }

    /// Fails if what is not compared yet cannot be equal, unless fields have expired.
    pub fn same_lengths(&self, rules: &Rules) -> Verdict<()> {
        rules.same("its length", self.lengths).map(drop)
    }

    /// Returns the members in a reply to `SSCAN`, or the fields and values in one to `HSCAN`.
    fn elements<'a>(&self, part: &'a Reply) -> ChunksExact<'a, Reply> {
        items(part)
            .get(1)
            .map(items)
            .unwrap_or_default()
            .chunks_exact(1 + usize::from(self.is_hash))
    }

    fn compare(&self, part: &Reply, rules: &Rules, replies: Replies) -> Verdict<()> {
        let other = 1 - self.lister;
        for (at, element) in self.elements(part).enumerate() {
            let name = || shown(bytes(&element[0]));
            let (value, found) = (element.get(1), items(&replies[other][0]).get(at));
            // The other server's first reply has the values.
            let deadline = |side: usize| {
                number(items(replies[side].get(usize::from(side == other))?).get(at)?)
            };
            // A full copy shortens the later ones of Valkey.
            let deadlines =
                [0, 1].map(|side| deadline(side).unwrap_or(-1).min(LATEST_FIELD_DEADLINE));
            let is_over = |side: usize| deadlines[side] == ABSENT || rules.is_due(deadlines[side]);
            if is_over(self.lister) && (is_over(other) || found == Some(&Reply::Nil)) {
                continue;
            }
            if found != Some(value.unwrap_or(&Reply::Integer(1))) {
                return Err(match found {
                    Some(Reply::Bulk(_)) => format!("the value of its field {} differs", name()),
                    _ => rules.missing_at(&format!("its element {}", name()), other),
                });
            }
            rules
                .same_deadline(|| format!("the expiry time of its field {}", name()), deadlines)?;
        }
        Ok(())
    }
}
