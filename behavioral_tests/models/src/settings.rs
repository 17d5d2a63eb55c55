//! All small worlds: their nodes and clients, how often each thing may happen, and which situations
//! a run must reach, so that a run without a finding means something.

use messages::{Level, Message, NodeId, Term};
use states::{Config, Micros};

mod changes;
mod lost_disks;

use crate::marks::Mark;
use crate::prelude::Prelude;

/// A small world and its bounds.
pub struct Setting {
    /// Its name, for `--config`.
    pub name: &'static str,
    /// A summary for people.
    pub about: &'static str,
    /// Number of voters: n1, n2, …
    pub voters: u64,
    /// Number of nodes after these that are no members at first.
    pub strangers: u64,
    /// Whether members change or leaders transfer leadership. Only a member that was heard lately
    /// may join or lead, so leaders hear all at any time, and all others nobody.
    pub changes: bool,
    /// The election timeout: zero (it has always expired), or at most two microseconds, so that
    /// there is only one value to draw.
    pub election: Micros,
    /// The heartbeat interval.
    pub heartbeat: Micros,
    /// How pre-votes go.
    pub pre_votes: PreVotes,
    /// When writes are done.
    pub disk: DiskPace,
    /// Whether messages of a term below the receiver's durable one are lost. The receiver would
    /// ignore such a reply, and answer such a request only to report its term. So are replies that
    /// come when their receiver no longer stands or leads.
    pub loses_stale: bool,
    /// Messages that are always lost.
    pub loses: fn(term: Term, &Message) -> bool,
    /// Bytes of a command.
    pub command_bytes: usize,
    /// The operations of each client, in order.
    pub clients: &'static [&'static [Operation]],
    /// Whether clients wait for their answers, and these must be linearizable.
    pub checks_linearizability: bool,
    /// Actions that come before the exploration, and do not count for the bounds.
    pub prelude: Option<fn(&mut Prelude)>,
    /// How often each thing may happen.
    pub bounds: Bounds,
    /// Directed links that lose everything after the prelude.
    pub lost_links: &'static [(u64, u64)],
    /// Links on which the first node may lose its connection to the second, with nothing else
    /// wrong.
    pub shaky: &'static [(u64, u64)],
    /// Nodes of which one may lose its disk, at any moment.
    pub fragile: &'static [u64],
    /// No node may enter a term above this one.
    pub undisturbed: Option<u64>,
    /// From every state, these nodes must come to a common leader if nothing else goes wrong.
    pub recovers: &'static [u64],
    /// Situations that a run must reach.
    pub marks: &'static [Mark],
    /// Default for the maximum number of states to generate, repeats included.
    pub states: usize,
}

/// How often each thing may happen.
#[derive(Clone, Copy)]
pub struct Bounds {
    /// No node stands for a term above this one.
    pub terms: u64,
    /// Crashes, of all nodes together.
    pub crashes: u8,
    /// Messages that arrive twice.
    pub repeats: u8,
    /// Connections that are lost, of `shaky` ones.
    pub losses: u8,
    /// How far each node's clock goes, in microseconds; ignored with [`PreVotes::AtOnce`].
    pub clocks: &'static [u64],
}

impl Bounds {
    /// How far the clock of this node goes.
    pub(crate) fn clock(&self, id: NodeId) -> u64 {
        self.clocks.get(id.0 as usize - 1).copied().unwrap_or(0)
    }
}

/// How a pre-vote goes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum PreVotes {
    /// One action: a node times out, another one would vote for it, and it stands for election.
    AtOnce,
    /// Each message is an action of its own.
    Separate,
}

/// When a node's disk writes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum DiskPace {
    /// Within the action that causes the write.
    Prompt,
    /// At any later time, as an action of its own, while a crash may still come.
    Separate,
}

/// A request of a client or of an operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Operation {
    /// Set the register.
    Write(u8),
    /// Read the register, by read index.
    Read,
    /// Let these nodes follow, without a vote.
    Teach(&'static [u64]),
    /// Let these nodes be the voters.
    Change(&'static [u64]),
    /// Let another voter lead.
    Transfer,
}

impl Setting {
    /// Number of nodes, voters and others.
    pub(crate) fn nodes(&self) -> u64 {
        self.voters + self.strangers
    }

    pub(crate) fn config(&self) -> Config {
        let first_level = if self.changes { Level::OLDEST_SERVED } else { Level::FIRST };
        let (election, heartbeat) = (self.election, self.heartbeat);
        Config { election, heartbeat, first_level, ..Config::default() }
    }

    /// The setting of this name.
    pub fn named(name: &str) -> Option<&'static Setting> {
        SETTINGS.iter().find(|setting| setting.name.eq_ignore_ascii_case(name))
    }
}

/// Heartbeats with their replies, and what `refusals` loses.
fn heartbeats_and_refusals(term: Term, message: &Message) -> bool {
    matches!(message, Message::Heartbeat(_) | Message::HeartbeatReply(_)) || refusals(term, message)
}

/// Refused votes that do not report a higher term. They have no effect if election timeouts have
/// always expired.
fn refusals(term: Term, message: &Message) -> bool {
    matches!(message, Message::RequestVoteReply(vote) if !vote.granted && vote.request_term == term)
}

/// No message.
fn nothing(_: Term, _: &Message) -> bool {
    false
}

use Operation::{Read, Write};

/// The base of most settings: three nodes, two terms, timeouts that have always expired, and no
/// clients.
pub const PLAIN: Setting = Setting {
    name: "plain",
    about: "",
    voters: 3,
    strangers: 0,
    changes: false,
    election: Micros(0),
    heartbeat: Micros(1),
    pre_votes: PreVotes::AtOnce,
    disk: DiskPace::Prompt,
    loses_stale: true,
    loses: heartbeats_and_refusals,
    command_bytes: 1,
    clients: &[],
    checks_linearizability: false,
    prelude: None,
    bounds: Bounds { terms: 2, crashes: 0, repeats: 0, losses: 0, clocks: &[] },
    lost_links: &[],
    shaky: &[],
    fragile: &[],
    undisturbed: None,
    recovers: &[],
    marks: &[],
    states: 5_000_000,
};

/// The base of settings with clocks. An election timeout is two heartbeat intervals.
const TIMED: Setting =
    Setting { election: Micros(2), heartbeat: Micros(1), pre_votes: PreVotes::Separate, ..PLAIN };

/// All small worlds, the smallest first.
pub const SETTINGS: &[Setting] = &[
    Setting {
        name: "M0",
        about: "a sole voter, two crashes, two writes: what is not durable never counts",
        voters: 1,
        pre_votes: PreVotes::Separate,
        disk: DiskPace::Separate,
        clients: &[&[Write(1)], &[Write(2)]],
        bounds: Bounds { terms: 3, crashes: 2, repeats: 0, losses: 0, clocks: &[0] },
        marks: &[Mark::Elected, Mark::Committed, Mark::CrashLost],
        ..PLAIN
    },
    Setting {
        name: "M1",
        about: "two terms, two writes, a network that loses and reorders, no crash",
        clients: &[&[Write(1)], &[Write(2)]],
        marks: &[Mark::Elected, Mark::Committed, Mark::TwoLeaders, Mark::Truncated],
        states: 8_000_000,
        ..PLAIN
    },
    Setting {
        name: "M1b",
        about: "from where n1 was just elected: messages of older terms come late, and one comes twice",
        loses_stale: false,
        clients: &[&[Write(1)]],
        prelude: Some(n1_is_elected),
        bounds: Bounds { terms: 2, crashes: 0, repeats: 1, losses: 0, clocks: &[] },
        marks: &[Mark::Elected, Mark::Committed, Mark::TwoLeaders, Mark::Truncated],
        states: 2_000_000,
        ..PLAIN
    },
    Setting {
        name: "M1c",
        about: "a third term, from where n1 once appended alone and n2 leads term 2",
        clients: &[&[Write(1)], &[Write(2)], &[Write(3)]],
        prelude: Some(|play| {
            n1_leads(play);
            play.request(0, 1);
            play.request(1, 1);
            play.lose_all(); // 2@1 and 3@1, on n1 alone
            play.stand(2, 3);
            play.deliver(2, 1); // n1 hears of term 2 and refuses
            play.deliver(2, 3);
            play.deliver(3, 2); // 2@2, on n2
        }),
        bounds: Bounds { terms: 3, crashes: 0, repeats: 0, losses: 0, clocks: &[] },
        marks: &[Mark::Elected, Mark::Committed, Mark::TwoLeaders, Mark::Truncated],
        states: 2_000_000,
        ..PLAIN
    },
    Setting {
        name: "M2",
        about: "as M1 with one write, disks that lag, and one crash that forgets what was not durable",
        disk: DiskPace::Separate,
        clients: &[&[Write(1)]],
        bounds: Bounds { terms: 2, crashes: 1, repeats: 0, losses: 0, clocks: &[] },
        marks: &[Mark::Elected, Mark::CrashLost, Mark::VoteLostAndRepeated],
        states: 2_500_000,
        ..PLAIN
    },
    Setting {
        name: "M2b",
        about: "as M2, from where n1 leads and all hold its no-op entry",
        disk: DiskPace::Separate,
        clients: &[&[Write(1)]],
        prelude: Some(|play| {
            n1_leads(play);
            play.others_are_alike();
        }),
        bounds: Bounds { terms: 2, crashes: 1, repeats: 0, losses: 0, clocks: &[] },
        marks: &[Mark::TwoLeaders, Mark::Committed, Mark::CrashLost, Mark::VoteLostAndRepeated],
        states: 8_000_000,
        ..PLAIN
    },
    Setting {
        name: "M3",
        about: "reads by read index while a leader may be deposed and not know it; two clients",
        loses: refusals,
        clients: &[&[Write(1)], &[Read]],
        checks_linearizability: true,
        prelude: Some(n1_leads),
        marks: &[Mark::TwoLeaders, Mark::Committed, Mark::ReadAnswered, Mark::ReadRefused],
        ..PLAIN
    },
    Setting {
        name: "M3b",
        about: "as M3, from where n1 leads and nobody has answered it yet",
        loses: refusals,
        clients: &[&[Write(1)], &[Read]],
        checks_linearizability: true,
        prelude: Some(n1_is_elected),
        marks: &[Mark::TwoLeaders, Mark::Committed, Mark::ReadAnswered, Mark::ReadRefused],
        states: 1_500_000,
        ..PLAIN
    },
    Setting {
        name: "M6a",
        about: "n1 and n2 hear each other; n3 asks for votes, and disturbs nobody",
        loses_stale: false,
        loses: nothing,
        clients: &[&[Write(1)]],
        prelude: Some(timed_n1_leads),
        bounds: Bounds { terms: 3, crashes: 0, repeats: 0, losses: 0, clocks: &[3, 1, 8] },
        undisturbed: Some(1),
        marks: &[Mark::Committed, Mark::HeardLeader],
        states: 1_500_000,
        ..TIMED
    },
    Setting {
        name: "M6b",
        about: "n1 led and is gone: from every state, n2 and n3 come to a leader",
        loses: nothing,
        prelude: Some(timed_n1_leads),
        bounds: Bounds { terms: 3, crashes: 0, repeats: 0, losses: 0, clocks: &[2, 8, 8] },
        lost_links: &[(1, 2), (1, 3), (2, 1), (3, 1)],
        recovers: &[2, 3],
        marks: &[Mark::Elected, Mark::HeardLeader, Mark::Recovered],
        states: 400_000,
        ..TIMED
    },
    Setting {
        name: "M7a",
        about: "n1 and n2 hear each other; n3 loses its connection to n1 twice, and disturbs nobody",
        loses_stale: false,
        loses: nothing,
        clients: &[&[Write(1)]],
        prelude: Some(timed_n1_leads),
        bounds: Bounds { terms: 3, crashes: 0, repeats: 0, losses: 2, clocks: &[3, 1, 4] },
        shaky: &[(3, 1)],
        undisturbed: Some(1),
        marks: &[Mark::Committed, Mark::HeardLeader, Mark::Suspected, Mark::HeardAgain],
        states: 1_500_000,
        ..TIMED
    },
    Setting {
        name: "M7b",
        about: "n2 and n3 lose their connections to n1, which leads on and does not know it",
        loses: nothing,
        clients: &[&[Write(1)], &[Read]],
        checks_linearizability: true,
        prelude: Some(timed_n1_leads),
        bounds: Bounds { terms: 2, crashes: 0, repeats: 0, losses: 2, clocks: &[1, 1, 1] },
        shaky: &[(2, 1), (3, 1)],
        marks: &[Mark::Elected, Mark::Committed, Mark::TwoLeaders, Mark::Suspected],
        states: 1_500_000,
        ..TIMED
    },
    Setting {
        name: "F8",
        about: "from Figure 8 (c) on: n1 leads again, and sends on what it once appended alone",
        command_bytes: 4096, // so that a probe carries it alone
        clients: &[&[Write(1)], &[Write(2)]],
        prelude: Some(|play| {
            play.stand(1, 2);
            play.settle();
            play.request(0, 1); // 2@1, on n1 alone
            play.lose_all();
            play.stand(3, 2);
            play.deliver(3, 1); // n1 hears of term 2 and refuses
            play.deliver(3, 2);
            play.deliver(2, 3);
            play.lose_all(); // 2@2, on n3 alone
            play.stand(1, 2);
            play.deliver(1, 2);
            play.deliver(2, 1); // 3@3, on n1
        }),
        bounds: Bounds { terms: 4, crashes: 0, repeats: 0, losses: 0, clocks: &[] },
        marks: &[Mark::OldEntryOnMajority, Mark::MajorityReplaced, Mark::Committed],
        ..PLAIN
    },
    changes::C1,
    changes::C2,
    changes::C3,
    changes::C4,
    changes::C5,
    changes::H1,
    lost_disks::E1,
    lost_disks::E1B,
    lost_disks::E1C,
    lost_disks::E1D,
];

/// n1 leads term 1, with the vote of n2, and nothing it sent has arrived.
fn n1_is_elected(play: &mut Prelude) {
    play.stand(1, 2);
    play.deliver(1, 2);
    play.deliver(2, 1);
}

/// n1 leads term 1, and everything it sent has arrived.
fn n1_leads(play: &mut Prelude) {
    play.stand(1, 2);
    play.settle();
}

/// n1 leads term 1, and everything it sent has arrived: for settings with clocks.
fn timed_n1_leads(play: &mut Prelude) {
    play.timeout(1);
    play.settle();
}
