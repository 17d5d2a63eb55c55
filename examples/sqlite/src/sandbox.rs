//! Runs the application's SQL so that it has the same result on every node, however that node has
//! batched its commands and whenever it was restarted.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicI32};
use std::time::{SystemTime, UNIX_EPOCH};

use errno::{Errno, errno, set_errno};
use rusqlite::config::DbConfig;
use rusqlite::hooks::{AuthAction, AuthContext, Authorization};
use rusqlite::limits::Limit::{SQLITE_LIMIT_COLUMN, SQLITE_LIMIT_LENGTH};
use rusqlite::{Connection, ErrorCode, StatementStatus, ffi, params_from_iter};

use crate::functions::Functions;
use crate::{Error, Output, Rows, Statement, Value};

/// Maximum size of a row, and of the result of a transaction or a short query.
pub const MAX_BYTES: i32 = 4 << 20;
/// Maximum size of the result of a long query.
const MAX_LONG_BYTES: usize = 64 << 20;
/// What a value counts in a result, in addition to its text or bytes.
const VALUE_OVERHEAD: usize = 32;
/// Maximum number of steps of SQLite's virtual machine in a transaction or a short query.
const MAX_STEPS: i32 = 10_000_000;
const STEPS_PER_CHECK: i32 = 10_000;

/// Tables whose content differs between nodes; the schema has page numbers. They are rejected by
/// the statement's text, because the authorizer sees neither `REFERENCES` nor the source of every
/// `INSERT ... SELECT *`.
const LOCAL_TABLES: [&str; 5] = [NOTES, "dbstat", "pragma_", "sqlite_master", "sqlite_schema"];
const NOTES: &str = "raft_notes";

/// What SQLite's callbacks know of the running statement.
#[derive(Default)]
struct Running {
    is_restricted: AtomicBool,
    changes_schema: AtomicBool,
    uses_last_rowid: AtomicBool,
    approximate_steps: AtomicI32,
}

struct Budget {
    steps: i32,
    bytes: usize,
}

pub struct Sandbox {
    /// Unrestricted. A statement that is cached here must mention `raft_notes`, or the application
    /// could run it by sending the same text: cached statements are not authorized again.
    pub connection: Connection,
    functions: Functions,
    running: Arc<Running>,
}

impl Sandbox {
    pub fn new(connection: Connection) -> Result<Sandbox, Error> {
        connection.set_prepared_statement_cache_capacity(128);
        connection.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_FKEY, true)?;
        // Otherwise the plan of a cached statement can depend on its parameters.
        connection.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_QPSG, true)?;
        // A digest selects the row id too, within the default limit of 2000.
        connection.set_limit(SQLITE_LIMIT_COLUMN, 1999)?;
        let running = Arc::<Running>::default();
        let state = running.clone();
        connection.authorizer(Some(move |request: AuthContext<'_>| state.authorize(request)))?;
        let state = running.clone();
        connection.progress_handler(STEPS_PER_CHECK, Some(move || state.is_runaway()))?;
        let state = running.clone();
        connection.update_hook(Some(move |_, _: &str, _: &str, rowid| {
            state.uses_last_rowid.fetch_or(rowid == i64::MAX, Relaxed);
        }))?;
        Ok(Sandbox { functions: Functions::install(&connection)?, connection, running })
    }

    /// Runs the statements of one command. After an error, the caller must roll back.
    pub fn execute(
        &self,
        statements: &[Statement],
        now: SystemTime,
        seed: u64,
    ) -> Result<Vec<Output>, Error> {
        let mut budget = self.reset(now, seed);
        let mut outputs = Vec::new();
        for statement in statements {
            reject_mentions(statement, &LOCAL_TABLES)?;
            let before = self.connection.total_changes();
            let rows = self.restricted(|| self.run(statement, true, &mut budget))?;
            // Statements such as SELECT leave the count of an earlier one in place.
            let has_changed = self.connection.total_changes() != before;
            let changes = if has_changed { self.connection.changes() } else { 0 };
            self.functions.inputs().changes = changes;
            let last_insert_rowid = self.connection.last_insert_rowid();
            outputs.push(Output { changes, last_insert_rowid, rows });
        }
        // SQLite would check deferred keys only at the commit, which other commands share.
        if violates_foreign_keys(&self.connection) {
            return reject("FOREIGN KEY constraint failed");
        }
        Ok(outputs)
    }

    pub fn query(&self, statement: &Statement) -> Result<Rows, Error> {
        reject_mentions(statement, &[NOTES])?;
        let now = SystemTime::now();
        let seed = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos() as u64;
        let mut budget = self.reset(now, seed);
        self.restricted(|| self.run(statement, false, &mut budget))
    }

    /// Clears all that the connection remembers of earlier commands.
    fn reset(&self, now: SystemTime, seed: u64) -> Budget {
        let mut inputs = self.functions.inputs();
        (inputs.now, inputs.seed, inputs.changes) = (now, seed, 0);
        clear_last_insert_rowid(&self.connection);
        self.running.changes_schema.store(false, Relaxed);
        self.running.uses_last_rowid.store(false, Relaxed);
        Budget { steps: MAX_STEPS, bytes: MAX_BYTES as usize }
    }

    fn restricted(&self, run: impl FnOnce() -> Result<Rows, Error>) -> Result<Rows, Error> {
        let unlimited = self.connection.set_limit(SQLITE_LIMIT_LENGTH, MAX_BYTES)?;
        self.running.approximate_steps.store(0, Relaxed);
        self.running.is_restricted.store(true, Relaxed);
        let result = run();
        self.running.is_restricted.store(false, Relaxed);
        self.connection.set_limit(SQLITE_LIMIT_LENGTH, unlimited)?;
        // An outdated statement takes more steps than a new one, and fails with other messages.
        if self.running.changes_schema.load(Relaxed) {
            self.connection.flush_prepared_statement_cache();
        }
        result
    }

    fn run(&self, statement: &Statement, writes: bool, budget: &mut Budget) -> Result<Rows, Error> {
        let mut prepared = self.connection.prepare_cached(&statement.sql)?;
        admit(&prepared, writes)?;
        let result = fetch(&mut prepared, &statement.values, &mut budget.bytes);
        budget.steps -= prepared.reset_status(StatementStatus::VmStep);
        match result {
            Err(Error::Io(_)) => result,
            _ if self.running.uses_last_rowid.load(Relaxed) => {
                reject("the largest row id is reserved: SQLite would choose the next at random")
            }
            _ if budget.steps < 0 => reject(format!("more than {MAX_STEPS} steps")),
            _ => result,
        }
    }
}

impl Running {
    fn authorize(&self, request: AuthContext<'_>) -> Authorization {
        use AuthAction::*;
        match request.action {
            _ if !self.is_restricted.load(Relaxed) => {}
            // Whatever is created in `temp` is inserted into its schema table.
            Insert { .. } if request.database_name != Some("main") => return Authorization::Deny,
            Select | Recursive | Read { .. } | Function { .. } => {}
            Insert { .. } | Update { .. } | Delete { .. } => {}
            CreateTable { .. }
            | CreateIndex { .. }
            | CreateTrigger { .. }
            | CreateView { .. }
            | DropTable { .. }
            | DropIndex { .. }
            | DropTrigger { .. }
            | DropView { .. }
            | AlterTable { .. }
            | Reindex { .. } => self.changes_schema.store(true, Relaxed),
            // ALTER TABLE uses it to check a new column's constraints.
            Pragma { pragma_name: "quick_check", .. } if self.changes_schema.load(Relaxed) => {}
            _ => return Authorization::Deny,
        }
        Authorization::Allow
    }

    /// This count includes preparing, which a cached statement skips. So it only stops statements
    /// that are far beyond the limit, and the statement's exact counter decides.
    fn is_runaway(&self) -> bool {
        self.is_restricted.load(Relaxed)
            && self.approximate_steps.fetch_add(STEPS_PER_CHECK, Relaxed) > 2 * MAX_STEPS
    }
}

/// Runs a query without a limit on its steps.
pub fn long_query(
    connection: Connection,
    statement: &Statement,
    should_stop: impl FnMut() -> bool + Send + 'static,
) -> Result<Rows, Error> {
    reject_mentions(statement, &[NOTES])?;
    let state = Running { is_restricted: true.into(), ..Running::default() };
    connection.authorizer(Some(move |request: AuthContext<'_>| state.authorize(request)))?;
    connection.progress_handler(STEPS_PER_CHECK, Some(should_stop))?;
    connection.set_limit(SQLITE_LIMIT_LENGTH, MAX_BYTES)?;
    let mut bytes_left = MAX_LONG_BYTES;
    let mut prepared = connection.prepare(&statement.sql)?;
    admit(&prepared, false)?;
    fetch(&mut prepared, &statement.values, &mut bytes_left)
}

fn admit(prepared: &rusqlite::Statement<'_>, writes: bool) -> Result<(), Error> {
    if prepared.readonly() && prepared.column_count() == 0 && prepared.expanded_sql().is_none() {
        reject("the statement is empty")
    } else if writes && prepared.is_explain() != 0 {
        reject("EXPLAIN is only allowed in a query")
    } else if !writes && !prepared.readonly() {
        reject("a query must not write")
    } else {
        Ok(())
    }
}

fn fetch(
    prepared: &mut rusqlite::Statement<'_>,
    values: &[Value],
    bytes_left: &mut usize,
) -> Result<Rows, Error> {
    let columns = prepared.column_count();
    let mut cursor = prepared.query(params_from_iter(values))?;
    let mut rows = Vec::new();
    set_errno(Errno(0));
    while let Some(row) = cursor.next().map_err(step_error)? {
        let mut copy = Vec::with_capacity(columns);
        for column in 0..columns {
            let value = row.get_ref(column)?;
            let size = VALUE_OVERHEAD + value.as_bytes().map_or(0, <[u8]>::len);
            let Some(left) = bytes_left.checked_sub(size) else {
                return reject("the result is too large");
            };
            *bytes_left = left;
            copy.push(value.into());
        }
        rows.push(copy);
    }
    Ok(rows)
}

fn step_error(error: rusqlite::Error) -> Error {
    match error.sqlite_error_code() {
        // Other statements are interrupted only for their steps, which `Sandbox::run` reports.
        Some(ErrorCode::OperationInterrupted) => Error::Sql("interrupted to limit the WAL".into()),
        // SQLite has one code for this and for a full disk, where a system call has failed.
        Some(ErrorCode::DiskFull) if errno().0 == 0 => {
            Error::Sql("AUTOINCREMENT has no row id left".into())
        }
        _ => error.into(),
    }
}

fn reject<T>(why: impl Into<String>) -> Result<T, Error> {
    Err(Error::Sql(why.into()))
}

fn reject_mentions(statement: &Statement, tables: &[&str]) -> Result<(), Error> {
    let sql = statement.sql.to_ascii_lowercase();
    let mentioned = tables.iter().find(|&table| sql.contains(table));
    mentioned.map_or(Ok(()), |table| reject(format!("{table} may differ between nodes")))
}

#[allow(unsafe_code, reason = "rusqlite does not wrap this call")]
fn clear_last_insert_rowid(connection: &Connection) {
    // SAFETY: the connection is open, and no other thread uses it, since it is not `Sync`.
    unsafe { ffi::sqlite3_set_last_insert_rowid(connection.handle(), 0) }
}

#[allow(unsafe_code, reason = "rusqlite does not wrap this call")]
fn violates_foreign_keys(connection: &Connection) -> bool {
    let (counter, mut violated, mut peak) = (ffi::SQLITE_DBSTATUS_DEFERRED_FKS, 0, 0);
    // SAFETY: as above, and both results point to local variables.
    unsafe { ffi::sqlite3_db_status(connection.handle(), counter, &mut violated, &mut peak, 0) };
    violated != 0
}
