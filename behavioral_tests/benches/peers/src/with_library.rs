//! Our side: a typed map and the SQLite example, both with the builder's defaults.

use anyhow::{Error, Result, bail};
use raft::{Application, At, Builder, Consistency, Handle, MemoryMachine, Node, Role};
use replicated_sqlite::{Database, Sqlite, Statement, Value};

use crate::node::{Driver, Settings};
use crate::workload::{self, CREATE, INSERT, Map, Put, TOTALS, Totals};

pub async fn start_map(settings: &Settings) -> Result<Handle<Map>> {
    start(Node::builder("map", Map::default), settings).await
}

pub async fn start_sqlite(settings: &Settings) -> Result<SqliteNode> {
    let handle = start(Node::builder_on_disk::<Sqlite>("sqlite"), settings).await?;
    Ok(SqliteNode { database: Database::new(handle.clone()), handle })
}

async fn start<A: Application>(builder: Builder<A>, settings: &Settings) -> Result<Handle<A>> {
    let members = settings.addresses(0);
    let builder = builder.address(&members[settings.index]).members(&members).data(&settings.data);
    let handle = builder.start().await?;
    handle.ready().await?;
    Ok(handle)
}

fn leads(handle: &Handle<impl Application>) -> bool {
    handle.status().is_some_and(|status| status.role == Role::Leader)
}

impl Application for Map {
    type Command = Put;
    type Reply = ();
    type Query = ();
    type Answer = Totals;
}

impl MemoryMachine for Map {
    fn apply(&mut self, _: At, put: Put) {
        self.put(put);
    }

    fn query(&self, (): ()) -> Totals {
        self.totals
    }
}

impl Driver for Handle<Map> {
    async fn leads(&self) -> Result<bool> {
        Ok(leads(self))
    }

    async fn write(&self, number: i64) -> Result<()> {
        Ok(self.propose(Put::new(number)).await?)
    }

    async fn totals(&self) -> Result<Totals> {
        Ok(self.query((), Consistency::Stale).await?)
    }
}

pub struct SqliteNode {
    handle: Handle<Sqlite>,
    database: Database,
}

impl Driver for SqliteNode {
    async fn leads(&self) -> Result<bool> {
        Ok(leads(&self.handle))
    }

    async fn prepare(&self) -> Result<()> {
        self.database.execute(CREATE, []).await?;
        Ok(())
    }

    async fn write(&self, number: i64) -> Result<()> {
        self.database.execute(INSERT, [number.into(), Value::Text(workload::value())]).await?;
        Ok(())
    }

    async fn totals(&self) -> Result<Totals> {
        let rows = self.handle.query(Statement::new(TOTALS, []), Consistency::Stale).await?;
        match rows.map_err(Error::msg)?.concat()[..] {
            [Value::Integer(count), Value::Integer(sum)] => Ok(Totals { count, sum }),
            ref other => bail!("the totals are {other:?}"),
        }
    }
}
