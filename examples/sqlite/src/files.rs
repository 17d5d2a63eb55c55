//! The database file and its write-ahead log (WAL), as <https://sqlite.org/fileformat.html>
//! describes them.
//!
//! After a crash, SQLite applies the WAL to whatever file it finds next to it. To notice a swapped
//! file, `user_version` holds a generation: it starts at a random number, and the first commit
//! after each complete checkpoint adds one. So the right file is at most one behind its WAL.

use std::fs::{self, File};
use std::hash::{BuildHasher, RandomState};
use std::io::{self, Read, Write};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use raft::SyncJob;
use rusqlite::config::DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE;
use rusqlite::types::ValueRef;
use rusqlite::{Connection, OpenFlags};

use crate::Error;

const DATABASE: &str = "db.sqlite";
const WAL: &str = "db.sqlite-wal";

const PAGE_SIZE: u64 = 4096;
const USER_VERSION_OFFSET: u64 = 60;
const WAL_HEADER_SIZE: u64 = 32;
const FRAME_SIZE: u64 = 24 + PAGE_SIZE;

/// A checkpoint is attempted whenever the WAL has grown by this size.
const CHECKPOINT_BYTES: u64 = 8 << 20;
/// When the WAL passes a multiple of this size, all long queries are interrupted at once, and the
/// checkpoint waits for them. Otherwise queries that overlap would let it grow for ever.
const WAL_LIMIT: u64 = 64 << 20;
const READER_WAIT: Duration = Duration::from_millis(100);

/// Must be dropped after the connection: closing any descriptor of the database file releases the
/// locks that SQLite holds against other processes.
pub struct Files {
    directory: PathBuf,
    database: Arc<File>,
    wal: Arc<File>,
    inodes: [u64; 2],
    /// The size of the WAL when a checkpoint was last considered.
    wal_size: u64,
    starts_generation: bool,
}

impl Files {
    pub fn open(directory: &Path) -> Result<(Connection, Files), Error> {
        let path = directory.join(DATABASE);
        let has_wal = size(&directory.join(WAL)) > 0;
        if has_wal && size(&path) == 0 {
            return Err(damaged(&path, "is missing or empty, but its WAL is not"));
        }
        let connection = Connection::open(&path)?;
        // A file that is refused below must stay as it is.
        connection.set_db_config(SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true)?;
        let version = generation(&connection)?;
        if size(&path) == 0 {
            connection.execute_batch(&format!(
                "PRAGMA page_size = {PAGE_SIZE}; BEGIN; PRAGMA user_version = {};
                 CREATE TABLE raft_notes (key INTEGER PRIMARY KEY, bytes BLOB NOT NULL); COMMIT",
                random_generation()
            ))?;
        }
        let database = Arc::new(File::open(&path)?);
        let mut in_file = [0; 4];
        database.read_exact_at(&mut in_file, USER_VERSION_OFFSET)?;
        if has_wal && !matches!(version.wrapping_sub(i32::from_be_bytes(in_file)), 0 | 1) {
            return Err(damaged(&path, "does not belong to its WAL"));
        }
        if !connection.table_exists(None, "raft_notes")? {
            return Err(damaged(&path, "is not a replicated database"));
        }
        connection.set_db_config(SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, false)?;
        connection.busy_timeout(READER_WAIT)?;
        // NORMAL syncs at checkpoints only. Automatic checkpoints would ignore I/O errors.
        connection.execute_batch(&format!(
            "PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL; PRAGMA wal_autocheckpoint = 0;
             PRAGMA journal_size_limit = {CHECKPOINT_BYTES}; PRAGMA cache_size = -16384"
        ))?;
        generation(&connection)?; // the first read creates the WAL
        let wal = Arc::new(File::open(directory.join(WAL))?);
        let files = Files {
            directory: directory.to_owned(),
            inodes: [database.metadata()?.ino(), wal.metadata()?.ino()],
            database,
            wal,
            wal_size: 0,
            starts_generation: checkpoint(&connection, "NOOP")? == 0,
        };
        Ok((connection, files))
    }

    pub fn before_commit(&mut self, connection: &Connection) -> Result<(), Error> {
        if std::mem::take(&mut self.starts_generation) {
            let next = generation(connection)?.wrapping_add(1);
            connection.pragma_update(None, "user_version", next)?;
        }
        Ok(())
    }

    pub fn checkpoint_if_due(&mut self, connection: &Connection) -> Result<(), Error> {
        self.size_if_in_place(DATABASE, self.inodes[0])?;
        let wal_size = self.size_if_in_place(WAL, self.inodes[1])?;
        self.wal_size = self.wal_size.min(wal_size);
        let has_views = Arc::strong_count(&self.database) > 1;
        if has_views {
            return Ok(());
        }
        let has_passed = |step: u64| wal_size.div_ceil(step) > self.wal_size.div_ceil(step).max(1);
        if has_passed(CHECKPOINT_BYTES) {
            let mode = if has_passed(WAL_LIMIT) { "TRUNCATE" } else { "PASSIVE" };
            self.starts_generation = checkpoint(connection, mode)? == 0;
        }
        // After a complete checkpoint, the next commit starts the WAL again and cuts the file.
        self.wal_size = if self.starts_generation { 0 } else { wal_size };
        Ok(())
    }

    /// SQLite would keep writing to a file that was deleted.
    fn size_if_in_place(&self, name: &str, inode: u64) -> Result<u64, Error> {
        let path = self.directory.join(name);
        match fs::metadata(&path) {
            Ok(file) if file.ino() == inode => Ok(file.len()),
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error.into()),
            _ => Err(damaged(&path, "was deleted or replaced")),
        }
    }

    /// SQLite itself syncs the database file before it overwrites any commit in the WAL.
    pub fn sync(&self) -> io::Result<SyncJob> {
        let (wal, directory) = (self.wal.clone(), File::open(&self.directory)?);
        Ok(Box::new(move || wal.sync_data().and_then(|()| directory.sync_all())))
    }

    pub fn view(&mut self, writer: &Connection) -> Result<View, Error> {
        // Unless an older reader is in the way, this leaves no WAL to export.
        let wal_length = checkpoint(writer, "PASSIVE")?;
        self.starts_generation = wal_length == 0;
        let reader = open_reader(&self.directory)?;
        reader.execute_batch("BEGIN")?;
        generation(&reader)?; // only a read starts the transaction
        let wal = (self.wal.clone(), wal_length);
        let database = (self.database.clone(), self.database.metadata()?.len());
        Ok(View { reader, parts: [wal, database] })
    }
}

/// The database at one commit.
pub struct View {
    reader: Connection,
    /// The WAL and the database file, with their lengths at that commit.
    parts: [(Arc<File>, u64); 2],
}

impl View {
    /// Copies pages, because a dump or `VACUUM INTO` may change row ids. While the read transaction
    /// lasts, this part of the WAL stays, and checkpoints overwrite only pages that are in it.
    pub(crate) fn write_pages(&self, out: &mut dyn Write) -> io::Result<()> {
        const CHUNK: u64 = 64 << 10;
        let mut buffer = vec![0; CHUNK as usize];
        for (file, length) in &self.parts {
            out.write_all(&length.to_be_bytes())?;
            for offset in (0..*length).step_by(buffer.len()) {
                let chunk = &mut buffer[..CHUNK.min(length - offset) as usize];
                file.read_exact_at(chunk, offset)?;
                out.write_all(chunk)?;
            }
        }
        Ok(())
    }

    /// Writes the schema and all rows. Pages differ between nodes, since their notes do.
    pub(crate) fn write_rows(&self, out: &mut dyn Write) -> Result<(), Error> {
        self.write_result("SELECT type, name, sql FROM sqlite_schema ORDER BY type, name", out)?;
        // Virtual columns are left out, because computing one can fail.
        let mut selects = self.reader.prepare(
            r#"SELECT format('SELECT %s%s FROM "%w" NOT INDEXED ORDER BY %s',
                   iif(wr, '', '_rowid_, '),
                   group_concat(format('"%w"', c.name) ORDER BY cid),
                   t.name,
                   iif(wr, group_concat(iif(pk, format('"%w"', c.name)) ORDER BY pk), '_rowid_'))
               FROM pragma_table_list t CROSS JOIN pragma_table_xinfo(t.name) c
               WHERE t.schema = 'main' AND t.type = 'table' AND hidden != 2
                   AND t.name NOT IN ('raft_notes', 'sqlite_schema')
               GROUP BY t.name ORDER BY t.name"#,
        )?;
        for select in selects.query_map([], |row| row.get::<_, String>(0))? {
            self.write_result(&select?, out)?;
        }
        Ok(())
    }

    fn write_result(&self, sql: &str, out: &mut dyn Write) -> Result<(), Error> {
        let mut select = self.reader.prepare(sql)?;
        let columns = select.column_count();
        let mut rows = select.query([])?;
        while let Some(row) = rows.next()? {
            for column in 0..columns {
                let (tag, number, bytes): (u8, u64, &[u8]) = match row.get_ref(column)? {
                    ValueRef::Null => (b'n', 0, &[]),
                    ValueRef::Integer(number) => (b'i', number.cast_unsigned(), &[]),
                    ValueRef::Real(number) => (b'r', number.to_bits(), &[]),
                    ValueRef::Text(bytes) => (b't', bytes.len() as u64, bytes),
                    ValueRef::Blob(bytes) => (b'b', bytes.len() as u64, bytes),
                };
                out.write_all(&[tag])?;
                out.write_all(&number.to_be_bytes())?;
                out.write_all(bytes)?;
            }
        }
        Ok(out.write_all(b";")?)
    }
}

pub fn import(directory: &Path, from: &mut dyn Read) -> Result<(), Error> {
    for name in [WAL, DATABASE] {
        let (path, mut length) = (directory.join(name), [0; 8]);
        from.read_exact(&mut length)?;
        let length = u64::from_be_bytes(length);
        if io::copy(&mut from.take(length), &mut File::create_new(&path)?)? < length {
            return Err(damaged(&path, "is cut short in the export"));
        }
    }
    let connection = Connection::open(directory.join(DATABASE))?;
    connection.pragma_update(None, "user_version", random_generation())?;
    checkpoint(&connection, "TRUNCATE").map(drop)
}

pub fn open_reader(directory: &Path) -> rusqlite::Result<Connection> {
    let flags = OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    Connection::open_with_flags(directory.join(DATABASE), flags)
}

/// Returns a test of whether a reader that starts now has let the WAL grow too much.
pub fn wal_overflow_check(directory: &Path) -> impl Fn() -> bool + use<> {
    let wal = directory.join(WAL);
    let limit = size(&wal).max(1).next_multiple_of(WAL_LIMIT);
    move || size(&wal) > limit
}

/// Returns the length of the WAL up to its last commit, or zero if the database file has it all.
fn checkpoint(connection: &Connection, mode: &str) -> Result<u64, Error> {
    let sql = format!("PRAGMA wal_checkpoint({mode})");
    let (_, frames, copied): (bool, u32, u32) =
        connection.query_row(&sql, [], |row| row.try_into())?;
    Ok(if copied == frames { 0 } else { WAL_HEADER_SIZE + u64::from(frames) * FRAME_SIZE })
}

fn generation(connection: &Connection) -> rusqlite::Result<i32> {
    connection.pragma_query_value(None, "user_version", |row| row.get(0))
}

fn random_generation() -> i32 {
    RandomState::new().hash_one(()) as i32
}

fn size(path: &Path) -> u64 {
    fs::metadata(path).map_or(0, |file| file.len())
}

fn damaged(path: &Path, how: &str) -> Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("{} {how}", path.display())).into()
}
