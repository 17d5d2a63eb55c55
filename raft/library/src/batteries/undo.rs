//! Gives back what a call has taken, an item or a lock, if its caller will never receive it. That
//! runs on a thread, because the caller's executor is unknown and may be shutting down.

use std::panic::{RefUnwindSafe, UnwindSafe};
use std::thread;
use std::time::Duration;

use bytes::Bytes;
use runtime::Running;
use servers::os::log;
use tokio::sync::watch;

use super::Error;

/// The names of the objects to which one node is giving something back, once for each such task.
#[derive(Clone, Debug, Default)]
pub(crate) struct Undos(watch::Sender<Vec<Bytes>>);

// Lets callers use the batteries inside `catch_unwind`. A panic leaves nothing half done here.
impl UnwindSafe for Undos {}
impl RefUnwindSafe for Undos {}

impl Undos {
    /// Starts a task that gives something back to the object with this name.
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

    /// Waits up to `timeout` for the tasks of the object with this name, or else of all objects.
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
