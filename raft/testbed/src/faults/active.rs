//! A fault that has begun. Must be ended, even if it failed to begin.

use std::time::{Duration, Instant};

use anyhow::Result;

use super::FaultTarget;
use super::generator::{Fault, FaultAction};
use crate::links::Links;

/// A fault, with the state that is needed to continue and to undo it.
#[derive(Debug)]
pub struct ActiveFault {
    /// The fault.
    pub fault: Fault,
    /// Time when the fault is to be healed.
    pub until: Instant,
    /// Time when flapping links were last cut or healed.
    flipped: Instant,
    /// Index of the next node that is restarted gently.
    next_node: usize,
}

impl ActiveFault {
    /// Prepares a fault, without any effect yet.
    pub fn new(fault: Fault, lasts: Duration) -> ActiveFault {
        let now = Instant::now();
        ActiveFault { fault, until: now + lasts, flipped: now, next_node: 0 }
    }

    /// Applies the fault.
    pub fn begin(&mut self, victims: &mut impl FaultTarget) -> Result<()> {
        match &self.fault.deed {
            FaultAction::Cut(links, cut) | FaultAction::Flap(links, cut, _) => {
                let proxies = victims.links();
                links.iter().for_each(|(from, to)| proxies.cut(*from, *to, *cut));
                Ok(())
            }
            FaultAction::Delay(links, delay) => {
                let proxies = victims.links();
                links.iter().for_each(|(from, to)| proxies.delay(*from, *to, *delay));
                Ok(())
            }
            FaultAction::Throttle(links, rate) => {
                let proxies = victims.links();
                links.iter().for_each(|(from, to)| proxies.throttle(*from, *to, Some(*rate)));
                Ok(())
            }
            FaultAction::Kill(nodes) => victims.kill(nodes),
            FaultAction::Pause(node) => victims.pause(*node),
            FaultAction::RestartGently(_) => Ok(()), // `go_on` restarts the nodes
            FaultAction::Further(name, node) => victims.begin(name, *node),
        }
    }

    /// Continues a fault that consists of several steps.
    pub fn advance(&mut self, victims: &mut impl FaultTarget) -> Result<()> {
        match &self.fault.deed {
            FaultAction::Flap(links, cut, half_period)
                if self.flipped.elapsed() >= *half_period =>
            {
                self.flipped = Instant::now();
                let proxies = victims.links();
                for (from, to) in links {
                    match proxies.condition(*from, *to).cut {
                        Some(_) => proxies.heal_link(*from, *to),
                        None => proxies.cut(*from, *to, *cut),
                    }
                }
                Ok(())
            }
            FaultAction::RestartGently(nodes) if self.next_node < nodes.len() => {
                self.next_node += 1;
                victims.restart_gently(nodes[self.next_node - 1])
            }
            _ => Ok(()),
        }
    }

    /// Undoes the fault.
    pub fn end(self, victims: &mut impl FaultTarget) -> Result<()> {
        match &self.fault.deed {
            FaultAction::Cut(links, _)
            | FaultAction::Flap(links, ..)
            | FaultAction::Delay(links, _)
            | FaultAction::Throttle(links, _) => {
                heal(victims.links(), links);
                Ok(())
            }
            FaultAction::Kill(nodes) => nodes.iter().try_for_each(|node| victims.restart(*node)),
            FaultAction::Pause(node) => victims.resume(*node),
            FaultAction::RestartGently(_) => Ok(()),
            FaultAction::Further(name, node) => victims.end(name, *node),
        }
    }
}

fn heal(proxies: &Links, links: &[(usize, usize)]) {
    links.iter().for_each(|(from, to)| proxies.heal_link(*from, *to));
}
