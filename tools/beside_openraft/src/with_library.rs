//! Our side: a typed map, with the builder's defaults.

use anyhow::Result;
use library::{Application, At, Consistency, Handle, MemoryMachine, Node, Role};

use crate::node::{Driver, Settings};
use crate::workload::{Map, Put, Totals};

pub async fn start(settings: &Settings) -> Result<Handle<Map>> {
    let members = settings.addresses(0);
    let builder = Node::builder("map", Map::default).address(&members[settings.index]);
    let handle = builder.members(&members).data(&settings.data).start().await?;
    handle.ready().await?;
    Ok(handle)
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
    fn leads(&self) -> bool {
        self.status().is_some_and(|status| status.role == Role::Leader)
    }

    async fn write(&self, number: i64) -> Result<()> {
        Ok(self.propose(Put::new(number)).await?)
    }

    async fn totals(&self) -> Result<Totals> {
        Ok(self.query((), Consistency::Stale).await?)
    }
}
