//! How our cluster does each piece of work.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::{fs, thread};

use anyhow::Context;

use super::{POLL_INTERVAL, Subject, Work, ask, run, write};
use crate::series::{Bed, startup_time};
use benchmark::machine;

/// Number of writes that an old node misses: more than a leader keeps behind a snapshot.
const MISSED: u64 = 8_000;

impl Bed<'_> {
    fn process(&self, node: usize) -> anyhow::Result<u32> {
        self.hosted.cluster.nodes[node - 1].pid().context("a node has exited")
    }

    fn snapshot(&self, node: usize) -> anyhow::Result<()> {
        ask(self.hosted.address(node)?, &["RAFT.SNAPSHOT"]).map(drop)
    }
}

impl Subject for Bed<'_> {
    fn main(&self) -> anyhow::Result<(SocketAddr, u32)> {
        Ok((self.hosted.address(self.leader)?, self.process(self.leader)?))
    }

    fn settle(&mut self) -> anyhow::Result<()> {
        let begin = |address| thread::spawn(move || ask(address, &["RAFT.SNAPSHOT"]).map(drop));
        let begun = Vec::from_iter(self.hosted.all_addresses()?.into_iter().map(begin));
        begun.into_iter().try_for_each(|each| each.join().expect("it does not panic"))
    }

    fn prepare(&mut self, work: Work) -> anyhow::Result<()> {
        if !matches!(work, Work::Snapshot | Work::Backup) {
            self.hosted.cluster.node(self.follower).kill()?;
        }
        if work == Work::EmptyNode {
            fs::remove_dir_all(self.hosted.cluster.data_directory(self.follower))?;
        } else if work == Work::OldNode {
            let (held, leader) = (self.hosted.cluster.highest_commit_index(), self.leader);
            write(self.main()?.0, MISSED)?;
            self.snapshot(leader)?;
            self.hosted.wait_until("the log was not compacted", POLL_INTERVAL, |cluster| {
                cluster.views()[leader - 1].as_ref().is_some_and(|view| view.first > held + 1)
            })?;
        }
        Ok(())
    }

    fn perform(&mut self, work: Work, file: &Path) -> anyhow::Result<Option<u64>> {
        let (address, id) = self.main()?;
        match work {
            Work::Snapshot => self.snapshot(self.leader).map(|()| machine::peak_memory(id)),
            Work::Backup => {
                let at = format!("--at={address}");
                run(Command::new(self.place.program()?).args(["backup", &at]).arg(file))
            }
            Work::Restart | Work::EmptyNode | Work::OldNode => {
                self.hosted.cluster.start_node(self.follower)?;
                // The second time is for what was written meanwhile.
                for _ in 0..2 {
                    let committed = self.hosted.cluster.highest_commit_index();
                    startup_time::until_serves(&mut self.hosted, self.follower, committed)?;
                }
                Ok(machine::peak_memory(self.process(self.follower)?))
            }
        }
    }
}
