//! The scenarios and their bounds.

use messages::{Level, NodeId};
use states::{Config, Input};

use super::cluster::Action::{self, Delay, Exchange};
use crate::process::{Directory, Process, Setup};

/// A cluster, and the bounds of what happens to it.
#[derive(Debug)]
pub(super) struct Scenario {
    /// Its name on the command line.
    pub name: &'static str,
    /// What it is about.
    pub about: &'static str,
    pub voters: u64,
    pub level: Level,
    /// n1 has only just asked for votes. Otherwise it leads, and all hold its first entry.
    pub is_new: bool,
    /// The ids under which a process may start with an empty directory.
    pub replaced: &'static [u64],
    /// These start as blank nodes.
    pub hashed_ids: bool,
    /// The voters after a membership change that a leader may begin; empty for none.
    pub next_voters: &'static [u64],
    /// What happens before the exploration begins.
    pub prelude: &'static [Action],
    /// For each candidacy after the first, the ids that may stand.
    pub candidates: &'static [&'static [u64]],
    /// The exploration goes on after the last candidacy has ended.
    pub outlasts_elections: bool,
    pub writes: u8,
    pub faults: u8,
    /// Maximum length of a log. The step that exceeds it is still checked.
    pub entries: u64,
}

impl Scenario {
    /// Returns the id of each process: the first directories, then the replacements.
    pub fn ids(&self) -> impl Iterator<Item = u64> {
        (1..=self.voters).chain(self.replaced.iter().copied())
    }

    /// Starts the process at this place.
    pub fn process(&self, place: usize, id: u64) -> Process {
        // A change needs members that were heard within the timeout.
        let hears = |input: &Input| matches!(input, Input::ChangeMembership(..));
        let setup =
            Setup { id: NodeId(id), voters: self.voters, witness: None, disk_lags: false, hears };
        let config = Config { first_level: self.level, ..Config::default() };
        let empty = if self.hashed_ids { Directory::Blank } else { Directory::Lost };
        let directory = if self.is_replacement(place) { empty } else { Directory::New };
        Process::new(setup, config, (place as u64) << 8, directory)
    }

    pub fn is_replacement(&self, place: usize) -> bool {
        place as u64 >= self.voters
    }
}

const ANY: &[u64] = &[1, 2, 3];

const BASE: Scenario = Scenario {
    name: "",
    about: "",
    voters: 3,
    level: Level::NEWEST,
    is_new: false,
    replaced: &[3],
    hashed_ids: false,
    next_voters: &[],
    prelude: &[],
    candidates: &[ANY],
    outlasts_elections: false,
    writes: 1,
    faults: 0,
    entries: 4,
};

/// All scenarios.
pub(super) static SCENARIOS: &[Scenario] = &[
    Scenario {
        name: "D0",
        about: "a follower is replaced while its old process runs",
        outlasts_elections: true,
        ..BASE
    },
    Scenario { name: "D1", about: "the same over two elections", candidates: &[ANY, ANY], ..BASE },
    Scenario {
        name: "D2",
        about: "a late reply, a loss or a restart",
        writes: 0,
        faults: 1,
        entries: 3,
        ..BASE
    },
    Scenario {
        name: "D3",
        about: "both processes of one id stand, and replies reach the wrong one",
        candidates: &[&[3], &[3]],
        writes: 0,
        faults: 1,
        entries: 3,
        ..BASE
    },
    Scenario {
        name: "D4",
        about: "the leader is replaced while its old process runs",
        replaced: &[1],
        candidates: &[&[2], ANY],
        ..BASE
    },
    Scenario {
        name: "D5",
        about: "a second replacement, and a late reply of the first",
        replaced: &[3, 3],
        prelude: &[Delay(0, 3), Exchange(0, 3), Exchange(0, 1), Exchange(0, 3)],
        candidates: &[&[2], &[1]],
        writes: 0,
        faults: 1,
        ..BASE
    },
    Scenario {
        name: "D6",
        about: "two of five are replaced",
        voters: 5,
        replaced: &[4, 5],
        candidates: &[&[3, 4]],
        writes: 0,
        entries: 3,
        ..BASE
    },
    Scenario {
        name: "D7",
        about: "a replacement during its own removal, which may be rolled back",
        next_voters: &[1, 2],
        entries: 5,
        ..BASE
    },
    Scenario {
        name: "D8",
        about: "a replacement during the removal of another voter",
        next_voters: &[1, 3],
        entries: 5,
        ..BASE
    },
    Scenario {
        name: "D9",
        about: "empty nodes in a new cluster",
        is_new: true,
        candidates: &[ANY, ANY],
        writes: 0,
        entries: 3,
        ..BASE
    },
    Scenario {
        name: "D10",
        about: "empty nodes in the plain protocol, which has no fences",
        is_new: true,
        level: Level::FIRST,
        candidates: &[ANY, ANY],
        outlasts_elections: true,
        writes: 0,
        entries: 3,
        ..BASE
    },
    Scenario {
        name: "D11",
        about: "a blank node that has met a commit",
        is_new: true,
        hashed_ids: true,
        writes: 0,
        faults: 1,
        entries: 3,
        ..BASE
    },
];
