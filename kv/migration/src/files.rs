//! Reads the data files of Redis and Valkey as a stream: a snapshot (RDB), an append-only file, or
//! a directory of these. Must never hold more than one key or one transaction, and never skip data
//! unless a flag allows it.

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

pub(crate) use aof::producer_words;
use console::exit::{self, Failure};
pub(crate) use parsing::RejectedItem;

pub use parsing::Summary;
use parsing::{Item, ReadContext, Sink};
use source::InputFile;
pub use source::{ReadProgress, is_piped, open, unreadable};
pub use unsupported::{AllowedDrops, UnsupportedData};
pub use users::Users;

/// A callback that receives a request and the number of its database.
pub type RequestSink<'a> = &'a mut dyn FnMut(u8, &[&[u8]]) -> anyhow::Result<()>;

/// Converts an RDB to requests, and stops at its end. Expired keys are included.
///
/// # Errors
/// A [`Failure`] that names the cause and the key, or the error of `put`.
pub fn rdb(
    input: &mut dyn BufRead,
    name: &str,
    drops: &AllowedDrops,
    put: RequestSink,
) -> anyhow::Result<Summary> {
    let mut sink = as_requests(put);
    let mut context = ReadContext::new(name, drops, &mut sink);
    rdb::read(input, &mut context)?;
    Ok(context.summary)
}

fn as_requests(put: RequestSink) -> impl FnMut(u8, Item) -> anyhow::Result<()> {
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

/// The Redis data files at a path, opened for reading.
pub struct Files {
    name: String,
    /// The files in the order in which they are applied; at least one.
    sources: Vec<InputFile>,
    has_manifest: bool,
    /// The directories that may contain an ACL file.
    acl_directories: Vec<PathBuf>,
    gauge: ReadProgress,
}

impl Files {
    /// Opens a file, which may be compressed, a pipe, or a directory of append-only files or its
    /// manifest.
    ///
    /// # Errors
    /// If one of them cannot be read, or if the path is only a part of such a directory.
    pub fn open(path: &Path) -> Result<Files, Failure> {
        let listed = manifest::files(path)?;
        let mut gauge = ReadProgress::default();
        let paths = listed.clone().unwrap_or_else(|| vec![path.to_owned()]);
        let sources = paths.iter().map(|path| InputFile::open(path, &mut gauge));
        let sources: Vec<InputFile> = sources.collect::<Result<_, _>>()?;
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
            has_manifest: listed.is_some(),
            acl_directories: directory.into_iter().chain(above).collect(),
            gauge,
        })
    }

    /// Returns the name to show in messages.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns whether the content looks like a Redis or Valkey file, judging by its first bytes.
    pub fn is_of_redis(&self) -> bool {
        let head = &self.sources[0].head;
        self.has_manifest || rdb::has_signature(head) || aof::has_signature(head)
    }

    /// Returns the content of a pipe or of a compressed file, which cannot just be opened again.
    pub fn into_stream(mut self) -> Option<impl BufRead> {
        self.sources.pop().filter(|source| !source.is_plain).map(|source| source.content)
    }

    /// Returns a handle that shows how much has been read.
    pub fn progress(&self) -> ReadProgress {
        self.gauge.clone()
    }

    /// Reads the users from the `named` ACL file, or else from a `users.acl` next to the data.
    ///
    /// # Errors
    /// If the file cannot be read, or has a line that is not a valid user.
    pub fn users(
        &self,
        named: Option<&Path>,
        drops: &AllowedDrops,
    ) -> Result<Option<Users>, Failure> {
        let mut acl_directories =
            self.acl_directories.iter().map(|directory| directory.join(users::FILE));
        let found = acl_directories
            .find(|file| !drops.allow(UnsupportedData::Users) && file.symlink_metadata().is_ok());
        let is_of_redis_6 = self.sources[0].head.starts_with(b"REDIS0009");
        named.or(found.as_deref()).map(|path| Users::read(path, is_of_redis_6)).transpose()
    }

    /// Converts all files to requests, like [`rdb`]. A transaction's requests are passed on only if
    /// it is complete.
    ///
    /// # Errors
    /// A [`Failure`] that names the cause and the key, or the error of `put`.
    pub fn requests(self, drops: &AllowedDrops, put: RequestSink) -> anyhow::Result<Summary> {
        self.read(drops, &mut as_requests(put))
    }

    fn read(self, drops: &AllowedDrops, sink: Sink) -> anyhow::Result<Summary> {
        if !self.is_of_redis() {
            let kind = describe_unsupported_file(&self.sources[0].head);
            let text = format!("{} is not a Redis or Valkey file: {kind}", self.name);
            return Err(Failure::new(exit::DATA, text).into());
        }
        let (mut context, count) = (ReadContext::new("", drops, sink), self.sources.len());
        for (InputFile { name, head, mut content, .. }, number) in self.sources.into_iter().zip(1..)
        {
            (context.name, context.offset) = (name, 0);
            if rdb::has_signature(&head) {
                rdb::read(&mut content, &mut context)?;
            }
            aof::read(&mut content, number == count, &mut context)?;
        }
        context.summary.is_only_base &= !self.has_manifest;
        Ok(context.summary)
    }
}

/// Describes a file of an unsupported kind, judging by its first 512 bytes.
pub fn describe_unsupported_file(head: &[u8]) -> &'static str {
    match head {
        [] => "it is empty",
        _ if rdb::has_signature(head) || aof::has_signature(head) => {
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
