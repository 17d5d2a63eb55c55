//! A producer and a worker of BullMQ, which use the proxy, or else find the leader through Sentinel.
//! Every accepted job must be done. It may be done twice, since its worker's lock can expire.

use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;

use anyhow::{Context, Result};

use super::{Run, Workload};
use crate::chaos::locked;
use crate::operator::run_to_end;

const PROGRAMS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../tools/benches/jobs");
const JOBS_PER_SECOND: &str = "2";
const SENTINEL_PORT_OFFSET: u16 = 20_000;

/// Installs BullMQ, once, and returns the directory of its modules.
fn install() -> Result<PathBuf> {
    let directory =
        run_to_end(Command::new(format!("{PROGRAMS}/install")).stderr(Stdio::inherit()));
    let directory =
        directory.context("BullMQ needs Node.js 26 or newer with npm, and Python with venv")?;
    Ok(Path::new(directory.trim()).join("node_modules"))
}

pub struct Jobs;

impl Workload for Jobs {
    fn stop(&mut self, run: &mut Run) -> Result<()> {
        let is_bull = |(name, _): &mut (&str, _)| ["producer", "worker"].contains(name);
        for (_, mut child) in run.children.extract_if(.., is_bull) {
            child.kill().and_then(|()| child.wait())?;
        }
        Ok(())
    }
}

pub fn start(run: &mut Run) -> Result<Jobs> {
    let (modules, password) = (install()?, run.plan.profile.password);
    let offset = if run.proxy.is_some() { 0 } else { SENTINEL_PORT_OFFSET };
    let mut addresses = Vec::new();
    for address in run.application_addresses() {
        let address: SocketAddr = address.parse()?;
        addresses.push(format!("{}:{}", address.ip(), address.port() + offset));
    }
    let (addresses, ledger) = (addresses.join(","), run.threads.ledger("jobs"));
    let mut bull = |name, arguments: &[&str]| {
        let mut node = Command::new("node");
        node.arg(format!("{PROGRAMS}/bull.cjs")).args(arguments).process_group(0);
        node.env("NODE_PATH", &modules)
            .envs(password.map(|it| ("JOBS_PASSWORD", it)))
            .stdout(Stdio::piped());
        let output = run.spawn(name, &mut node)?.stdout.take().expect("it is piped");
        let lines = BufReader::new(output).lines().map_while(Result::ok);
        anyhow::Ok(lines.filter(|line| line.starts_with("job.")))
    };
    let accepted = bull("producer", &["produce", &addresses, "job", "Infinity", JOBS_PER_SECOND])?;
    let mut done = bull("worker", &["work", &addresses, "1"])?;
    let of_producer = Arc::clone(&ledger);
    run.threads.spawn("producer", move |_| {
        accepted.for_each(|job| locked(&of_producer).acknowledge(&job));
        Ok(())
    });
    run.threads.start("jobs", move |worker| {
        done.try_for_each(|job| locked(&ledger).deliver(&job, &job).map(|()| worker.count()))
    });
    Ok(Jobs)
}
