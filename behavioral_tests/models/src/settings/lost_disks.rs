//! The small worlds in which a node loses its disk, and starts with an empty one. All begin when
//! the cluster has a committed entry: before that, an empty disk cannot be told from a new node.

use super::Operation::Write;
use super::{Bounds, DiskPace, PLAIN, Setting, TIMED, n1_leads, nothing, timed_n1_leads};
use crate::marks::Mark;

pub(super) const E1: Setting = Setting {
    name: "E1",
    about: "any node loses its disk, at any moment; two terms",
    clients: &[&[Write(1)]],
    prelude: Some(|play| {
        n1_leads(play);
        play.others_are_alike();
    }),
    fragile: &[1, 2, 3],
    marks: &[
        Mark::Committed,
        Mark::TwoLeaders,
        Mark::RecoveringRefused,
        Mark::ElectedWithRecoveringNode,
        Mark::Trusted,
    ],
    ..PLAIN
};

pub(super) const E1B: Setting = Setting {
    name: "E1b",
    about: "n3 loses its disk, at any moment; three terms",
    clients: &[],
    bounds: Bounds { terms: 3, ..PLAIN.bounds },
    prelude: Some(n1_leads),
    fragile: &[3],
    ..E1
};

pub(super) const E1C: Setting = Setting {
    name: "E1c",
    about: "as E1b with two terms, disks that lag, and one crash of any node",
    disk: DiskPace::Separate,
    bounds: Bounds { crashes: 1, ..PLAIN.bounds },
    ..E1B
};

pub(super) const E1D: Setting = Setting {
    name: "E1d",
    about: "n3 loses its disk: from every state, all come to a leader that trusts n3",
    loses: nothing,
    prelude: Some(timed_n1_leads),
    bounds: Bounds { terms: 2, clocks: &[2, 3, 2], ..PLAIN.bounds },
    fragile: &[3],
    recovers: &[1, 2, 3],
    marks: &[Mark::Trusted, Mark::Recovered],
    ..TIMED
};
