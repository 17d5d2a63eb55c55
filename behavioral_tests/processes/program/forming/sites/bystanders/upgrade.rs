//! A copy that this version restores beside a cluster that still runs 0.5.0.

use std::process::{Command, Stdio};

use super::{STANDBY, Site};
use crate::common::Process;
use crate::common::cluster::await_some;
use crate::program::output::{done, failed};

#[test]
#[ignore = "needs the newest released program in $RELEASED_RAFT"]
fn a_restore_refuses_a_copy_that_version_0_5_would_take_for_a_rival() {
    let released = std::env::var("RELEASED_RAFT").expect("$RELEASED_RAFT");
    let site = Site { listed: 2, ..Site::new() };
    let old = |node: usize, line: &str| {
        let new = site.raft(node, &Vec::from_iter(line.split(' ')));
        let mut command = Command::new(&released);
        command.args(line.split(' ')).current_dir(site.directory.path());
        command.envs(new.get_envs().filter_map(|(name, value)| Some((name, value?))));
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    };
    let voter = Process::start(&mut old(0, "serve"));
    let production = Process::start(old(1, "serve").envs(STANDBY));
    site.awaits(0, &["member", "list"], |list| list.contains("stands by"));
    site.ok(0, "cli set kept yes");
    site.await_key(1);
    drop(voter);
    await_some("a takeover", || {
        old(1, "takeover --force --yes").output().ok().filter(|it| it.status.success())
    });
    site.ok(1, &format!("backup after --at {}", site.address(1)));

    failed(&site.run_alone(2, "restore after"), 1, "would take the copy for a rival");
    let _spare = site.start_alone(3);
    site.awaits(3, &["cli", "set", "kept", "no"], |_| true);
    let plan = "restore after --cluster --plan";
    failed(&site.run_alone(3, plan), 1, "would take the copy for a rival");
    // An emptied host that lists the running cluster's leader replaces that cluster.
    site.empty(0);
    site.ok(0, "restore after");

    drop(production);
    let _upgraded = site.start_serving(1);
    done(&site.run_alone(2, "restore after"));
    done(&site.run_alone(3, plan));
}
