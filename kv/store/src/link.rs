//! The link: the state of a store that takes its data from another server, or hands them over to
//! one. It is replicated state, from level 10 on. Also the form in which commands are fed to it.

use std::fmt;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::capacity::{number, word};
pub use crate::memory::expiring_fields::LATEST as LATEST_FIELD_DEADLINE;
use crate::protocol::arguments::{self, Arguments, number_size, put_number};
use crate::protocol::categories::{Categories, READ, WRITE};
use crate::protocol::error::Result;
use crate::protocol::limits::MAX_VALUE;

/// Marks the chunk of a snapshot with the link.
pub(crate) const MARK: &[u8] = b"link";

/// Bytes by which a fed command may be longer than a string.
pub(crate) const BESIDES_VALUE: usize = 1 << 20;

/// Maximum size of a fed command, in bytes.
pub const MAX_COMMAND: usize = MAX_VALUE + BESIDES_VALUE;

/// The error for an order or an item that is meant for another state of the link.
pub const MOVED_ON: &str = "ERR the link has another run, serial or phase; not applied";

/// How the error for a claim begins, after `ERR`, while another `raft switch` has one.
pub const CLAIMED: &str = "another raft switch is under way";

const READ_ONLY: &str = "READONLY You can't write against a read only replica. This cluster's data \
    are being moved; raft status tells more";
const LOADING: &str =
    "LOADING This cluster does not have all of its data yet; raft status tells more";

/// What a link is doing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    /// There never was one.
    #[default]
    None,
    /// It is over.
    Ended,
    /// More items must come before the data are those of any moment of the source.
    Loading,
    /// The data are those of the source at the position.
    Following,
    /// A fed command has failed, so no further item is taken.
    Broken,
    /// The data stand still, so that another server can take over.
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

    /// Returns whether clients cannot write, and no key is removed for its age or for memory.
    #[inline]
    pub fn is_open(self) -> bool {
        !matches!(self, Phase::None | Phase::Ended)
    }

    /// Returns whether the data come from another server.
    pub fn has_source(self) -> bool {
        self.is_fed() || self == Phase::Broken
    }

    /// Returns whether items are taken.
    pub fn is_fed(self) -> bool {
        matches!(self, Phase::Loading | Phase::Following)
    }
}

impl fmt::Display for Phase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(Phase::NAMES[*self as usize].0)
    }
}

/// Where a link stands. Its texts have no control characters.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// What it is doing.
    pub phase: Phase,
    /// Where the data come from, for people.
    pub source: String,
    /// Rises whenever a feeder takes over, or a full copy begins.
    pub run: u64,
    /// Stands for all items since the last full copy began: see [`Item::next_serial`].
    pub serial: u64,
    /// What the last item has said of the source.
    pub position: String,
    /// Why the link is broken.
    pub reason: String,
    /// Whether the data are half loaded.
    pub is_partial: bool,
}

impl Status {
    /// The names of its `words`.
    pub const FIELDS: [&str; 7] =
        ["phase", "source", "run", "serial", "position", "reason", "partial"];

    /// Returns the second word of the position, where a follower has its master's offset.
    pub fn offset(&self) -> Option<u64> {
        self.position.split(' ').nth(1)?.parse().ok()
    }

    pub(crate) fn words(&self) -> [Vec<u8>; 7] {
        [
            self.phase.to_string().into(),
            self.source.clone().into(),
            word(self.run),
            word(self.serial),
            self.position.clone().into(),
            self.reason.clone().into(),
            word(self.is_partial.into()),
        ]
    }

    /// Takes the values of the [`FIELDS`](Status::FIELDS); `None` if they are invalid.
    pub fn take<'a>(words: &mut impl Iterator<Item = &'a [u8]>) -> Option<Status> {
        let name = words.next()?;
        let (_, phase) = Phase::NAMES.into_iter().find(|(known, _)| known.as_bytes() == name)?;
        Some(Status {
            phase,
            source: line(words.next()?)?,
            run: number(words.next()?)?,
            serial: number(words.next()?)?,
            position: line(words.next()?)?,
            reason: line(words.next()?)?,
            is_partial: number(words.next()?)? > 0,
        })
    }

    /// Refuses a client's command of these categories, while the link is open.
    #[cold]
    pub(crate) fn admit(&self, categories: Categories) -> Result {
        if categories.meets(WRITE) {
            Err(READ_ONLY.into())
        } else if self.is_partial && categories.meets(READ) {
            Err(LOADING.into())
        } else {
            Ok(())
        }
    }
}

/// Returns a text that logs and `INFO` can show as it is.
pub(crate) fn line(bytes: &[u8]) -> Option<String> {
    let text = str::from_utf8(bytes).ok().filter(|text| text.len() <= 1024)?;
    (!text.contains(char::is_control)).then(|| text.to_owned())
}

/// The link of a store.
#[derive(Debug, Default)]
pub(crate) struct Link {
    pub status: Status,
    /// The beginning of the command in which the last item has ended.
    pub begun: Vec<u8>,
    /// When the last copy or item came, in milliseconds since the UNIX epoch; from level 11 on.
    pub fed_at: Option<u64>,
    /// The latest claim of a `raft switch`, even if it has expired; from level 14 on.
    pub claim: Option<SwitchClaim>,
}

/// The right of one `raft switch` to fence either side, and to end the link.
#[derive(Debug)]
pub(crate) struct SwitchClaim {
    /// What the switch calls itself.
    pub token: String,
    /// When another switch may claim the link, in milliseconds of log time.
    pub until: u64,
}

impl Link {
    #[inline]
    pub fn is_open(&self) -> bool {
        self.status.phase.is_open()
    }

    /// The words of the status, and then the time of the last feeding, if that is known.
    pub fn words(&self) -> Vec<Vec<u8>> {
        self.status.words().into_iter().chain(self.fed_at.map(word)).collect()
    }

    /// The chunk of a snapshot; none if there never was a link or a claim.
    pub fn chunk(&self) -> Option<Vec<u8>> {
        (self.status.phase != Phase::None || self.claim.is_some()).then(|| {
            let mut words = self.words();
            if let Some(SwitchClaim { token, until }) = &self.claim {
                words.resize(Status::FIELDS.len() + 1, Vec::new()); // the place of `fed_at`
                words.extend([token.clone().into(), word(*until)]);
            }
            let words = words.iter().map(Vec::as_slice);
            arguments::encode(Vec::from_iter([MARK, &self.begun].into_iter().chain(words)))
        })
    }

    /// Decodes what follows the mark; `None` if it is invalid.
    pub fn read(mut parts: Arguments) -> Option<Link> {
        let (begun, status) = (parts.next()?.to_vec(), Status::take(&mut parts)?);
        let fed_at = parts.next().and_then(number);
        let claim = match parts.next() {
            Some(token) => Some(SwitchClaim { token: line(token)?, until: number(parts.next()?)? }),
            None => None,
        };
        Some(Link { status, begun, fed_at, claim })
    }
}

/// What `RAFT.LINK FEED` brings.
#[derive(Clone, Copy, Debug)]
pub struct Item<'a> {
    /// The serial that the link must have.
    pub serial: u64,
    /// The link's position afterwards.
    pub position: &'a str,
    /// Whether the data are whole afterwards. If not, the item may end within a command.
    pub is_whole: bool,
    /// The next bytes of what [`put_command`] has written.
    pub commands: &'a [u8],
}

impl Item<'_> {
    /// Returns the link's serial after this item. With a mere count, an item could be taken behind
    /// one of another feeder, or of an earlier try, that was cut elsewhere.
    pub fn next_serial(&self) -> u64 {
        let parts = [self.position.as_bytes(), &[self.is_whole.into()], self.commands];
        parts.iter().fold(self.serial, |serial, part| xxh3_64_with_seed(part, serial))
    }

    /// Returns the request for a run.
    pub fn request(&self, run: u64) -> [Vec<u8>; 7] {
        let kind = if self.is_whole { "WHOLE" } else { "PART" };
        let (run, serial, position) = (word(run), word(self.serial), self.position.into());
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

/// Appends a command for items: its size, its database, and its words as in the log.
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
