//! Incarnations of a node: crashes, failing writes and damage to one slot of its superblock at a
//! time never make an incarnation number repeat or fall. Otherwise the directory is refused.

use servers::storage::{OpenError, Superblock};
use simulation::SimulatedDisk;

use super::written_log::{self, WrittenLog, fate, identity};
use super::{Choices, Marks, Target};

/// The property of the superblock.
pub const TARGET: Target = Target {
    name: "superblock",
    check,
    marks: &[
        "started",
        "started with a damaged slot",
        "a slot was damaged twice",
        "both slots are damaged",
        "a slot is an older one",
        "a start failed",
        "power was lost in a start",
    ],
    longest: 120,
};

const FILE: &str = "superblock";
const SLOT: usize = 8192;

/// A directory under test.
struct Directory {
    disk: SimulatedDisk,
    newest: u64,
    seed: u64,
    /// Slots damaged since the last start.
    damaged: [bool; 2],
    /// How often each slot was damaged.
    damages: [usize; 2],
    /// The superblock's bytes after the first start.
    first: Vec<u8>,
    marks: Marks,
}

fn check(bytes: &[u8]) -> Marks {
    let mut choices = Choices::new(bytes);
    let log = WrittenLog::new(1);
    let newest = log.incarnations.last().expect("it was opened").0 >> 32;
    let mut directory = Directory {
        disk: log.disk.clone(),
        newest,
        seed: 2000,
        damaged: [false; 2],
        damages: [0; 2],
        first: log.disk.contents()[FILE].clone(),
        marks: Marks::new(),
    };
    drop(log);
    while !choices.is_over() && directory.seed < 2040 {
        match choices.below(8) {
            0..=2 => directory.start(),
            3 | 4 => directory.start_badly(&mut choices),
            5 => directory.disk.crash(|| fate(&mut choices)),
            _ => directory.damage(&mut choices),
        }
        if directory.damaged == [true; 2] {
            break;
        }
    }
    // If one slot holds an older copy and the other is lost, nothing shows that the copy is old.
    if directory.damaged != [true; 2] || !directory.marks.contains("a slot is an older one") {
        directory.start();
    }
    directory.marks
}

impl Directory {
    fn open(&mut self) -> Result<(), OpenError> {
        self.seed += 1;
        let opened = written_log::open(&self.disk, self.seed)?;
        let counter = opened.incarnation.0 >> 32;
        assert!(counter > self.newest, "boot {counter} after {}", self.newest);
        assert_eq!(opened.identity, identity(1));
        let read = Superblock::read(&self.disk).expect("it was just opened");
        assert_eq!(read.incarnation, opened.incarnation, "what is durable is what was told");
        self.newest = counter;
        if self.damaged != [false; 2] {
            self.marks.insert("started with a damaged slot");
            if self.damages.iter().any(|damages| *damages > 1) {
                self.marks.insert("a slot was damaged twice");
            }
        }
        self.damaged = [false; 2];
        Ok(())
    }

    fn start(&mut self) {
        match self.open() {
            Ok(()) => self.marks.insert("started"),
            Err(OpenError::Damaged(damage)) => {
                assert_eq!((&*damage.file, damage.offset), (FILE, 0));
                let unread = Superblock::read(&self.disk);
                assert!(unread.is_err(), "a slot can be read");
                self.marks.insert("both slots are damaged")
            }
            Err(error) => panic!("{error}"),
        };
    }

    /// Starts while the disk fails; then the process dies or power fails.
    fn start_badly(&mut self, choices: &mut Choices) {
        self.disk.fail_after(choices.below(8), std::io::ErrorKind::Other);
        match self.open() {
            Ok(()) => {}
            Err(OpenError::Io(_)) => {
                self.marks.insert("a start failed");
            }
            Err(OpenError::Damaged(_)) => {}
            Err(error) => panic!("{error}"),
        }
        self.disk.heal();
        if choices.one_in(2) {
            self.disk.crash(|| fate(choices));
            self.marks.insert("power was lost in a start");
        }
    }

    /// Makes one slot unreadable, or puts an older copy into it.
    fn damage(&mut self, choices: &mut Choices) {
        let slot = choices.below(2);
        let (kind, at) = (choices.below(5), choices.below(SLOT));
        let length = self.disk.contents()[FILE].len();
        if length < 2 * SLOT {
            return; // the second slot was cut off before
        }
        match kind {
            0 => self.disk.corrupt(FILE, slot * SLOT + at, |bytes| bytes[0] ^= 1 << (at % 8)),
            1 => self.disk.corrupt(FILE, slot * SLOT, |bytes| bytes[..SLOT].fill(0)),
            2 => self.disk.corrupt(FILE, slot * SLOT, |bytes| bytes[..512].fill(at as u8)),
            3 => return self.revert(slot),
            _ if slot == 1 => self.disk.truncate(FILE, SLOT + at),
            _ => return,
        }
        self.damaged[slot] = true;
        self.damages[slot] += 1;
    }

    /// Restores one slot to its first content, as if the disk had lost all later writes to it
    /// though their syncs returned. Does so only while the other slot is whole: if both were lost
    /// or old, nothing would show it.
    fn revert(&mut self, slot: usize) {
        let other = self.disk.fork();
        other.corrupt(FILE, slot * SLOT, |bytes| bytes[..SLOT].fill(0));
        if Superblock::read(&other).is_err() {
            return;
        }
        let old = self.first[slot * SLOT..(slot + 1) * SLOT].to_vec();
        self.disk.corrupt(FILE, slot * SLOT, |bytes| bytes[..SLOT].copy_from_slice(&old));
        self.damaged[slot] = true;
        self.marks.insert("a slot is an older one");
    }
}
