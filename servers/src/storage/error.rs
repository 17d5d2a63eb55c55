//! The errors of a data directory. Each says what happened, where, and what to do. The program maps
//! them to exit codes.

use std::fmt;
use std::io;
use std::sync::Arc;

use messages::{ClusterId, Level};

use crate::machine::StateMachine;
use crate::os::panics::Panic;
use crate::storage::Identity;
use crate::storage::files::disk::{is_bad_sector, is_no_space};

/// Reason why a data directory or its log cannot be opened. Nothing was changed.
#[derive(Clone, Debug)]
pub enum OpenError {
    /// The directory or its superblock does not exist. A node without them must not join an
    /// existing cluster under an old name, since it has forgotten its votes and entries (exit 65).
    Empty {
        /// The directory, or the missing file.
        file: String,
    },
    /// The directory belongs to another node or cluster (exit 65).
    Foreign {
        /// The superblock's file.
        file: String,
        /// The node that the directory belongs to.
        found: Box<Identity>,
        /// The expected cluster.
        cluster: ClusterId,
        /// The expected name of the node.
        name: String,
    },
    /// Bytes that were known to be durable are missing, unreadable or changed (exit 65).
    Damaged(Damage),
    /// Another version of this program wrote the file (exit 65).
    Unsupported {
        /// The file.
        file: String,
        /// Version of its format.
        version: u32,
        /// The newest version of this format that this program reads.
        known: u32,
    },
    /// The log has reached a level that this program does not know (exit 65).
    Outdated {
        /// The file that has the level.
        file: String,
        /// The log's level.
        level: Level,
    },
    /// Another process has the directory open (exit 73).
    Locked {
        /// The directory.
        #[doc(alias = "directory")]
        folder: String,
    },
    /// The directory or its lock file cannot be created (exit 73).
    CannotCreate {
        /// The directory or file.
        file: String,
        /// The system's error.
        error: Arc<io::Error>,
    },
    /// A file cannot be read or written (exit 74), or the state machine does not accept an intact
    /// snapshot (exit 65).
    Io(WalError),
}

/// A place where bytes that were known to be durable are missing or changed. Recovery never
/// truncates such bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    /// The file.
    pub file: String,
    /// Offset in the file of the batch with the first bad byte.
    pub offset: u64,
    /// Description of the damage.
    pub what: &'static str,
}

/// The tail of the log that was truncated at startup. It lies beyond every recorded sync, so it
/// looks like a torn write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TruncatedTail {
    /// The file.
    pub file: String,
    /// Offset in the file at which the log now ends.
    pub offset: u64,
    /// Number of bytes after it that were replaced by zeros.
    pub bytes: u64,
    /// Later segments that were removed.
    pub removed: Vec<String>,
}

/// A read, write or sync that has failed. For the log it is final: the content of the disk is then
/// unknown, so the operation is never repeated. Also describes a panic, or a failure of the state
/// machine, that has ended a node.
#[derive(Clone, Debug)]
pub struct WalError {
    /// The file.
    pub file: String,
    /// The operation that has failed.
    pub operation: &'static str,
    /// The system's error.
    pub error: Arc<io::Error>,
}

impl From<Panic> for WalError {
    fn from(Panic(message): Panic) -> WalError {
        WalError::new("the node".to_owned(), "run", io::Error::other(message))
    }
}

impl OpenError {
    /// Returns the description of an error in a received file. It leaves out advice, since the data
    /// directory itself is intact.
    pub(crate) fn describe_for_received_file(&self) -> String {
        match self {
            OpenError::Damaged(damage) => damage.to_string(),
            other => other.to_string(),
        }
    }
}

/// The error for an intact snapshot that a state machine cannot read: what it expected, and its own
/// explanation if it has one.
#[derive(Debug)]
struct Expected(&'static str, Option<String>);

impl fmt::Display for Expected {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(why) = &self.1 {
            return write!(f, "{why}. Nothing was changed: start the previous program");
        }
        write!(
            f,
            "the file is intact, but another application or version wrote it (this one expected \
             {}). Nothing was changed. Use the program that wrote it",
            self.0
        )
    }
}

impl std::error::Error for Expected {}

/// The error for a program that is too old. Holds the application version that the cluster has
/// reached.
#[derive(Debug)]
struct MovedTo(u32);

impl fmt::Display for MovedTo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the cluster has moved to version {}; upgrade this node", self.0)
    }
}

impl std::error::Error for MovedTo {}

impl WalError {
    pub(crate) fn unreadable(file: String, expected: &'static str) -> WalError {
        WalError::unreadable_because(file, expected, None)
    }

    pub(crate) fn unreadable_because(
        file: String,
        expected: &'static str,
        why: Option<String>,
    ) -> WalError {
        let error = io::Error::new(io::ErrorKind::InvalidData, Expected(expected, why));
        WalError::new(file, "restore", error)
    }

    /// Returns the error of a program that cannot continue a state, for this reason.
    pub(crate) fn refused_by_program(version: u32, why: String) -> WalError {
        WalError::new(format!("version {version} of the application"), "run", io::Error::other(why))
    }

    /// Returns whether the file is an intact snapshot that the state machine does not accept.
    pub fn is_unreadable(&self) -> bool {
        self.error.get_ref().is_some_and(|error| error.is::<Expected>())
    }

    /// Returns the error of a program whose version of the application is below the log's.
    pub fn outdated(own: u32, needed: u32) -> WalError {
        let program = format!("version {own} of the application");
        WalError::new(program, "run", io::Error::other(MovedTo(needed)))
    }

    /// Returns whether this error was created by [`outdated`](Self::outdated).
    pub fn is_outdated(&self) -> bool {
        self.error.get_ref().is_some_and(|error| error.is::<MovedTo>())
    }

    /// Returns the failure of a state machine, if it has one.
    pub(crate) fn check(machine: &impl StateMachine) -> Result<(), WalError> {
        let Some(why) = machine.failure() else { return Ok(()) };
        Err(WalError::new("the state machine".to_owned(), "run", io::Error::other(why)))
    }

    /// Returns the damage that this error shows, if any. Starts, scrubbing and all other readers
    /// of a node's files share this definition.
    pub(crate) fn damage(&self) -> Option<Damage> {
        (self.operation == "read" && is_bad_sector(&self.error)).then(|| Damage {
            file: self.file.clone(),
            offset: 0,
            what: "the disk cannot read it",
        })
    }

    /// Returns whether the disk is full, or the user's quota is used up.
    pub(crate) fn is_full(&self) -> bool {
        is_no_space(&self.error)
    }

    /// Creates the error for an `operation` on `file` that failed with `error`.
    pub fn new(file: String, operation: &'static str, error: io::Error) -> WalError {
        WalError { file, operation, error: Arc::new(error) }
    }
}

impl fmt::Display for WalError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "cannot {} {}: {}", self.operation, self.file, self.error)
    }
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} is damaged at byte {}: {}", self.file, self.offset, self.what)
    }
}

impl fmt::Display for TruncatedTail {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "truncated {} at byte {}: the {} bytes after it",
            self.file, self.offset, self.bytes
        )?;
        if !self.removed.is_empty() {
            write!(f, " and {}", self.removed.join(", "))?;
        }
        write!(
            f,
            " were beyond the last recorded sync, which is expected after a crash during a write"
        )
    }
}

impl fmt::Display for OpenError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            OpenError::Empty { file } => write!(
                f,
                "{file} does not exist: this directory never held a node, or was emptied. Create \
                 the cluster with `raft init`, or restore the directory exactly as it was when \
                 the node last ran: an older copy lacks votes and entries that the node has \
                 acknowledged"
            ),
            OpenError::Foreign { file, found, cluster, name }
                if found.cluster == *cluster && found.members.len() == 1 =>
            {
                write!(
                    f,
                    "{file} belongs to {found}, but this node is called {name}. A node keeps its name: \
                 write {0}= before this host in cluster.members, or set RAFT_NAME={0} if it is standalone",
                    found.name()
                )
            }
            OpenError::Foreign { file, found, cluster, name } => write!(
                f,
                "{file} belongs to {found}, but node {name} of cluster {:016x} was expected. Use \
                 another directory, or the configuration that belongs to this one",
                cluster.0
            ),
            OpenError::Damaged(damage) => write!(
                f,
                "{damage}. Nothing was changed. Examine it with `raft inspect`. If a majority runs \
                 without this node, move its files away and start it: it will resync from the \
                 others. Otherwise `raft recover` saves the entries before the damage"
            ),
            OpenError::Unsupported { file, version, known } if version < known => write!(
                f,
                "{file} has format version {version}, written by an older version of this program; \
                 this one reads {known}. Nothing was changed. Start the program that wrote it; to \
                 use this version, create a new cluster and write the keys into it"
            ),
            OpenError::Unsupported { file, version, known } => write!(
                f,
                "{file} has format version {version}, written by a newer version of this program; \
                 this one reads {known}. Nothing was changed. Start the program that wrote it"
            ),
            OpenError::Outdated { file, level } => write!(
                f,
                "{file} belongs to a log at level {level}; this program supports levels up to {}. \
                 Nothing was changed. Start the newer version that the other nodes of the cluster \
                 run",
                Level::NEWEST
            ),
            OpenError::Locked { folder: directory } => {
                write!(f, "{directory} is in use by another process. Stop that process first")
            }
            OpenError::CannotCreate { file, error } => {
                let advice = match error.kind() {
                    io::ErrorKind::PermissionDenied => {
                        "Make this user the owner of the directory (chown -R), or choose one that \
                         this user can write to"
                    }
                    io::ErrorKind::ReadOnlyFilesystem => {
                        "Choose a directory that this user can write to"
                    }
                    _ if is_no_space(error) => "Free some space there, or choose another directory",
                    _ => "Choose another directory",
                };
                write!(f, "cannot create {file}: {error}. {advice}")
            }
            OpenError::Io(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for WalError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        Some(&*self.error)
    }
}

impl std::error::Error for OpenError {}

impl From<WalError> for OpenError {
    fn from(error: WalError) -> OpenError {
        error.damage().map_or(OpenError::Io(error), OpenError::Damaged)
    }
}

impl From<Damage> for OpenError {
    fn from(damage: Damage) -> OpenError {
        OpenError::Damaged(damage)
    }
}
