//! The problems of a disk that is full, or about to be.

use states::{Micros, Space};

use super::checks::View;
use super::log_suppression::Finding;

/// Kind of the problem of a node whose log cannot grow.
pub const DISK_FULL: &str = "disk-full";
/// With fewer free inodes a node warns, unless they are over a tenth of all.
const FEW_INODES: u64 = 1_000;

pub(super) fn check_local_disk(view: &View<'_>) -> Vec<Finding> {
    let usage = view.facts.disk_usage;
    let inodes = usage.volume.and_then(|volume| volume.inodes);
    let few_inodes = inodes.filter(|it| it.available <= FEW_INODES.min(it.total / 10)).map(|it| {
        format!(
            "{} of the volume's {} inodes are free (`df -i`). Delete some files or add inodes",
            it.available, it.total
        )
    });
    let full = (view.status.space != Space::Enough).then(|| Finding {
        what: "this node's disk has been full".to_owned(),
        why: match &few_inodes {
            Some(few) => format!("it accepts no writes, and {few}"),
            None => "it accepts no writes. Free some space or enlarge the volume".to_owned(),
        },
        over: "this node's disk is no longer full".to_owned(),
        ..Finding::new(DISK_FULL, None, Micros(0))
    });
    let few_bytes = usage.volume.filter(|_| usage.is_low()).map(|volume| {
        format!(
            "{} MiB are available, but its next snapshot and its log should have {} MiB. Free some \
             space or enlarge the volume",
            volume.available >> 20,
            usage.needed.div_ceil(1 << 20)
        )
    });
    let low = few_bytes.or(few_inodes).map(|why| Finding {
        what: "this node has been low on disk space".to_owned(),
        why,
        over: "this node has enough disk space again".to_owned(),
        ..Finding::new("disk-low", None, Micros(0))
    });
    full.into_iter().chain(low).collect()
}
