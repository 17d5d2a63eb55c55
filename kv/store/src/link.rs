//! The migration link: the state of a store that imports its data from another server, or hands
//! them over to one. It is replicated state, from level 10 on. This module also defines the *items*
//! in which a *feeder* sends the source's commands to the store.

// Design notes:
//
// `raft import` and `raft follow` are clients. They turn what another server has into commands, and
// send these in *items* with `RAFT.LINK FEED`. The store keeps the *link* as replicated state:
// phase, source, run, serial and position. So the death of a leader is an ordinary failover, no
// node needs the other server's password, and no node parses its files.
//
// Clients can write only in the phases `none` and `ended`, and otherwise get `READONLY`:
// - `loading` begins with `BEGIN` or `AGAIN`, which remove all keys and functions, or with an item
//   that is a `PART`. Reads get `LOADING`.
// - `following` begins with an item that is `WHOLE`.
// - `broken` begins when a fed command fails or is unknown. Only a new copy fixes it.
// - `fenced` begins with `FENCE`, and `ended` with `END`.
//
// A request is refused when it is applied, since the node that took it may not have heard of the
// link. Messages, users, `CONFIG` and `SCRIPT LOAD` work in every phase.
//
// Once, and in order: an item takes effect only if it names the link's run and serial. Each
// `BEGIN`, `AGAIN` and `RESUME` makes a new run, which shuts out earlier feeders. The serial is a
// hash of all items so far. A count would not do: after a failure the commands may be cut
// elsewhere, and an item of the new cut could follow one of the old that arrives late.
//
// All or nothing: an item is one request. If it meets a limit, the link stays as it was, and the
// feeder tries smaller items. A command or a transaction of the master stays in one item if it fits
// into 16 MiB and `client.max_request`. Otherwise it comes in parts, as a full copy does, and the
// store keeps the beginning of a command until its end arrives. One command may have 65 MiB.
//
// Only the source removes keys. While the link is open, no key or field expires and none is
// evicted. Clients do not see one whose time has passed, but fed commands do: `SET k 5 PX 100`,
// `INCR k` and `PERSIST k` must give 6, however late they arrive. So a key that clients have seen
// gone may come back. Append-only files are replayed by the same rule. Fed commands need no
// permissions, so `RAFT.LINK` gives access to all keys.
//
// What masters send is mostly what clients may send here; `docs/migration.md` names the exceptions.
// Where servers disagree on what is valid, a fed command gets the more lenient rule. Reads such as
// `PFCOUNT` are skipped. Redis 6 sends TTLs as spans, so here they end later by the lag.
//
// One switch at a time. `raft switch` claims the link with `RAFT.LINK SWITCH token CLAIM
// milliseconds`, and renews that lease every second. The steps `RENEW`, `FENCE`, `END` and
// `RELEASE` take effect only for the token that has claimed the link last. Before it fences, a
// switch extends its lease over the whole pause, so it can lift the old server's fence without
// asking anyone. A second switch waits while the lease runs down, and fails if it is being renewed.
//
// The time of the last item is replicated state from level 11 on, so a restarted node does not take
// a dead link for a fresh one. `RESUME` does not count, since a follower in a crash loop feeds
// nothing.
//
// Backups: a snapshot holds the link. `raft restore` and `raft recover` end it, so the new cluster
// takes writes and no old follower feeds it. Half-loaded data are the exception: `raft backup`,
// `raft restore` and `raft import` refuse them, and a cluster that `raft recover` creates from them
// stays `loading`.

use std::fmt;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::capacity::{encode_decimal, parse_decimal};
pub use crate::memory::expiring_fields::LATEST as LATEST_FIELD_DEADLINE;
use crate::protocol::arguments::{self, Arguments, number_size, put_number};
use crate::protocol::categories::{Categories, READ, WRITE};
use crate::protocol::error::Result;
use crate::protocol::limits::MAX_VALUE;

/// Marks the chunk of a snapshot with the link.
pub(crate) const MARK: &[u8] = b"link";

/// Bytes by which a command from the source may exceed the maximum string size.
pub(crate) const COMMAND_OVERHEAD: usize = 1 << 20;

/// Maximum size of a command from the source, in bytes.
pub const MAX_COMMAND: usize = MAX_VALUE + COMMAND_OVERHEAD;

/// The error for a link command or an item that expects a different state of the link.
pub const STALE_LINK_ERROR: &str = "ERR the link has another run, serial or phase; not applied";

/// The start of the error, after `ERR`, for a claim on a link that another `raft switch` holds.
pub const CLAIMED: &str = "another raft switch is under way";

const READ_ONLY: &str = "READONLY You can't write against a read only replica. This cluster's data \
    are being moved; raft status tells more";
const LOADING: &str =
    "LOADING This cluster does not have all of its data yet; raft status tells more";

/// What a link is doing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    /// No link has ever been opened.
    #[default]
    None,
    /// The link has ended.
    Ended,
    /// The initial copy is incomplete, so the data do not match any state of the source yet.
    Loading,
    /// The data match the source at the link's position.
    Following,
    /// A command from the source has failed, so no further item is accepted.
    Broken,
    /// Writes are refused, so that another server can take over.
    Fenced,
}

impl Phase {
    /// All phases with their names, which snapshots hold.
    pub const NAMES: [(&str, Phase); 6] = [
        ("none", Phase::None),
        ("ended", Phase::Ended),
        ("loading", Phase::Loading),
        ("following", Phase::Following),
        ("broken", Phase::Broken),
        ("fenced", Phase::Fenced),
    ];

    /// Returns whether the link is active. While it is, clients cannot write, and keys are neither
    /// expired nor evicted.
    #[inline]
    pub fn is_open(self) -> bool {
        !matches!(self, Phase::None | Phase::Ended)
    }

    /// Returns whether the data come from another server.
    pub fn has_source(self) -> bool {
        self.is_fed() || self == Phase::Broken
    }

    /// Returns whether the link accepts items.
    pub fn is_fed(self) -> bool {
        matches!(self, Phase::Loading | Phase::Following)
    }
}

impl fmt::Display for Phase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(Phase::NAMES[*self as usize].0)
    }
}

/// The status of a link. Its strings contain no control characters.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// The current phase.
    pub phase: Phase,
    /// A human-readable description of the source.
    pub source: String,
    /// Rises whenever a feeder takes over, or a full copy begins.
    pub run: u64,
    /// A hash of all items since the last full copy began. See [`Item::next_serial`].
    pub serial: u64,
    /// The source's replication position, as given by the last item.
    pub position: String,
    /// Why the link is broken.
    pub reason: String,
    /// Whether the data are only partly loaded.
    pub is_partial: bool,
}

impl Status {
    /// The names of the fields, in the order in which they are encoded.
    pub const FIELDS: [&str; 7] =
        ["phase", "source", "run", "serial", "position", "reason", "partial"];

    /// Returns the second word of the position. When following a Redis, that is the master's
    /// replication offset.
    pub fn offset(&self) -> Option<u64> {
        self.position.split(' ').nth(1)?.parse().ok()
    }

    pub(crate) fn words(&self) -> [Vec<u8>; 7] {
        [
            self.phase.to_string().into(),
            self.source.clone().into(),
            encode_decimal(self.run),
            encode_decimal(self.serial),
            self.position.clone().into(),
            self.reason.clone().into(),
            encode_decimal(self.is_partial.into()),
        ]
    }

    /// Parses the values of the [`FIELDS`](Status::FIELDS); `None` if they are invalid.
    pub fn parse<'a>(words: &mut impl Iterator<Item = &'a [u8]>) -> Option<Status> {
        let name = words.next()?;
        let (_, phase) = Phase::NAMES.into_iter().find(|(known, _)| known.as_bytes() == name)?;
        Some(Status {
            phase,
            source: printable_text(words.next()?)?,
            run: parse_decimal(words.next()?)?,
            serial: parse_decimal(words.next()?)?,
            position: printable_text(words.next()?)?,
            reason: printable_text(words.next()?)?,
            is_partial: parse_decimal(words.next()?)? > 0,
        })
    }

    /// Refuses a client's command of these categories, while the link is open.
    #[cold]
    pub(crate) fn admit(&self, categories: Categories) -> Result {
        if categories.intersects(WRITE) {
            Err(READ_ONLY.into())
        } else if self.is_partial && categories.intersects(READ) {
            Err(LOADING.into())
        } else {
            Ok(())
        }
    }
}

/// Returns the bytes as a string if they are safe to show in logs and `INFO`: at most 1024 bytes of
/// UTF-8 without control characters.
pub(crate) fn printable_text(bytes: &[u8]) -> Option<String> {
    let text = str::from_utf8(bytes).ok().filter(|text| text.len() <= 1024)?;
    (!text.contains(char::is_control)).then(|| text.to_owned())
}

/// The link of a store.
#[derive(Debug, Default)]
pub(crate) struct Link {
    pub status: Status,
    /// The start of a command that the last item has left incomplete.
    pub partial_command: Vec<u8>,
    /// When the last copy or item came, in milliseconds since the UNIX epoch; from level 11 on.
    pub fed_at: Option<u64>,
    /// The latest claim of a `raft switch`, even if it has expired; from level 14 on.
    pub claim: Option<SwitchClaim>,
}

/// The right of one `raft switch` to fence either side, and to end the link.
#[derive(Debug)]
pub(crate) struct SwitchClaim {
    /// The token that identifies the `raft switch` process.
    pub token: String,
    /// When another switch may claim the link, in milliseconds of log time.
    pub until: u64,
}

impl Link {
    #[inline]
    pub fn is_open(&self) -> bool {
        self.status.phase.is_open()
    }

    /// Encodes the status, followed by the time of the last copy or item if that is known.
    pub fn words(&self) -> Vec<Vec<u8>> {
        self.status.words().into_iter().chain(self.fed_at.map(encode_decimal)).collect()
    }

    /// The chunk of a snapshot; none if there never was a link or a claim.
    pub fn chunk(&self) -> Option<Vec<u8>> {
        (self.status.phase != Phase::None || self.claim.is_some()).then(|| {
            let mut words = self.words();
            if let Some(SwitchClaim { token, until }) = &self.claim {
                words.resize(Status::FIELDS.len() + 1, Vec::new()); // the place of `fed_at`
                words.extend([token.clone().into(), encode_decimal(*until)]);
            }
            let words = words.iter().map(Vec::as_slice);
            arguments::encode(Vec::from_iter(
                [MARK, &self.partial_command].into_iter().chain(words),
            ))
        })
    }

    /// Decodes the words after [`MARK`]. Returns `None` if they are invalid.
    pub fn read(mut parts: Arguments) -> Option<Link> {
        let (begun, status) = (parts.next()?.to_vec(), Status::parse(&mut parts)?);
        let fed_at = parts.next().and_then(parse_decimal);
        let claim = match parts.next() {
            Some(token) => Some(SwitchClaim {
                token: printable_text(token)?,
                until: parse_decimal(parts.next()?)?,
            }),
            None => None,
        };
        Some(Link { status, partial_command: begun, fed_at, claim })
    }
}

/// A batch of the source's commands, as sent by `RAFT.LINK FEED`.
#[derive(Clone, Copy, Debug)]
pub struct Item<'a> {
    /// The serial that the link must have.
    pub serial: u64,
    /// The link's position afterwards.
    pub position: &'a str,
    /// Whether the data are complete after this item. If not, the item may end in the middle of a
    /// command.
    pub completes_copy: bool,
    /// The next bytes of what [`put_command`] has written.
    pub commands: &'a [u8],
}

impl Item<'_> {
    /// Returns the link's serial after this item. It is a hash rather than a counter, so that an
    /// item cannot follow one from another feeder or an earlier attempt that split the commands
    /// differently.
    pub fn next_serial(&self) -> u64 {
        let parts = [self.position.as_bytes(), &[self.completes_copy.into()], self.commands];
        parts.iter().fold(self.serial, |serial, part| xxh3_64_with_seed(part, serial))
    }

    /// Returns the `RAFT.LINK FEED` request for this item in the given run.
    pub fn request(&self, run: u64) -> [Vec<u8>; 7] {
        let kind = if self.completes_copy { "WHOLE" } else { "PART" };
        let (run, serial, position) =
            (encode_decimal(run), encode_decimal(self.serial), self.position.into());
        [
            "RAFT.LINK".into(),
            "FEED".into(),
            run,
            serial,
            position,
            kind.into(),
            self.commands.into(),
        ]
    }
}

/// Appends a command in the format of items: its size, its database, and its words encoded as in
/// the log.
pub fn put_command<W: AsRef<[u8]>>(commands: &mut Vec<u8>, database: u8, words: &[W]) {
    let words = words.iter().map(AsRef::as_ref);
    let size: usize = words.clone().map(|word| number_size(word.len()) + word.len()).sum();
    put_number(commands, 1 + number_size(words.len()) + size);
    commands.push(database);
    put_number(commands, words.len());
    for word in words {
        put_number(commands, word.len());
        commands.extend_from_slice(word);
    }
}
