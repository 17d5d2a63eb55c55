//! Puts back an item or releases a lock that a call has taken, if the caller will never receive it.
//! This runs on a separate thread, because the caller's executor is unknown and may be shutting
//! down.

use std::panic::{RefUnwindSafe, UnwindSafe};
use std::thread;
use std::time::Duration;

use bytes::Bytes;
use runtime::Running;
use servers::os::log;
use tokio::sync::watch;

use super::Error;

/// Tracks a node's running undo tasks. Holds the name of the affected object once for each task.
#[derive(Clone, Debug, Default)]
pub(crate) struct UndoTasks(watch::Sender<Vec<Bytes>>);

// Lets callers use the batteries inside `catch_unwind`. A panic leaves nothing half done here.
impl UnwindSafe for UndoTasks {}
impl RefUnwindSafe for UndoTasks {}

impl UndoTasks {
    /// Starts an undo task for the object with this name.
    pub(super) fn start(
        &self,
        name: Bytes,
        task: impl Future<Output = Result<(), Error>> + Send + 'static,
    ) {
        self.0.send_modify(|names| names.push(name.clone()));
        let (undos, own_name) = (self.clone(), name.clone());
        let spawned = thread::Builder::new().name("undo".to_owned()).spawn(move || {
            let failure = match tokio::runtime::Builder::new_current_thread().build() {
                Ok(executor) => executor.block_on(task).err().map(|error| error.to_string()),
                Err(error) => Some(error.to_string()),
            };
            undos.finish(&own_name, failure);
        });
        if let Err(error) = spawned {
            self.finish(&name, Some(error.to_string()));
        }
    }

    fn finish(&self, name: &Bytes, failure: Option<String>) {
        if let Some(why) = failure {
            let name = String::from_utf8_lossy(name);
            log::warn!(
                "cannot give back what an abandoned call may have taken from {name:?}: {why}"
            );
        }
        self.0.send_modify(|names| {
            if let Some(index) = names.iter().position(|other| other == name) {
                names.swap_remove(index);
            }
        });
    }

    /// Waits up to `timeout` for the undo tasks of the named object, or of all objects if `name` is
    /// `None`.
    pub(crate) async fn wait(&self, name: Option<&Bytes>, node: &Running, timeout: Duration) {
        let is_done = |names: &Vec<Bytes>| name.map_or(names.is_empty(), |it| !names.contains(it));
        let mut names = self.0.subscribe();
        tokio::select! {
            biased;
            () = async { drop(names.wait_for(is_done).await) } => {}
            () = node.sleep(timeout) => {}
        }
    }
}
