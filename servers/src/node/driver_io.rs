//! The real driver's input from, and output to, the disk, the clients and the peers. Must never
//! block on any of them.

use std::collections::VecDeque;

use messages::Boot;
use states::{Space, Time};

use crate::group::api::{Batch, Outcome, Token};
use crate::group::background::BackgroundEvent;
use crate::group::outbox::{Parcel, Split};
use crate::group::requests::pending::Placement;
use crate::group::server::Event;
use crate::monitoring::failure_detector::FailureDetector;
use crate::node::joint_commands::{RELAY_TIMEOUT, Relay};
use crate::node::keep_alive::SharedTransport;
use crate::node::mailbox::Mailbox;
use crate::node::request_batching::Recipient;
use crate::node::turn::{Moment, TurnInputs};
use crate::os::clock::{now, wall};
use crate::os::log::{info, warn};
use crate::peers::gate::Gate;
use crate::storage::{WalError, Writer};
use crate::transport::{Change, Lane, SendResult, Transport};

/// Maximum number of frames in one turn. More of them wait for the next.
const MAX_FRAMES_PER_TURN: usize = 256;

/// What sending a frame needs: the gate that encodes it, this node's incarnation, and the mailbox
/// whose observer records it.
type SendContext<'a> = (&'a Gate, Boot, &'a Mailbox);

/// The disk, clients, peers and clocks of a real node, as inputs to a turn.
pub struct RealTurnInputs<'a> {
    pub transport: &'a SharedTransport,
    pub gate: &'a mut Gate,
    pub incarnation: Boot,
    pub writer: &'a Writer,
    pub mailbox: &'a Mailbox,
    pub waiting: &'a mut OutcomeChannels,
    pub failure_detector: &'a mut FailureDetector,
    /// When each batch of this turn arrived, and its number of callers.
    pub arrivals: &'a mut Vec<(Time, usize)>,
    /// Whether all received frames have been taken from the transport.
    pub drained: bool,
}

impl TurnInputs for RealTurnInputs<'_> {
    type Error = WalError;

    fn gather(&mut self, events: &mut Vec<Event>) -> Result<(), WalError> {
        let mut transport = self.transport.lock();
        // Messages whose writes are now durable go first, because other nodes wait for them.
        take_writer_results(
            self.writer,
            transport.as_mut(),
            (self.gate, self.incarnation, self.mailbox),
            events,
        )?;
        for (batch, placement, sender) in self.mailbox.take() {
            self.arrivals.push((batch.arrived, sender.count()));
            events.push(self.waiting.add(batch, placement, sender));
        }
        for _ in 0..MAX_FRAMES_PER_TURN {
            let Some(frame) = transport.receive() else {
                self.drained = true;
                break;
            };
            if let Some((from, incarnation, envelopes)) = self.gate.admit(&frame) {
                self.mailbox.published().observer().on_frame(false, from, &envelopes);
                events.push(Event::Envelopes { from, incarnation, envelopes });
            }
            events.extend(self.gate.take_outdated());
        }
        Ok(())
    }

    /// Returns the next change of a connection, and greets a newly connected peer with an empty
    /// frame. So all nodes know each other's newest incarnation, and can tell later if a directory
    /// is an outdated copy.
    fn change(&mut self) -> Option<Change> {
        let mut transport = self.transport.lock();
        let change = if self.drained { transport.change() } else { None };
        change.inspect(|change| self.failure_detector.record_change(*change));
        if let Some(Change::Lost(peer)) = change {
            self.mailbox.published().observer().on_lost(peer);
        }
        if let Some(Change::Found(peer)) = change {
            self.gate.directory.addresses.note_reached(peer);
            let frame = self.gate.encode_frame(self.incarnation, peer, Lane::Control, &[]);
            // The send fails only if the connection was lost again.
            let _ = transport.send(peer, Lane::Control, frame);
        }
        change
    }

    fn clock(&mut self) -> Moment {
        let now = now();
        if !self.arrivals.is_empty() {
            let queue = &mut self.mailbox.published().observer().stages.queue;
            for (arrived, callers) in self.arrivals.drain(..) {
                (0..callers).for_each(|_| queue.record(now - arrived));
            }
        }
        (now, wall())
    }
}

/// Sends the messages whose writes have become durable, and adds the writer's results to `events`.
pub fn take_writer_results(
    writer: &Writer,
    transport: &mut dyn Transport,
    sender: SendContext,
    events: &mut Vec<Event>,
) -> Result<(), WalError> {
    let done = writer.take_results()?;
    send_all(transport, sender, &done.messages_ready_to_send);
    events.extend(done.last_durable_write.map(Event::Written));
    if let Some(space) = done.changed_disk_space_status {
        log_space(space);
        events.push(Event::Space(space));
    }
    events.extend(
        done.installed_snapshots
            .into_iter()
            .map(|kept| Event::Background(BackgroundEvent::InstalledSnapshot(kept))),
    );
    Ok(())
}

fn log_space(space: Space) {
    match space {
        Space::Enough => info!("there is enough disk space for the log again"),
        Space::Full => warn!(
            "no space left on the disk for another log segment: writes are refused until space is \
             freed; reads are still served"
        ),
        Space::Exhausted => {
            warn!(
                "no space left on the disk except for a small reserve for votes: free some space"
            );
        }
    }
}

/// Sends parcels as frames. Returns the parcels that the transport has definitely dropped.
pub fn send_all<'a>(
    transport: &mut dyn Transport,
    (gate, incarnation, mailbox): SendContext,
    parcels: &'a [Parcel],
) -> Vec<&'a Parcel> {
    let mut dropped = Vec::new();
    for parcel in parcels {
        let (to, lane, envelopes) = parcel;
        mailbox.published().observer().on_frame(true, *to, envelopes);
        let frame = gate.encode_frame(incarnation, *to, *lane, envelopes);
        if transport.send(*to, *lane, frame) == SendResult::Dropped {
            dropped.push(parcel);
        }
    }
    dropped
}

/// Channels for outcomes, by token. A token is reused after its batch was answered.
#[derive(Default)]
pub struct OutcomeChannels {
    senders: Vec<Option<Recipient>>,
    free: Vec<usize>,
    callers: usize,
    /// The batches whose first caller is to wake the others, and until when.
    relays: VecDeque<(Time, Relay)>,
}

impl OutcomeChannels {
    /// Returns the number of callers that wait. Several may share a batch.
    pub fn caller_count(&self) -> usize {
        self.callers
    }

    /// Keeps the channels of a batch, and returns the event that passes it to the server.
    fn add(&mut self, batch: Batch, placement: Placement, sender: Recipient) -> Event {
        self.callers += sender.count();
        let (place, grouping) = (self.free.pop().unwrap_or(self.senders.len()), sender.grouping());
        if place == self.senders.len() {
            self.senders.push(None);
        }
        self.senders[place] = Some(sender);
        Event::Batch { token: Token(place as u64), batch, placement, grouping }
    }

    fn remove(&mut self, Token(place): Token) -> Recipient {
        let place = place as usize;
        let sender = self.senders[place].take().expect("one outcome a batch");
        self.free.push(place);
        self.callers -= sender.count();
        sender
    }

    /// Returns whether nobody waits for the outcome of a batch any more.
    pub fn have_callers_left(&self, Token(place): Token) -> bool {
        self.senders[place as usize].as_ref().is_some_and(Recipient::has_left)
    }

    pub fn answer(&mut self, token: Token, outcome: Outcome) {
        let relay = self.remove(token).send(outcome);
        self.relays.extend(relay.map(|relay| (now() + RELAY_TIMEOUT, relay)));
    }

    /// Wakes the callers whom the first of their batch has not woken in time. Returns when to do so
    /// again.
    pub fn finish_relays(&mut self, now: Time) -> Option<Time> {
        while self.relays.pop_front_if(|(until, relay)| now >= *until || relay.is_done()).is_some()
        {
        }
        self.relays.front().map(|(until, _)| *until)
    }

    /// Sends the replies that a split batch has, and adds an event for each of its other requests.
    pub fn split(&mut self, split: Split, events: &mut Vec<Event>) {
        let Split { token, arrived, placement, operations } = split;
        for (caller, (operation, reply)) in self.remove(token).split().into_iter().zip(operations) {
            match reply {
                Some(reply) => {
                    drop(caller.send(Outcome::Done { replies: vec![reply], position: None }))
                }
                None => {
                    let batch = Batch { arrived, operations: vec![operation], stale: None };
                    events.push(self.add(batch, placement, caller));
                }
            }
        }
    }
}
