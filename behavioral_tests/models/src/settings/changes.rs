//! The small worlds in which voters change or the leadership is transferred. Changes of one voter
//! are safe even without joint consensus, so in most of them a majority of the old voters and one
//! of the new voters need not share a node.

use super::Operation::{Change, Teach, Transfer, Write};
use super::{Bounds, DiskPace, PLAIN, Setting, refusals};
use crate::marks::Mark;
use crate::prelude::Prelude;

/// The base of these settings.
const CHANGING: Setting = Setting { changes: true, loses: refusals, states: 900_000, ..PLAIN };

/// Enough states to reach a change that a later leader ends, from before it has begun.
const UNTIL_A_LATER_LEADER: usize = 5_000_000;

pub(super) const C1: Setting = Setting {
    name: "C1",
    about: "n2 and n3 become voters beside n1, which may take that back",
    voters: 1,
    strangers: 2,
    clients: &[&[Teach(&[2, 3]), Change(&[1, 2, 3])], &[Write(1)]],
    prelude: Some(|play| {
        play.timeout(1);
        play.request(0, 1);
        play.wait(1);
        play.settle();
        play.others_are_alike();
    }),
    bounds: Bounds { clocks: &[4], ..PLAIN.bounds },
    marks: &[
        Mark::ChangeCommitted,
        Mark::ChangeEnded,
        Mark::ChangeEndedByAnother,
        Mark::ChangeRolledBack,
    ],
    states: UNTIL_A_LATER_LEADER,
    ..CHANGING
};

pub(super) const C2: Setting = Setting {
    name: "C2",
    about: "n1 remains as the only voter of three, and may take that back",
    clients: &[&[Change(&[1])], &[Write(1)]],
    prelude: Some(|play| {
        play.campaign(1);
        play.settle();
        play.others_are_alike();
    }),
    bounds: Bounds { clocks: &[2], ..PLAIN.bounds },
    marks: &[Mark::ChangeCommitted, Mark::ChangeEnded, Mark::ChangeRolledBack, Mark::ChangeLost],
    ..CHANGING
};

pub(super) const C3: Setting = Setting {
    name: "C3",
    about: "n4 takes the place of n3",
    strangers: 1,
    clients: &[&[Teach(&[4]), Change(&[1, 2, 4])]],
    prelude: Some(n4_has_the_log),
    bounds: Bounds { clocks: &[4], ..PLAIN.bounds },
    marks: &[
        Mark::ChangeCommitted,
        Mark::ChangeEnded,
        Mark::ChangeEndedByAnother,
        Mark::ChangeRolledBack,
        Mark::ChangeLost,
    ],
    states: UNTIL_A_LATER_LEADER,
    ..CHANGING
};

pub(super) const C4: Setting = Setting {
    name: "C4",
    about: "as C3, from where all know that the change has begun, and only n1 that it has ended",
    strangers: 1,
    clients: &[&[Teach(&[4]), Change(&[1, 2, 4])]],
    prelude: Some(|play| {
        n4_has_the_log(play);
        play.request(0, 1);
        for other in 2..=4 {
            play.deliver(1, other);
        }
        play.deliver(2, 1);
        play.deliver(4, 1);
        play.lose_all();
    }),
    bounds: Bounds { terms: 3, ..PLAIN.bounds },
    marks: &[Mark::ChangeEnded, Mark::ChangeEndedByAnother, Mark::Truncated],
    ..CHANGING
};

pub(super) const C5: Setting = Setting {
    name: "C5",
    about: "as C2, with disks that lag and one crash",
    disk: DiskPace::Separate,
    clients: &[&[Change(&[1])]],
    prelude: Some(|play| {
        play.campaign(1);
        play.settle();
        play.others_are_alike();
    }),
    bounds: Bounds { crashes: 1, ..PLAIN.bounds },
    marks: &[
        Mark::ChangeCommitted,
        Mark::ChangeEnded,
        Mark::ChangeEndedByAnother,
        Mark::ChangeLost,
        Mark::CrashLost,
    ],
    ..CHANGING
};

pub(super) const H1: Setting = Setting {
    name: "H1",
    about: "n1 hands over while an entry is under way, and may lead on",
    clients: &[&[Transfer], &[Write(1)]],
    prelude: Some(|play| {
        play.campaign(1);
        play.settle();
    }),
    bounds: Bounds { clocks: &[2], ..PLAIN.bounds },
    marks: &[Mark::LeadershipTransferred, Mark::LedOn, Mark::TwoLeaders, Mark::Committed],
    ..CHANGING
};

/// n1 leads n2 and n3, and n4 has the log, too.
fn n4_has_the_log(play: &mut Prelude) {
    play.campaign(1);
    play.settle();
    play.request(0, 1);
    play.wait(1);
    play.settle();
}
