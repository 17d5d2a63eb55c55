//! How every driver of a server begins a turn. Must never read the clock before everything that has
//! arrived was gathered ("Messages before the clock" in `docs/internals/design.md`): otherwise what
//! arrived during a pause gets a time before the pause. Must never report a lost connection before
//! the frames that arrived over it.

use std::collections::BTreeSet;

use messages::NodeId;
use states::{Time, WallTime};

use crate::group::server::{Event, Server};
use crate::machine::StateMachine;
use crate::transport::Change;

/// A moment, by both clocks of a node.
pub type Moment = (Time, WallTime);

/// The environment of a server, from which a turn takes its inputs.
pub trait TurnInputs {
    /// Reason why the node cannot continue.
    type Error;

    /// Adds everything that has arrived since the last turn.
    ///
    /// # Errors
    /// If the node cannot continue.
    fn gather(&mut self, events: &mut Vec<Event>) -> Result<(), Self::Error>;

    /// Returns the next change of a connection, in order, or `None` while frames wait that arrived
    /// before it.
    fn change(&mut self) -> Option<Change>;

    /// Returns the present moment.
    fn clock(&mut self) -> Moment;
}

/// Passes everything that has arrived to the server. [`Server::apply`] must then end the turn.
/// `events` may hold events from other sources, and is empty afterwards.
///
/// # Errors
/// If gathering the events fails; then there is no turn.
pub fn take<M: StateMachine, E: TurnInputs>(
    server: &mut Server<M>,
    inputs: &mut E,
    events: &mut Vec<Event>,
) -> Result<(), E::Error> {
    inputs.gather(events)?;
    events.extend(lost(inputs).into_iter().map(Event::Lost));
    let (now, wall) = inputs.clock();
    server.receive(now, wall, events.drain(..));
    Ok(())
}

/// Returns the peers whose connection was lost and, as far as is known, was not established again.
fn lost<E: TurnInputs>(inputs: &mut E) -> BTreeSet<NodeId> {
    let mut lost = BTreeSet::new();
    while let Some(change) = inputs.change() {
        match change {
            Change::Lost(peer) => lost.insert(peer),
            Change::Found(peer) => lost.remove(&peer),
        };
    }
    lost
}
