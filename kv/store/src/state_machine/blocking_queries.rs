//! What a node needs of the store for its clients that wait. A *look* is a query that tells what
//! there is for some lines of waiters. An *attempt* is a waiter's own command, with a mark by which
//! all nodes see whose turn it is.

use std::time::Duration;

use messages::{Level, NodeId};

use crate::commands::blocking::BlockingPopArgs;
use crate::commands::row::Call;
use crate::commands::streams::claiming;
use crate::commands::streams::reading::{LAST, Reading};
use crate::commands::{change_feed, table};
use crate::events::{Event, Key, Line, OF_FEED, Reader, Want};
use crate::keyspace::store::Store;
use crate::keyspace::view::View;
use crate::memory::element::{End, Kind};
use crate::memory::sorted_map::{numbers, of_numbers};
pub use crate::memory::stream::Id;
use crate::protocol::arguments::{self, Arguments};
use crate::protocol::categories::STREAM;
use crate::protocol::reply;
use crate::protocol::scope::Scope;
use crate::state_machine::profiling;
use crate::state_machine::subscriber_counts::encode;

pub(super) const LOOK: &[u8] = b"raft.look";
pub(super) const TRY: &[u8] = b"raft.try";

/// The second number of an attempt's mark, from level 14 on, if the client's later requests follow in
/// the same entry. Otherwise that number says whether the client has slept.
const IN_PIPELINE: u64 = 2;

/// Number of a group's new entries up to which a look counts.
const MOST_COUNTED: usize = 1024;

/// A request with which a client waits.
#[derive(Clone, Debug)]
pub struct Wait {
    scope: Scope,
    request: Box<[u8]>,
    /// `None` for ever.
    pub timeout: Option<Duration>,
    /// The lines in which the client waits.
    pub lines: Vec<Line>,
    /// For `XREAD` and `RAFT.CHANGES`, the id after which each is read; `None` for `$`. Else empty.
    pub after: Vec<Option<Id>>,
    /// How many things of a line the request takes at most.
    pub share: u64,
    /// The key to which it moves them.
    pub target: Option<Key>,
}

impl Wait {
    /// Returns the wait; `None` if the request is answered at once, perhaps with an error.
    pub fn of(scope: Scope, request: Arguments) -> Option<Wait> {
        Wait::within(usize::MAX, scope, request)
    }

    /// Likewise, with only the first `most` lines, to judge a request before it takes much memory.
    pub fn within(most: usize, scope: Scope, request: Arguments) -> Option<Wait> {
        let (row, arguments) = table::resolve(request.clone(), Level::NEWEST)
            .ok()
            .filter(|(row, _)| row.may_wait())?;
        let key = |name: &[u8]| Key { database: scope.database, name: name.into() };
        let (timeout, lines, after, share, target);
        if row.name == change_feed::NAME {
            let reading = change_feed::Request::parse(arguments).ok()?;
            lines = vec![(Key { database: OF_FEED, ..key(b"") }, Want::Entry)];
            (timeout, after, share, target) = (reading.timeout?, vec![reading.cursor], 1, None);
        } else if row.stated.meets(STREAM) {
            let reading = Reading::parse(arguments, row.is_write(), Level::NEWEST).ok()?;
            let want = match (reading.group, reading.least_idle) {
                (Some([group, _]), Some(least_idle)) => Want::Claim(group.into(), least_idle),
                (Some([group, _]), None) => Want::Delivery(group.into()),
                (None, _) => Want::Entry,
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
            let want = if pops.kind == Kind::List { Want::Element } else { Want::Member };
            lines = Vec::from_iter(pops.keys.take(most).map(|name| (key(name), want.clone())));
            (timeout, after, share) = (pops.timeout, Vec::new(), pops.count);
            target = pops.target.map(|(name, _)| key(name));
        }
        let (mut encoded, timeout) = (Vec::new(), Some(timeout).filter(|time| !time.is_zero()));
        request.encode(&mut encoded);
        let scope = Scope { level: Level::TENTH, ..scope };
        Some(Wait {
            scope,
            request: encoded.into(),
            timeout,
            lines,
            after,
            share: share as u64,
            target,
        })
    }

    /// Returns whether an attempt enters the log.
    pub fn writes(&self) -> bool {
        self.after.is_empty()
    }

    /// Returns the command or the query of an attempt. After a sleep, a key of another type counts
    /// as empty.
    pub fn attempt(&self, node: NodeId, has_slept: bool) -> Vec<u8> {
        let request = Arguments::again(&self.request);
        let first = if self.is_for_feed() { 1 } else { request.len() - self.after.len() };
        let given = request.clone().skip(first);
        let ids = Vec::from_iter(self.after.iter().zip(given).map(|(id, given)| {
            id.filter(|_| given != LAST).map_or(given.to_vec(), |id| id.to_string().into())
        }));
        let mark = of_numbers(&[node.0, has_slept.into()]);
        let mut words = if self.writes() { vec![TRY, &mark] } else { Vec::new() };
        let first = words.len() + first;
        words.extend(request.map(|word| word as &[u8]));
        words.splice(first..first + ids.len(), ids.iter().map(Vec::as_slice));
        self.scope.around(&arguments::encode(words))
    }

    /// Returns an `XREAD` as the store runs it, once a look at the revision `since` has resolved `$`.
    pub fn reader(&self, node: NodeId, since: u64) -> Option<Reader> {
        if self.writes() || self.is_for_feed() {
            return None;
        }
        let streams =
            self.lines.iter().zip(&self.after).map(|((key, _), id)| Some((key.clone(), (*id)?)));
        Some(Reader {
            streams: streams.collect::<Option<_>>()?,
            query: self.attempt(node, true),
            since,
        })
    }

    /// Returns the name of the consumer, for `XREADGROUP`.
    pub fn consumer(&self) -> Option<&[u8]> {
        self.lines.first().filter(|(_, want)| want.group().is_some())?;
        let mut request = Arguments::again(&self.request);
        request.next();
        Reading::parse(request, true, Level::NEWEST).ok()?.group.map(|[_, consumer]| consumer)
    }

    /// Returns whether the request is `RAFT.CHANGES`.
    pub fn is_for_feed(&self) -> bool {
        self.lines.first().is_some_and(|(key, _)| key.database == OF_FEED)
    }

    /// Returns whether the reply to an attempt says that there was nothing. A cursor of the feed
    /// then moves on, past the changes that do not match.
    pub fn goes_on_after(&mut self, reply: &[u8]) -> bool {
        let passed = self.is_for_feed().then(|| change_feed::cursor_of_empty(reply)).flatten();
        passed.map(|cursor| self.after = vec![Some(cursor)]).is_some() || is_nil(reply)
    }

    /// Returns the reply when the time is over.
    pub fn nothing(&self) -> Vec<u8> {
        let mut reply = Vec::new();
        match self.after[..] {
            [Some(cursor)] if self.is_for_feed() => change_feed::put_head(&mut reply, cursor, 0),
            _ => reply::null_array(&mut reply),
        }
        reply
    }
}

/// Returns the command that tries a blocking write among the other requests of its client. If it
/// finds nothing, the store defers the entry's later requests. Needs level 14.
pub fn attempt_in_pipeline(node: NodeId, scope: Scope, request: Arguments) -> Vec<u8> {
    let mark = of_numbers(&[node.0, IN_PIPELINE]);
    let words = Vec::from_iter([TRY, &mark].into_iter().chain(request.map(|word| word as &[u8])));
    Scope { level: Level::TENTH, ..scope }.around(&arguments::encode(words))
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
    let ([node, kind], begin) = (numbers(request.next()?), reply.len());
    let is_in_pipeline = kind == IN_PIPELINE && store.state.level >= Level::FOURTEENTH;
    let (row, arguments) = table::resolve(request.clone(), store.state.level).ok()?;
    store.request.has_slept = kind > 0 && !is_in_pipeline;
    profiling::apply(store, Call { row, arguments, reply, find: table::find }, &request);
    store.request.has_slept = false;
    store.request.is_blocked |= is_in_pipeline && is_nil(&reply[begin..]);
    store.tell_waiters(|| {
        let Wait { lines, .. } = Wait::of(store.request.scope, request.clone())?;
        Some(Event::Tried { node: NodeId(node), lines, is_served: !is_nil(&reply[begin..]) })
    });
    Some(())
}

/// What a look has found for a line.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sight {
    /// How many things there are to take.
    pub count: u64,
    /// Whether only an attempt can tell: the key holds another type or lacks the group, or it is
    /// the feed, which may refuse the cursor.
    pub is_wrong: bool,
    /// The id that `$` stands for. For a claim, it encodes [`claimable_in`](Sight::claimable_in).
    pub last: Id,
    /// The id of the newest entry, or zero.
    pub newest: Id,
}

impl Sight {
    /// For a claim, returns the time after which another pending entry has been idle long enough.
    pub fn claimable_in(self) -> Option<Duration> {
        let [is_known, millis] = self.last.halves();
        (is_known > 0).then(|| Duration::from_millis(millis))
    }
}

/// Returns about how many bytes a line takes in a look and its reply.
pub fn size_in_look((key, want): &Line) -> usize {
    key.name.len() + 64 + want.group().map_or(0, <[u8]>::len)
}

/// Returns the query of a look.
pub fn question(lines: &[Line]) -> Vec<u8> {
    let heads = Vec::from_iter(lines.iter().map(|(key, want)| match want {
        Want::Element => vec![key.database, 0],
        Want::Member => vec![key.database, 1],
        Want::Entry => vec![key.database, 2],
        Want::Delivery(group) => [&[key.database, 3], &group[..]].concat(),
        Want::Claim(group, least_idle) => {
            [&[key.database, 4], &least_idle.to_le_bytes()[..], group].concat()
        }
    }));
    let words = heads.iter().zip(lines).flat_map(|(head, (key, _))| [&head[..], &key.name]);
    encode([LOOK].into_iter().chain(words))
}

/// Decodes the reply to a look: the store's revision, and what there is for each line.
pub fn sights(reply: &[u8]) -> Option<(u64, impl Iterator<Item = Sight>)> {
    let (revision, sights) = reply.strip_prefix(LOOK)?.split_first_chunk()?;
    let sights = sights.chunks(6 * 8).map(numbers).map(|[count, is_wrong, a, b, c, d]| Sight {
        count,
        is_wrong: is_wrong > 0,
        last: Id::new(a, b),
        newest: Id::new(c, d),
    });
    Some((u64::from_le_bytes(*revision), sights))
}

pub(super) fn look(view: View, mut lines: Arguments, reply: &mut Vec<u8>) {
    view.store.announce_gap();
    reply.extend(LOOK);
    reply.extend(view.store.state.revision.to_le_bytes());
    while let (Some([database, want, group @ ..]), Some(key)) = (lines.next(), lines.next()) {
        let wrong = Sight { is_wrong: true, ..Sight::default() };
        let Sight { count, is_wrong, last, newest } =
            see(view.of_database(*database), key, *want, group).unwrap_or(wrong);
        reply.extend(of_numbers(
            [[count, is_wrong.into()], last.halves(), newest.halves()].as_flattened(),
        ));
    }
}

fn see(view: View, key: &[u8], want: u8, group: &[u8]) -> Option<Sight> {
    let counted = |count: usize| Sight { count: count as u64, ..Sight::default() };
    let feed = &view.store.state.feed;
    Some(match want {
        _ if view.scope.database == OF_FEED => {
            let newest = if feed.is_on() { feed.newest() } else { Id::MAX };
            Sight { is_wrong: true, last: newest, newest, ..counted(0) }
        }
        0 => counted(view.collection(key, Kind::List).ok()?.len()),
        1 => counted(view.collection(key, Kind::SortedSet).ok()?.len()),
        2 => view.stream(key).ok()?.map_or(counted(0), |stream| Sight {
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
            let (count, next) = claiming::outlook(view, (stream, group), least_idle, MOST_COUNTED);
            let last = next.map_or(Id::ZERO, |millis| Id::new(1, millis));
            Sight { last, ..counted(count + count_undelivered(view, key, name)?) }
        }
    })
}

fn count_undelivered(view: View, key: &[u8], group: &[u8]) -> Option<usize> {
    let stream = view.stream(key).ok()??;
    Some(stream.entries(stream.group(group)?.last.after(), End::Front).take(MOST_COUNTED).count())
}
