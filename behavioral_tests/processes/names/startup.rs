//! How a node without `RAFT_NAME` finds out which member it is.

use std::path::Path;

use super::*;
use crate::common::cluster::CALM;
use crate::program::encryption::fails;

/// Returns the command for a node without a name. The test has a network of its own, so the ports
/// are free.
fn serve(directory: &Path, members: &str, data: &str) -> Command {
    let mut command = raft();
    command.args(["serve", "--data", data]).current_dir(directory).envs(CALM).envs([
        ("RAFT_CLUSTER_MEMBERS", members),
        ("RAFT_CLUSTER_SECRET", "the secret of all these nodes"),
    ]);
    command
}

#[test]
#[ignore = "needs the right to make namespaces"]
fn the_data_directory_decides_between_the_members_on_a_host_but_a_clone_gets_no_name() {
    if !namespace::is_inside(&["--net"]) {
        return;
    }
    let (names, directory) = (Names::new(""), tempfile::tempdir().expect("a directory"));
    for family in ["ipv4", "ipv6"] {
        let file = format!("/proc/sys/net/{family}/ip_nonlocal_bind");
        fs::write(file, "1").expect("a setting of this network");
    }
    ip(&["address add 192.0.2.1/32 dev lo"]);
    let serve = |data| serve(directory.path(), "x=x.test:7001,y=y.test:7002", data);
    let together = "192.0.2.1 x.test y.test\n";
    names.tell(together);
    assert_eq!(fails(&mut serve("x"), "the addresses of several members"), Some(64));
    let nodes = ["x", "y"].map(|name| Process::start(serve(name).env("RAFT_NAME", name)));
    ["127.0.0.1:7001", "127.0.0.1:7002"].into_iter().for_each(await_write);
    drop(nodes);

    for elsewhere in ["192.0.2.9", "2001:db8::9"] {
        names.tell(&format!("{elsewhere} x.test y.test\n"));
        assert_eq!(fails(&mut serve("x"), "is not an address of this host"), Some(64));
    }

    names.tell("");
    let mut nodes = ["x", "y"].map(|data| Process::start(&mut serve(data)));
    for node in &mut nodes {
        node.log_where(|line| line.contains("waiting for a name to resolve"));
    }
    names.tell(together);
    await_write("127.0.0.1:7001");
}
