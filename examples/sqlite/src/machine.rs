//! The state machine. The commands between two commits share one SQLite transaction, and each has
//! a savepoint in it.

use std::io::{self, Read, Write};
use std::path::Path;
use std::time::SystemTime;

use raft::{Application, At, DiskMachine, Note, SyncJob};
use rusqlite::Params;

use crate::files::{self, Files, View};
use crate::sandbox::Sandbox;
use crate::{Error, Output, Rows, Statement};

// The comments keep the application from running these: see `Sandbox::connection`.
const BEGIN: &str = "/* raft_notes */ BEGIN IMMEDIATE";
const COMMIT: &str = "/* raft_notes */ COMMIT";
const SAVEPOINT: &str = "/* raft_notes */ SAVEPOINT command";
const ROLLBACK: &str = "/* raft_notes */ ROLLBACK TO command";
const RELEASE: &str = "/* raft_notes */ RELEASE command";

/// One node's copy of the database.
pub struct Sqlite {
    sandbox: Sandbox,
    files: Files,
    /// The commands that have succeeded since the last commit.
    uncommitted: Vec<(Vec<Statement>, SystemTime, u64)>,
}

impl Application for Sqlite {
    type Command = Vec<Statement>;
    type Reply = Result<Vec<Output>, String>;
    type Query = Statement;
    type Answer = Result<Rows, String>;

    const STABLE_DIGEST: bool = true;
}

impl DiskMachine for Sqlite {
    type View = View;

    fn open(directory: &Path) -> io::Result<Sqlite> {
        let (connection, files) = Files::open(directory)?;
        Ok(Sqlite { sandbox: Sandbox::new(connection)?, files, uncommitted: Vec::new() })
    }

    fn notes(&self) -> io::Result<Vec<Vec<u8>>> {
        let select = self.sandbox.connection.prepare("SELECT bytes FROM raft_notes");
        let notes = select.and_then(|mut it| it.query_map([], |row| row.get(0))?.collect());
        Ok(notes.map_err(Error::from)?)
    }

    fn apply(
        &mut self,
        at: At,
        now: SystemTime,
        command: Vec<Statement>,
    ) -> io::Result<Self::Reply> {
        let seed = at.revision() ^ at.time.0.rotate_left(32);
        self.begin()?;
        self.run(SAVEPOINT, [])?;
        let reply = reply_or_stop(self.sandbox.execute(&command, now, seed))?;
        if reply.is_ok() {
            self.run(RELEASE, [])?;
            self.uncommitted.push((command, now, seed));
        } else if self.sandbox.connection.is_autocommit() {
            // OR ROLLBACK, RAISE(ROLLBACK) or an interrupt has undone the earlier commands too.
            self.begin()?;
            for (command, now, seed) in &self.uncommitted {
                self.sandbox.execute(command, *now, *seed)?;
            }
        } else {
            self.run(ROLLBACK, [])?;
            self.run(RELEASE, [])?;
        }
        Ok(reply)
    }

    fn query(&self, query: Statement) -> io::Result<Self::Answer> {
        reply_or_stop(self.sandbox.query(&query))
    }

    fn commit(&mut self, note: Note<'_>) -> io::Result<()> {
        self.begin()?;
        self.run("INSERT OR REPLACE INTO raft_notes VALUES (?, ?)", (note.key, note.bytes))?;
        self.run("DELETE FROM raft_notes WHERE key < ?", [note.keep_from])?;
        self.files.before_commit(&self.sandbox.connection)?;
        self.run(COMMIT, [])?;
        self.uncommitted.clear();
        Ok(self.files.checkpoint_if_due(&self.sandbox.connection)?)
    }

    fn sync(&mut self) -> io::Result<SyncJob> {
        self.files.checkpoint_if_due(&self.sandbox.connection)?;
        self.files.sync()
    }

    fn view(&mut self) -> io::Result<View> {
        Ok(self.files.view(&self.sandbox.connection)?)
    }

    fn export(view: View, out: &mut dyn Write) -> io::Result<()> {
        view.write_pages(out)
    }

    fn import(directory: &Path, from: &mut dyn Read) -> io::Result<()> {
        Ok(files::import(directory, from)?)
    }

    fn digest(view: View, out: &mut dyn Write) -> io::Result<()> {
        Ok(view.write_rows(out)?)
    }
}

impl Sqlite {
    fn begin(&self) -> io::Result<()> {
        if self.sandbox.connection.is_autocommit() { self.run(BEGIN, []) } else { Ok(()) }
    }

    fn run(&self, sql: &str, values: impl Params) -> io::Result<()> {
        let statement = self.sandbox.connection.prepare_cached(sql);
        statement.and_then(|mut it| it.execute(values)).map(drop).map_err(io::Error::other)
    }
}

/// A node must not reply with a local error and continue, while the others apply the command.
fn reply_or_stop<T>(result: Result<T, Error>) -> io::Result<Result<T, String>> {
    match result {
        Ok(value) => Ok(Ok(value)),
        Err(Error::Sql(why)) => Ok(Err(why)),
        Err(local) => Err(local.into()),
    }
}
