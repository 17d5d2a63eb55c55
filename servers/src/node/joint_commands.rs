//! Lets the small commands of an application's callers travel as one batch, so that the node pays for
//! allocations, locks and wake-ups once for each entry. Must never delay a command to wait for others,
//! nor let a caller depend on another for more than [`RELAY_TIMEOUT`].
//!
//! Waking a task from outside its runtime costs a lock and often a system call. So the node wakes one
//! caller of a batch, which wakes the others.

use std::mem;
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use messages::{LogPosition, Operation};
use states::Micros;

use crate::group::api::Outcome;
use crate::os::panics::lock;

/// Time after which the node wakes a batch's callers itself. The first may not be polled at all.
pub const RELAY_TIMEOUT: Micros = Micros(5_000);
/// Number of callers up to which the node wakes all at once.
const MAX_WITHOUT_RELAY: usize = 8;
/// Maximum number of commands in a batch. No more have [revisions](crate::machine::Applied::revision)
/// of their own.
const MAX_COMMANDS: usize = 1024;
/// Size of a batch from which no command is added, in bytes.
const MAX_BYTES: usize = 128 << 10;

#[derive(Debug, Default)]
struct Shared {
    places: Vec<Place>,
    /// The callers that have their outcomes, but have not been woken.
    asleep: Vec<Waker>,
}

#[derive(Debug)]
enum Place {
    Waiting(Waker),
    Done(Bytes, Option<LogPosition>),
    Failed(Box<Outcome>),
    Left,
}

/// The node's end: some callers of a batch. If it is dropped, their outcomes are uncertain.
#[derive(Debug, Default)]
pub struct Callers {
    shared: Arc<Mutex<Shared>>,
    places: Range<usize>,
    /// The commands, one after the other, and where each ends, until the node takes them.
    commands: Vec<u8>,
    ends: Vec<usize>,
}

/// A caller's end. Dropping it tells the node that the caller has left.
#[derive(Debug)]
pub struct Receipt {
    relay: Relay,
    place: usize,
}

/// Wakes the callers of a batch that are still asleep, when it is dropped.
#[derive(Debug)]
pub struct Relay(Arc<Mutex<Shared>>);

impl Callers {
    /// Returns whether another command may be added.
    pub fn has_room(&self) -> bool {
        self.ends.len() < MAX_COMMANDS && self.commands.len() < MAX_BYTES
    }

    /// Adds the command of the caller that `waker` wakes.
    pub fn add(&mut self, command: &[u8], waker: &Waker) -> Receipt {
        self.commands.extend_from_slice(command);
        self.ends.push(self.commands.len());
        lock(&self.shared).places.push(Place::Waiting(waker.clone()));
        self.places.end += 1;
        Receipt { relay: Relay(Arc::clone(&self.shared)), place: self.places.end - 1 }
    }

    /// Takes the commands, as slices of one allocation. None may be added afterwards.
    pub fn take_operations(&mut self) -> Vec<Operation> {
        let (mut rest, mut start) =
            (Bytes::from(mem::take(&mut self.commands).into_boxed_slice()), 0);
        let next = |end| Operation::Command(rest.split_to(end - mem::replace(&mut start, end)));
        self.ends.drain(..).map(next).collect()
    }

    /// Returns the number of callers.
    pub fn count(&self) -> usize {
        self.places.len()
    }

    /// Returns whether all of them have left.
    pub fn have_left(&self) -> bool {
        lock(&self.shared).places[self.places.clone()].iter().all(|it| matches!(it, Place::Left))
    }

    /// Returns each caller on its own.
    pub fn split(mut self) -> impl Iterator<Item = Callers> {
        mem::take(&mut self.places).map(move |place| Callers {
            shared: Arc::clone(&self.shared),
            places: place..place + 1,
            commands: Vec::new(),
            ends: Vec::new(),
        })
    }

    /// Gives each caller its part of the outcome. Only the first may have been woken, until the result
    /// is dropped.
    #[must_use]
    pub fn send(&mut self, outcome: Outcome) -> Option<Relay> {
        let (mut done, failure) = match outcome {
            Outcome::Done { replies, position } => {
                (Some((replies.into_iter(), position)), Outcome::Uncertain { position })
            }
            failure => (None, failure),
        };
        let mut shared = lock(&self.shared);
        let Shared { places, asleep } = &mut *shared;
        for place in &mut places[mem::take(&mut self.places)] {
            let reply =
                done.as_mut().and_then(|(replies, at)| Some(Place::Done(replies.next()?, *at)));
            let result = reply.unwrap_or_else(|| Place::Failed(Box::new(failure.clone())));
            match mem::replace(place, result) {
                Place::Waiting(waker) => asleep.push(waker),
                _ => *place = Place::Left,
            }
        }
        let first = (asleep.len() > MAX_WITHOUT_RELAY).then(|| asleep.remove(0));
        drop(shared);
        let relay = Relay(Arc::clone(&self.shared));
        first.map(Waker::wake).map(|()| relay)
    }
}

impl Drop for Callers {
    fn drop(&mut self) {
        if !self.places.is_empty() {
            drop(self.send(Outcome::Uncertain { position: None }));
        }
    }
}

impl Receipt {
    /// Returns the outcome once the node has sent it. The receipt must then be dropped.
    pub fn poll(&mut self, cx: &Context) -> Poll<Outcome> {
        let place = &mut lock(&self.relay.0).places[self.place];
        if let Place::Waiting(waker) = place {
            waker.clone_from(cx.waker());
            return Poll::Pending;
        }
        Poll::Ready(match mem::replace(place, Place::Left) {
            Place::Done(reply, position) => Outcome::Done { replies: vec![reply], position },
            Place::Failed(outcome) => *outcome,
            Place::Waiting(_) | Place::Left => unreachable!("the outcome was already taken"),
        })
    }
}

impl Drop for Receipt {
    fn drop(&mut self) {
        // A waker is dropped without the lock, since that may drop a task with another receipt.
        let _before = mem::replace(&mut lock(&self.relay.0).places[self.place], Place::Left);
    }
}

impl Relay {
    /// Returns whether all callers have been woken.
    pub fn is_done(&self) -> bool {
        lock(&self.0).asleep.is_empty()
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        let asleep = mem::take(&mut lock(&self.0).asleep);
        asleep.into_iter().for_each(Waker::wake);
    }
}
