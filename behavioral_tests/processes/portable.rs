//! The fallbacks for macOS, forced on Linux.

use std::fs;

use servers::os::{PORTABLE_VARIABLE, is_linux};

use crate::common::cluster::{Cluster, ask, await_some, ok};

/// Only the fallback needs a thread to notice the end of the parent.
fn uses_fallbacks(cluster: &mut Cluster) -> bool {
    let pid = cluster.node(1).pid().expect("it runs");
    let threads = fs::read_dir(format!("/proc/{pid}/task")).expect("it runs").flatten();
    let mut names = threads.flat_map(|thread| fs::read(thread.path().join("comm")));
    names.any(|name| name == b"parent-watch\n")
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn the_variable_forces_the_fallbacks_of_a_debug_build_and_nodes_inherit_it() {
    assert_eq!(uses_fallbacks(&mut Cluster::start_new(1, &[])), !is_linux());

    let mut forced = Cluster::start_new(1, &[(PORTABLE_VARIABLE, "1")]);
    assert_eq!(uses_fallbacks(&mut forced), cfg!(debug_assertions));
    let mut client = forced.client(1);
    assert_eq!(ask(&mut client, &["SET", "a", "1"]), ok());
    assert!(forced.info(1).text("used_cpu_user").parse::<f64>().is_ok());
    let ram = allocator::os::physical_memory().expect("known");
    await_some("a limit from the RAM", || {
        (ram / 16..ram).contains(&forced.info(1).number("maxmemory")).then_some(())
    });
}
