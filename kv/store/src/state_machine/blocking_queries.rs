//! The store's support for blocked clients. A *probe* is a query that reports what is available for
//! some wait queues. An *attempt* is a blocked client's own command, with a header from which all
//! nodes learn whose turn it is.

use std::time::Duration;

use messages::{Level, NodeId};

use crate::commands::blocking::BlockingPopArgs;
use crate::commands::row::Call;
use crate::commands::streams::claiming;
use crate::commands::streams::reading::{LAST_ENTRY_ID, StreamReadArgs};
use crate::commands::{change_feed, table};
use crate::events::{BlockedReader, Event, FEED_DATABASE, Key, WaitCondition, WaitQueueKey};
use crate::keyspace::store::Store;
use crate::keyspace::view::View;
use crate::memory::element::{End, Kind};
use crate::memory::sorted_map::{decode_numbers, encode_numbers};
pub use crate::memory::stream::Id;
use crate::protocol::arguments::{self, Arguments};
use crate::protocol::categories::STREAM;
use crate::protocol::reply;
use crate::protocol::scope::Scope;
use crate::state_machine::profiling;
use crate::state_machine::subscriber_counts::encode;

pub(super) const PROBE: &[u8] = b"raft.look";
pub(super) const TRY: &[u8] = b"raft.try";

/// The second number of an attempt's header if the client's later requests follow in the same
/// entry, from level 14 on. Otherwise that number says whether the client has been blocked.
const IN_PIPELINE: u64 = 2;

/// The maximum number of a group's new entries that a probe counts.
const MAX_COUNTED_ENTRIES: usize = 1024;

/// A blocking request, parsed into what its client waits for.
#[derive(Clone, Debug)]
pub struct BlockingRequest {
    scope: Scope,
    request: Box<[u8]>,
    /// How long the client waits. `None` means forever.
    pub timeout: Option<Duration>,
    /// The wait queues that the client joins.
    pub queues: Vec<WaitQueueKey>,
    /// For `XREAD` and `RAFT.CHANGES`, the id after which each stream is read, or `None` for `$`.
    /// It is empty for other commands.
    pub after: Vec<Option<Id>>,
    /// The maximum number of items that the request takes from one key.
    pub max_items: u64,
    /// The key to which the request moves the items, if any.
    pub target: Option<Key>,
    /// The [header](super::lane_commands) of each attempt, if the client's writes are recorded.
    pub lane_header: Option<Vec<u8>>,
}

impl BlockingRequest {
    /// Parses a blocking request. Returns `None` if the request is answered at once, perhaps with
    /// an error.
    pub fn of(scope: Scope, request: Arguments) -> Option<BlockingRequest> {
        BlockingRequest::within(usize::MAX, scope, request)
    }

    /// Like [`of`](Self::of), but keeps only the first `most` wait queues, so that a request can be
    /// checked before it takes much memory.
    pub fn within(most: usize, scope: Scope, request: Arguments) -> Option<BlockingRequest> {
        let (row, arguments) = table::resolve(request.clone(), Level::NEWEST)
            .ok()
            .filter(|(row, _)| row.may_block())?;
        let key = |name: &[u8]| Key { database: scope.database, name: name.into() };
        let (timeout, lines, after, share, target);
        if row.name == change_feed::NAME {
            let reading = change_feed::Request::parse(arguments).ok()?;
            lines = vec![(Key { database: FEED_DATABASE, ..key(b"") }, WaitCondition::Entry)];
            (timeout, after, share, target) = (reading.timeout?, vec![reading.cursor], 1, None);
        } else if row.listed_categories.intersects(STREAM) {
            let reading = StreamReadArgs::parse(arguments, row.is_write(), Level::NEWEST).ok()?;
            let want = match (reading.group, reading.min_idle) {
                (Some([group, _]), Some(least_idle)) => {
                    WaitCondition::Claim(group.into(), least_idle)
                }
                (Some([group, _]), None) => WaitCondition::Delivery(group.into()),
                (None, _) => WaitCondition::Entry,
            };
            let ids = || reading.sources().map(|(_, id)| id.ok());
            if ids().any(|id| id.is_none_or(|id| row.is_write() && id.is_some())) {
                return None;
            }
            let ids = ids().flatten().take(if row.is_write() { 0 } else { most }).collect();
            lines = Vec::from_iter(
                reading.sources().take(most).map(|(name, _)| (key(name), want.clone())),
            );
            (timeout, after, share, target) = (reading.timeout?, ids, reading.count, None);
        } else {
            let pops = BlockingPopArgs::parse(row, arguments).ok()?;
            let want = if pops.kind == Kind::List {
                WaitCondition::Element
            } else {
                WaitCondition::Member
            };
            lines = Vec::from_iter(pops.keys.take(most).map(|name| (key(name), want.clone())));
            (timeout, after, share) = (pops.timeout, Vec::new(), pops.count);
            target = pops.target.map(|(name, _)| key(name));
        }
        let (mut encoded, timeout) = (Vec::new(), Some(timeout).filter(|time| !time.is_zero()));
        request.encode(&mut encoded);
        let scope = Scope { level: Level::TENTH, ..scope };
        Some(BlockingRequest {
            scope,
            request: encoded.into(),
            timeout,
            queues: lines,
            after,
            max_items: share as u64,
            target,
            lane_header: None,
        })
    }

    /// Returns whether an attempt enters the log.
    pub fn writes(&self) -> bool {
        self.after.is_empty()
    }

    /// Returns the command or the query that attempts the request. If the client has been blocked,
    /// a key of another type counts as empty.
    pub fn attempt(&self, node: NodeId, has_slept: bool) -> Vec<u8> {
        let request = Arguments::decode_unchecked(&self.request);
        let first = if self.is_for_feed() { 1 } else { request.len() - self.after.len() };
        let given = request.clone().skip(first);
        let ids = Vec::from_iter(self.after.iter().zip(given).map(|(id, given)| {
            id.filter(|_| given != LAST_ENTRY_ID).map_or(given.to_vec(), |id| id.to_string().into())
        }));
        let mark = encode_numbers(&[node.0, has_slept.into()]);
        let mut words = if self.writes() { vec![TRY, &mark] } else { Vec::new() };
        let first = words.len() + first;
        words.extend(request.map(|word| word as &[u8]));
        words.splice(first..first + ids.len(), ids.iter().map(Vec::as_slice));
        let attempt = self.scope.wrap(&arguments::encode(words));
        match &self.lane_header {
            Some(header) => Scope::attach(header, &attempt),
            None => attempt,
        }
    }

    /// Returns the `XREAD` as a reader that the store answers itself. A probe at the revision
    /// `since` must have resolved `$`.
    pub fn reader(&self, node: NodeId, since: u64) -> Option<BlockedReader> {
        if self.writes() || self.is_for_feed() {
            return None;
        }
        let streams =
            self.queues.iter().zip(&self.after).map(|((key, _), id)| Some((key.clone(), (*id)?)));
        Some(BlockedReader {
            streams: streams.collect::<Option<_>>()?,
            query: self.attempt(node, true),
            since,
        })
    }

    /// Returns the name of the consumer, for `XREADGROUP`.
    pub fn consumer(&self) -> Option<&[u8]> {
        self.queues.first().filter(|(_, want)| want.group().is_some())?;
        let mut request = Arguments::decode_unchecked(&self.request);
        request.next();
        StreamReadArgs::parse(request, true, Level::NEWEST)
            .ok()?
            .group
            .map(|[_, consumer]| consumer)
    }

    /// Returns whether the request is `RAFT.CHANGES`.
    pub fn is_for_feed(&self) -> bool {
        self.queues.first().is_some_and(|(key, _)| key.database == FEED_DATABASE)
    }

    /// Returns whether the reply to an attempt is empty, so that the client keeps waiting. A cursor
    /// of the feed then advances past the changes that did not match.
    pub fn keeps_waiting_after(&mut self, reply: &[u8]) -> bool {
        let passed =
            self.is_for_feed().then(|| change_feed::cursor_of_empty_reply(reply)).flatten();
        passed.map(|cursor| self.after = vec![Some(cursor)]).is_some() || is_nil(reply)
    }

    /// Returns the reply for a client whose timeout has passed.
    pub fn timeout_reply(&self) -> Vec<u8> {
        let mut reply = Vec::new();
        match self.after[..] {
            [Some(cursor)] if self.is_for_feed() => {
                change_feed::put_reply_header(&mut reply, cursor, 0)
            }
            _ => reply::null_array(&mut reply),
        }
        reply
    }
}

/// Returns the command that tries a blocking write among the other requests of its client. If it
/// finds nothing, the store defers the entry's later requests. Needs level 14.
pub fn attempt_in_pipeline(node: NodeId, scope: Scope, request: Arguments) -> Vec<u8> {
    let mark = encode_numbers(&[node.0, IN_PIPELINE]);
    let words = Vec::from_iter([TRY, &mark].into_iter().chain(request.map(|word| word as &[u8])));
    Scope { level: Level::TENTH, ..scope }.wrap(&arguments::encode(words))
}

/// Returns whether a reply says that there was nothing to take or to read.
pub fn is_nil(reply: &[u8]) -> bool {
    reply == reply::NULL || reply == b"*-1\r\n"
}

pub(super) fn attempt(
    store: &mut Store,
    mut request: Arguments,
    reply: &mut Vec<u8>,
) -> Option<()> {
    let ([node, kind], begin) = (decode_numbers(request.next()?), reply.len());
    let is_in_pipeline = kind == IN_PIPELINE && store.state.level >= Level::FOURTEENTH;
    let (row, arguments) = table::resolve(request.clone(), store.state.level).ok()?;
    store.request.has_waited = kind > 0 && !is_in_pipeline;
    profiling::apply(store, Call { row, arguments, reply, find: table::find }, &request);
    store.request.has_waited = false;
    store.request.is_blocked |= is_in_pipeline && is_nil(&reply[begin..]);
    if let Some(recording) = &mut store.request.recording {
        recording.is_cut_short |= is_nil(&reply[begin..]);
    }
    store.emit_to_waiters(|| {
        let BlockingRequest { queues: lines, .. } =
            BlockingRequest::of(store.request.scope, request.clone())?;
        Some(Event::Attempted { node: NodeId(node), lines, is_served: !is_nil(&reply[begin..]) })
    });
    Some(())
}

/// The result of a probe for one wait queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProbeResult {
    /// The number of available items.
    pub count: u64,
    /// Whether only an attempt can tell: the key holds another type or lacks the group, or it is
    /// the feed, which may refuse the cursor.
    pub needs_attempt: bool,
    /// The id that `$` stands for. For a claim, it encodes
    /// [`claimable_in`](ProbeResult::claimable_in).
    pub last: Id,
    /// The id of the newest entry, or zero.
    pub newest: Id,
}

impl ProbeResult {
    /// For a claim, returns the time after which another pending entry has been idle long enough.
    pub fn claimable_in(self) -> Option<Duration> {
        let [is_known, millis] = self.last.halves();
        (is_known > 0).then(|| Duration::from_millis(millis))
    }
}

/// Returns about how many bytes a wait queue takes in a probe and its reply.
pub fn probe_size((key, want): &WaitQueueKey) -> usize {
    key.name.len() + 64 + want.group().map_or(0, <[u8]>::len)
}

/// Encodes the probe for these wait queues.
pub fn probe_query(lines: &[WaitQueueKey]) -> Vec<u8> {
    let heads = Vec::from_iter(lines.iter().map(|(key, want)| match want {
        WaitCondition::Element => vec![key.database, 0],
        WaitCondition::Member => vec![key.database, 1],
        WaitCondition::Entry => vec![key.database, 2],
        WaitCondition::Delivery(group) => [&[key.database, 3], &group[..]].concat(),
        WaitCondition::Claim(group, least_idle) => {
            [&[key.database, 4], &least_idle.to_le_bytes()[..], group].concat()
        }
    }));
    let words = heads.iter().zip(lines).flat_map(|(head, (key, _))| [&head[..], &key.name]);
    encode([PROBE].into_iter().chain(words))
}

/// Decodes the reply to a probe: the store's revision, and the result for each wait queue.
pub fn decode_probe_reply(reply: &[u8]) -> Option<(u64, impl Iterator<Item = ProbeResult>)> {
    let (revision, sights) = reply.strip_prefix(PROBE)?.split_first_chunk()?;
    let sights =
        sights.chunks(6 * 8).map(decode_numbers).map(|[count, is_wrong, a, b, c, d]| ProbeResult {
            count,
            needs_attempt: is_wrong > 0,
            last: Id::new(a, b),
            newest: Id::new(c, d),
        });
    Some((u64::from_le_bytes(*revision), sights))
}

pub(super) fn answer_probe(view: View, mut lines: Arguments, reply: &mut Vec<u8>) {
    view.store.announce_if_replaced();
    reply.extend(PROBE);
    reply.extend(view.store.state.revision.to_le_bytes());
    while let (Some([database, want, group @ ..]), Some(key)) = (lines.next(), lines.next()) {
        let wrong = ProbeResult { needs_attempt: true, ..ProbeResult::default() };
        let ProbeResult { count, needs_attempt: is_wrong, last, newest } =
            probe_key(view.of_database(*database), key, *want, group).unwrap_or(wrong);
        reply.extend(encode_numbers(
            [[count, is_wrong.into()], last.halves(), newest.halves()].as_flattened(),
        ));
    }
}

fn probe_key(view: View, key: &[u8], want: u8, group: &[u8]) -> Option<ProbeResult> {
    let counted = |count: usize| ProbeResult { count: count as u64, ..ProbeResult::default() };
    let feed = &view.store.state.feed;
    Some(match want {
        _ if view.scope.database == FEED_DATABASE => {
            let newest = if feed.is_on() { feed.newest() } else { Id::MAX };
            ProbeResult { needs_attempt: true, last: newest, newest, ..counted(0) }
        }
        0 => counted(view.collection(key, Kind::List).ok()?.len()),
        1 => counted(view.collection(key, Kind::SortedSet).ok()?.len()),
        2 => view.stream(key).ok()?.map_or(counted(0), |stream| ProbeResult {
            last: stream.last,
            newest: stream.id_at(End::Back),
            ..counted(0)
        }),
        3 => counted(count_undelivered(view, key, group)?),
        _ => {
            let (least_idle, name) = group
                .split_first_chunk()
                .filter(|_| view.store.state.level >= Level::THIRTEENTH)?;
            let stream = view.stream(key).ok()??;
            let (group, least_idle) = (stream.group(name)?, i64::from_le_bytes(*least_idle));
            let (count, next) = claiming::forecast_claimable(
                view,
                (stream, group),
                least_idle,
                MAX_COUNTED_ENTRIES,
            );
            let last = next.map_or(Id::ZERO, |millis| Id::new(1, millis));
            ProbeResult { last, ..counted(count + count_undelivered(view, key, name)?) }
        }
    })
}

fn count_undelivered(view: View, key: &[u8], group: &[u8]) -> Option<usize> {
    let stream = view.stream(key).ok()??;
    Some(
        stream
            .entries(stream.group(group)?.last.after(), End::Front)
            .take(MAX_COUNTED_ENTRIES)
            .count(),
    )
}
