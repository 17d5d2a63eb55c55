//! Which node is outvoted, and how soon.

use super::*;

const INTERVAL: u64 = 600;

/// Three nodes that hear each other at once. The first one leads.
struct Three {
    nodes: [Digests; 3],
    /// The quick and the deep digest of each node's state.
    states: [(u64, u64); 3],
    second: u64,
}

fn id(place: usize) -> NodeId {
    NodeId(place as u64)
}

fn members() -> Membership {
    Membership::of((0..3).map(id))
}

fn started() -> Digests {
    Digests::new(Micros(INTERVAL * TICK.0), false)
}

impl Three {
    fn agreed() -> Three {
        let mut three =
            Three { nodes: [(); 3].map(|()| started()), states: [(1, 1); 3], second: 0 };
        assert!(three.outvoted_after(3).is_empty());
        three
    }

    /// Lets seconds pass, each with an entry. Returns the nodes that know themselves to be wrong.
    fn outvoted_after(&mut self, seconds: u64) -> Vec<usize> {
        for _ in 0..seconds {
            self.second += 1;
            let (now, last) = (Time(self.second * TICK.0), LogIndex(self.second));
            self.nodes[0].ask(now, Term(1), Some(last));
            for place in 0..3 {
                let (node, (quick, deep)) = (&mut self.nodes[place], self.states[place]);
                while let Some(check) = node.take(last, false, now) {
                    node.on_digest(Digest {
                        check,
                        value: if check.is_deep() { deep } else { quick },
                    });
                }
                let report = node.report(now, false, &members()).expect("one each second");
                for other in (0..3).filter(|other| *other != place) {
                    self.nodes[other].on_report(id(place), report.clone(), Term(1), now);
                }
            }
        }
        (0..3)
            .filter(|place| self.nodes[*place].outvoted(id(*place), &members()).is_some())
            .collect()
    }
}

#[test]
fn other_keys_are_found_within_seconds_and_other_bytes_within_the_interval() {
    for wrong in 0..3 {
        let mut three = Three::agreed();
        three.states[wrong] = (2, 2);
        assert_eq!(three.outvoted_after(3), [wrong]);
        let mut three = Three::agreed();
        three.states[wrong] = (1, 2);
        assert!(three.outvoted_after(INTERVAL / 2).is_empty(), "deep checks are rare");
        assert_eq!(three.outvoted_after(INTERVAL / 2), [wrong]);
    }
}

#[test]
fn three_different_digests_outvote_nobody() {
    let mut three = Three::agreed();
    three.states = [(1, 1), (2, 2), (3, 3)];
    assert!(three.outvoted_after(5).is_empty());
    assert_eq!(three.nodes[0].differing().len(), 2);
}

#[test]
fn a_wrong_node_and_one_that_it_has_filled_do_not_outvote_the_third() {
    for restarts in [false, true] {
        let mut three = Three::agreed();
        three.states = [(1, 2), (1, 2), (1, 1)];
        three.nodes[1].on_installed();
        if restarts {
            three.nodes[1] = started();
        }
        assert!(three.outvoted_after(5).is_empty());
        assert_eq!(three.nodes[2].differing().len(), 2);
    }
}

#[test]
fn a_node_that_starts_on_wrong_data_is_found_within_seconds() {
    let mut three = Three::agreed();
    (three.nodes[2], three.states[2]) = (started(), (1, 2));
    assert_eq!(three.outvoted_after(3), [2]);
}
