//! A rolling upgrade from the newest release, on a cluster of the current shape. The check `upgrades`
//! does the same on a plain cluster.

use std::path::Path;

use behavioral_tests::operator::Operator;
use behavioral_tests::rolling_upgrade;

use crate::common::cluster::{Cluster, builder};
use crate::common::program;
use crate::common::shape::tool_variables;

#[test]
#[ignore = "needs the newest released program in $RELEASED_RAFT"]
fn a_cluster_is_upgraded_node_by_node_under_load() {
    let released = std::env::var("RELEASED_RAFT").expect("$RELEASED_RAFT");
    let mut cluster = Cluster::create(&builder(3, &[]).program(Path::new(&released)));
    cluster.start_all();
    cluster.caught_up();
    let (addresses, variables) = (cluster.addresses(), tool_variables());
    let operator = Operator { program: program().into(), addresses, variables };
    rolling_upgrade::run(&mut cluster, operator).unwrap_or_else(|error| panic!("{error:#}"));
}
