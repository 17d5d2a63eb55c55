//! The prompts of `raft demo` and `raft cli` on a terminal: Ctrl-C, Ctrl-D and completion.

use std::fs::File;
use std::io::{Read, Write};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::thread;
use std::time::Instant;

use rustix::process::{Pid, Signal, kill_process};
use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};

use crate::common::cluster::Cluster;
use crate::common::{PATIENCE, raft};

const CTRL_C: &str = "\x03";
const CTRL_D: &str = "\x04";

/// A program on a pseudo-terminal of its own. It is killed when this is dropped.
struct Terminal {
    child: Child,
    keys: File,
    screen: Receiver<Vec<u8>>,
    /// Output that [`Terminal::shows`] has not gone through yet.
    shown: String,
}

impl Terminal {
    fn start(command: &mut Command) -> Terminal {
        let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
        let ours = openpt(flags).expect("a terminal");
        grantpt(&ours).and_then(|()| unlockpt(&ours)).expect("ours");
        let name = ptsname(&ours, Vec::new()).expect("a name").into_string().expect("text");
        let theirs = File::options().read(true).write(true).open(name).expect("its other end");
        let end = || Stdio::from(theirs.try_clone().expect("a descriptor"));
        let command = command.env("TERM", "xterm").stdin(end()).stdout(end()).stderr(end());
        let child = command.spawn().expect("it starts");
        let keys = File::from(ours);
        let mut screen = keys.try_clone().expect("a descriptor");
        let (sender, receiver) = channel();
        thread::spawn(move || {
            let mut bytes = [0; 4096];
            while let Ok(length @ 1..) = screen.read(&mut bytes) {
                if sender.send(bytes[..length].to_vec()).is_err() {
                    break;
                }
            }
        });
        Terminal { child, keys, screen: receiver, shown: String::new() }
    }

    fn types(&mut self, text: &str) {
        self.keys.write_all(text.as_bytes()).expect("it reads");
    }

    /// Waits until a text is shown after the one that was waited for before.
    fn shows(&mut self, text: &str) {
        let start = Instant::now();
        loop {
            if let Some(at) = self.shown.find(text) {
                self.shown.drain(..at + text.len());
                return;
            }
            let left = PATIENCE.saturating_sub(start.elapsed());
            let more = self.screen.recv_timeout(left);
            let more = more.unwrap_or_else(|_| panic!("no {text:?} in {:?}", self.shown));
            self.shown.push_str(&String::from_utf8_lossy(&more));
        }
    }

    /// Sends SIGINT, as a terminal does on Ctrl-C while no line is edited.
    fn interrupts(&self) {
        kill_process(Pid::from_child(&self.child), Signal::INT).expect("it runs");
    }

    fn ends_well(mut self) {
        assert!(self.child.wait().expect("a child").success(), "{}", self.shown);
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[test]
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
    demo.shows("counting in the background");
    demo.shows("raft> ");
    demo.types(CTRL_C);
    demo.shows(" counts in ");
    demo.shows("raft> ");
    demo.types(CTRL_C);
    demo.shows("Ctrl-D or quit ends");
    demo.shows("raft> ");
    demo.types(CTRL_D);
    demo.ends_well();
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
    cli.ends_well();
}
