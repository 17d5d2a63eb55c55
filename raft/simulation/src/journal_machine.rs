//! A small state machine on disk, and its workload. It makes no syncs of its own, and does not
//! expect torn writes, so it is only good for tests.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::Path;
use std::time::SystemTime;

use bytes::{Buf, Bytes};
use messages::LogTime;
use servers::group::apply::disk_machine::{OnDisk, on_disk};
use servers::machine::Applied;
use servers::machine::disk::{DiskStateMachine, Note, SyncJob};

use crate::profiles::Profile;
use crate::recording_machine::extend_hash;
use crate::{Chance, Workload};

const FILE: &str = "journal";

/// A hash of all commands and their times of day. The file has the first hash, and then a record for
/// each commit: the hash, the note's key, the oldest key to keep, the note's length and its bytes.
struct Journal {
    file: File,
    hash: u64,
    notes: BTreeMap<i64, Vec<u8>>,
}

impl Journal {
    fn open(directory: &Path) -> io::Result<Journal> {
        let path = directory.join(FILE);
        if !path.exists() {
            fs::write(&path, [0; 8])?;
        }
        let mut rest = Bytes::from(fs::read(&path)?);
        let file = File::options().append(true).open(path)?;
        let mut journal = Journal { file, hash: rest.get_u64(), notes: BTreeMap::new() };
        while !rest.is_empty() {
            journal.hash = rest.get_u64();
            let [key, keep_from, length] = [(); 3].map(|()| rest.get_i64());
            journal.keep(Note::new(key, &rest.split_to(length as usize), keep_from));
        }
        Ok(journal)
    }

    fn import(directory: &Path, from: &mut dyn Read) -> io::Result<()> {
        io::copy(from, &mut File::create(directory.join(FILE))?).map(drop)
    }

    fn record(&self, note: Note<'_>) -> Vec<u8> {
        let head = [self.hash.cast_signed(), note.key, note.keep_from, note.bytes.len() as i64];
        [head.map(i64::to_be_bytes).as_flattened(), note.bytes].concat()
    }

    fn keep(&mut self, note: Note<'_>) {
        self.notes.insert(note.key, note.bytes.into());
        self.notes = self.notes.split_off(&note.keep_from);
    }
}

impl DiskStateMachine for Journal {
    type View = Vec<u8>;

    fn notes(&self) -> io::Result<Vec<Vec<u8>>> {
        Ok(self.notes.values().rev().cloned().collect())
    }

    fn apply(
        &mut self,
        _: Applied,
        now: SystemTime,
        command: &[u8],
        reply: &mut Vec<u8>,
    ) -> io::Result<()> {
        let now = now.duration_since(SystemTime::UNIX_EPOCH).map_err(io::Error::other)?;
        self.hash = extend_hash(self.hash ^ now.as_micros() as u64, command);
        reply.write_all(&self.hash.to_be_bytes())
    }

    fn query(&self, _: &[u8], _: (LogTime, SystemTime), reply: &mut Vec<u8>) -> io::Result<()> {
        reply.write_all(&self.hash.to_be_bytes())
    }

    fn commit(&mut self, note: Note<'_>) -> io::Result<()> {
        self.keep(note);
        self.file.write_all(&self.record(note))
    }

    fn sync(&mut self) -> io::Result<SyncJob> {
        Ok(Box::new(|| Ok(())))
    }

    /// A file with two notes, which the importing node must delete. All would slow transfers down.
    fn view(&mut self) -> io::Result<Vec<u8>> {
        let notes = self.notes.iter().rev().take(2);
        let records = notes.flat_map(|(key, bytes)| self.record(Note::new(*key, bytes, 0)));
        Ok(self.hash.to_be_bytes().into_iter().chain(records).collect())
    }

    fn export(view: Vec<u8>, out: &mut dyn Write) -> io::Result<()> {
        out.write_all(&view)
    }

    fn digest(view: Vec<u8>, out: &mut dyn Write) -> io::Result<()> {
        out.write_all(&view[..8])
    }
}

/// Random commands for that machine, with a profile or without.
#[derive(Clone, Copy, Debug, Default)]
pub struct Journals(pub Option<Profile>);

impl Workload for Journals {
    type Machine = OnDisk;

    fn machine(&self) -> OnDisk {
        on_disk(Journal::open, Journal::import)
    }

    fn profile(&self) -> Option<Profile> {
        self.0
    }

    fn command(&mut self, chance: &mut Chance) -> Bytes {
        vec![chance.below(256) as u8; chance.below(40) as usize].into()
    }

    fn query(&mut self, _: &mut Chance) -> Bytes {
        Bytes::new()
    }
}
