//! A bank with commands of its own on top of [`Sqlite`], in two versions.

use std::io::{self, Read, Write};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::SystemTime;

use raft::{Application, At, DiskMachine, Note, SyncJob};
use replicated_sqlite::{Rows, Sqlite, Statement, Value, View};
use serde::{Deserialize, Serialize};

/// The number of snapshots that this process has restored.
pub static IMPORTS: AtomicU64 = AtomicU64::new(0);

pub struct Bank<const VERSION: u32>(Sqlite);

#[derive(Clone, Serialize, Deserialize)]
pub enum Command {
    Sql(Statement),
    Transfer {
        id: i64,
        from: i64,
        to: i64,
        amount: i64,
    },
    /// New in version 2: transfers half of a balance.
    Split {
        id: i64,
        from: i64,
        to: i64,
    },
}

impl<const VERSION: u32> Application for Bank<VERSION> {
    type Command = Command;
    type Reply = Result<(), String>;
    type Query = Statement;
    type Answer = Result<Rows, String>;

    const VERSION: u32 = VERSION;

    fn version_of(command: &Command) -> u32 {
        if matches!(command, Command::Split { .. }) { 2 } else { 1 }
    }
}

/// The debit comes last, so that an overdraft has something to roll back.
fn transfer(amount: &str, values: &[i64]) -> Vec<Statement> {
    let record = format!("INSERT INTO transfers VALUES (?1, ?2, ?3, {amount})");
    let book = |sign, account| {
        let sql = format!(
            "UPDATE accounts SET balance = balance {sign} amount FROM transfers
             WHERE transfers.rowid = last_insert_rowid() AND accounts.id = {account}"
        );
        Statement::new(&sql, [])
    };
    let values = Vec::from_iter(values.iter().copied().map(Value::from));
    vec![Statement::new(&record, values), book('+', "payee"), book('-', "payer")]
}

impl<const VERSION: u32> DiskMachine for Bank<VERSION> {
    type View = View;

    fn apply(&mut self, at: At, now: SystemTime, command: Command) -> io::Result<Self::Reply> {
        let statements = match command {
            Command::Sql(statement) => vec![statement],
            Command::Transfer { id, from, to, amount } => transfer("?4", &[id, from, to, amount]),
            Command::Split { id, from, to } => {
                assert!(VERSION >= 2, "version 1 does not know this command");
                transfer("(SELECT balance / 2 FROM accounts WHERE id = ?2)", &[id, from, to])
            }
        };
        Ok(self.0.apply(at, now, statements)?.map(drop))
    }

    fn import(directory: &Path, from: &mut dyn Read) -> io::Result<()> {
        IMPORTS.fetch_add(1, Ordering::Relaxed);
        Sqlite::import(directory, from)
    }

    fn open(directory: &Path) -> io::Result<Self> {
        Sqlite::open(directory).map(Bank)
    }

    fn notes(&self) -> io::Result<Vec<Vec<u8>>> {
        self.0.notes()
    }

    fn query(&self, query: Statement) -> io::Result<Self::Answer> {
        self.0.query(query)
    }

    fn commit(&mut self, note: Note<'_>) -> io::Result<()> {
        self.0.commit(note)
    }

    fn sync(&mut self) -> io::Result<SyncJob> {
        self.0.sync()
    }

    fn view(&mut self) -> io::Result<View> {
        self.0.view()
    }

    fn export(view: View, out: &mut dyn Write) -> io::Result<()> {
        Sqlite::export(view, out)
    }

    fn digest(view: View, out: &mut dyn Write) -> io::Result<()> {
        Sqlite::digest(view, out)
    }
}
