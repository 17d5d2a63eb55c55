//! A counter in a file, which records how it is called and fails on request.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use library::{Application, At, Builder, DiskMachine, LogTime, Node, Note, SyncJob, Upgrade};
use serde::{Deserialize, Serialize};

pub const FILE: &str = "vault";
/// Bytes before the state in an export, so that it has several chunks.
const BALLAST: u64 = 700_000;

pub type Vault = Versioned<1>;

/// Version 2 converts the total to tenths. Version 3 does so too, but forgets to wait with its commands.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Versioned<const VERSION: u32> {
    total: u64,
    pub notes: BTreeMap<i64, Vec<u8>>,
    #[serde(skip)]
    directory: PathBuf,
    /// A total that a timer raises the counter to.
    #[serde(skip)]
    pub goal: u64,
}

pub fn vault() -> Builder<Vault> {
    Node::builder_on_disk("counter")
}

impl Vault {
    /// Changes the total of a stopped node, as if an earlier program had had other logic.
    pub fn add_to_file(directory: &Path, amount: u64) {
        let file = directory.join(FILE);
        let mut vault: Vault = rmp_serde::from_slice(&fs::read(&file).unwrap()).unwrap();
        vault.total += amount;
        fs::write(file, rmp_serde::to_vec(&vault).unwrap()).unwrap();
    }
}

/// Returns how often the node with this data directory has called a method.
pub fn calls(data: &Path, method: &str) -> u64 {
    fs::metadata(data.with_extension(method)).map_or(0, |file| file.len())
}

/// Returns the file that makes a method fail while it exists. Its content says how.
pub fn fault(data: &Path, method: &str) -> PathBuf {
    data.with_extension(format!("{method}-fails"))
}

fn enter(directory: &Path, method: &str) -> io::Result<()> {
    let data = directory.parent().unwrap();
    if !data.join("lock").exists() {
        return Ok(()); // a temporary copy
    }
    File::options().create(true).append(true).open(data.with_extension(method))?.write_all(b".")?;
    match fs::read_to_string(fault(data, method)).as_deref() {
        Ok("panic") => panic!("{method} is broken"),
        Ok("corrupt") => Err(io::ErrorKind::InvalidData.into()),
        Ok(_) => Err(io::Error::other(format!("{method} is broken"))),
        Err(_) => Ok(()),
    }
}

impl<const VERSION: u32> Application for Versioned<VERSION> {
    type Command = u64;
    type Reply = u64;
    type Query = ();
    type Answer = u64;

    const VERSION: u32 = VERSION;
}

impl<const VERSION: u32> DiskMachine for Versioned<VERSION> {
    type View = Self;

    fn open(directory: &Path) -> io::Result<Self> {
        enter(directory, "open")?;
        let found = match fs::read(directory.join(FILE)) {
            Ok(bytes) => rmp_serde::from_slice(&bytes).map_err(|_| io::ErrorKind::InvalidData)?,
            Err(_) => Self::default(),
        };
        Ok(Self { directory: directory.into(), ..found })
    }

    fn notes(&self) -> io::Result<Vec<Vec<u8>>> {
        enter(&self.directory, "notes").map(|()| self.notes.values().cloned().collect())
    }

    fn apply(&mut self, _: At, _: SystemTime, amount: u64) -> io::Result<u64> {
        self.total += amount * if Self::version_in_force() >= 2 || VERSION == 3 { 10 } else { 1 };
        enter(&self.directory, "apply").map(|()| self.total)
    }

    fn on_upgrade(&mut self, upgrade: Upgrade) -> io::Result<()> {
        self.total *= if upgrade.reaches(2) { 10 } else { 1 };
        Ok(())
    }

    fn query(&self, (): ()) -> io::Result<u64> {
        enter(&self.directory, "query").map(|()| self.total)
    }

    fn query_at(&self, (): (), time: LogTime, now: SystemTime) -> io::Result<u64> {
        assert!(self.total == 0 || (time > LogTime(0) && now > SystemTime::UNIX_EPOCH));
        self.query(())
    }

    fn next_timer(&self) -> io::Result<Option<(LogTime, u64)>> {
        Ok((self.total < self.goal).then_some((LogTime(0), 1)))
    }

    fn commit(&mut self, note: Note<'_>) -> io::Result<()> {
        enter(&self.directory, "commit")?;
        self.notes.insert(note.key, note.bytes.into());
        self.notes = self.notes.split_off(&note.keep_from);
        fs::write(self.directory.join("next"), rmp_serde::to_vec(self).unwrap())?;
        fs::rename(self.directory.join("next"), self.directory.join(FILE))
    }

    fn sync(&mut self) -> io::Result<SyncJob> {
        let directory = self.directory.clone();
        Ok(Box::new(move || enter(&directory, "sync")))
    }

    fn view(&mut self) -> io::Result<Self> {
        enter(&self.directory, "view").map(|()| self.clone())
    }

    fn export(view: Self, out: &mut dyn Write) -> io::Result<()> {
        io::copy(&mut io::repeat(0).take(BALLAST), out)?;
        enter(&view.directory, "export")?;
        let swapped = fs::read(view.directory.join("swapped"));
        out.write_all(&swapped.unwrap_or_else(|_| rmp_serde::to_vec(&view).unwrap()))
    }

    fn import(directory: &Path, from: &mut dyn Read) -> io::Result<()> {
        io::copy(&mut from.take(BALLAST), &mut io::sink())?;
        io::copy(from, &mut File::create(directory.join(FILE))?)?;
        enter(directory, "import")
    }

    fn digest(view: Self, out: &mut dyn Write) -> io::Result<()> {
        enter(&view.directory, "digest")?;
        out.write_all(&view.total.to_le_bytes())
    }
}
