//! Reads the files of Redis and Valkey as they come: a snapshot (RDB), an append-only file, or a
//! directory of these. Must never hold more than one key or one transaction, and never leave out
//! what no flag allows to.

mod aof;
mod decompression;
mod manifest;
mod parsing;
mod rdb;
mod source;
mod store_builder;
mod trailing_zeros;
mod unsupported;
mod users;

use std::io::BufRead;
use std::path::{Path, PathBuf};

pub(crate) use aof::producer;
use console::exit::{self, Failure};
pub(crate) use parsing::RejectedItem;
pub use redis_server::KEEP_NODE_PASSWORD;

pub use parsing::Summary;
use parsing::{Item, Reading, Sink};
use source::Source;
pub use source::{Gauge, is_piped, open, unreadable};
pub use unsupported::{Drops, Loss};
pub use users::Users;

/// Takes a request, with the number of its database.
pub type Put<'a> = &'a mut dyn FnMut(u8, &[&[u8]]) -> anyhow::Result<()>;

/// Reads an RDB as requests, and stops at its end. Keys that have expired are among them.
///
/// # Errors
/// A [`Failure`] that names the cause and the key, or the error of `put`.
pub fn rdb(
    input: &mut dyn BufRead,
    name: &str,
    drops: &Drops,
    put: Put,
) -> anyhow::Result<Summary> {
    let mut sink = as_requests(put);
    let mut reading = Reading::new(name, drops, &mut sink);
    rdb::read(input, &mut reading)?;
    Ok(reading.summary)
}

fn as_requests(put: Put) -> impl FnMut(u8, Item) -> anyhow::Result<()> {
    |database, item| match item {
        Item::Request(request) => put(database, &Vec::from_iter(request)),
        Item::Key(key) => {
            let mut done = Ok(());
            key.requests(&mut |words| {
                if done.is_ok() {
                    done = put(database, words);
                }
            });
            done
        }
    }
}

/// What a path holds, opened for reading.
pub struct Files {
    name: String,
    /// The files in the order in which they are applied; at least one.
    sources: Vec<Source>,
    is_listed: bool,
    /// The directories in which a file of users may be.
    beside: Vec<PathBuf>,
    gauge: Gauge,
}

impl Files {
    /// Opens a file, which may be compressed, a pipe, or a directory of append-only files or its
    /// manifest.
    ///
    /// # Errors
    /// If one of them cannot be read, or if the path is only a part of such a directory.
    pub fn open(path: &Path) -> Result<Files, Failure> {
        let listed = manifest::files(path)?;
        let mut gauge = Gauge::default();
        let paths = listed.clone().unwrap_or_else(|| vec![path.to_owned()]);
        let sources = paths.iter().map(|path| Source::open(path, &mut gauge));
        let sources: Vec<Source> = sources.collect::<Result<_, _>>()?;
        let directory = (!is_piped(path)).then(|| paths[0].with_file_name(""));
        let above =
            directory.as_ref().filter(|_| listed.is_some()).map(|directory| directory.join(".."));
        Ok(Files {
            name: if listed.is_some() {
                path.display().to_string()
            } else {
                sources[0].name.clone()
            },
            sources,
            is_listed: listed.is_some(),
            beside: directory.into_iter().chain(above).collect(),
            gauge,
        })
    }

    /// The name for people.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns whether the content begins as that of Redis or Valkey does.
    pub fn is_of_redis(&self) -> bool {
        let head = &self.sources[0].head;
        self.is_listed || rdb::begins(head) || aof::begins(head)
    }

    /// Returns the content of a pipe or of a compressed file, which cannot just be opened again.
    pub fn into_stream(mut self) -> Option<impl BufRead> {
        self.sources.pop().filter(|source| !source.is_plain).map(|source| source.content)
    }

    /// Returns what tells how much is read.
    pub fn gauge(&self) -> Gauge {
        self.gauge.clone()
    }

    /// Reads the users of the file that is named, or else of a `users.acl` beside the data.
    ///
    /// # Errors
    /// If the file cannot be read, or has a line that is no user.
    pub fn users(&self, named: Option<&Path>, drops: &Drops) -> Result<Option<Users>, Failure> {
        let mut beside = self.beside.iter().map(|directory| directory.join(users::FILE));
        let found =
            beside.find(|file| !drops.allow(Loss::Users) && file.symlink_metadata().is_ok());
        let is_of_redis_6 = self.sources[0].head.starts_with(b"REDIS0009");
        named.or(found.as_deref()).map(|path| Users::read(path, is_of_redis_6)).transpose()
    }

    /// Reads all as requests, like [`rdb`]. Those of a transaction come only if it is complete.
    ///
    /// # Errors
    /// A [`Failure`] that names the cause and the key, or the error of `put`.
    pub fn requests(self, drops: &Drops, put: Put) -> anyhow::Result<Summary> {
        self.read(drops, &mut as_requests(put))
    }

    fn read(self, drops: &Drops, sink: Sink) -> anyhow::Result<Summary> {
        if !self.is_of_redis() {
            let kind = other_kind(&self.sources[0].head);
            let text = format!("{} is not a Redis or Valkey file: {kind}", self.name);
            return Err(Failure::new(exit::DATA, text).into());
        }
        let (mut reading, count) = (Reading::new("", drops, sink), self.sources.len());
        for (Source { name, head, mut content, .. }, number) in self.sources.into_iter().zip(1..) {
            (reading.name, reading.offset) = (name, 0);
            if rdb::begins(&head) {
                rdb::read(&mut content, &mut reading)?;
            }
            aof::read(&mut content, number == count, &mut reading)?;
        }
        reading.summary.is_only_base &= !self.is_listed;
        Ok(reading.summary)
    }
}

/// Describes a file by its first 512 bytes, after it was found to be of no kind that is wanted.
pub fn other_kind(head: &[u8]) -> &'static str {
    match head {
        [] => "it is empty",
        _ if rdb::begins(head) || aof::begins(head) => {
            "it is a Redis file, which raft restore and raft import accept"
        }
        _ if decompression::format_of(head).is_some() => {
            "it is compressed; decompress it into a pipe, and pass - as the file name"
        }
        [b'R', b'S', b'N', b'P', ..] => "it is a backup made by this program; use raft restore",
        [b'R', b'A', b'P', b'P', ..] => "it is a backup of an application; use Builder::restore",
        _ if head.starts_with(b"PK\x03\x04") || head.get(257..262) == Some(b"ustar") => {
            "it is an archive; extract it, and specify the file or directory that it contains"
        }
        _ => "its header is not recognized",
    }
}
