//! The conformance kit against a node of this program: both must agree about `raft.proto`.

mod parts;

use std::net::TcpListener;
use std::thread::{self, JoinHandle};

use grpc::conformance::kit::Process;
use grpc::conformance::{self, Outcome};
use grpc::node::{self, GrpcSettings};
use tokio::sync::oneshot;

/// A node in this process. To kill it is to stop it: the rest would need a program.
struct Node {
    settings: GrpcSettings,
    running: Option<(oneshot::Sender<()>, JoinHandle<()>)>,
}

impl Process for Node {
    fn kill(&mut self) {
        if let Some((stop, thread)) = self.running.take() {
            drop(stop);
            thread.join().expect("a node that does not panic");
        }
    }

    fn start(&mut self) -> Result<(), String> {
        let running = node::start(&self.settings, |_, _| {}).map_err(|error| error.to_string())?;
        let (stop, stopped) = oneshot::channel::<()>();
        let thread = thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            // The sender is only dropped. A node may end by itself, as some rules demand.
            let ended = running.until(async { drop(stopped.await) });
            drop(runtime.expect("a runtime").block_on(ended));
        });
        self.running = Some((stop, thread));
        Ok(())
    }

    fn ended(&mut self) -> Option<String> {
        None // a node that cannot start says so at once
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill();
    }
}

/// A node with an empty directory, and its settings.
fn node() -> Node {
    let free = || TcpListener::bind("127.0.0.1:0").expect("a free port");
    let ports = [free(), free(), free()];
    let mut members = ports.map(|port| port.local_addr().expect("it listens").to_string());
    members.sort_unstable();
    let [first, own, second] = members; // it calls one, and is called by the other
    let data = std::env::temp_dir().join(format!("conformance-{own}"));
    Node { settings: GrpcSettings { own, peers: vec![first, second], data }, running: None }
}

/// Checks a node. Returns the rules that it breaks, with what was said, and those that were not
/// checked.
fn check(own: &str, process: Option<Box<dyn Process>>) -> (Vec<String>, Vec<&'static str>) {
    let (mut broken, mut open) = (Vec::new(), Vec::new());
    let told = conformance::check(own, process, |row| {
        assert_ne!(row.line, 0, "not in raft.proto: {}", row.rule);
        match &row.outcome {
            Outcome::Failed(wrong, exchanged) => {
                broken.push(format!("{}: {wrong:?}\n{}", row.rule, exchanged.join("\n")));
            }
            Outcome::NotChecked(why) => open.push(*why),
            Outcome::Passed => {}
        }
        Ok(())
    });
    told.expect("the kit can play the other members");
    (broken, open)
}

#[test]
fn a_node_of_this_program_keeps_the_rules() {
    let node = node();
    let GrpcSettings { own, data, .. } = node.settings.clone();
    let found = check(&own, Some(Box::new(node)));
    std::fs::remove_dir_all(&data).expect("the node's folder");
    assert_eq!(found, (vec![], vec![]));
}

/// The kit then leaves out what needs that, and goes on to the end.
#[test]
fn a_node_that_somebody_else_has_started_is_checked_too() {
    let mut node = node();
    node.start().expect("it starts");
    let (broken, open) = check(&node.settings.own, None);
    node.kill();
    std::fs::remove_dir_all(&node.settings.data).expect("the node's folder");
    assert_eq!(broken, Vec::<String>::new());
    assert_eq!(open, ["needs --start"; 5]);
}
