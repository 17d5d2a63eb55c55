//! The state machine apart from the nodes, with which theirs are compared.

use std::ops::{Deref, DerefMut};

use messages::{Entry, LogTime};
use servers::group::apply::disk_machine::OnDisk;
use servers::machine::StateMachine;

use crate::checks::Violation;
use crate::real_files::TemporaryDirectory;
use crate::recording_machine::Recorder;

pub(crate) struct Reference<M> {
    recorder: Recorder<M>,
    /// The files of a machine on disk, or why it could not be opened.
    place: Option<Result<TemporaryDirectory, Violation>>,
}

impl<M: StateMachine> Reference<M> {
    pub fn new(mut machine: M) -> Reference<M> {
        let place = OnDisk::of(&mut machine).map(|machine| {
            let place = TemporaryDirectory::new()
                .map_err(|why| format!("no temporary directory: {why}"))?;
            machine.open_new(place.directory()).map(|()| place).map_err(|why| why.to_string())
        });
        Reference { recorder: Recorder::new(machine), place }
    }

    /// Fails if the machine has failed, which no fault has caused here.
    pub fn check(&self) -> Result<(), Violation> {
        let failure = self.place.clone().and_then(Result::err).or_else(|| self.failure());
        failure.map_or(Ok(()), |why| Err(format!("state machine: {why}")))
    }

    /// Commits each entry by itself, unlike the nodes, so that a machine is found out whose replies
    /// depend on that.
    pub fn end_entry(&mut self, entry: &Entry) -> Result<(), Violation> {
        if let Some(machine) = OnDisk::of(&mut self.recorder) {
            machine.commit(entry.position, entry.time);
        }
        self.check()
    }

    pub fn ask(&self, query: &[u8], now: Option<LogTime>) -> Vec<u8> {
        let mut reply = Vec::new();
        match now {
            Some(now) => self.machine().query_at(query, now, &mut reply),
            None => self.machine().query(query, &mut reply),
        }
        reply
    }
}

impl<M> Deref for Reference<M> {
    type Target = Recorder<M>;

    fn deref(&self) -> &Recorder<M> {
        &self.recorder
    }
}

impl<M> DerefMut for Reference<M> {
    fn deref_mut(&mut self) -> &mut Recorder<M> {
        &mut self.recorder
    }
}
