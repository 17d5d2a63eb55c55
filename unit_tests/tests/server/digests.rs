//! Which node is outvoted, and how soon.

use messages::health::{HealthReport, StateDigest};
use messages::{LogIndex, Membership, NodeId, Term};
use servers::group::integrity::digests::{Digests, QUICK_CHECK_INTERVAL, WithoutMajority};
use servers::group::integrity::local_state::Integrity;
use servers::group::integrity::local_state::OwnHealth;
use states::{Micros, Time};

const INTERVAL: u64 = 600;

/// Nodes that hear each other at once. The first one leads.
struct Nodes<const N: usize> {
    nodes: [Digests; N],
    health: [OwnHealth; N],
    /// The quick and the deep digest of each node's state.
    states: [(u64, u64); N],
    /// The nodes that hear nothing and say nothing.
    away: Vec<usize>,
    second: u64,
    /// The nodes that report, but take no digests.
    behind: Vec<usize>,
    witness: Option<usize>,
    /// What each node has last concluded without a majority, also between two reports.
    undecided: [Option<WithoutMajority>; N],
}

type Three = Nodes<3>;

fn id(place: usize) -> NodeId {
    NodeId(place as u64)
}

fn started() -> Digests {
    Digests::new(Micros(INTERVAL * QUICK_CHECK_INTERVAL.0))
}

impl<const N: usize> Nodes<N> {
    fn agreed() -> Nodes<N> {
        let nodes = [(); N].map(|()| started());
        let health = [(); N].map(|()| OwnHealth::default());
        let mut nodes = Nodes {
            nodes,
            health,
            states: [(1, 1); N],
            away: Vec::new(),
            second: 0,
            behind: Vec::new(),
            witness: None,
            undecided: [None; N],
        };
        assert!(nodes.outvoted_after(3).is_empty());
        nodes
    }

    fn fill(&mut self, place: usize, from: usize) {
        self.states[place] = self.states[from];
        self.nodes[place].on_installed();
    }

    /// Lets seconds pass, each with an entry. Returns the nodes that know themselves to be wrong.
    fn outvoted_after(&mut self, seconds: u64) -> Vec<usize> {
        let members = Membership::of((0..N).map(id));
        let there = Vec::from_iter((0..N).filter(|place| !self.away.contains(place)));
        for _ in 0..seconds {
            self.second += 1;
            let (now, last) = (Time(self.second * QUICK_CHECK_INTERVAL.0), LogIndex(self.second));
            self.nodes[0].request_due_checks(now, Term(1), Some(last), true);
            for &place in &there {
                let (node, (quick, deep)) = (&mut self.nodes[place], self.states[place]);
                while let Some(check) = node.take_due_check(last, self.behind.contains(&place), now)
                {
                    node.on_digest(StateDigest {
                        check,
                        value: if check.is_deep() { deep } else { quick },
                    });
                }
                let condition = self.health[place].condition();
                let report = node
                    .report(id(place), &members, condition, false, now)
                    .expect("one each second");
                for &other in there.iter().filter(|other| **other != place) {
                    self.nodes[other].on_report(id(place), report.clone(), Term(1), now);
                    let holds_data = |node| Some(node) != self.witness.map(id);
                    let node = &mut self.nodes[other];
                    if node.finding(id(other), &members).is_some() {
                        node.on_decided();
                    } else {
                        let found = node.without_majority(id(other), &members, holds_data, now);
                        self.undecided[other] = found.or(self.undecided[other]);
                    }
                }
            }
            for &place in there.iter().filter(|place| Some(**place) != self.witness) {
                if let Some(finding) = self.nodes[place].finding(id(place), &members) {
                    self.health[place].step(finding);
                }
            }
        }
        self.with(Integrity::WrongData)
    }

    fn with(&self, integrity: Integrity) -> Vec<usize> {
        (0..N).filter(|place| self.health[*place].integrity() == integrity).collect()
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
    assert_eq!(three.nodes[0].differing_nodes().len(), 2);
    assert!(three.with(Integrity::Suspect).is_empty());
}

const TIE: Option<WithoutMajority> = Some(WithoutMajority::Tie);

#[test]
fn a_majority_whose_digests_arrive_one_after_another_is_no_tie() {
    for wrong in 0..5 {
        let mut five = Nodes::<5>::agreed();
        five.states[wrong] = (2, 2);
        assert_eq!(five.outvoted_after(20), [wrong]);
        assert!(!five.undecided.contains(&TIE), "{wrong}");
    }
}

#[test]
fn two_nodes_tie_unless_a_third_one_answers() {
    for (witness, away, behind) in
        [(Some(2), vec![], vec![]), (None, vec![2], vec![]), (None, vec![], vec![2])]
    {
        let mut three = Three::agreed();
        (three.witness, three.away, three.behind) = (witness, away, behind);
        three.states[2] = (0, 0);
        three.outvoted_after(10);
        assert!(!three.undecided[..2].contains(&TIE), "they agree");
        three.states[1] = (2, 2);
        assert!(three.outvoted_after(10).is_empty());
        assert_eq!(three.undecided[..2], [TIE; 2]);
    }
}

#[test]
fn a_node_that_is_known_to_be_wrong_ties_with_nobody() {
    let mut three = Three::agreed();
    three.states[1] = (2, 2);
    assert_eq!(three.outvoted_after(5), [1]);
    three.away = vec![2];
    three.outvoted_after(2 * INTERVAL);
    assert_eq!(three.undecided[0], None);
}

#[test]
fn two_of_four_data_nodes_that_agree_beside_a_witness_are_unopposed() {
    let mut five = Nodes::<5>::agreed();
    (five.witness, five.away, five.states[4]) = (Some(4), vec![2, 3], (0, 0));
    five.outvoted_after(10);
    assert_eq!(five.undecided[..2], [Some(WithoutMajority::Unopposed); 2]);
}

#[test]
fn a_sole_voter_outvotes_nobody() {
    let mut two = Nodes::<2>::agreed();
    two.states[0] = (2, 2);
    two.outvoted_after(5);
    assert_eq!(two.nodes[1].differing_nodes().len(), 1);
    assert_eq!(two.nodes[1].outvoted_at(&Membership::of([id(0)])), None);
}

#[test]
fn an_unconfirmed_majority_suspends_a_node_until_it_agrees_again() {
    let mut three = Three::agreed();
    (three.states[2], three.nodes[1]) = ((1, 2), started());
    assert!(three.outvoted_after(5).is_empty());
    assert_eq!(three.with(Integrity::Suspect), [2]);
    three.fill(2, 0);
    assert_eq!(three.with(Integrity::Suspect), [2], "a snapshot is no proof");
    three.outvoted_after(5);
    assert!(three.with(Integrity::Suspect).is_empty());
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
        assert_eq!(three.nodes[2].differing_nodes().len(), 2);
    }
}

#[test]
fn a_node_that_starts_on_wrong_data_is_found_within_seconds() {
    let mut three = Three::agreed();
    (three.nodes[2], three.states[2]) = (started(), (1, 2));
    assert_eq!(three.outvoted_after(3), [2]);
}

#[test]
fn a_wrong_majority_does_not_outvote_a_node_that_once_had_its_data() {
    let mut five = Nodes::<5>::agreed();
    (five.states[0], five.away) = ((1, 2), vec![4]);
    (1..4).for_each(|place| five.fill(place, 0));
    assert!(five.outvoted_after(5).is_empty());
    five.fill(3, 4);
    five.away.clear();
    assert!(five.outvoted_after(5).is_empty());
    assert_eq!(five.nodes[3].differing_nodes().len(), 3);
}

#[test]
fn a_wrong_node_and_its_copy_are_outvoted_by_the_rest() {
    let mut five = Nodes::<5>::agreed();
    five.states[0] = (1, 2);
    five.fill(1, 0);
    assert_eq!(five.outvoted_after(5), [0, 1]);
}

#[test]
fn a_filled_node_counts_again_although_a_member_is_away() {
    let mut five = Nodes::<5>::agreed();
    five.away = vec![4];
    five.fill(1, 0);
    assert!(five.outvoted_after(5).is_empty());
    five.states[3] = (2, 2);
    assert_eq!(five.outvoted_after(5), [3]);
}

#[test]
fn without_quick_digests_the_cost_of_a_check_limits_its_rate() {
    let checks_in_five_minutes = |took: u64, wants_check: bool, grows: bool| {
        let (mut leader, mut now, mut checks) = (started(), QUICK_CHECK_INTERVAL.0, 0);
        while now < 300 * QUICK_CHECK_INTERVAL.0 {
            let last = LogIndex(if grows { now } else { 1 });
            leader.on_report(
                id(1),
                HealthReport { wants_deep_check: wants_check, ..HealthReport::default() },
                Term(1),
                Time(now),
            );
            leader.request_due_checks(Time(now), Term(1), Some(last), false);
            let check = leader.take_due_check(last, false, Time(now));
            check.inspect(|&check| leader.on_digest(StateDigest { check, value: 0 }));
            checks += u64::from(check.is_some());
            now += check.map_or(QUICK_CHECK_INTERVAL.0, |_| took);
        }
        checks
    };
    assert_eq!(checks_in_five_minutes(1_000, false, false), 1);
    assert_eq!(checks_in_five_minutes(1_000, false, true), 30);
    assert_eq!(checks_in_five_minutes(5 * QUICK_CHECK_INTERVAL.0, false, true), 1);
    assert_eq!(checks_in_five_minutes(5 * QUICK_CHECK_INTERVAL.0, true, true), 3);
}
