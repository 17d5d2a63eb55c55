//! Subscriptions to what a node applies, for `_watches.py`.

use std::sync::Arc;

use bytes::Bytes;
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use raft::batteries::{self, Change, Changes, Kind};
use raft::{Events, Untyped};
use serde::Deserialize;
use serde::de::value::{Error, StrDeserializer};
use tokio::sync::Mutex;

use crate::node::Node;
use crate::objects::outcome;
use crate::pending::{OperationOutcome, Pending};

/// Maximum number of changes that Python gets at once.
const MAX_CHANGES: usize = 256;

enum WatchSource {
    Dict(batteries::Watch<String, Bytes>),
    Object(Changes),
    Everything(Events<Untyped>),
}

/// The key and the value of a change. A deletion lacks the value, and a reset both.
type Row = (Option<String>, Option<Bytes>);

impl WatchSource {
    async fn next(&mut self) -> Option<Result<Row, batteries::Error>> {
        match self {
            WatchSource::Everything(events) => events.next().await.map(|_| Ok((None, None))),
            WatchSource::Object(changes) => changes.next().await.map(|()| Ok((None, None))),
            WatchSource::Dict(watch) => Some(watch.next().await?.map(|change| match change {
                Change::Inserted(key, value) => (Some(key), Some(value)),
                Change::Removed(key) => (Some(key), None),
                Change::Reset => (None, None),
            })),
        }
    }
}

/// A stream of rows.
#[pyclass(frozen)]
pub struct Subscription {
    node: Py<Node>,
    source: Arc<Mutex<WatchSource>>,
}

impl Subscription {
    fn new(node: Py<Node>, source: WatchSource) -> Subscription {
        Subscription { node, source: Arc::new(Mutex::new(source)) }
    }
}

#[pymethods]
impl Subscription {
    /// Subscribes to the changes of a dictionary's entries.
    #[staticmethod]
    fn to_entries(node: Py<Node>, name: &str) -> PyResult<Subscription> {
        let source = WatchSource::Dict(node.get().batteries()?.map(name).watch());
        Ok(Subscription::new(node, source))
    }

    /// Subscribes to a reset for each possible change of an object, or of one of its keys.
    #[staticmethod]
    fn to_object(
        node: Py<Node>,
        kind: &str,
        name: &str,
        key: Option<&str>,
    ) -> PyResult<Subscription> {
        let kind = Kind::deserialize(StrDeserializer::<Error>::new(kind))
            .map_err(|error| PyValueError::new_err(error.to_string()))?;
        let source = WatchSource::Object(node.get().batteries()?.changes(kind, name, key));
        Ok(Subscription::new(node, source))
    }

    /// Subscribes to a reset for each command.
    #[staticmethod]
    fn to_commands(node: Py<Node>) -> PyResult<Subscription> {
        let source = WatchSource::Everything(node.get().handle()?.events());
        Ok(Subscription::new(node, source))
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
