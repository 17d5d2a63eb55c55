//! The backups, archives and drills of docs/backups.md.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Child;
use std::thread;
use std::time::{Duration, Instant, UNIX_EPOCH};

use anyhow::{Context, Result, bail, ensure};
use client::Reply;
use rand::RngExt;
use rustix::process::{Pid, Signal, kill_process};
use testbed::os::ProcessHandle;

use crate::cluster_options::TIMEOUT;
use crate::random_operator::application::LIST;
use crate::random_operator::deployment::{Deployment, HostId, Standing};
use crate::random_operator::ledger::Contents;

/// How long the archiver's supervisor waits before a restart.
const RESTART_DELAY: Duration = Duration::from_secs(2);
/// Twice the distance that the manual allows between the log's times and the clocks.
const CLOCK_MARGIN: Duration = Duration::from_millis(500);
/// The exit code for damaged files.
const DAMAGED: Option<i32> = Some(65);

/// Something that can be restored, and what the restore must yield.
#[derive(Clone, Debug)]
pub struct Backup {
    /// The arguments of `raft restore`.
    pub source: String,
    pub contents: Contents,
    pub cluster: String,
    /// The name of each member and of each host of a lost site, and whether it voted.
    pub roles: Vec<(String, bool)>,
    pub password: Option<String>,
}

/// The service `raft-archive`, which is active on one host.
pub struct Archiver {
    pub host: HostId,
    process: Child,
    started: Instant,
}

impl Drop for Archiver {
    fn drop(&mut self) {
        // These fail only if it has ended already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn now() -> Duration {
    UNIX_EPOCH.elapsed().unwrap_or_default()
}

/// Flips a bit in the middle of the file with this ending that was written last.
fn damage_newest(directory: &str, ending: &str) -> Result<PathBuf> {
    let files = fs::read_dir(directory)?.flatten().map(|file| file.path());
    let files = files.filter(|file| file.extension().is_some_and(|it| it == ending));
    let newest = files.max_by_key(|file| file.metadata().and_then(|it| it.modified()).ok());
    let newest = newest.with_context(|| format!("{directory} has no file to damage"))?;
    flip_bit(&newest).map(|()| newest)
}

fn flip_bit(file: &Path) -> Result<()> {
    let mut bytes = fs::read(file)?;
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    Ok(fs::write(file, bytes)?)
}

impl Deployment<'_> {
    pub(super) fn archives(&self) -> bool {
        self.archiver.is_some()
    }

    pub(super) fn has_local_place(&self) -> bool {
        self.setup.remote.is_none()
    }

    /// Returns the place of the scheduled backups and the archive.
    pub(super) fn place(&self) -> String {
        match &self.setup.remote {
            Some(remote) => {
                format!("{remote}/{}", self.directory.file_name().unwrap_or_default().display())
            }
            None => self.directory.join("backups").display().to_string(),
        }
    }

    fn archive(&self) -> String {
        format!("{}/archive-{}", self.place(), self.cluster)
    }

    /// Describes a source with the present roles and credentials.
    pub(super) fn describe(&self, source: String, contents: Contents) -> Backup {
        let members = self.members().into_iter().map(|host| (self.name(host), self[host].votes()));
        let lost = self.lost_hosts().into_iter().map(|host| (self.name(host), false));
        Backup {
            source,
            contents,
            cluster: self.cluster.clone(),
            roles: members.chain(lost).collect(),
            password: self.credentials.password.clone(),
        }
    }

    pub(super) fn back_up(&mut self) -> Result<()> {
        let host = self.any_host()?;
        self.back_up_on(host).map(drop)
    }

    /// "Take a backup".
    pub(super) fn back_up_on(&mut self, host: HostId) -> Result<Backup> {
        let (file, least) = (self.new_path("backup.raft"), self.application.acknowledged());
        let line = format!("backup {file}");
        // The file appears only when it is complete, so one that exists must be right.
        if !(self.maybe_interrupt(host, &line, &[])? && Path::new(&file).exists()) {
            self.insist(host, &line)?;
        }
        self.insist(host, &format!("inspect {file}"))?;
        let Reply::Integer(most) = self.send(&["LLEN", LIST])? else { bail!("no length") };
        let contents =
            Contents { ledger: self.application.ledger(), lengths: least..=most as usize };
        let backup = self.describe(file, contents);
        self.backups.push(backup.clone());
        // A restore that does nothing must differ from one that works.
        self.await_writes("the cluster refuses writes").map(|()| backup)
    }

    /// "Scheduled backups". Returns the path of the new one.
    fn back_up_to(&mut self, place: &str) -> Result<String> {
        // Their names have the time in seconds.
        thread::sleep(Duration::from_secs(1));
        let (host, line) = (self.any_host()?, format!("backup --to {place} --keep 3"));
        let outcome = self.insist(host, &line)?;
        let file = outcome.text.split_whitespace().find(|word| word.ends_with(".raft"));
        file.map(str::to_owned).ok_or_else(|| outcome.error("names no file"))
    }

    pub(super) fn start_archiver(&mut self, host: HostId) -> Result<()> {
        self.archiver = None;
        self.note(format_args!("start the archiver on {}", self.name(host)));
        let log = self.directory.join("archiver.log");
        let log = File::options().create(true).append(true).open(log)?;
        let process = self.spawn(host, &format!("archive {} --interval 1s", self.place()), &log)?;
        self.archiver = Some(Archiver { host, process, started: Instant::now() });
        Ok(())
    }

    /// Stops the archiver as systemd does. Returns whether it has exited with 0.
    fn stop_archiver(&mut self) -> Result<bool> {
        let Some(mut archiver) = self.archiver.take() else { return Ok(false) };
        self.note(format_args!("stop the archiver"));
        if archiver.process.try_wait()?.is_none() {
            kill_process(Pid::from_child(&archiver.process), Signal::TERM)?;
            let has_ended = ProcessHandle::open(archiver.process.id())?.ends_within(TIMEOUT);
            ensure!(has_ended, "the archiver ignores SIGTERM");
        }
        Ok(archiver.process.wait()?.success())
    }

    pub(super) fn restart_archiver(&mut self) -> Result<()> {
        let Some(host) = self.archiver.as_ref().map(|it| it.host) else { return Ok(()) };
        self.stop_archiver()?;
        self.start_archiver(host)
    }

    pub(in crate::random_operator) fn supervise_archiver(&mut self) -> Result<()> {
        if let Some(archiver) = &mut self.archiver
            && archiver.started.elapsed() > RESTART_DELAY
            && archiver.process.try_wait()?.is_some()
        {
            return self.restart_archiver();
        }
        Ok(())
    }

    /// Starts the archiver on another host if its own has left the cluster.
    pub(super) fn keep_archiving(&mut self) -> Result<()> {
        if self.archiver.as_ref().is_some_and(|it| self[it.host].standing != Standing::Member) {
            let host = self.any_host()?;
            self.start_archiver(host)?;
        }
        Ok(())
    }

    /// Waits until the status says that the archive, if there is one, restores the present moment.
    pub(in crate::random_operator) fn await_archive(&mut self) -> Result<()> {
        if !self.archives() {
            return Ok(());
        }
        let goal = now().as_micros() as u64;
        self.wait_for("the archive does not get the latest writes", |this| {
            let status = this.status()?;
            ensure!(status.archived_until_us() >= Some(goal), "{:?}", status.archives);
            Ok(())
        })
    }

    /// "Continuous backup": starts the archiver, or moves it to any host, whose node may be down.
    pub(super) fn move_archiver(&mut self) -> Result<()> {
        if self.chance(0.5) {
            self.stop_archiver()?;
        }
        let hosts =
            if self.has_faults() && self.chance(0.5) { self.faulty() } else { self.members() };
        let host = self.choose(hosts)?;
        self.start_archiver(host)
    }

    /// Stops the archiver while the scheduled backups go on. A restore of the archive must then not
    /// pass over the newer backup in silence.
    pub(super) fn interrupt_archive(&mut self) -> Result<()> {
        let (host, archive) = (self.any_host()?, self.archive());
        ensure!(self.stop_archiver()?, "the archiver fails when it is stopped");
        self.await_writes("the cluster refuses writes")?;
        let newer = self.back_up_to(&self.place())?;
        let line = format!("restore {archive} --save {}", self.new_path("saved.raft"));
        let outcome = self.insist(host, &line)?;
        let name = newer.rsplit('/').next().unwrap_or_default();
        ensure!(outcome.text.contains(name), outcome.error("does not mention a newer backup"));
        self.start_archiver(host)
    }

    /// Notes a time between two writes, for a later `raft restore --until`.
    pub(super) fn mark_moment(&mut self) -> Result<()> {
        self.application.stop();
        let Reply::Integer(length) = self.send(&["LLEN", LIST])? else { bail!("no length") };
        let moment = Duration::from_secs((now() + CLOCK_MARGIN).as_secs() + 1);
        thread::sleep((moment + CLOCK_MARGIN).saturating_sub(now()));
        let lengths = length as usize..=length as usize;
        let contents = Contents { ledger: self.application.ledger(), lengths };
        let source = format!("{} --until @{}", self.archive(), moment.as_secs());
        self.backups.push(self.describe(source, contents));
        self.application.start();
        Ok(())
    }

    /// Stops the application, and returns the whole archive as a source. It has the writes that were
    /// acknowledged before the time that the status has reported.
    pub(super) fn whole_archive(&mut self) -> Result<Backup> {
        let least = self.application.acknowledged();
        thread::sleep(CLOCK_MARGIN);
        self.await_archive()?;
        self.application.stop();
        Ok(self.describe(self.place(), self.application.ledger().at_least(least)))
    }

    /// "Undo a mistake".
    pub(super) fn undo_mistake(&mut self) -> Result<()> {
        let key = format!("shop:cart:{}", self.random.random::<u32>());
        self.send(&["SET", &key, "full"])?;
        self.send(&["DEL", &key])?;
        let (host, archive) = (self.any_host()?, self.archive());
        let until = self.wait_for("`raft inspect` does not find a mistake", |this| {
            let outcome = this.run(host, &format!("inspect {archive} --keys {key}"))?;
            let line = outcome.text.lines().rfind(|line| line.contains(&format!("del {key}")));
            let until = line.and_then(|line| line.split("--until ").nth(1)?.split(' ').next());
            until.map(str::to_owned).ok_or_else(|| outcome.error("lists no deletion"))
        })?;
        let line = format!("import {archive} --until {until} --keys {key}");
        self.maybe_interrupt(host, &line, &[])?;
        let outcome = self.insist(host, &line)?;
        let is_back = self.send(&["GET", &key])? == Reply::Bulk(b"full".into());
        ensure!(is_back, outcome.error("succeeds, but the key is missing"));
        Ok(())
    }

    /// "Test your backups".
    pub(super) fn drill(&mut self) -> Result<()> {
        let place = self.place();
        self.back_up_to(&place)?;
        let (host, line) = (self.any_host()?, format!("restore {place} --drill"));
        self.maybe_interrupt(host, &line, &[])?;
        let outcome = self.insist(host, &line)?;
        // A digest is recorded only if a second node has confirmed it.
        let is_compared = self.has_faults() || outcome.text.contains("match the digest");
        ensure!(is_compared, outcome.error("compares no digest"));
        Ok(())
    }

    /// Runs a drill that must find damage, and waits for the nodes' warning.
    fn fail_drill(&mut self, host: HostId) -> Result<()> {
        let outcome = self.persist(host, &format!("restore {} --drill", self.place()))?;
        ensure!(outcome.code == DAMAGED, outcome.error("does not report a damaged file"));
        self.wait_for("the nodes do not warn of a failed drill", |this| {
            ensure!(this.status()?.warns_of("drill-failed"), "no warning");
            Ok(())
        })
    }

    /// Follows the advice after a failed drill, which is to take a new backup.
    fn repair_place(&mut self, host: HostId) -> Result<()> {
        self.back_up_to(&self.place())?;
        let line = format!("restore {} --drill", self.place());
        let outcome = self.repeat_while(host, &line, |_, _| true)?;
        ensure!(outcome.is_success(), outcome.error("still fails after a new backup"));
        Ok(())
    }

    /// A drill finds a damaged backup, and a drill of another place must not hide that.
    pub(super) fn damage_backup(&mut self) -> Result<()> {
        let (host, file) = (self.any_host()?, self.back_up_to(&self.place())?);
        flip_bit(Path::new(&file))?;
        self.fail_drill(host)?;
        if self.chance(0.5) {
            let other = self.new_path("place");
            self.back_up_to(&other)?;
            let outcome = self.insist(host, &format!("restore {other} --drill"))?;
            let status = self.wait_for("the cluster has no leader", Self::status)?;
            ensure!(status.warns_of("drill-failed"), outcome.error("hides a failed drill"));
        }
        self.repair_place(host)
    }

    pub(super) fn damage_archive(&mut self) -> Result<()> {
        let (host, archive) = (self.any_host()?, self.archive());
        self.await_writes("the cluster refuses writes")?;
        self.await_archive()?;
        let file = damage_newest(&archive, "log")?;
        self.note(format_args!("damaged {}", file.display()));
        self.fail_drill(host)?;
        self.repair_place(host)
    }
}
