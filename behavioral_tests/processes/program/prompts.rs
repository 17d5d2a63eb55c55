//! The prompts of `raft demo` and `raft cli` on a terminal: Ctrl-C, Ctrl-D and completion.

use crate::common::cluster::Cluster;
use crate::common::raft;
use crate::common::terminal::Terminal;

const CTRL_C: &str = "\x03";
const CTRL_D: &str = "\x04";

#[test]
#[ignore = "slow"]
fn ctrl_c_ends_what_the_demonstration_does_and_not_the_cluster() {
    let mut demo = Terminal::start(raft().arg("demo"));
    demo.shows("raft> ");
    demo.types("set a 1");
    demo.shows("set a 1");
    demo.types(CTRL_C);
    demo.shows("raft> ");
    demo.types("get a\r");
    demo.shows("(nil)");
    demo.types("chaos 1h\r");
    demo.shows(" s  ");
    demo.interrupts();
    demo.shows("stopped after ");
    demo.shows("healed; all nodes run");
    demo.types("incr hits\r");
    demo.shows("(integer) 1");
    demo.types("load on\r");
    demo.shows("incrementing a counter in the background");
    demo.shows("raft> ");
    demo.types(CTRL_C);
    demo.shows(" increments in ");
    demo.shows("raft> ");
    demo.types(CTRL_C);
    demo.shows("Ctrl-D or quit stops");
    demo.shows("raft> ");
    demo.types(CTRL_D);
    demo.ends_with(0);
}

#[test]
fn at_the_prompt_of_cli_ctrl_c_drops_a_line_and_ctrl_d_ends() {
    let cluster = Cluster::start_new(1, &[]);
    let mut cli = Terminal::start(raft().args(["cli", "--at", &cluster.address(1)]));
    cli.shows("> ");
    cli.types("set a 1");
    cli.shows("set a 1");
    cli.types(CTRL_C);
    cli.shows("> ");
    cli.types("get a\r");
    cli.shows("(nil)");
    cli.shows("> ");
    cli.types("persi\t");
    cli.shows("persist ");
    cli.types("a\r");
    cli.shows("(integer) 0");
    cli.shows("> ");
    cli.types(CTRL_D);
    cli.ends_with(0);
}
