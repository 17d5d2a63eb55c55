//! A leader whose entries are lost while its heartbeats arrive leaves the lead to others. A leader
//! whose followers are only slow, full or too few stays.

use messages::{Content, Entry, Message, Term};
use servers::group::api::Outcome;
use servers::group::server::Event;
use states::{Role, Space};

use crate::bench::{Bench, command, query};
use crate::busy::busy_for;

/// Loses the long entries that this term's leader sends or lends, and submits one at node 1.
fn lose_long_entries(bench: &mut Bench) {
    let first = bench.server(1).replica().term();
    let is_long = |entries: &[Entry]| entries.iter().any(|entry| entry.size() > 1_400);
    bench.lose(move |content| match content {
        Content::Raft { term, message: Message::AppendEntries(append) } => {
            *term == first && is_long(&append.entries)
        }
        Content::Raft { message: Message::LentEntries(lent), .. } => is_long(&lent.entries),
        _ => false,
    });
    bench.submit(1, vec![command(&"x".repeat(5_000))]);
}

fn leadership(bench: &Bench) -> (Role, Term) {
    (bench.server(1).leadership().role, bench.server(1).leadership().term)
}

fn assert_leads_on(bench: &mut Bench) {
    let term = bench.server(1).leadership().term;
    bench.run_for(10_000);
    assert_eq!(leadership(bench), (Role::Leader, term));
    let read = bench.submit(1, vec![query("q")]);
    bench.run_for(100);
    assert!(matches!(bench.outcome(read), Some(Outcome::Done { .. })));
}

#[test]
fn a_leader_whose_long_entries_are_lost_is_replaced_by_one_election() {
    let mut bench = Bench::newest(3);
    let (_, term) = leadership(&bench);
    lose_long_entries(&mut bench);
    let write = bench.submit(2, vec![command("a")]);
    bench.run_for(2_000);
    assert!(matches!(bench.outcome(write), Some(Outcome::Done { .. })));
    assert_eq!(leadership(&bench), (Role::Follower, term.next()));
}

#[test]
fn such_a_leader_also_gives_way_if_its_link_to_one_follower_is_down() {
    let mut bench = Bench::newest(3);
    bench.cut(1, 3);
    bench.cut(3, 1);
    lose_long_entries(&mut bench);
    bench.run_for(7_000);
    let write = bench.submit(2, vec![command("a")]);
    bench.run_for(100);
    assert!(matches!(bench.outcome(write), Some(Outcome::Done { .. })));
}

#[test]
fn such_a_leader_also_gives_way_if_it_is_busy_after_each_loss() {
    let mut bench = Bench::newest(3);
    let (_, term) = leadership(&bench);
    lose_long_entries(&mut bench);
    for _ in 0..10 {
        busy_for(&mut bench, 600, &[1]);
        bench.run_for(10);
    }
    assert!(bench.server(2).leadership().term > term);
}

#[test]
fn such_a_leader_lets_others_go_first_despite_its_priority() {
    let mut bench = Bench::newest(3);
    bench.node(1).setup.settings.priority = 1;
    bench.restart(1);
    bench.run_for(5_000);
    assert_eq!(leadership(&bench).0, Role::Leader);
    lose_long_entries(&mut bench);
    bench.run_for(50_000);
    assert_eq!(leadership(&bench).0, Role::Follower);
    bench.run_for(20_000);
    assert_eq!(leadership(&bench).0, Role::Leader);
}

#[test]
fn a_leader_stays_while_the_others_are_no_majority() {
    let mut bench = Bench::newest(3);
    bench.stop(3);
    lose_long_entries(&mut bench);
    assert_leads_on(&mut bench);
}

#[test]
fn a_leader_stays_while_its_followers_are_full() {
    let mut bench = Bench::newest(3);
    for follower in [2, 3] {
        bench.tell(follower, Event::Space(Space::Full));
    }
    bench.submit(1, vec![command("a")]);
    assert_leads_on(&mut bench);
    assert_eq!(bench.server(1).status().last.index, bench.server(2).status().last.index.next());
}

/// A single loss precedes the silence.
#[test]
fn a_leader_stays_while_the_disks_of_its_followers_hang() {
    let mut bench = Bench::newest(3);
    lose_long_entries(&mut bench);
    bench.run_for(200);
    bench.lose(|_| false);
    bench.slow_disks(&[2, 3]);
    assert_leads_on(&mut bench);
}

/// All nodes have the fault, so all of them lead and fail in turn.
#[test]
fn a_node_that_has_failed_more_often_goes_last() {
    let mut bench = Bench::newest(3);
    bench.lose(|content| {
        matches!(content, Content::Raft { message: Message::AppendEntries(append), .. }
            if !append.entries.is_empty())
    });
    bench.submit(1, vec![command("a")]);
    let (mut leaders, mut term) = (Vec::new(), Term(0));
    for _ in 0..300 {
        bench.run_for(100);
        for node in 1..=3 {
            let leadership = bench.server(node).leadership();
            if leadership.role == Role::Leader && leadership.term > term {
                term = leadership.term;
                leaders.push(node);
            }
        }
    }
    for round in leaders[..9].chunks(3) {
        assert!((1..=3).all(|node| round.contains(&node)), "{leaders:?}");
    }
}
