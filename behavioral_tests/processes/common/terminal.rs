//! A program at a terminal, as a person runs it.

use std::fs::File;
use std::io::{Read, Write};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::thread;
use std::time::Instant;

use rustix::fs::{Mode, OFlags, open};
use rustix::process::{Pid, Signal, kill_process};
use rustix::pty::{grantpt, ptsname, unlockpt};

use super::TIMEOUT;

/// A program on a pseudo-terminal of its own. It is killed when this is dropped.
pub struct Terminal {
    child: Child,
    keys: File,
    screen: Receiver<Vec<u8>>,
    /// Output that [`Terminal::shows`] has not gone through yet.
    shown: String,
}

impl Terminal {
    pub fn start(command: &mut Command) -> Terminal {
        // Unlike `posix_openpt` on macOS, this closes the descriptor in children.
        let ours =
            open("/dev/ptmx", OFlags::RDWR | OFlags::NOCTTY | OFlags::CLOEXEC, Mode::empty());
        let ours = ours.expect("a terminal");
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

    pub fn types(&mut self, text: &str) {
        self.keys.write_all(text.as_bytes()).expect("it reads");
    }

    /// Waits until a text is shown after the one that was waited for before.
    pub fn shows(&mut self, text: &str) {
        let start = Instant::now();
        loop {
            if let Some(at) = self.shown.find(text) {
                self.shown.drain(..at + text.len());
                return;
            }
            let left = TIMEOUT.saturating_sub(start.elapsed());
            let more = self.screen.recv_timeout(left);
            let more = more.unwrap_or_else(|_| panic!("no {text:?} in {:?}", self.shown));
            self.shown.push_str(&String::from_utf8_lossy(&more));
        }
    }

    /// Sends SIGINT, as a terminal does on Ctrl-C while no line is edited.
    pub fn interrupts(&self) {
        kill_process(Pid::from_child(&self.child), Signal::INT).expect("it runs");
    }

    pub fn ends_with(mut self, code: i32) {
        assert_eq!(self.child.wait().expect("a child").code(), Some(code), "{}", self.shown);
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
