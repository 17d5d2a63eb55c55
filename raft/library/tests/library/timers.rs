//! Timers, the time in queries, and simulated clients that see replies.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};

use library::testing::typed_cluster;
use library::{Application, At, Consistency, DiskMachine, Event, LogTime, MemoryMachine, Node};
use serde::{Deserialize, Serialize};

use crate::cluster::{read, wait_until, with_timeout, write};
use crate::on_disk::vault::Vault;

/// How often any machine has applied the command of its timer.
static RINGS: AtomicU64 = AtomicU64::new(0);

/// The times of the alarms that have not rung.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Alarms(BTreeSet<u64>);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Command {
    /// Sets an alarm that rings after this many microseconds.
    Set(u64),
    Ring,
}

impl Application for Alarms {
    type Command = Command;
    /// The times of the alarms that were set, or have rung.
    type Reply = Vec<u64>;
    type Query = ();
    /// The time, and the number of alarms.
    type Answer = (u64, usize);
}

impl MemoryMachine for Alarms {
    fn apply(&mut self, at: At, command: Command) -> Vec<u64> {
        let Command::Set(delay) = command else {
            RINGS.fetch_add(1, Ordering::Relaxed);
            return self.0.extract_if(..=at.time.0, |_| true).collect();
        };
        self.0.insert(at.time.0 + delay);
        vec![at.time.0 + delay]
    }

    fn query(&self, (): ()) -> (u64, usize) {
        unreachable!("the node calls `query_at`")
    }

    fn query_at(&self, (): (), now: LogTime) -> (u64, usize) {
        (now.0, self.0.len())
    }

    fn next_timer(&self) -> Option<(LogTime, Command)> {
        Some((LogTime(*self.0.first()?), Command::Ring))
    }
}

#[tokio::test]
async fn a_timer_fires_once_at_its_time_also_after_the_leader_has_stopped() {
    let cluster =
        with_timeout(typed_cluster(3, || Node::builder("alarms", Alarms::default))).await.unwrap();
    let leader = cluster.leader().await;
    let follower =
        cluster.nodes.iter().find(|node| node.status().unwrap().role != library::Role::Leader);
    let (follower, mut rung) = (follower.unwrap(), Vec::new());
    let (mut events, mut role) = (follower.events(), follower.watch_role());
    let first = *role.borrow_and_update();
    let set =
        [write(leader, Command::Set(20_000)).await, write(leader, Command::Set(500_000)).await];
    leader.shutdown().await.unwrap();
    with_timeout(role.wait_for(|it| it.leader.is_some() && it.term > first.term)).await.unwrap();
    assert_eq!(leader.watch_role().borrow().leader, None);

    while rung.len() < 2 {
        if let (Event::Applied { command: Command::Ring, .. }, Some(times)) =
            with_timeout(events.next_with_reply()).await.unwrap()
        {
            assert!(!times.is_empty(), "it has fired early, or twice");
            rung.extend(times);
        }
    }
    assert_eq!(rung, set.concat());
    let (before, alarms) = read(follower).await;
    let (after, _) = follower.query((), Consistency::Linearizable).await.unwrap();
    assert!(alarms == 0 && before >= rung[1] && after > rung[1], "{alarms} {before} {after}");
}

#[tokio::test]
async fn a_machine_on_disk_gets_its_setting_and_one_timer_after_the_other() {
    let goal = 5;
    let open = move |directory: &std::path::Path| {
        let mut vault = Vault::open(directory)?;
        vault.goal = goal;
        Ok(vault)
    };
    let builder = move || Node::builder_on_disk_with("counter", open, Vault::import);
    let cluster = with_timeout(typed_cluster(2, builder)).await.unwrap();
    wait_until("the goal", async || (read(&cluster.nodes[1]).await >= goal).then_some(())).await;
    assert_eq!(write(&cluster.nodes[0], 0).await, goal);
}

#[cfg(feature = "simulation")]
#[test]
#[ignore = "slow"]
fn simulated_timers_fire_and_clients_see_their_replies() {
    use std::sync::Arc;

    use library::simulation::{self, Chance, Clients, Violation};

    /// Clients that only set alarms, so that only timers remove them. They count the replies, and
    /// report a violation at the limit.
    #[derive(Clone)]
    struct Sleepers(Arc<AtomicU64>, u64);

    impl Clients<Alarms> for Sleepers {
        fn command(&mut self, chance: &mut Chance) -> Command {
            Command::Set(chance.below(200_000))
        }

        fn query(&mut self, _: &mut Chance) {}

        fn on_reply(&mut self, command: Command, times: Vec<u64>) -> Result<(), Violation> {
            assert!(command != Command::Ring && times.len() == 1);
            let is_allowed = self.0.fetch_add(1, Ordering::Relaxed) < self.1;
            is_allowed.then_some(()).ok_or("too many replies".to_owned())
        }
    }

    let replies = Arc::new(AtomicU64::new(0));
    let simulation =
        simulation::in_memory_with(Alarms::default, Sleepers(Arc::clone(&replies), u64::MAX));
    simulation.run(1..5).unwrap_or_else(|failed| panic!("{failed}"));
    assert!(RINGS.load(Ordering::Relaxed) > 100);
    assert!(replies.load(Ordering::Relaxed) > 100);
    let objecting = simulation::in_memory_with(Alarms::default, Sleepers(replies, 0));
    let seeds = simulation::Seeds { shrinking: false, ..simulation::Seeds::new(1..2) };
    crate::cluster::assert_contains(objecting.run_as(&seeds).unwrap_err(), "too many replies");
}
