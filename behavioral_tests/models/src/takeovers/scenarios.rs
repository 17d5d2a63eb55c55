//! The bounds of the model: which events happen, and in which order.

use succession::command::Goal::{self, Cancel, Force, Recover, Rejoin, Restore, Resume};

use self::Event::*;
use super::checks::Expectation::{self, Complete, NoDeadEnd, Restored, Serving, Unchanged, Voters};

const A: usize = 0;
const D: usize = 1;
const E: usize = 2;
const F: usize = 3;
const ALL: &[usize] = &[A, D, E, F];
const THREE: &[usize] = &[A, D, E];
const SECOND: &[usize] = &[D, E, F];

/// Something that happens to the hosts, at any moment after the event before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Event {
    /// A client writes, if a cluster serves.
    Write,
    Crash(&'static [usize]),
    CrashAny,
    CrashAnyStandby,
    /// An operator takes a backup, once a cluster serves.
    Backup,
    /// These hosts start, unless they run. One that has no files joins the cluster that it finds.
    Start(&'static [usize]),
    /// Those of these hosts that are down lose their disks.
    EmptyStopped(&'static [usize]),
    /// From now on, just these hosts cannot reach the others.
    CutOff(&'static [usize]),
    /// An operator runs a command at this host.
    Run(Goal, usize),
    /// The same, with `--without` for each node that does not answer.
    RunWithoutSilent(Goal, usize),
    /// The same for `raft restore --cluster --supersede`.
    Supersede(usize),
    /// These hosts list only each other from now on.
    List(&'static [usize]),
    /// These hosts restore the backup one by one, and list only each other. One of them may refuse.
    RestoreByHost(&'static [usize]),
    /// The same with `--supersede`.
    SupersedeByHost(&'static [usize]),
    /// All clocks go back by a day.
    SetClocksBack,
    /// The commands that run are killed. A suspended one is not.
    KillCommands,
    /// The only command pauses, so that its next requests arrive late.
    SuspendCommand,
    /// It goes on, beside at most one other.
    ContinueCommand,
    /// The next event waits until nodes and commands have nothing left to do.
    Rest,
    /// The same, and then this must hold.
    Expect(Expectation),
}

/// The bounds of one exploration.
#[derive(Debug)]
pub(super) struct Scenario {
    /// Its name for `explore --config`.
    pub name: &'static str,
    /// What it is about.
    pub about: &'static str,
    /// The number of voters at first.
    pub voters: usize,
    /// All settings name the first cluster's id.
    pub is_pinned: bool,
    /// The number of standbys at first.
    pub standbys: usize,
    /// The host whose clock is a day ahead.
    pub wrong_clock: Option<usize>,
    pub events: &'static [Event],
}

impl Scenario {
    /// Returns whether the first cluster must outlast the commands.
    pub fn expects_refusal(&self) -> bool {
        self.events.last() == Some(&Expect(Unchanged))
    }
}

const fn scenario(name: &'static str, about: &'static str, events: &'static [Event]) -> Scenario {
    Scenario { name, about, voters: 1, is_pinned: false, standbys: 3, wrong_clock: None, events }
}

/// Returns a scenario with three voters, whose settings name their cluster, and one standby.
const fn of_three(name: &'static str, about: &'static str, events: &'static [Event]) -> Scenario {
    Scenario { voters: 3, is_pinned: true, standbys: 1, ..scenario(name, about, events) }
}

/// Returns a scenario with one voter, one standby and two spare hosts, all with a pinned id.
const fn of_two(name: &'static str, about: &'static str, events: &'static [Event]) -> Scenario {
    Scenario { is_pinned: true, standbys: 1, ..scenario(name, about, events) }
}

#[rustfmt::skip]
const LOST_FOR_GOOD: &[Event] = &[
    Crash(&[A]), Run(Force, D), CrashAnyStandby, KillCommands, Expect(NoDeadEnd(Force)),
    RunWithoutSilent(Force, E), Rest, Write, Rest, Start(SECOND), Expect(NoDeadEnd(Force)),
];

/// All scenarios.
#[rustfmt::skip]
pub(super) static SCENARIOS: &[Scenario] = &[
    scenario("T0", "a standby and the command crash; both start again", &[
        Write, Crash(&[A]), Run(Force, D), CrashAnyStandby, KillCommands, Start(SECOND), Rest,
        Run(Force, E), Expect(Voters(SECOND)),
    ]),
    scenario("T1", "a standby is lost during the takeover, and returns late", LOST_FOR_GOOD),
    Scenario { standbys: 2, ..scenario("T2", "the same with two standbys", LOST_FOR_GOOD) },
    scenario("T3", "a takeover is cancelled without a standby, which returns at the next one", &[
        Crash(&[A]), Run(Force, D), CrashAnyStandby, KillCommands, Rest,
        RunWithoutSilent(Cancel, E), Rest, Start(&[A]), Rest, Write, Rest,
        Crash(&[A]), Start(SECOND), Rest, Run(Force, E), Expect(NoDeadEnd(Force)),
    ]),
    scenario("T4", "one operator takes over while another cancels", &[
        Crash(&[A]), Run(Force, D), Run(Cancel, E), Rest, Start(&[A]), Expect(NoDeadEnd(Force)),
    ]),
    scenario("T5", "two operators take over at once", &[
        Crash(&[A]), Run(Force, D), Run(Force, F), Expect(NoDeadEnd(Force)),
    ]),
    Scenario { standbys: 2, ..scenario("T6", "a standby misses the addition of another", &[
        Crash(&[D]), Start(&[F]), Rest, Crash(&[E]), Write, Crash(&[A]), Start(SECOND),
        Run(Force, D), Expect(Voters(SECOND)),
    ]) },
    scenario("T7", "a partition parts the standbys, and each side leaves the other out", &[
        Crash(&[A]), Run(Force, D), CutOff(&[D]), KillCommands, RunWithoutSilent(Force, D), Rest,
        RunWithoutSilent(Force, E), Rest, Write, CutOff(&[]), Expect(NoDeadEnd(Force)),
    ]),
    scenario("T8", "the old cluster is resumed, and hosts of its successor return", &[
        Crash(&[A]), Run(Force, D), Rest, Start(&[A]), Rest, Crash(SECOND), Run(Resume, A), Rest,
        Start(&[F]), Write, Crash(&[F]), Expect(Voters(&[A])),
        Start(SECOND), Expect(Voters(&[A])), Run(Rejoin, A), Expect(Voters(&[A])),
    ]),
    scenario("T9", "three takeovers, each followed by a rejoin", &[
        Write, Rest, Crash(&[A]), Run(Force, D), Rest, Run(Rejoin, D), Rest, Start(&[A]), Rest,
        Run(Rejoin, A), Rest, Write, Rest, Crash(&[D, E]), Run(Force, F), Rest, Start(SECOND), Rest,
        Run(Rejoin, D), Expect(Voters(&[A])), Write, Rest, Crash(&[A]), Run(Force, F),
        Expect(Voters(SECOND)),
    ]),
    Scenario { wrong_clock: Some(D), ..scenario("T10", "the founder's clock is a day ahead", &[
        Crash(&[A]), Run(Force, D), Crash(&[E, F]), KillCommands, RunWithoutSilent(Force, D), Rest,
        Start(SECOND), Expect(NoDeadEnd(Force)),
    ]) },
    scenario("T11", "a standby loses its disk, and so does the first site", &[
        Write, Crash(&[A]), Run(Force, D), CrashAnyStandby, KillCommands, EmptyStopped(SECOND),
        Start(SECOND), Rest, RunWithoutSilent(Force, E), Rest, EmptyStopped(&[A]), Start(&[A]),
        Expect(Voters(SECOND)),
    ]),
    scenario("T12", "the successor is lost while the first site rejoins", &[
        Crash(&[A]), Run(Force, D), Rest, Start(&[A]), Rest, Run(Rejoin, A), Crash(&[D, E]), Rest,
        Crash(&[F]), Expect(NoDeadEnd(Force)),
    ]),
    scenario("T13", "the first site returns and writes during the takeover", &[
        Crash(&[A]), Run(Force, D), Start(&[A]), Write, Crash(&[A]), Rest, Run(Force, E),
        Expect(Voters(SECOND)),
    ]),
    scenario("T14", "a standby is left out while it is only cut off, and gets further writes", &[
        CutOff(&[A, F]), RunWithoutSilent(Force, D), Write, Rest, Crash(&[A]), CutOff(&[]),
        Run(Force, F), Expect(NoDeadEnd(Force)),
    ]),
    Scenario { is_pinned: true, ..scenario("T15", "a standby is empty when the first site is lost", &[
        Write, Rest, Crash(&[A, E]), EmptyStopped(&[E]), Start(&[E]), Run(Force, D),
        Expect(Voters(SECOND)),
    ]) },
    Scenario { standbys: 0, ..of_three("T16", "a host and the command crash during a restore", &[
        Write, Rest, Backup, Write, Rest, RunWithoutSilent(Restore, A), CrashAny, KillCommands,
        Start(THREE), Rest, RunWithoutSilent(Restore, E), Expect(Restored), Expect(Complete),
    ]) },
    of_three("T17", "two disks are lost; a host and the command crash during the recovery", &[
        Write, Rest, Crash(&[A, D]), EmptyStopped(&[A, D]), Start(ALL), Run(Recover, A), CrashAny,
        KillCommands, Start(ALL), Rest, Run(Recover, E), Expect(Voters(THREE)), Expect(Complete),
    ]),
    of_three("T18", "a further host is lost for good during a recovery", &[
        Write, Rest, Crash(&[A, D]), EmptyStopped(&[A, D]), Start(ALL), Run(Recover, A), CrashAny,
        KillCommands, Expect(NoDeadEnd(Recover)),
    ]),
    of_three("T19", "the lost voters return and write during a recovery without them", &[
        Crash(&[A, D]), RunWithoutSilent(Recover, E), Start(ALL), Write, Crash(&[A, D]),
        Expect(NoDeadEnd(Recover)),
    ]),
    of_three("T20", "the only node with the last write is down during a recovery", &[
        Crash(&[E, F]), Write, Rest, Crash(&[A, D]), EmptyStopped(&[A]), Start(&[A, E, F]),
        Run(Recover, E), Rest, Start(ALL), Expect(Unchanged),
    ]),
    of_three("T21", "a recovery is begun while the cluster serves", &[
        Run(Recover, D), Expect(Unchanged),
    ]),
    of_three("T22", "one operator recovers while another cancels", &[
        Crash(&[A, D]), EmptyStopped(&[A, D]), Start(ALL), Run(Recover, A), Run(Cancel, E),
        Expect(NoDeadEnd(Recover)),
    ]),
    Scenario { standbys: 2, ..scenario("T23", "a backup from before a takeover is restored after it", &[
        Backup, Crash(&[A]),
        Run(Force, E), Rest, Start(&[A]), Rest, RunWithoutSilent(Rejoin, A), Rest, Write, Rest,
        RunWithoutSilent(Restore, A), Expect(Restored), Expect(Voters(&[D, E])),
    ]) },
    of_three("T24", "hosts that a restore has left out return", &[
        Write, Rest, Backup, Crash(ALL), EmptyStopped(&[A, F]), Start(&[A, F]),
        RunWithoutSilent(Restore, A), Expect(Serving(&[])),
        Supersede(A), Expect(Restored), Start(ALL), Rest, Run(Rejoin, A),
        Expect(Restored), Expect(Voters(THREE)),
    ]),
    of_three("T25", "a client writes while a restore switches", &[
        Backup, Run(Restore, F), Write, Expect(Complete),
    ]),
    Scenario { standbys: 2, ..scenario("T26", "a backup of an abandoned successor moves the voters", &[
        Crash(&[A]), Run(Force, D), Rest, Backup, Crash(SECOND), EmptyStopped(SECOND),
        Start(THREE), Rest, RunWithoutSilent(Restore, D),
        Expect(Voters(&[D, E])), Expect(Complete),
    ]) },
    Scenario { voters: 2, standbys: 0, ..of_three("T27", "a late request reaches a replaced disk", &[
        Backup, List(&[A, D]), Crash(&[A, D]), EmptyStopped(&[A, D]), Start(&[A, D]),
        RunWithoutSilent(Restore, A),
        SuspendCommand, Rest, RunWithoutSilent(Restore, A), Rest,
        Crash(&[A]), EmptyStopped(&[A]), Start(&[A]), RunWithoutSilent(Restore, A), KillCommands,
        ContinueCommand, Rest, RunWithoutSilent(Recover, D), Expect(NoDeadEnd(Recover)),
    ]) },
    of_three("T28", "one operator cancels an interrupted recovery, and another repeats it", &[
        Crash(&[A, D]), EmptyStopped(&[A, D]), Start(ALL), Run(Recover, A), KillCommands, Rest,
        Run(Cancel, F), SuspendCommand, Rest, Run(Recover, A), ContinueCommand,
        Expect(NoDeadEnd(Recover)),
    ]),
    of_two("T29", "a copy is made on a host with production's pinned id", &[
        Backup, List(&[F]), Start(&[F]), Run(Restore, F), Write, Expect(Serving(&[A, D, F])),
    ]),
    of_two("T30", "a copy is made over a standby's directory, and then of an undone takeover", &[
        Backup, RestoreByHost(&[D]), Rest, Write, Expect(Unchanged), Crash(&[A]), Run(Force, D),
        Rest, Backup, Crash(&[D]), EmptyStopped(&[D]), Start(&[A]), RestoreByHost(&[D]),
        Expect(Serving(&[A, D])), RestoreByHost(&[D]), Expect(Serving(&[A, D])),
    ]),
    of_two("T31", "a cluster is restored in place, and then moves with the same backup", &[
        Backup, RestoreByHost(&[A, D]), Write, SupersedeByHost(&[F]), Expect(Serving(&[F])),
    ]),
    of_two("T32", "the first site returns, and reaches only a successor that has stopped", &[
        Crash(&[A]), Run(Force, D), Rest, Backup, SupersedeByHost(&[F]), Rest, CutOff(&[F]),
        Start(&[A]), Expect(Serving(&[F])),
    ]),
    of_two("T33", "the second site is restored host by host, twice, and the first returns", &[
        Backup, Crash(&[A]), SupersedeByHost(&[D]), RestoreByHost(&[D, E]), Start(&[A]),
        Expect(Serving(&[D, E])),
    ]),
    of_two("T34", "leftover directories are restored, before and after they have stopped", &[
        Backup, CutOff(&[F]), SupersedeByHost(&[F]), RestoreByHost(&[A, D]), RestoreByHost(&[A, D]),
        CutOff(&[]), Expect(Serving(&[F])), RestoreByHost(&[A, D]), Expect(Serving(&[F])),
        SupersedeByHost(&[A, D]), Expect(Serving(&[A, D])),
    ]),
    of_two("T35", "a standby that has missed two restores takes over", &[
        Backup, CutOff(&[D]), RunWithoutSilent(Restore, A), Rest, List(&[A]), Run(Restore, A), Rest,
        Run(Force, D), Rest, CutOff(&[]), Expect(Serving(&[D])),
    ]),
    of_two("T36", "the old cluster is kept before it has seen its successor, which returns", &[
        List(&[A, D]), Crash(&[A]), Run(Force, D), Rest, Crash(&[D]), Start(&[A]), Rest,
        Run(Resume, A), Rest, Start(&[D]), Expect(Serving(&[A])), Run(Rejoin, A), Expect(Serving(&[A, D])),
    ]),
    of_two("T37", "a wrong clock picks the earlier of two choices, and --resume corrects that", &[
        Backup, CutOff(&[F]), SupersedeByHost(&[F]), SetClocksBack, RunWithoutSilent(Resume, A), Rest,
        CutOff(&[]), Expect(Serving(&[F])), Crash(&[F]), Run(Resume, A), Rest, Start(&[F]),
        Expect(Serving(&[A, D])),
    ]),
    of_two("T38", "a move to new hosts is interrupted, and repeated with a wrong clock", &[
        Backup, List(&[E, F]), Start(&[E, F]), Supersede(F), CrashAny, KillCommands, SetClocksBack,
        Start(ALL), Rest, Supersede(E), Expect(Serving(&[E, F])),
    ]),
    of_two("T39", "a takeover is cancelled beside a later choice, which stays", &[
        Backup, CutOff(&[F]), SupersedeByHost(&[F]), Crash(&[A]), List(&[A, D]), Run(Force, D),
        KillCommands, Rest, Run(Cancel, D), Rest, Start(&[A]), CutOff(&[]), Expect(NoDeadEnd(Force)),
    ]),
];
