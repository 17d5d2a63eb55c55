//! Encodes the outcome of a batch as RESP. The first word of an error is a promise that clients act
//! on (docs/guarantees.md, "What an error promises"). Must never say "not applied" of a command
//! that may have been applied.

use std::slice::Iter;

use bytes::Bytes;
use config::Unavailable;
use messages::LogPosition;
use servers::group::api::{NodeRefusal, Outcome};
use store::reply::{self, parse_decimal};
use store::{Deferral, scope};

use crate::protocol::Protocol;
use crate::server::RedisServer;

const LEVEL_TOO_LOW: &str =
    "ERR unknown command at this cluster's level; not applied: run `raft upgrade`";

/// Replies of a batch, one for each of its operations.
pub struct Replies<'a> {
    /// Outcome of the batch; `None` if it has no operations.
    outcome: Option<&'a Outcome>,
    unavailable: Unavailable,
    /// The node's more detailed explanation of a refusal, if it has one.
    explanation: Option<String>,
    done: Iter<'a, Bytes>,
}

/// Result of one operation.
pub enum OperationResult<'a> {
    /// The operation was executed, with this reply.
    Reply(&'a Bytes),
    /// The operation may have been executed, at this position if it is known.
    Unknown(Option<LogPosition>),
    /// The operation was not executed. The error is appended.
    Refused,
}

impl<'a> Replies<'a> {
    /// Creates a cursor over the replies of a batch, starting at the first operation.
    pub(crate) fn of(outcome: Option<&'a Outcome>, server: &RedisServer) -> Replies<'a> {
        let refusal = outcome
            .filter(|it| matches!(**it, Outcome::Busy | Outcome::Refused(NodeRefusal::Witness)));
        let explanation = refusal.and_then(&server.explain);
        let done = match outcome {
            Some(Outcome::Done { replies, .. }) => replies.iter(),
            _ => [].iter(),
        };
        Replies { outcome, unavailable: server.settings.unavailable, explanation, done }
    }

    /// Returns the reply to the next operation, which `info` describes. If there is none, returns
    /// `None` and appends the error that says whether the operation was executed.
    pub fn next(&mut self, info: OperationInfo, out: &mut Vec<u8>) -> Option<&'a Bytes> {
        match self.take(out) {
            OperationResult::Reply(reply) => return Some(reply),
            OperationResult::Unknown(position) => put_uncertain(info, position, out),
            OperationResult::Refused => {}
        }
        None
    }

    /// Returns the result of the next operation. Appends the error if it was refused.
    pub fn take(&mut self, out: &mut Vec<u8>) -> OperationResult<'a> {
        match *self.outcome.expect("a batch with operations has an outcome") {
            Outcome::Done { position, .. } => match self.done.next() {
                Some(reply) => return OperationResult::Reply(reply),
                // The reply came from another node and is incomplete.
                None => return OperationResult::Unknown(position),
            },
            Outcome::Uncertain { position } => return OperationResult::Unknown(position),
            Outcome::Refused(_) if let Some(why) = &self.explanation => {
                reply::error(out, &format!("{} {why}; not applied", self.unavailable.word()));
            }
            Outcome::Busy if let Some(why) = &self.explanation => {
                reply::error(out, &format!("TRYAGAIN {why}; not applied, safe to repeat"));
            }
            Outcome::Refused(why) => {
                reply::error(
                    out,
                    &format!("{} {}", self.unavailable.word(), describe_refusal(why)),
                );
            }
            Outcome::NoLeader { waited, heard, members } => {
                let (word, waited) = (self.unavailable.word(), waited as f64 / 1e6);
                let text = format!(
                    "{word} no leader for {waited:.1} s; not applied, safe to repeat; \
                     nodes heard: {heard} of {members}"
                );
                reply::error(out, &text);
            }
            Outcome::Busy => {
                reply::error(out, "TRYAGAIN too many writes wait; not applied, safe to repeat");
            }
            Outcome::Full => {
                let text = "OOM no space left on the disk of the leader, or of too many others; not \
                            applied; reads are served";
                reply::error(out, text);
            }
            Outcome::Stopped => {
                let word = self.unavailable.word();
                let text = format!("{word} node is stopping; not applied, safe to repeat");
                reply::error(out, &text);
            }
        }
        OperationResult::Refused
    }

    /// Appends the error for a reply of unexpected form, as from a node of another version.
    pub fn put_malformed_reply_error(&self, info: OperationInfo, out: &mut Vec<u8>) {
        let position = match self.outcome {
            Some(Outcome::Done { position, .. }) => *position,
            _ => None,
        };
        put_uncertain(info, position, out);
    }
}

/// Description of an operation, for errors.
#[derive(Clone, Copy, Debug)]
pub struct OperationInfo {
    /// The command's name in lower case.
    pub name: &'static str,
    /// Whether the operation enters the log.
    pub writes: bool,
}

fn put_uncertain(info: OperationInfo, position: Option<LogPosition>, out: &mut Vec<u8>) {
    if !info.writes {
        // After `TRYAGAIN`, go-redis would send those writes again.
        return reply::error(
            out,
            "ERR not read, safe to repeat; the writes sent with it may or may not be applied",
        );
    }
    let name = info.name.to_uppercase();
    let at = position.map(|position| format!(" at {position}")).unwrap_or_default();
    let text =
        format!("UNCERTAIN {name}{at} may or may not be applied; read the key before repeating");
    reply::error(out, &text);
}

/// Splits an array of the store into its elements. Returns `None` if `array` is not exactly one
/// complete array.
pub fn split_array(array: &[u8]) -> Option<Vec<&[u8]>> {
    let end = line_end(array)?;
    let count = usize::try_from(parse_decimal(array[..end - 2].strip_prefix(b"*")?)?).ok()?;
    let mut rest = &array[end..];
    let mut parts = Vec::with_capacity(count.min(1024));
    for _ in 0..count {
        let (part, after) = rest.split_at(first_reply_size(rest)?);
        parts.push(part);
        rest = after;
    }
    rest.is_empty().then_some(parts)
}

/// Returns the content of a bulk string, or `None` if `bulk` is anything else.
pub fn bulk_content(bulk: &[u8]) -> Option<&[u8]> {
    let end = line_end(bulk).filter(|_| bulk[0] == b'$')?;
    bulk.get(end..bulk.len() - 2)
}

/// Returns the size of the first line, its line end included.
fn line_end(bytes: &[u8]) -> Option<usize> {
    let end = bytes.iter().position(|&byte| byte == b'\n')? + 1;
    (end >= 3).then_some(end)
}

/// Returns the size of the first reply, nested ones included, or `None` if it is incomplete.
fn first_reply_size(bytes: &[u8]) -> Option<usize> {
    let (mut left, mut at) = (1usize, 0);
    while left > 0 {
        let rest = bytes.get(at..)?;
        let line = &rest[..line_end(rest)?];
        let number = || parse_decimal(line.get(1..line.len() - 2)?);
        left -= 1;
        match line[0] {
            b'%' | b'&' => {
                left = left.checked_add(usize::try_from(number()?).ok()?.checked_mul(2)?)?
            }
            b'*' | b'~' | b'^' | b'>' => {
                left = left.checked_add(usize::try_from(number()?).unwrap_or(0))?
            }
            b'$' | b'=' => at += body_length(line),
            _ => {}
        }
        at += line.len();
    }
    (at <= bytes.len()).then_some(at)
}

/// Appends a reply of the store, whose encoding [`store::reply`] describes, in a client's protocol.
#[inline]
pub fn put(reply: &[u8], protocol: Protocol, out: &mut Vec<u8>) {
    match reply {
        [b'+' | b':', ..] | [b'$', b'0'..=b'9', ..] => out.extend_from_slice(reply),
        _ => put_translated(reply, protocol, out),
    }
}

fn put_translated(reply: &[u8], protocol: Protocol, out: &mut Vec<u8>) {
    if scope::is_unknown(reply) {
        return reply::error(out, LEVEL_TOO_LOW);
    }
    let ((_, mut rest), mut paired) = (Deferral::split(reply), 0_usize);
    while let Some(end) = line_end(rest) {
        if paired > 0 && paired.is_multiple_of(2) {
            reply::array(out, 2);
        }
        paired = paired.saturating_sub(1);
        let (kind, text) = (rest[0], &rest[1..end - 2]);
        let body = if matches!(kind, b'$' | b'=') { body_length(&rest[..end]) } else { 0 };
        let (item, mut after) = rest.split_at(rest.len().min(end + body));
        let count = || parse_decimal(text).unwrap_or(0).max(0) as usize;
        match (protocol, kind) {
            (Protocol::Resp3, b'$' | b'*') if text == b"-1" => protocol.put_null(out),
            (Protocol::Resp3, b'&') => {
                reply::array(out, count());
                paired = 2 * count();
            }
            (Protocol::Resp3, b'^') => {
                protocol.put_map(count(), out);
                for _ in 0..count() {
                    let pair = first_reply_size(after).and_then(|size| after.split_off(..size));
                    put_translated(
                        pair.and_then(|pair| pair.strip_prefix(b"*2\r\n")).unwrap_or_default(),
                        protocol,
                        out,
                    );
                }
            }
            (Protocol::Resp2, b'%' | b'&') => protocol.put_map(count(), out),
            (Protocol::Resp2, b'~' | b'^' | b'>') => reply::array(out, count()),
            (Protocol::Resp2, b'#') => reply::boolean(out, text == b"t"),
            (Protocol::Resp2, b',' | b'(') => reply::bulk(out, text),
            (Protocol::Resp2, b'=') => {
                reply::bulk(out, item.get(end + "txt:".len()..item.len() - 2).unwrap_or_default());
            }
            _ => out.extend_from_slice(item),
        }
        let (strings, after) =
            after.split_at(if paired == 0 { leading_short_strings_size(after) } else { 0 });
        out.extend_from_slice(strings);
        rest = after;
    }
    out.extend_from_slice(rest);
}

/// Returns the size of the short bulk strings at the front. Most replies of collections consist of
/// them, and both protocols take them as they are.
fn leading_short_strings_size(replies: &[u8]) -> usize {
    let mut rest = replies;
    loop {
        let size = match *rest {
            [b'$', ones @ b'0'..=b'9', b'\r', ..] => 6 + (ones - b'0'),
            [b'$', tens @ b'1'..=b'9', ones @ b'0'..=b'9', b'\r', ..] => {
                7 + (tens - b'0') * 10 + (ones - b'0')
            }
            _ => return replies.len() - rest.len(),
        };
        rest = rest.get(size.into()..).unwrap_or_default();
    }
}

/// Returns the number of bytes after the line `$len`, the final line end included.
fn body_length(line: &[u8]) -> usize {
    let length = line.get(1..line.len() - 2).and_then(parse_decimal);
    length.and_then(|length| usize::try_from(length).ok()).map_or(0, |length| length + 2)
}

/// Returns the text of a refusal, after its error code.
fn describe_refusal(refusal: NodeRefusal) -> &'static str {
    match refusal {
        NodeRefusal::WrongData => {
            "this node's data differs from another's; not applied, safe to repeat. See `raft status`"
        }
        NodeRefusal::OtherCluster => {
            "a listed host may serve another cluster; not applied. See `raft status`"
        }
        NodeRefusal::Superseded => {
            "a takeover or a restore has replaced this node's cluster; not applied. Connect to the \
             new one, which `raft status` names"
        }
        NodeRefusal::Witness => "this node is a witness, and has no data; not applied",
        NodeRefusal::LevelTooLow => {
            "the cluster's level is too low for this version; not applied. Run `raft upgrade`"
        }
        // Only the library sends batches that are bound to a term or to a node.
        NodeRefusal::NotAMember | NodeRefusal::Deposed | NodeRefusal::Behind => {
            "this node is no member of the cluster; not applied, safe to repeat at another"
        }
    }
}
