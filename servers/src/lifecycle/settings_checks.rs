//! Checks a node's settings before anything is written. The program and the builder refuse times
//! outside these limits. `Node::start` has always accepted such times, so it refuses only fatal
//! flaws.

use std::fmt;
use std::ops::RangeInclusive;
use std::time::Duration;

use crate::net::dns::is_address;

/// The supported intervals of heartbeats.
pub const HEARTBEAT: RangeInclusive<Duration> = Duration::from_millis(1)..=Duration::from_secs(10);
/// The supported election timeouts.
pub const ELECTION: RangeInclusive<Duration> = Duration::from_millis(10)..=Duration::from_secs(60);
/// The supported timeouts of requests.
pub const TIMEOUT: RangeInclusive<Duration> = Duration::from_millis(50)..=Duration::from_secs(600);

/// Nodes count microseconds, so less than this is zero.
const SHORTEST: Duration = Duration::from_micros(1);
/// Multiples of a longer heartbeat or election timeout could overflow.
const LONGEST: Duration = Duration::from_secs(u32::MAX as u64);

/// Something that is wrong with a setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Flaw {
    /// The setting's name.
    pub setting: &'static str,
    /// What is wrong.
    pub text: String,
    /// The node cannot work with the setting at all.
    pub is_fatal: bool,
}

impl fmt::Display for Flaw {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.setting, self.text)
    }
}

/// Returns whether one late heartbeat can cause an election.
pub fn are_heartbeats_too_rare(heartbeat: Duration, election: Duration) -> bool {
    election / 2 < heartbeat
}

/// Returns the flaws of a node's times and of its members' addresses.
pub fn flaws(
    heartbeat: Duration,
    election: Duration,
    timeout: Duration,
    addresses: &[String],
) -> Vec<Flaw> {
    let mut flaws = of_members(addresses);
    let shortest_election = if addresses.len() > 1 { SHORTEST } else { Duration::ZERO };
    for (setting, value, supported, possible) in [
        ("heartbeat", heartbeat, HEARTBEAT, Duration::ZERO..=LONGEST),
        ("election", election, ELECTION, shortest_election..=LONGEST),
        ("timeout", timeout, TIMEOUT, SHORTEST..=Duration::MAX),
    ] {
        if !supported.contains(&value) {
            let (least, most) = supported.into_inner();
            let text = format!("expected {least:?} to {most:?}, found {value:?}");
            flaws.push(Flaw { setting, text, is_fatal: !possible.contains(&value) });
        }
    }
    if are_heartbeats_too_rare(heartbeat, election) {
        let text = format!(
            "{heartbeat:?} is more than half of the election timeout of {election:?}, so healthy \
             leaders would be replaced"
        );
        flaws.push(Flaw { setting: "heartbeat", text, is_fatal: false });
    }
    flaws
}

fn of_members(addresses: &[String]) -> Vec<Flaw> {
    let flaw = |(place, address): (usize, &String)| {
        let (what, is_fatal) = if !is_address(address) {
            ("is not of the form host:port", true)
        } else if addresses[..place].contains(address) {
            ("is listed twice, but is only one node", false)
        } else if address.ends_with(":0") && addresses.len() > 1 {
            ("has port 0, which the other nodes cannot connect to", true)
        } else {
            return None;
        };
        Some(Flaw { setting: "members", text: format!("{address:?} {what}"), is_fatal })
    };
    addresses.iter().enumerate().filter_map(flaw).collect()
}
