//! The checks of a large state, in which another fee shows in no reply and in no cheap digest. Each
//! test runs with a program that has the same fields, and with one that has a new field.

use messages::{Learner, Membership, NodeId};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use servers::group::admin::requests::{AdminError, Order};

use super::Deploy;
use super::ledger::{Edit, Release};

const OLD_FEE: u8 = 2;

/// Returns clusters in which node 1 leads with the old program, and has stored one row.
fn deploys(has_witness: bool) -> impl Iterator<Item = Deploy> {
    [Edit::Fee, Edit::NewFieldAndFee].into_iter().map(move |edit| {
        let mut deploy = Deploy::new(Release { edit, version: 1, is_cheap: false }, 3, has_witness);
        deploy.write_and_wait(1);
        deploy
    })
}

impl Deploy {
    fn write_and_wait(&mut self, at: u64) {
        self.write(at);
        self.run_for(200);
        assert!(self.answered.contains_key(&self.last_id), "{:#?}", self.history);
    }

    fn replace(&mut self, id: u64, release: usize) {
        assert_eq!(self.stop_cleanly(id), None, "{:#?}", self.history);
        self.start(id, release);
        self.run_for(2_000);
    }

    fn fees(&self, id: u64) -> Vec<u8> {
        self.cluster.machine(id).rows.borrow().iter().skip(1).step_by(2).copied().collect()
    }

    /// Checks that all nodes come to serve this many rows with the old fee.
    #[track_caller]
    fn assert_old_fees(&mut self, rows: usize) {
        assert!(self.all_serve(), "{:#?}", self.history);
        for &id in &self.data_nodes {
            assert_eq!(self.fees(id), vec![OLD_FEE; rows], "node {id}: {:#?}", self.history);
        }
    }
}

#[test]
fn a_start_compares_the_writes_that_a_node_has_missed() {
    for mut deploy in deploys(false) {
        deploy.stop_cleanly(2);
        deploy.write_and_wait(1);
        deploy.start(2, 1);
        deploy.assert_old_fees(2);
    }
}

#[test]
fn a_start_compares_the_state_that_a_node_has_loaded() {
    for mut deploy in deploys(false) {
        deploy.stop_cleanly(2);
        deploy.start(2, 0);
        deploy.cluster.machine(2).rows.borrow_mut()[1] = 7;
        deploy.assert_old_fees(1);
    }
}

#[test]
fn a_stopping_leader_hands_over_its_state() {
    for mut deploy in deploys(false) {
        [2, 3].into_iter().for_each(|id| deploy.replace(id, 1));
        deploy.write_and_wait(1);
        assert_eq!(deploy.fees(2), [OLD_FEE, 5], "nothing has shown the difference yet");
        deploy.replace(1, 1);
        deploy.assert_old_fees(2);
    }
}

#[test]
fn a_requested_transfer_hands_over_the_state() {
    for (mut deploy, to) in deploys(false).zip([Some(NodeId(2)), None]) {
        [2, 3].into_iter().for_each(|id| deploy.replace(id, 1));
        deploy.write_and_wait(1);
        deploy.cluster.server_mut(1).administer(Order::HandOver(to));
        deploy.run_for(2_000);
        assert_ne!(deploy.cluster.leader_among(&[1, 2, 3]), Some(1));
        deploy.cluster.stop(1);
        deploy.data_nodes = vec![2, 3];
        deploy.assert_old_fees(2);
    }
}

#[test]
fn a_change_to_other_voters_hands_over_the_state() {
    for mut deploy in deploys(false) {
        let change = |deploy: &mut Deploy, voters: &[u64], learners: &[u64]| {
            let learner =
                |id: &u64| Learner { node: NodeId(*id), joins: false, replaces: [].into() };
            let wanted = Membership {
                voters: voters.iter().copied().map(NodeId).collect(),
                learners: learners.iter().map(learner).collect(),
                ..Membership::clone(deploy.cluster.server(1).replica().membership())
            };
            deploy.cluster.server_mut(1).administer(Order::Change(wanted.into()));
            deploy.run_for(3_000);
        };
        change(&mut deploy, &[1], &[2, 3]);
        [2, 3].into_iter().for_each(|id| deploy.replace(id, 1));
        deploy.write_and_wait(1);
        assert_eq!(deploy.fees(2), [OLD_FEE, 5], "nothing has shown the difference yet");
        change(&mut deploy, &[2, 3], &[1]);
        assert!(deploy.cluster.leader_among(&[2, 3]).is_some(), "{:#?}", deploy.history);
        deploy.assert_old_fees(2);
    }
}

#[test]
fn a_transfer_to_a_dead_node_fails_and_writes_go_on() {
    for mut deploy in deploys(false) {
        deploy.cluster.stop(2);
        deploy.write_and_wait(1);
        deploy.cluster.server_mut(1).administer(Order::HandOver(Some(NodeId(2))));
        deploy.run_for(1_600);
        let results = deploy.cluster.server_mut(1).finished_admin_requests();
        assert_eq!(results.last().map(|it| it.1), Some(Err(AdminError::Unheard(NodeId(2)))));
        deploy.write_and_wait(1);
    }
}

#[test]
fn a_stopping_follower_stores_no_state_of_its_own() {
    for mut deploy in deploys(false) {
        deploy.replace(2, 1);
        deploy.write_and_wait(1);
        deploy.stop_cleanly(2);
        deploy.cluster.isolate(2);
        deploy.start(2, 0);
        assert!(!deploy.fees(2).contains(&5), "{:#?}", deploy.history);
    }
}

#[test]
fn a_follower_takes_no_snapshot_of_a_state_that_differs() {
    for mut deploy in deploys(false) {
        deploy.replace(2, 1);
        deploy.write_and_wait(1);
        let index = deploy.cluster.server_mut(2).request_snapshot().unwrap();
        deploy.run_for(2_000);
        assert!(deploy.cluster.server(2).snapshot().unwrap().position.index >= index);
        deploy.cluster.isolate(2);
        deploy.start(2, 0);
        assert_eq!(deploy.fees(2), [OLD_FEE; 2], "{:#?}", deploy.history);
    }
}

#[test]
fn a_follower_takes_the_snapshot_of_a_check_while_writes_go_on() {
    for mut deploy in deploys(false) {
        let index = deploy.cluster.server_mut(2).request_snapshot().unwrap();
        deploy.cluster.perform_tasks(false);
        (0..3).for_each(|_| deploy.write_and_wait(1));
        deploy.cluster.perform_tasks(true);
        (0..3).for_each(|_| deploy.write_and_wait(1));
        let [leader, follower] = [1, 2].map(|id| deploy.cluster.server(id).snapshot().unwrap());
        assert!(follower.position.index >= index);
        assert_eq!(follower.position, leader.position);
    }
}

#[test]
fn a_crash_changes_no_write_that_is_older_than_a_minute() {
    for mut deploy in deploys(false) {
        deploy.run_for(60_000);
        (1..=3).for_each(|id| deploy.cluster.stop(id));
        (1..=3).for_each(|id| deploy.start(id, 1));
        deploy.assert_old_fees(1);
    }
}

#[test]
fn a_crashed_follower_does_not_override_two_clean_stops() {
    for mut deploy in deploys(false) {
        deploy.cluster.stop(2);
        assert_eq!((deploy.stop_cleanly(3), deploy.stop_cleanly(1)), (None, None));
        deploy.start(2, 1);
        deploy.run_for(5_000);
        deploy.start(3, 1);
        deploy.run_for(5_000);
        deploy.start(1, 1);
        deploy.assert_old_fees(1);
    }
}

#[test]
fn a_check_whose_leader_has_died_is_replaced() {
    for mut deploy in deploys(false) {
        deploy.cluster.perform_tasks(false);
        deploy.run_for(35_000);
        deploy.cluster.stop(1);
        deploy.start(2, 0);
        deploy.start(3, 0);
        deploy.cluster.perform_tasks(true);
        deploy.run_for(5_000);
        deploy.start(1, 0);
        deploy.assert_old_fees(1);
    }
}

#[test]
fn a_node_that_was_down_for_a_check_waits_for_the_one_that_has_its_state() {
    for mut deploy in deploys(true) {
        deploy.stop_cleanly(2);
        deploy.write_and_wait(1);
        deploy.run_for(2_000);
        assert_eq!(deploy.stop_cleanly(1), None);
        deploy.start(2, 1);
        let read = deploy.read(2);
        deploy.run_for(15_000);
        assert!(!matches!(deploy.cluster.outcome(read), Some(super::Outcome::Done { .. })));
        deploy.start(1, 1);
        deploy.assert_old_fees(2);
    }
}

#[test]
fn a_node_that_differs_again_is_not_ready_until_its_program_leads() {
    for mut deploy in deploys(false) {
        deploy.stop_cleanly(2);
        deploy.write_and_wait(1);
        deploy.start(2, 1);
        deploy.assert_old_fees(2);
        assert_eq!(deploy.cluster.server(2).self_check().refusal, None);
        deploy.write_and_wait(1);
        deploy.assert_old_fees(3);
        let refusal = deploy.cluster.server(2).self_check().refusal.unwrap();
        assert!(refusal.contains("had just been repaired"), "{refusal}");
        [3, 1].into_iter().for_each(|id| deploy.replace(id, 1));
        assert_eq!(deploy.cluster.server(2).self_check().refusal, None);
    }
}

#[test]
fn a_stop_reports_a_check_that_could_not_finish() {
    for (mut deploy, id) in deploys(false).zip([1, 2]) {
        deploy.cluster.isolate(id);
        let failure = deploy.stop_cleanly(id).unwrap();
        assert!(failure.contains("could not compare its state"), "{failure}");
    }
}

#[test]
fn no_clean_deploy_changes_a_large_state() {
    for seed in 0..24 {
        let random = &mut StdRng::seed_from_u64(seed);
        let edit = *[Edit::Fee, Edit::NewFieldAndFee].choose(random).unwrap();
        let release = Release { edit, version: 1, is_cheap: false };
        let mut deploy = Deploy::new(release, 3, seed % 3 == 0);
        let mut acknowledged = Vec::new();
        for _ in 0..10 {
            deploy.run_for(3_000);
            let leader = deploy.cluster.leader_among(&deploy.data_nodes).unwrap();
            deploy.write_and_wait(leader);
            let fees = deploy.fees(leader);
            assert_eq!(fees[..fees.len() - 1], acknowledged, "seed {seed}: {:#?}", deploy.history);
            acknowledged = fees;
            let id = *deploy.data_nodes.choose(random).unwrap();
            match random.random_range(0..3) {
                0 => drop(
                    deploy.cluster.server_mut(leader).administer(Order::HandOver(Some(NodeId(id)))),
                ),
                _ => deploy.replace(id, random.random_range(0..2)),
            }
        }
    }
}
