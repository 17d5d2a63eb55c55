//! A producer and a worker of BullMQ, which find the leader through Sentinel. Every accepted job must
//! be done. It may be done twice, since BullMQ repeats a request whose reply was lost.

use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;

use anyhow::{Context, Result};

use crate::operator::run_to_end;
use crate::soak::{PASSWORD, Soak, locked};

const PROGRAMS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../tools/benches/jobs");
const JOBS_PER_SECOND: &str = "2";
const SENTINEL_PORT_OFFSET: u16 = 20_000;

/// Installs BullMQ, once, and returns the directory of its modules.
pub fn install() -> Result<PathBuf> {
    let directory =
        run_to_end(Command::new(format!("{PROGRAMS}/install")).stderr(Stdio::inherit()));
    let directory =
        directory.context("BullMQ needs Node.js 26 or newer with npm, and Python with venv")?;
    Ok(Path::new(directory.trim()).join("node_modules"))
}

pub(in crate::soak) fn start(soak: &mut Soak, modules: &Path) -> Result<()> {
    let mut sentinels = Vec::new();
    for address in &soak.operator.addresses {
        let address: SocketAddr = address.parse()?;
        sentinels.push(format!("{}:{}", address.ip(), address.port() + SENTINEL_PORT_OFFSET));
    }
    let (sentinels, ledger) = (sentinels.join(","), soak.workloads.ledger("jobs"));
    let mut bull = |name, arguments: &[&str]| {
        let mut node = Command::new("node");
        node.arg(format!("{PROGRAMS}/bull.cjs")).args(arguments).process_group(0);
        node.env("NODE_PATH", modules).env("JOBS_PASSWORD", PASSWORD).stdout(Stdio::piped());
        let output = soak.spawn(name, &mut node)?.stdout.take().expect("it is piped");
        let lines = BufReader::new(output).lines().map_while(Result::ok);
        anyhow::Ok(lines.filter(|line| line.starts_with("job.")))
    };
    let accepted = bull("producer", &["produce", &sentinels, "job", "Infinity", JOBS_PER_SECOND])?;
    let mut done = bull("worker", &["work", &sentinels, "1"])?;
    let of_producer = Arc::clone(&ledger);
    soak.workloads.spawn("producer", move |_| {
        accepted.for_each(|job| locked(&of_producer).acknowledge(&job));
        Ok(())
    });
    soak.workloads.start("jobs", move |worker| {
        done.try_for_each(|job| locked(&ledger).deliver(&job, &job).map(|()| worker.count()))
    });
    Ok(())
}
