//! Runs your state machine in simulated clusters, with crashes and lost messages.
//!
//! The production server, log and codec run on one thread, in virtual time. Faults are generated
//! from a random seed: crashes that lose unsynced data, lossy links and partitions, process pauses,
//! and disk failures. The simulation continuously checks the invariants that hold for every state
//! machine: the safety properties in Figure 3 of the Raft paper, that replicas return equal replies
//! and have equal digests, that answers are linearizable, that no command is lost or applied twice,
//! and that the cluster recovers when the faults end.
//!
//! ```
//! # extern crate library as raft;
//! use raft::simulation::Simulation;
//! # #[derive(Default)]
//! # struct Counter(u64);
//! # impl raft::StateMachine for Counter {
//! #     fn apply(&mut self, _: raft::At, command: &[u8], reply: &mut Vec<u8>) {
//! #         self.0 += command.len() as u64;
//! #         reply.extend_from_slice(self.0.to_string().as_bytes());
//! #     }
//! #     fn query(&self, _: &[u8], reply: &mut Vec<u8>) {
//! #         reply.extend_from_slice(self.0.to_string().as_bytes());
//! #     }
//! #     fn fresh(&self) -> Counter {
//! #         Counter::default()
//! #     }
//! #     fn snapshot(&mut self) -> Box<dyn raft::Chunks> {
//! #         raft::one_chunk(self.0.to_le_bytes().to_vec())
//! #     }
//! #     fn restore(&mut self, chunk: &[u8]) -> Result<(), raft::Unreadable> {
//! #         let number = chunk.first_chunk().ok_or(raft::Unreadable("eight bytes"))?;
//! #         self.0 = u64::from_le_bytes(*number);
//! #         Ok(())
//! #     }
//! #     fn digest(&self) -> u64 {
//! #         self.0
//! #     }
//! # }
//!
//! let simulation = Simulation::of(Counter::default)
//!     .commands(|chance| vec![b'x'; chance.below(10) as usize])
//!     .queries(|_| Vec::new());
//! # const SEEDS: std::ops::Range<u64> = 1..3;
//! let report = simulation.run(SEEDS).unwrap_or_else(|failed| panic!("{failed}"));
//! assert!(report.commits > 100);
//! ```
//!
//! The seeds `1..1001` are a good start. They take about a minute in a release build, and much
//! longer in a debug build. See the example `simulated_machine`.
//!
//! A failing seed prints the last events, a table of the nodes, and two plans (the parameters of a
//! run): the one that failed, and a minimized one that also fails, such as
//! `--seed 17 --steps 312 --without loss,pause`. [`Simulation::repeat`] replays a plan.
//!
//! [`in_memory`] and [`on_disk`] create simulations of typed state machines. To make requests
//! depend on earlier replies, or to add your own checks, implement [`Clients`], or [`Workload`] for
//! a byte-level state machine.

use std::io::{self, Read};
use std::marker::PhantomData;
use std::path::Path;

use simulation::Generator;

use crate::application::{Host, InMemory, codec, disk};
use crate::{Application, DiskMachine, MemoryMachine, StateMachine};

pub use simulation::checks::Violation;
pub use simulation::counters::{Named, Tally};
pub use simulation::coverage::{MIN_SEEDS_FOR_COVERAGE, Mark};
pub use simulation::profiles::Profile;
pub use simulation::seeds::{Failed, FailedSeed, STEPS, Seeds, kinds, nodes, running};
pub use simulation::settings::Kind;
pub use simulation::shrink::shrink;
pub use simulation::trace::take as take_trace;
pub use simulation::workload::{Answer, Checked, Exchange, Inside, Request, Workload};
pub use simulation::{Chance, Failure, Outcomes, Plan, Report, Simulation, run, run_traced};

/// Creates a simulation of a [`MemoryMachine`]. `factory` returns the initial state. The simulated
/// clients call `commands` and `queries` to generate random requests.
pub fn in_memory<M: MemoryMachine>(
    factory: impl Fn() -> M + Send + Sync + 'static,
    commands: impl Fn(&mut Chance) -> M::Command + Send + Sync + 'static,
    queries: impl Fn(&mut Chance) -> M::Query + Send + Sync + 'static,
) -> Simulation<impl StateMachine> {
    typed::<M, _>(
        Simulation::of(move || InMemory::new(factory(), Host::simulator())),
        commands,
        queries,
    )
}

/// Creates a simulation of a [`DiskMachine`], which runs in temporary directories. A simulated
/// crash discards the commits that were not synced. The simulated clients call `commands` and
/// `queries` to generate random requests.
pub fn on_disk<M: DiskMachine>(
    commands: impl Fn(&mut Chance) -> M::Command + Send + Sync + 'static,
    queries: impl Fn(&mut Chance) -> M::Query + Send + Sync + 'static,
) -> Simulation<impl StateMachine> {
    let machine = disk::factory(M::open, M::import, Host::simulator);
    typed::<M, _>(Simulation::of(machine), commands, queries)
}

/// A model of all clients in the simulation of a typed state machine: it generates their requests
/// and checks the replies. The run for each seed starts with a fresh clone.
pub trait Clients<A: Application>: Clone + Send + Sync + 'static {
    /// Generates the next command, using `chance` as the source of randomness.
    fn command(&mut self, chance: &mut Chance) -> A::Command;

    /// Generates the next query, using `chance` as the source of randomness.
    fn query(&mut self, chance: &mut Chance) -> A::Query;

    /// Called when a client receives the reply to `command`. Replies may arrive in a different
    /// order than their commands were applied, and injected faults lose some of them.
    ///
    /// # Errors
    /// Return a [`Violation`] that describes the broken invariant to fail the run for this seed.
    fn on_reply(&mut self, command: A::Command, reply: A::Reply) -> Result<(), Violation>;
}

/// Like [`in_memory`], but the requests come from `clients`, which also receives and can check the
/// replies.
pub fn in_memory_with<M: MemoryMachine>(
    factory: impl Fn() -> M + Send + Sync + 'static,
    clients: impl Clients<M>,
) -> Simulation<impl StateMachine> {
    Simulation::of(move || InMemory::new(factory(), Host::simulator()))
        .generated_by(Encoded(clients, PhantomData))
}

/// Like [`on_disk`], but opens and imports the state machine with custom functions, as
/// [`Node::builder_on_disk_with`](crate::Node::builder_on_disk_with) does. The requests come from
/// `clients`, which also receives and can check the replies.
pub fn on_disk_with<M: DiskMachine>(
    open: impl Fn(&Path) -> io::Result<M> + Send + Sync + 'static,
    import: impl Fn(&Path, &mut dyn Read) -> io::Result<()> + Send + Sync + 'static,
    clients: impl Clients<M>,
) -> Simulation<impl StateMachine> {
    Simulation::of(disk::factory(open, import, Host::simulator))
        .generated_by(Encoded(clients, PhantomData))
}

struct Encoded<C, A>(C, PhantomData<fn() -> A>);

impl<A: Application, C: Clients<A>> Generator for Encoded<C, A> {
    fn duplicate(&self) -> Box<dyn Generator> {
        Box::new(Encoded(self.0.clone(), self.1))
    }

    fn command(&mut self, chance: &mut Chance) -> Vec<u8> {
        command::<A>(self.0.command(chance))
    }

    fn query(&mut self, chance: &mut Chance) -> Vec<u8> {
        query::<A>(self.0.query(chance))
    }

    fn on_end(&mut self, exchange: Exchange) -> Result<(), Violation> {
        let Answer::Done(replies) = exchange.answer else { return Ok(()) };
        for (request, reply) in exchange.operations.iter().zip(replies) {
            if let Request::Command(command) = request {
                self.0.on_reply(codec::decode::<A, _>(command)?, codec::decode::<A, _>(&reply)?)?;
            }
        }
        Ok(())
    }
}

fn command<A: Application>(command: A::Command) -> Vec<u8> {
    codec::encode_command::<A>(command).expect("a command").into()
}

fn query<A: Application>(query: A::Query) -> Vec<u8> {
    codec::encode_query::<A>(query).expect("a query").into()
}

fn typed<A: Application, M: StateMachine>(
    simulation: Simulation<M>,
    commands: impl Fn(&mut Chance) -> A::Command + Send + Sync + 'static,
    queries: impl Fn(&mut Chance) -> A::Query + Send + Sync + 'static,
) -> Simulation<M> {
    simulation
        .commands(move |chance| command::<A>(commands(chance)))
        .queries(move |chance| query::<A>(queries(chance)))
}
