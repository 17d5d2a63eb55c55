//! Subscriptions to what a node applies, for `_watches.py`.

use std::sync::Arc;

use bytes::Bytes;
use pyo3::prelude::*;
use raft::batteries::{self, Change};
use raft::{Events, Untyped};
use tokio::sync::Mutex;

use crate::node::Node;
use crate::objects::outcome;
use crate::pending::{OperationOutcome, Pending};

/// Maximum number of changes that Python gets at once.
const MAX_CHANGES: usize = 256;

enum WatchSource {
    Dict(batteries::Watch<String, Bytes>),
    Everything(Events<Untyped>),
}

/// The key and the value of a change. A deletion lacks the value, and a reset both.
type Row = (Option<String>, Option<Bytes>);

impl WatchSource {
    async fn next(&mut self) -> Option<Result<Row, batteries::Error>> {
        match self {
            WatchSource::Everything(events) => events.next().await.map(|_| Ok((None, None))),
            WatchSource::Dict(watch) => Some(watch.next().await?.map(|change| match change {
                Change::Inserted(key, value) => (Some(key), Some(value)),
                Change::Removed(key) => (Some(key), None),
                Change::Reset => (None, None),
            })),
        }
    }
}

/// The changes of the dictionary with a name, or else a reset for each command.
#[pyclass(frozen)]
pub struct Subscription {
    node: Py<Node>,
    source: Arc<Mutex<WatchSource>>,
}

#[pymethods]
impl Subscription {
    #[new]
    fn new(node: Py<Node>, name: Option<&str>) -> PyResult<Subscription> {
        let source = match name {
            Some(name) => WatchSource::Dict(node.get().batteries()?.map(name).watch()),
            None => WatchSource::Everything(node.get().handle()?.events()),
        };
        Ok(Subscription { node, source: Arc::new(Mutex::new(source)) })
    }

    /// Completes with the next change, and those that are waiting behind it.
    fn next(&self) -> PyResult<Pending> {
        let source = Arc::clone(&self.source);
        self.node.get().operate_with(false, async move {
            let mut source = source.lock().await;
            let Some(first) = source.next().await else { return OperationOutcome::stopped() };
            let mut rows = vec![first];
            while rows.len() < MAX_CHANGES {
                tokio::select! {
                    biased;
                    Some(row) = source.next() => rows.push(row),
                    () = async {} => break,
                }
            }
            outcome(rows.into_iter().collect::<Result<Vec<_>, _>>())
        })
    }
}
