//! Under crashes and lost messages, no lock ever has two holders.

use std::collections::BTreeSet;

use locks::{Command, Lease, Locks, Reply};
use raft::simulation::{self, Chance, Clients, Violation};

#[derive(Clone, Default)]
struct Holders {
    granted: Vec<(String, Lease)>,
    /// The tokens whose holders have given them up, whether or not they got a reply.
    released: BTreeSet<u64>,
}

impl Clients<Locks> for Holders {
    fn command(&mut self, chance: &mut Chance) -> Command {
        let millis = chance.below(300) as u32;
        match (self.granted.last().cloned(), chance.below(8)) {
            (Some((lock, Lease { token, .. })), 0) => Command::Renew { lock, token, millis },
            (Some((lock, Lease { token, .. })), 1) => {
                self.released.insert(token);
                Command::Release { lock, token }
            }
            _ => Command::Acquire { lock: self.query(chance), millis },
        }
    }

    fn query(&mut self, chance: &mut Chance) -> String {
        format!("lock {}", chance.below(3))
    }

    fn on_reply(&mut self, _: Command, reply: Reply) -> Result<(), Violation> {
        let Reply::Granted(lock, lease) = reply else { return Ok(()) };
        for (_, other) in self.granted.iter().filter(|it| it.0 == lock && it.1.token != lease.token)
        {
            let (old, new) =
                if other.token < lease.token { (other, &lease) } else { (&lease, other) };
            if new.since < old.until && !self.released.contains(&old.token) {
                return Err(format!("{lock} has two holders: {old:?} and {new:?}"));
            }
        }
        self.granted.push((lock, lease));
        Ok(())
    }
}

#[test]
fn leases_never_overlap() {
    let simulation = simulation::in_memory_with(Locks::default, Holders::default());
    simulation.run(1..3).unwrap_or_else(|failed| panic!("{failed}"));
}
