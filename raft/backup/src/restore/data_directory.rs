//! Recognizes the data directory of a node, and describes the reasons not to trust it.

use std::path::Path;

use servers::storage::{self, Inspection};

/// Returns whether a directory contains any of a node's files.
pub fn is_data_directory(path: &Path) -> bool {
    let files = path.read_dir().into_iter().flatten().flatten();
    files.filter_map(|file| file.file_name().into_string().ok()).any(|name| storage::is_ours(&name))
}

/// Returns the reason not to trust the data in a directory, if there is one.
pub fn reason_to_distrust(inspection: &Inspection) -> Option<&'static str> {
    if inspection.is_wrong {
        Some("wrong data: a majority of the nodes was confirmed to hold different data")
    } else if inspection.hard_state.halted_by_split_brain {
        Some(
            "diverged: it holds committed entries that its leader did not have, and may be their \
             only copy",
        )
    } else if inspection.is_suspect() {
        Some("suspect: its data differed from that of a majority, and may be wrong")
    } else if inspection.is_disputed {
        Some("disputed: its data differed from that of another node, and either may be wrong")
    } else {
        None
    }
}

/// Describes damage that only shortens point-in-time recovery.
pub fn lost_history(inspection: &Inspection) -> Option<String> {
    inspection.lost_history.as_ref().map(|why| format!("older history cannot be used: {why}"))
}
