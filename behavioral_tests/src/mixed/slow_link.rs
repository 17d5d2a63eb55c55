//! A round in which the leader's links slow down under a load that the other nodes could carry.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use client::Reply;
use testbed::Cluster;

use super::Connection;

/// What each link from the leader carries, in bytes per second. Two of them make 10 Mbit/s.
const RATE: u64 = 625_000;
const CLIENTS: usize = 40;
const VALUE_BYTES: usize = 100_000;
const PAUSE: Duration = Duration::from_secs(1);
/// Time within which the clients must be served again. It leaves a margin for a busy machine.
const LIMIT: Duration = Duration::from_secs(30);

/// Returns the time until another node leads, and the clients' writes succeed again.
pub fn run(cluster: &mut Cluster, leader: usize) -> Result<Duration> {
    let addresses = cluster.addresses();
    let followers = Vec::from_iter((1..=addresses.len()).filter(|node| *node != leader));
    let (is_over, served) = (&AtomicBool::new(false), &AtomicUsize::new(0));
    let result = thread::scope(|scope| {
        for node in followers.iter().cycle().take(CLIENTS) {
            scope.spawn(|| write_pages(&addresses[*node - 1], served, is_over));
        }
        followers.iter().for_each(|node| cluster.links.throttle(leader, *node, Some(RATE)));
        let result = await_service(cluster, leader, served);
        is_over.store(true, Relaxed);
        result
    });
    cluster.links.heal();
    result
}

fn await_service(cluster: &mut Cluster, leader: usize, served: &AtomicUsize) -> Result<Duration> {
    let (begun, mut wanted) = (Instant::now(), None);
    while wanted.is_none_or(|wanted| served.load(Relaxed) < wanted) {
        ensure!(begun.elapsed() < LIMIT, "writes do not succeed under another leader");
        if wanted.is_none() && cluster.leader().is_some_and(|(node, _)| node != leader) {
            wanted = Some(served.load(Relaxed) + CLIENTS);
        }
        thread::sleep(Duration::from_millis(50));
    }
    Ok(begun.elapsed())
}

/// Failed writes are expected, and only go uncounted.
fn write_pages(address: &str, served: &AtomicUsize, is_over: &AtomicBool) {
    let value = "x".repeat(VALUE_BYTES);
    while !is_over.load(Relaxed) {
        let write = ["SET", "slow-link", &value, "EX", "60"];
        let reply = Connection::open(address).and_then(|mut it| it.call(&write));
        served.fetch_add(usize::from(matches!(reply, Ok(Reply::Status(_)))), Relaxed);
        thread::sleep(PAUSE);
    }
}
