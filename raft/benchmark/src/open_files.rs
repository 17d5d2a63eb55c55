//! Raises this process's limit of open files to what the connections of a load need.

use console::exit::{self, Failure};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Number of descriptors that are needed for anything but connections.
const OTHERS: u64 = 64;

/// Makes sure that this process can open this many connections. Fails if the hard limit is too low.
/// `asked` then names what needs them.
pub fn raise_limit(connections: usize, asked: impl FnOnce() -> String) -> Result<(), Failure> {
    let needed = connections as u64 + OTHERS;
    let limit = getrlimit(Resource::Nofile);
    if limit.current.is_none_or(|most| most >= needed) {
        return Ok(());
    }
    let raised = Rlimit { current: Some(needed), maximum: limit.maximum };
    setrlimit(Resource::Nofile, raised).map_err(|_| {
        let most = limit.maximum.or(limit.current).unwrap_or_default();
        let asked = asked();
        let text = format!(
            "{asked} needs {needed} open files, but the limit of this process is {most}: raise \
             that limit (ulimit -Hn, or LimitNOFILE for a service) or use fewer connections"
        );
        Failure::new(exit::USAGE, text)
    })
}
