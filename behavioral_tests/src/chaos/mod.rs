//! Runs workloads on a cluster of real processes under real faults, and checks what they saw.
//!
//! - [`profiles`]: named choices of a cluster, workloads and faults;
//! - `runner`: the rounds of a run, each with one fault and the recovery from it;
//! - [`workloads`]: the clients and their checks; `threads`, `clients`: the threads that run them;
//! - [`faults`]: what a round does to the cluster, and what the cluster must achieve meanwhile;
//! - `cluster`: the nodes, their faults, and how each may end;
//! - `availability`: whether a healthy majority serves;
//! - [`strace`], `small_disk`, `damage`, [`clock`]: faults of disks and clocks;
//! - [`kinds`], [`needs`]: the names of the random faults, and what they need of the machine.

mod availability;
mod clients;
pub mod clock;
mod cluster;
mod damage;
pub mod faults;
pub mod kinds;
pub mod needs;
pub mod profiles;
mod runner;
mod small_disk;
pub mod strace;
mod threads;
pub mod workloads;

use std::sync::{Mutex, MutexGuard};

pub use runner::{Plan, Report, run};

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no holder panics")
}

/// Returns the item of a table that has this name, or an error that lists the names.
fn by_name<T: Copy>(table: &[(&str, T)], name: &str) -> Result<T, String> {
    let names = || Vec::from_iter(table.iter().map(|(name, _)| *name)).join(", ");
    let item = table.iter().find(|(known, _)| *known == name).map(|(_, item)| *item);
    item.ok_or_else(|| format!("'{name}': expected one of {}", names()))
}
