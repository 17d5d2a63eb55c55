//! What has flipped at a simulated node, and whether the node is right about that.

use messages::Term;
use rand::RngExt;
use servers::group::background::BackgroundTask;
use servers::group::integrity::local_state::Integrity;
use servers::machine::StateMachine;
use servers::storage::{self, Disk, ExpectedOwner, Superblock};
use states::Role;
use states::random::SplitMix64;

use super::Node;
use super::startup::OPTIONS;
use crate::checks::Violation;
use crate::disk::SimulatedDisk;

/// The bits that have flipped at a node since it got its disk.
#[derive(Default)]
pub(super) struct Flips {
    /// Whether the node's state machine has ever been corrupted.
    in_memory: bool,
    /// Whether the node's log has ever been damaged.
    pub(super) in_log: bool,
    /// Whether any of the node's files has ever been damaged.
    pub(super) in_files: bool,
    /// Whether the node's files are to be damaged before its next start.
    pub(super) is_planned: bool,
    /// Whether the planned damage prevents the node from starting.
    pub(super) is_unreadable: bool,
    /// One of its files has a sector that cannot be read.
    pub(super) has_bad_sector: bool,
    /// Whether the node's next start is to find a torn write.
    pub(super) is_torn: bool,
    /// A process has exited on damaged files.
    has_exited: bool,
    /// The file that is damaged now, with the offset, the wrong byte and its flipped bit.
    rotten: Option<(String, u64, u8, u8)>,
    /// Its term when it first knew, in this run, that its data is wrong.
    wrong_in: Option<(u32, Term)>,
    /// Whether the on-disk marker for wrong data has been checked, or a full disk may have
    /// prevented writing it.
    pub(super) skips_note: bool,
}

impl<M: StateMachine> Node<M> {
    /// Corrupts the state machine, if the node is running. Returns a description of the location.
    pub fn flip(&mut self, number: u64) -> Option<String> {
        self.server()?.machine().flip(number);
        self.flips.in_memory = true;
        Some("the memory".to_owned())
    }

    /// Its snapshots and one segment, with their used lengths; `None` unless all is intact and synced.
    pub(super) fn files_to_rot(&self, random: &mut SplitMix64) -> Option<Vec<(String, u64)>> {
        if !self.is_up()
            || self.flips.is_planned
            || self.disk.unsynced() > 0
            || self.has_disk_fault()
            || self.has_corrupt_file()
        {
            return None;
        }
        let segments = storage::inspect(&self.disk).ok()?.segments;
        let snapshots =
            self.disk.contents().into_iter().filter(|(name, _)| name.ends_with(".snap"));
        let mut files = Vec::from_iter(snapshots.map(|(name, bytes)| (name, bytes.len() as u64)));
        let segment = &segments[random.random_range(0..segments.len())];
        files.push((segment.file.clone(), segment.used));
        Some(files)
    }

    /// Flips a bit of its log or of a snapshot, if all is synced. Returns the place.
    pub fn corrupt_file(&mut self, random: &mut SplitMix64) -> Option<String> {
        let mut files = self.files_to_rot(random)?;
        let (name, length) = files.swap_remove(random.random_range(0..files.len()));
        let offset = random.random_range(0..length);
        let bit = 1 << random.random_range(0..8);
        let byte = self.disk.flip(&name, offset, bit);
        self.flips.in_files = true;
        self.flips.in_log |= name.ends_with(".log");
        self.flips.rotten = Some((name.clone(), offset, byte, bit));
        Some(format!("byte {offset} of {name}"))
    }

    /// Undoes the bit flip if it affects only the last writes before a crash. That cannot be
    /// distinguished from a torn write, and so the guarantees do not cover it.
    pub(super) fn spare_last_writes(&mut self, expected: &ExpectedOwner) {
        let Some((name, offset, _, bit)) = &self.flips.rotten else { return };
        if let Ok(opened) = storage::open(self.disk.fork(), expected, &OPTIONS, 1)
            && self.promises.clone().on_recovered(self.id, &opened.recovered).is_err()
            && self.promises.lacks_only_recent(&opened.recovered)
        {
            self.disk.flip(name, *offset, *bit);
            self.flips.rotten = None;
        }
    }

    /// Forgets a flip whose file is gone. Turns do so only while nothing at all is unsynced, which
    /// an abandoned temporary file can prevent.
    pub(crate) fn forget_removed_rot(&mut self) {
        let Ok(names) = self.disk.list() else { return };
        self.flips.rotten.take_if(|(name, ..)| !names.contains(name));
    }

    /// Returns whether one of the node's files is damaged, or may be damaged again after a crash.
    pub fn has_corrupt_file(&self) -> bool {
        self.flips.rotten.is_some() || self.flips.is_unreadable || self.flips.has_bad_sector
    }

    /// Returns whether no fault has removed or damaged the node's files or stopped its service, or
    /// the node has recovered from such a fault.
    pub fn is_intact(&self) -> bool {
        let is_stopped = self.flips.in_memory && self.knows_of_damage();
        !(self.promises.may_have_lost_data()
            || self.has_corrupt_file()
            || self.flips.is_planned
            || is_stopped)
    }

    /// Returns whether the node has found a problem with its data or its files.
    pub fn knows_of_damage(&self) -> bool {
        self.server().map_or(self.has_corrupt_file(), |server| {
            server.checks().own().integrity() != Integrity::Intact
        })
    }

    /// Returns whether the node has warned that it needs new files, or has exited for that reason.
    pub fn needs_repair(&self) -> bool {
        let is_lost = |it| matches!(it, Integrity::DamagedLog | Integrity::WrongData);
        self.server()
            .map_or(self.flips.has_exited, |server| is_lost(server.checks().own().integrity()))
    }

    /// Records that the node has exited, and whether its files were damaged at that time.
    pub fn note_exit(&mut self) {
        self.flips.has_exited = self.has_corrupt_file();
    }

    /// Returns whether the node is running, has intact files, and votes.
    pub fn has_recovered(&self) -> bool {
        self.is_up()
            && !self.knows_of_damage()
            && !self.has_corrupt_file()
            && !self.promises.may_have_lost_data()
    }

    /// Returns whether the node is running and no bit has flipped in its memory.
    pub fn has_right_data(&self) -> bool {
        self.server().is_some_and(|it| it.machine().flipped() == 0)
    }

    /// Returns whether the node's data differs from that of a majority which cannot prove it wrong,
    /// and the node is running or cannot start.
    pub fn is_suspect(&self) -> bool {
        let by_disk =
            || Superblock::read(&self.disk).is_ok_and(|it| it.known_incarnations.is_suspect());
        self.server().map_or_else(
            || self.has_corrupt_file() && by_disk(),
            |it| it.checks().own().integrity() == Integrity::Suspect,
        )
    }

    /// Returns whether the node has recovered and no bit has flipped in its memory.
    pub fn is_correct(&self) -> bool {
        self.has_recovered() && self.has_right_data()
    }

    /// Checks, at the end of a turn, that the node assesses its own health correctly and acts
    /// accordingly.
    pub(super) fn check_health(&mut self, tasks: &[BackgroundTask]) -> Result<(), Violation> {
        let (Some(up), flips) = (&mut self.up, &mut self.flips) else { return Ok(()) };
        flips.in_memory |= up.server.machine().flipped() > 0;
        flips.rotten.take_if(|(name, offset, byte, _)| {
            let is_there = self.disk.read_at(name, *offset, 1).is_ok_and(|read| read == [*byte]);
            !is_there && self.disk.unsynced() == 0
        });
        if flips.has_bad_sector {
            flips.has_bad_sector = self.disk.has_bad_sector();
        }
        let (term, role) = (up.server.replica().term(), up.server.state().role());
        let mut is_noted = || {
            std::mem::replace(&mut flips.skips_note, true)
                || starts_as_wrong(&self.disk) != Some(false)
        };
        let will_note =
            || tasks.iter().chain(&up.tasks).any(|it| matches!(it, BackgroundTask::MarkAsWrong));
        let fault = match up.server.checks().own().integrity() {
            Integrity::Diverged => "halts, since a leader contradicts what it has committed",
            Integrity::DamagedLog | Integrity::RemovedDamage if !flips.in_log => {
                "takes its whole log for damaged"
            }
            Integrity::Intact | Integrity::DamagedLog | Integrity::RemovedDamage => {
                flips.wrong_in = None;
                return Ok(());
            }
            Integrity::Disputed | Integrity::RebuildDue => {
                "stops in a dispute, although it is set to tolerate that"
            }
            Integrity::WrongData if !flips.in_memory => "takes its right data for wrong",
            Integrity::WrongData if !will_note() && !is_noted() => {
                "would serve its wrong data after a restart"
            }
            Integrity::WrongData | Integrity::Suspect => {
                flips.wrong_in.take_if(|(run, _)| *run != self.run);
                let (_, then) = *flips.wrong_in.get_or_insert((self.run, term));
                // An election may have been under way.
                if role == Role::Leader && term > then.next() {
                    "is elected with wrong data"
                } else {
                    return Ok(());
                }
            }
        };
        Err(format!("health: {} {fault}", self.id))
    }
}

/// Whether a start on this disk, if it succeeds, knows that the data is wrong.
fn starts_as_wrong(disk: &SimulatedDisk) -> Option<bool> {
    let disk = disk.fork();
    let expected = Superblock::read(&disk).ok()?.identity.expected();
    Some(storage::open(disk, &expected, &OPTIONS, 1).ok()?.is_wrong)
}
