//! The scenarios of the model of forced takeovers, restores and recoveries.

use models::scenario::holds;

#[test]
fn a_crash_at_any_step_is_repaired_by_repeating() {
    holds("T0", 1);
}

#[test]
fn any_standby_can_be_lost() {
    holds("T1", 1);
}

#[test]
fn either_of_two_standbys_can_be_lost() {
    holds("T2", 1);
}

#[test]
fn a_cancelled_founder_takes_no_writes_away() {
    holds("T3", 1);
}

#[test]
fn force_and_cancel_at_once_do_not_both_succeed() {
    holds("T4", 1);
}

#[test]
fn two_operators_make_one_successor() {
    holds("T5", 1);
}

#[test]
fn the_newest_log_names_the_standbys() {
    holds("T6", 1);
}

#[test]
fn of_two_successors_one_goes_on() {
    holds("T7", 1);
}

#[test]
fn an_abandoned_successor_stops_nobody() {
    holds("T8", 1);
}

#[test]
fn three_takeovers_lose_nothing() {
    holds("T9", 1);
}

#[test]
fn one_wrong_clock_moves_no_time() {
    holds("T10", 1);
}

#[test]
fn rebuilt_hosts_get_the_role_of_their_site() {
    holds("T11", 1);
}

#[test]
fn a_failed_rejoin_leaves_a_way_on() {
    holds("T12", 1);
}

#[test]
fn the_first_site_may_return_at_any_moment() {
    holds("T13", 1);
}

#[test]
fn a_standby_with_newer_writes_is_not_overwritten() {
    holds("T14", 1);
}

#[test]
fn an_empty_standby_joins_the_successor() {
    holds("T15", 1);
}

#[test]
fn a_crashed_restore_is_repaired_by_repeating() {
    holds("T16", 1);
}

#[test]
fn a_crashed_recovery_is_repaired_by_repeating() {
    holds("T17", 1);
}

#[test]
fn any_host_can_be_lost_during_a_recovery() {
    holds("T18", 1);
}

#[test]
fn a_recovery_keeps_a_write_that_arrives_meanwhile() {
    holds("T19", 1);
}

#[test]
fn a_recovery_waits_for_a_silent_host() {
    holds("T20", 1);
}

#[test]
fn a_recovery_refuses_a_cluster_that_serves() {
    holds("T21", 1);
}

#[test]
fn recover_and_cancel_at_once_do_not_both_succeed() {
    holds("T22", 1);
}

#[test]
fn a_restore_keeps_the_present_voters() {
    holds("T23", 1);
}

#[test]
fn hosts_that_a_restore_left_out_stop_and_rejoin() {
    holds("T24", 1);
}

#[test]
fn a_restore_completes_while_a_client_writes() {
    holds("T25", 1);
}

#[test]
fn the_old_voters_never_serve_beside_the_restored_ones() {
    holds("T26", 1);
}

#[test]
fn a_replaced_disk_does_not_enter_a_successor_again() {
    holds("T27", 1);
}

#[test]
fn a_repeated_recovery_and_a_cancellation_do_not_both_succeed() {
    holds("T28", 1);
}

#[test]
fn a_pinned_id_makes_no_copy_a_successor() {
    holds("T29", 1);
}

#[test]
fn no_copy_stops_production() {
    holds("T30", 1);
}

#[test]
fn an_older_backup_supersedes_the_present_cluster() {
    holds("T31", 1);
}

#[test]
fn stopped_nodes_pass_the_mandate_on() {
    holds("T32", 1);
}

#[test]
fn a_restore_in_place_continues_the_service() {
    holds("T33", 1);
}

#[test]
fn leftover_directories_do_not_outrank_a_forced_choice() {
    holds("T34", 1);
}

#[test]
fn a_forced_choice_outranks_restores_that_it_has_missed() {
    holds("T35", 1);
}

#[test]
fn resuming_outranks_an_unseen_successor() {
    holds("T36", 1);
}

#[test]
fn a_wrong_clock_leaves_one_cluster_and_can_be_corrected() {
    holds("T37", 1);
}

#[test]
fn an_interrupted_move_is_repaired_by_repeating() {
    holds("T38", 1);
}

#[test]
fn a_cancelled_takeover_leaves_one_cluster() {
    holds("T39", 1);
}
