//! How Redis does each piece of work. Its snapshot is the rewrite of its append-only file.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::Instant;

use anyhow::{Context, ensure};
use client::info::Info;

use super::{POLL_INTERVAL, Subject, TIMEOUT, Work, ask, run, write};
use benchmark::directory::BenchDirectory;
use benchmark::machine;
use benchmark::redis::Redis;

/// A master, and a server that becomes its replica.
pub struct Pair {
    master: Redis,
    replica: Redis,
}

impl Pair {
    /// Returns `None` if redis-server is not installed.
    pub fn start(place: &BenchDirectory) -> anyhow::Result<Option<Pair>> {
        let Some((master, replica)) = Redis::start(place)?.zip(Redis::start(place)?) else {
            return Ok(None);
        };
        ask(replica.address, &["CONFIG", "SET", "appendonly", "no"])?;
        Ok(Some(Pair { master, replica }))
    }
}

fn info(server: &Redis) -> anyhow::Result<Info> {
    Info::of(&ask(server.address, &["INFO"])?).context("redis-server has no INFO")
}

/// Waits for a state of a server. Returns the most memory that it has had.
fn until(server: &Redis, holds: impl Fn(Info) -> bool) -> anyhow::Result<Option<u64>> {
    let begin = Instant::now();
    while !holds(info(server)?) {
        ensure!(begin.elapsed() < TIMEOUT, "redis-server does not finish");
        thread::sleep(POLL_INTERVAL);
    }
    Ok(machine::peak_memory(server.id()))
}

impl Subject for Pair {
    fn main(&self) -> anyhow::Result<(SocketAddr, u32)> {
        Ok((self.master.address, self.master.id()))
    }

    fn settle(&mut self) -> anyhow::Result<()> {
        Ok(()) // it begins nothing by itself
    }

    fn prepare(&mut self, work: Work) -> anyhow::Result<()> {
        let (master, replica) = (self.master.address, self.replica.address);
        ask(master, &["CONFIG", "SET", "repl-diskless-sync-delay", "0"])?;
        ask(master, &["CONFIG", "SET", "client-output-buffer-limit", "replica 0 0 0"])?;
        match work {
            Work::Snapshot | Work::Backup => {}
            Work::Restart => self.master.kill(),
            Work::EmptyNode | Work::OldNode => {
                ask(replica, &["REPLICAOF", "NO", "ONE"])?;
                write(replica, 1)?; // so that it needs a full copy
            }
        }
        if work == Work::EmptyNode {
            ask(replica, &["FLUSHALL"])?;
        }
        Ok(())
    }

    fn perform(&mut self, work: Work, file: &Path) -> anyhow::Result<Option<u64>> {
        let port = self.master.address.port().to_string();
        match work {
            Work::Snapshot => {
                ask(self.master.address, &["BGREWRITEAOF"])?;
                until(&self.master, |info| info.number("aof_rewrite_in_progress") == Some(0))
            }
            Work::Backup => run(Command::new("redis-cli").args(["-p", &port, "--rdb"]).arg(file)),
            Work::Restart => self.master.restart().map(|()| machine::peak_memory(self.master.id())),
            Work::EmptyNode | Work::OldNode => {
                ask(self.replica.address, &["REPLICAOF", "127.0.0.1", &port])?;
                until(&self.replica, |info| info.text("master_link_status") == Some("up"))?;
                let written = info(&self.master)?.number("master_repl_offset");
                until(&self.replica, |info| info.number("slave_repl_offset") >= written)
            }
        }
    }
}
