//! Reports this node's access settings to the log, and decides when the node may serve data. Must
//! never add to the log while nothing changes.

use std::collections::BTreeSet;
use std::time::Duration;

use messages::{Level, Operation};
use servers::group::api::{Batch, Status};
use servers::os::lazy_timer;
use states::{Micros, Role};
use store::access_commands;
use store::users::Users;
use store::users::access_policy::Report;

use super::user_sync;
use crate::backend::Backend;
use crate::server::RedisServer;

/// The polling interval while clients may be waiting for the policy.
pub const UNSETTLED_INTERVAL: Duration = Duration::from_millis(5);
const INTERVAL: Duration = Duration::from_secs(1);

/// How long a leader waits for voters that are down, before the others agree without them.
const PATIENCE: Micros = Micros(1_000_000);
/// The same if they were up a moment ago, and are probably only slow to start.
const PATIENCE_AFTER_FORMING: Micros = Micros(10_000_000);

fn own_report(server: &RedisServer, status: &Status, users: &Users) -> Report {
    let salt = users.policy().map_or_else(rand::random, |policy| policy.salt());
    Report {
        node: status.id,
        salt,
        settings: server.access_control.settings(salt),
        predates_policy: server.access_control.predates_policy.get(),
        members: status.membership.all().collect(),
        voters: server.data_voters(status),
        absent: BTreeSet::new(),
    }
}

/// Returns the command by which level 14 learns whether this node has a password, if one is due. A
/// node that `was_recorded` only corrects its entry, or a requirement would return once it is lifted.
fn password_report(
    server: &RedisServer,
    (status, users): (&Status, &Users),
    was_recorded: &mut bool,
) -> Option<Vec<u8>> {
    let holds_data = |node: &_| server.kind_of(*node).holds_data();
    let members = BTreeSet::from_iter(status.membership.all().filter(holds_data));
    let (recorded, has_password) = (users.node_passwords(), server.access_control.has_password());
    let is_holder = recorded.holders.contains(&status.id);
    *was_recorded |= is_holder || recorded.is_required;
    let mut wanted = recorded.clone();
    wanted.report(status.id, has_password, &members);
    ((is_holder || !*was_recorded) && wanted != *recorded)
        .then(|| access_commands::report_password(status.id, has_password, &members))
}

/// Returns whether this node may serve data by the policy that it has fetched. It may not if its
/// own settings are about to change that, or it would briefly accept a password that was replaced.
pub fn settle(server: &RedisServer, status: &Status) -> bool {
    let access_control = &server.access_control;
    access_control.predates_policy.update(|it| it || status.level == Level::FOURTEENTH);
    if !access_control.is_settled.get() && !access_control.has_never_fetched_users() {
        let users = access_control.mirror.users();
        access_control
            .predates_policy
            .update(|it| it || users.policy().is_some_and(|it| it.was_serving()));
        let adopted = |users: &Users| users.agreed_policy().map(|policy| *policy.adopted());
        let is_kept =
            |after: Users| access_control.is_witness || adopted(&after) == adopted(&users);
        access_control.is_settled.set(match adopted(&users) {
            Some(_) => users.after_report(&own_report(server, status, &users)).is_none_or(is_kept),
            None => access_control.predates_policy.get(),
        });
    }
    access_control.is_settled.get()
}

/// Keeps the log's record of this node's settings up to date, and logs any warning about them. The
/// users must have been fetched from the cluster first. Never returns.
pub async fn keep_settings_reported(server: &RedisServer, backend: &impl Backend) {
    let (access_control, clock) = (&server.access_control, server.settings.clock);
    let patience =
        if server.settings.access.is_self_formed { PATIENCE_AFTER_FORMING } else { PATIENCE };
    let (mut followed_at, mut was_recorded) = (clock(), false);
    loop {
        let (status, users) = (backend.status(), access_control.mirror.users());
        let mut report = own_report(server, &status, &users);
        if status.role != Role::Leader {
            followed_at = clock();
        } else if clock() >= followed_at + patience {
            let presence = server.presence.borrow();
            report.absent.extend(presence.iter().filter(|(_, it)| it.is_down).map(|(id, _)| *id));
        }
        // A node without data may know only the first members, and take itself for a majority.
        let may_report = !access_control.is_witness
            && server.has_data(|| status.clone())
            && report.members.contains(&status.id);
        let command = match status.level {
            _ if !may_report || status.level < Level::FOURTEENTH => None,
            Level::FOURTEENTH => password_report(server, (&status, &users), &mut was_recorded),
            _ => users.after_report(&report).map(|_| access_commands::report(&report)),
        };
        let is_due = command.is_some();
        if let Some(command) = command.filter(|_| status.leader.is_some()) {
            // After a failure, the next check finds the same difference.
            let operations = vec![Operation::Command(command.into())];
            backend.submit(Batch { arrived: clock(), operations, stale: None }).await;
        }
        // A witness never receives the users through the log, and other nodes may lag.
        if is_due || access_control.is_witness || !access_control.is_settled.get() {
            user_sync::fetch_if_leader_known(access_control, backend, clock()).await;
        }
        let conflict = server.access_conflict(&status);
        let is_stuck = conflict.is_some() || status.leader.is_none();
        let warning = conflict.or_else(|| access_control.difference());
        if access_control.warning.replace(warning.clone()) != warning {
            warning.iter().for_each(|text| log::warn!("{text}"));
        }
        match settle(server, &status) {
            true => lazy_timer::sleep(INTERVAL).await,
            false if is_stuck => lazy_timer::sleep(20 * UNSETTLED_INTERVAL).await,
            false => tokio::time::sleep(UNSETTLED_INTERVAL).await,
        }
    }
}
