//! What has flipped at a simulated node, and whether the node is right about that.

use messages::Term;
use rand::RngExt;
use servers::group::background::BackgroundTask;
use servers::group::health::member_health::Integrity;
use servers::machine::StateMachine;
use servers::storage::{self, Disk, Expected, Superblock};
use states::Role;
use states::random::SplitMix64;

use super::Node;
use super::startup::OPTIONS;
use crate::checks::Violation;
use crate::disk::SimulatedDisk;

/// The bits that have flipped at a node since it got its disk.
#[derive(Default)]
pub(super) struct Flips {
    /// Its state machine has differed at some time.
    in_memory: bool,
    /// Its log has been damaged at some time.
    pub(super) in_log: bool,
    /// Any of its files has.
    pub(super) in_files: bool,
    /// Its files are to be damaged before its next start.
    pub(super) is_planned: bool,
    /// That damage keeps it from starting.
    pub(super) is_unreadable: bool,
    /// One of its files has a sector that cannot be read.
    pub(super) has_bad_sector: bool,
    /// Its next start is to find a torn write.
    pub(super) is_torn: bool,
    /// A process has exited on damaged files.
    has_exited: bool,
    /// The file that is damaged now, with the offset, the wrong byte and its flipped bit.
    rotten: Option<(String, u64, u8, u8)>,
    /// Its term when it first knew, in this run, that its data is wrong.
    wrong_in: Option<(u32, Term)>,
    /// The note of that on its disk has been checked, or a full disk may have prevented it.
    pub(super) skips_note: bool,
}

impl<M: StateMachine> Node<M> {
    /// Makes its state machine differ, if it runs. Returns the place, for people.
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
            || self.disk_fails()
            || self.is_rotten()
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
    pub fn rot(&mut self, random: &mut SplitMix64) -> Option<String> {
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

    /// Flips the bit back if it only takes the last writes before a crash. That looks like a torn
    /// write, and is outside the promise.
    pub(super) fn spare_last_writes(&mut self, expected: &Expected) {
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

    /// Whether a file of it is damaged, or may be so again after a crash.
    pub fn is_rotten(&self) -> bool {
        self.flips.rotten.is_some() || self.flips.is_unreadable || self.flips.has_bad_sector
    }

    /// Whether no fault has taken its files, damaged them or stopped its service, or it has recovered from that.
    pub fn is_intact(&self) -> bool {
        let is_stopped = self.flips.in_memory && self.is_unwell();
        !(self.promises.forgets() || self.is_rotten() || self.flips.is_planned || is_stopped)
    }

    /// Whether it knows something against its data or its files.
    pub fn is_unwell(&self) -> bool {
        self.server().map_or(self.is_rotten(), |server| server.integrity() != Integrity::Intact)
    }

    /// Whether it has told its operator that it needs new files, or has exited for that reason.
    pub fn needs_repair(&self) -> bool {
        let is_lost = |it| matches!(it, Integrity::DamagedLog | Integrity::WrongData);
        self.server().map_or(self.flips.has_exited, |server| is_lost(server.integrity()))
    }

    /// Records that the node has exited, and whether its files were damaged at that time.
    pub fn note_exit(&mut self) {
        self.flips.has_exited = self.is_rotten();
    }

    /// Whether it runs, has whole files, and votes.
    pub fn has_recovered(&self) -> bool {
        self.is_up() && !self.is_unwell() && !self.is_rotten() && !self.promises.forgets()
    }

    /// Whether it runs, and nothing has flipped in its memory.
    pub fn has_right_data(&self) -> bool {
        self.server().is_some_and(|it| it.machine().flipped() == 0)
    }

    /// Whether it differs from a majority that cannot prove it wrong, and runs or cannot start.
    pub fn is_suspect(&self) -> bool {
        let by_disk =
            || Superblock::read(&self.disk).is_ok_and(|it| it.known_incarnations.is_suspect());
        self.server().map_or_else(
            || self.is_rotten() && by_disk(),
            |it| it.integrity() == Integrity::Suspect,
        )
    }

    /// Whether it has recovered, and nothing has flipped in its memory.
    pub fn is_right(&self) -> bool {
        self.has_recovered() && self.has_right_data()
    }

    /// Checks, at the end of a turn, what the node holds of itself, and that it acts on that.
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
        let fault = match up.server.integrity() {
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
