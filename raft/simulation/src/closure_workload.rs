//! A workload made of closures: the shortest way to simulate one's own state machine.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use servers::machine::StateMachine;

use crate::Plan;
use crate::checks::Violation;
use crate::random::Chance;
use crate::seeds::{Failed, Seeds};
use crate::workload::{Exchange, Workload};
use crate::world::Report;

type Draw = Arc<dyn Fn(&mut Chance) -> Vec<u8> + Send + Sync>;

/// The part of a [`Workload`] that generates requests, and learns their answers.
pub trait Generator: Send + Sync {
    /// Returns a copy of the generator, for another run.
    fn duplicate(&self) -> Box<dyn Generator>;
    /// Generates the next command.
    fn command(&mut self, chance: &mut Chance) -> Vec<u8>;
    /// Generates the next query.
    fn query(&mut self, chance: &mut Chance) -> Vec<u8>;
    /// Checks a request that has ended.
    fn on_end(&mut self, exchange: Exchange) -> Result<(), Violation>;
}

/// A state machine and its clients' requests, to be run with many seeds.
pub struct Simulation<M> {
    machine: Arc<dyn Fn() -> M + Send + Sync>,
    command: Option<Draw>,
    query: Option<Draw>,
    /// Chooses what has no closure. Each run has a copy.
    generator: Option<Box<dyn Generator>>,
}

impl<M> Clone for Simulation<M> {
    fn clone(&self) -> Simulation<M> {
        Simulation {
            machine: self.machine.clone(),
            command: self.command.clone(),
            query: self.query.clone(),
            generator: self.generator.as_ref().map(|generator| generator.duplicate()),
        }
    }
}

impl<M: StateMachine> Simulation<M> {
    /// Simulates the state machine that `machine` creates, which every node calls at each start.
    /// Commands and queries are empty until they are given.
    pub fn of(machine: impl Fn() -> M + Send + Sync + 'static) -> Simulation<M> {
        Simulation { machine: Arc::new(machine), command: None, query: None, generator: None }
    }

    /// Sets the generator of the clients' requests.
    #[must_use]
    pub fn generated_by(self, generator: impl Generator + 'static) -> Simulation<M> {
        Simulation { generator: Some(Box::new(generator)), ..self }
    }

    /// Sets how a client's command is generated.
    #[must_use]
    pub fn commands(
        mut self,
        draw: impl Fn(&mut Chance) -> Vec<u8> + Send + Sync + 'static,
    ) -> Simulation<M> {
        self.command = Some(Arc::new(draw));
        self
    }

    /// Sets how a client's query is generated.
    #[must_use]
    pub fn queries(
        mut self,
        draw: impl Fn(&mut Chance) -> Vec<u8> + Send + Sync + 'static,
    ) -> Simulation<M> {
        self.query = Some(Arc::new(draw));
        self
    }

    /// Runs these seeds (half-open), 20,000 inputs into servers each, on all cores.
    ///
    /// # Errors
    /// The first seed that failed. Printed, it shows the property that did not hold, the last
    /// events, the nodes, and a smaller plan that still fails.
    pub fn run(&self, seeds: Range<u64>) -> Result<Report, Failed> {
        self.run_as(&Seeds::new(seeds))
    }

    /// Runs a plan again, as a failure has printed it: `--seed 17 --steps 312 --without loss`.
    ///
    /// # Errors
    /// As [`Simulation::run`]; or the plan cannot be read.
    pub fn repeat(&self, plan: &str) -> Result<Report, Failed> {
        let Plan { seed, steps, without, nodes } = plan.parse().map_err(Failed::Plan)?;
        self.run_as(&Seeds { steps, without, nodes, ..Seeds::new(seed..seed + 1) })
    }

    /// Runs seeds with other settings.
    ///
    /// # Errors
    /// As [`Simulation::run`].
    pub fn run_as(&self, seeds: &Seeds) -> Result<Report, Failed> {
        seeds.run(|| self.clone())
    }
}

impl<M: StateMachine> Workload for Simulation<M> {
    type Machine = M;

    fn machine(&self) -> M {
        (self.machine)()
    }

    fn command(&mut self, chance: &mut Chance) -> Bytes {
        let drawn = self.command.as_ref().map(|draw| draw(chance));
        drawn.or_else(|| Some(self.generator.as_mut()?.command(chance))).unwrap_or_default().into()
    }

    fn query(&mut self, chance: &mut Chance) -> Bytes {
        let drawn = self.query.as_ref().map(|draw| draw(chance));
        drawn.or_else(|| Some(self.generator.as_mut()?.query(chance))).unwrap_or_default().into()
    }

    fn on_end(&mut self, exchange: Exchange) -> Result<(), Violation> {
        self.generator.as_mut().map_or(Ok(()), |generator| generator.on_end(exchange))
    }
}
