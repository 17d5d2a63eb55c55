//! The map as a state machine of openraft. Snapshots are saved from a clone, on another thread.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};

use futures_util::{Stream, TryStreamExt};
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine, Snapshot};
use openraft::type_config::alias::{LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf};
use openraft::{EntryPayload, StoredMembership};

use super::Types;
use crate::workload::{Map, Totals};

#[derive(Clone)]
pub struct Machine {
    state: Arc<Mutex<State>>,
    directory: PathBuf,
}

#[derive(Default)]
struct State {
    applied: SnapshotMetaOf<Types>,
    map: Map,
    saved: Option<SnapshotOf<Types, Map>>,
}

impl Machine {
    pub fn new(directory: &Path) -> Machine {
        Machine { state: Arc::default(), directory: directory.to_owned() }
    }

    pub fn totals(&self) -> Totals {
        self.state().map.totals
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no panic")
    }

    fn save(&self) -> io::Result<SnapshotOf<Types, Map>> {
        let state = self.state();
        let (meta, map) = (state.applied.clone(), state.map.clone());
        drop(state);
        let temporary = self.directory.join("snapshot.new");
        let mut file = File::create(&temporary)?;
        file.write_all(&rmp_serde::to_vec(&(&meta, &map)).map_err(io::Error::other)?)?;
        file.sync_all()?;
        fs::rename(temporary, self.directory.join("snapshot"))?;
        File::open(&self.directory)?.sync_all()?;
        let snapshot = Snapshot { meta, snapshot: map };
        self.state().saved = Some(snapshot.clone());
        Ok(snapshot)
    }
}

impl RaftSnapshotBuilder<Types> for Machine {
    type SnapshotData = Map;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<Types, Map>> {
        let machine = self.clone();
        tokio::task::spawn_blocking(move || machine.save()).await?
    }
}

impl RaftStateMachine<Types> for Machine {
    type SnapshotData = Map;
    type SnapshotBuilder = Machine;

    async fn applied_state(
        &mut self,
    ) -> io::Result<(Option<LogIdOf<Types>>, StoredMembershipOf<Types>)> {
        let applied = self.state().applied.clone();
        Ok((applied.last_log_id, applied.last_membership))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + Send,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            let mut state = self.state();
            let id = Some(entry.log_id);
            state.applied.last_log_id = id;
            match entry.payload {
                EntryPayload::Blank => {}
                EntryPayload::Normal(put) => state.map.put(put),
                EntryPayload::Membership(members) => {
                    state.applied.last_membership = StoredMembership::new(id, members);
                }
            }
            if let Some(responder) = responder {
                responder.send(());
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Machine {
        self.clone()
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMetaOf<Types>, map: Map) -> io::Result<()> {
        *self.state() = State { applied: meta.clone(), map, saved: None };
        self.build_snapshot().await.map(drop)
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<Types, Map>>> {
        Ok(self.state().saved.clone())
    }
}
