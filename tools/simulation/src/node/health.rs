//! What has flipped at a simulated node, and whether the node is right about that.

use messages::Term;
use messages::health::Condition;
use rand::RngExt;
use servers::machine::StateMachine;
use servers::storage::{self, Disk};
use states::Role;
use states::random::SplitMix64;

use super::Node;
use crate::checks::Violation;

/// The bits that have flipped at a node since it got its disk.
#[derive(Default)]
pub(super) struct Flips {
    /// Its state machine has differed at some time.
    in_memory: bool,
    /// Its log has been damaged at some time.
    in_log: bool,
    /// The file that is damaged now, with the offset and the wrong byte.
    rotten: Option<(String, u64, u8)>,
    /// Its term when it first knew, in this run, that its data is wrong.
    wrong_in: Option<(u32, Term)>,
}

impl<M: StateMachine> Node<M> {
    /// Makes its state machine differ, if it runs. Returns the place, for people.
    pub fn flip(&mut self, number: u64) -> Option<String> {
        self.server()?.machine().flip(number);
        self.flips.in_memory = true;
        Some("the memory".to_owned())
    }

    /// Flips a bit of its log or of a snapshot, if all is synced. Returns the place.
    pub fn rot(&mut self, random: &mut SplitMix64) -> Option<String> {
        if self.disk.unsynced() > 0 || self.disk_fails() || self.is_rotten() {
            return None;
        }
        let segments = storage::inspect(&self.disk).ok()?.segments;
        let snapshots =
            self.disk.contents().into_iter().filter(|(name, _)| name.ends_with(".snap"));
        let mut files = Vec::from_iter(snapshots.map(|(name, bytes)| (name, bytes.len() as u64)));
        let segment = &segments[random.random_range(0..segments.len())];
        files.push((segment.file.clone(), segment.used));
        let (name, length) = files.swap_remove(random.random_range(0..files.len()));
        let offset = random.random_range(0..length);
        let byte = self.disk.flip(&name, offset, 1 << random.random_range(0..8));
        self.flips.in_log |= name.ends_with(".log");
        self.flips.rotten = Some((name.clone(), offset, byte));
        Some(format!("byte {offset} of {name}"))
    }

    /// Whether a file of it is damaged, or may be so again after a crash. It then does not start.
    pub fn is_rotten(&self) -> bool {
        self.flips.rotten.is_some()
    }

    /// Whether it waits to set its files aside.
    pub fn is_unwell(&self) -> bool {
        self.server().map_or(self.is_rotten(), |server| server.condition() != Condition::Well)
    }

    /// Whether it runs, has whole files, and votes.
    pub fn has_recovered(&self) -> bool {
        self.is_up() && !self.is_unwell() && !self.is_rotten() && !self.promises.forgets()
    }

    /// Whether it has recovered, and nothing has flipped in its memory.
    pub fn is_right(&self) -> bool {
        self.has_recovered() && self.server().is_some_and(|it| it.machine().flipped() == 0)
    }

    /// Checks, at the end of a turn, what the node holds of itself, and that it acts on that.
    pub(super) fn check_health(&mut self) -> Result<(), Violation> {
        let (Some(up), flips) = (&mut self.up, &mut self.flips) else { return Ok(()) };
        flips.in_memory |= up.server.machine().flipped() > 0;
        flips.rotten.take_if(|(name, offset, byte)| {
            let is_there = self.disk.read_at(name, *offset, 1).is_ok_and(|read| read == [*byte]);
            !is_there && self.disk.unsynced() == 0
        });
        let (term, role) = (up.server.replica().term(), up.server.state().role());
        let fault = match up.server.condition() {
            Condition::DamagedLog if !flips.in_log => "takes its whole log for damaged",
            Condition::Well | Condition::DamagedLog => return Ok(()),
            Condition::WrongData if !flips.in_memory => "takes its right data for wrong",
            Condition::WrongData => {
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
