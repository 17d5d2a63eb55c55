//! Checks a node's retained history: it keeps its budget, reaches as far as the node says, and loses
//! nothing early.

use std::collections::BTreeMap;

use messages::LogIndex;
use servers::machine::StateMachine;
use servers::storage::retention::{Policy, RetentionInputs};
use servers::storage::{self, Disk, OpenError, ReadExtent};
use states::Time;

use super::Node;
use crate::checks::Violation;

/// What the checks remember of one incarnation.
#[derive(Default)]
pub(super) struct History {
    /// The retained files at the last check.
    names: Vec<String>,
    reach: Option<LogIndex>,
    /// When each of its own snapshots was begun, at the earliest.
    pub snapshots: BTreeMap<LogIndex, u64>,
    /// The time of the last check.
    pub now: u64,
}

impl<M: StateMachine> Node<M> {
    /// Lets the node trim its retained history, and checks what is left.
    pub fn trim_history(&mut self, policy: Policy, now: u64) -> Result<(), Violation> {
        let (id, disk, is_failing) = (self.id, &self.disk, self.has_disk_fault());
        let Some(up) = self.up.as_mut().filter(|_| self.paused.is_none()) else { return Ok(()) };
        let usage =
            up.snapshot_files.apply_retention(RetentionInputs { now: Time(now), snapshot: 0 });
        let (history, mut names) = (&mut up.history, disk.list().unwrap_or_default());
        names.retain(|name| name.ends_with(".retained"));
        history.now = now;
        let Some(reach) = usage.and_then(|it| it.reach).map(|it| it.index) else { return Ok(()) };
        let has_advanced = history.reach.replace(reach).is_some_and(|before| before < reach);
        if is_failing || (names == history.names && !has_advanced) {
            return Ok(());
        }
        let bytes: u64 = names.iter().flat_map(|name| disk.size(name)).sum();
        history.names = names;
        if bytes > policy.bytes {
            return Err(format!("retention: {id} retains {bytes} bytes of {}", policy.bytes));
        }
        let begun = history.snapshots.get(&reach);
        if has_advanced
            && policy.bytes == u64::MAX
            && begun.is_some_and(|at| now < at + policy.period.0)
        {
            return Err(format!("retention: {id} has erased the log before {reach} too early"));
        }
        let found = storage::inspect_from(disk, ReadExtent::Oldest).and_then(|found| {
            found.visit::<OpenError>(disk, |_, _| Ok(()))?;
            Ok(found.snapshot.map_or(LogIndex(0), |meta| meta.position.index))
        });
        match found {
            Ok(base) if base <= reach => Ok(()),
            found => Err(format!("retention: {id} claims to reach {reach}, but has {found:?}")),
        }
    }
}
