//! `raft archive`: runs an archiver, which backs a cluster up continuously.

use std::sync::Arc;
use std::{process, thread};

use backup::archiver::metrics::Metrics;
use backup::archiver::settings::ArchiverSettings;
use backup::archiver::{Archiver, SHUTDOWN_TIMEOUT, reports, run};
use backup::full::existing;
use backup::ownership;
use backup::storage::place::Place;
use client::cluster::Cluster;
use console::logging;
use console::signals::{self, Hangup};
use tokio::runtime::{Builder, LocalOptions};
use tokio::sync::oneshot;

use super::database;
use crate::options;

/// Runs the subcommand.
pub fn archive(options: options::Archive) -> anyhow::Result<()> {
    let root = options.place.as_deref().map(Place::new).transpose()?;
    let cluster = Cluster::new(options.at.as_deref())?;
    let (Some(root), false) = (root, options.forget) else { return Ok(reports::forget(cluster)?) };
    database::refuse_in_url(options.at.as_deref(), false, "an archive covers all databases")?;
    let claim = |address| runtime::ports::claim(address, |_| Ok(()), "HTTP", "--metrics");
    let port = options.metrics.as_deref().map(claim).transpose()?;
    ownership::require_cluster(&cluster, "an archive")?;
    let root = root.absolute().ignoring_interrupts();
    existing::require_password(&root)?;
    logging::start("", log::LevelFilter::Info, logging::format());
    let stop = signals::take_over_within(Hangup::Stop, SHUTDOWN_TIMEOUT)?;
    let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
    let name = format!("process {} on {host} ({:08x})", process::id(), rand::random::<u32>());
    let location = root.host_suffix();
    let options::Archive { keep, full_every, interval, reserve, .. } = options;
    let archiver =
        Archiver::new(name, root, ArchiverSettings { keep, full_every, interval, reserve });
    let metrics = Arc::<Metrics>::default();
    let ((end, ended), shared) = (oneshot::channel(), Arc::clone(&metrics));
    thread::spawn(move || end.send(run(archiver, cluster, &stop, &shared, &location)));
    let runtime = Builder::new_current_thread().enable_all().build_local(LocalOptions::default())?;
    runtime.block_on(async {
        port.map(|port| metrics.serve(port)).transpose()?;
        Ok(ended.await??)
    })
}
