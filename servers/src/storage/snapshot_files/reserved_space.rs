//! Space that a witness keeps for its small snapshots. Without one it could never drop entries, and
//! so never free its full disk. Nothing about the reserve may stop the node.

use messages::NodeKind;

use super::SnapshotFiles;
use crate::storage::Disk;

/// Name of the reserve file. Its suffix marks it as a file that is removed at startup.
const FILE: &str = "reserve.unfinished";

const BYTES: usize = 128 << 10;

impl<D: Disk> SnapshotFiles<D> {
    /// Claims the reserve if it is missing, and the disk has room.
    pub(super) fn claim_reserve(&mut self) {
        let mut disk = self.disk.another(); // the file must not stay open
        if self.kind == NodeKind::Witness
            && disk.size(FILE).is_err()
            && disk.has_room(2 * BYTES as u64)
        {
            let written =
                disk.create(FILE, 0).and_then(|_| disk.write_at(FILE, 0, &vec![1; BYTES]));
            drop(written.or_else(|_| disk.remove(FILE)));
        }
    }

    /// Gives the reserve up if the disk is full.
    pub(super) fn use_reserve(&mut self) {
        if self.kind == NodeKind::Witness && !self.disk.has_room(BYTES as u64) {
            drop(self.disk.remove(FILE));
        }
    }
}
