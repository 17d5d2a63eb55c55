//! SQLite, replicated statement by statement. [`Sqlite`] is the state machine, and [`Database`]
//! sends it SQL.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use replicated_sqlite::{Database, Sqlite};
//!
//! let builder = raft::Node::builder_on_disk::<Sqlite>("shop");
//! let database = Database::new(builder.address("127.0.0.1:7001").data("data").start().await?);
//! database.execute("CREATE TABLE items (name TEXT)", []).await?;
//! database.execute("INSERT INTO items VALUES (?)", ["tea".into()]).await?;
//! assert_eq!(database.query("SELECT name FROM items", []).await?, [["tea".into()]]);
//! # Ok(())
//! # }
//! ```

mod files;
mod functions;
mod machine;
mod sandbox;
mod types;

use std::sync::Arc;

use raft::{Consistency, DiskMachine, Handle};

pub use files::View;
pub use machine::Sqlite;
pub use types::{Error, Output, Rows, Statement, Value};

/// The replicated database, through one of its nodes.
#[derive(Clone)]
pub struct Database(Handle<Sqlite>);

impl Database {
    /// Uses this node, which need not be the leader.
    pub fn new(node: Handle<Sqlite>) -> Database {
        Database(node)
    }

    /// Executes one statement on all nodes.
    pub async fn execute(&self, sql: &str, values: impl Into<Vec<Value>>) -> Result<Output, Error> {
        Ok(self.transaction([Statement::new(sql, values)]).await?.remove(0))
    }

    /// Executes all of the statements or, if one fails, none.
    pub async fn transaction(
        &self,
        statements: impl Into<Vec<Statement>>,
    ) -> Result<Vec<Output>, Error> {
        self.0.propose(statements.into()).await?.map_err(Error::Sql)
    }

    /// Runs a short, linearizable query on the node's thread. See also [`long_query`].
    pub async fn query(&self, sql: &str, values: impl Into<Vec<Value>>) -> Result<Rows, Error> {
        let statement = Statement::new(sql, values);
        self.0.query(statement, Consistency::Linearizable).await?.map_err(Error::Sql)
    }
}

/// Runs a linearizable query on a thread and a connection of its own, while writes continue. The
/// node's state machine must be [`Sqlite`], or wrap it. Dropping the future interrupts the query.
pub async fn long_query<M: DiskMachine>(node: &Handle<M>, query: Statement) -> Result<Rows, Error> {
    // Connections are not pooled, because installing a snapshot changes the directory.
    let directory = node.read_barrier().await?.directory().expect("a machine on disk").to_owned();
    let waiting = Arc::new(());
    let caller = Arc::downgrade(&waiting);
    let read = tokio::task::spawn_blocking(move || {
        let overflows = files::wal_overflow_check(&directory);
        let should_stop = move || caller.strong_count() == 0 || overflows();
        sandbox::long_query(files::open_reader(&directory)?, &query, should_stop)
    });
    read.await.map_err(std::io::Error::other)?
}
