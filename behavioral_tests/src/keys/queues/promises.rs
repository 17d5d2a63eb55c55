//! A model of one list and one channel, made from the committed commands, against which all that
//! waiters and subscribers get is held.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use library::simulation::Violation;
use servers::group::api::Outcome;
use store::arguments::Arguments;
use store::scope::Scope;

#[derive(Default)]
pub struct Promises {
    /// Number of the commands so far, and of those before which the list was last empty.
    commits: u64,
    empty_before: u64,
    list: VecDeque<Vec<u8>>,
    /// The elements that were popped, and that no waiter has got yet.
    popped: BTreeSet<Vec<u8>>,
    messages: Vec<Vec<u8>>,
    /// For each message, the subscribers that have got it, and those that its publisher was told.
    counts: BTreeMap<Vec<u8>, (u64, Option<u64>)>,
}

pub struct Waiting {
    begun: u64,
}

pub struct Listening {
    /// The least and the highest number that the next message may have.
    next: (usize, usize),
}

fn last_word(reply: &[u8]) -> &[u8] {
    reply.trim_ascii_end().rsplit(|byte| *byte == b'\n').next().unwrap_or_default()
}

impl Promises {
    pub fn on_commit(&mut self, command: &[u8]) {
        self.commits += 1;
        if self.list.is_empty() {
            self.empty_before = self.commits;
        }
        let mut words = Arguments::decode_unchecked(command);
        Scope::take(&mut words);
        match (words.shift(), words.last().unwrap_or_default().to_vec()) {
            (b"rpush", element) => self.list.push_back(element),
            (b"publish", message) => self.messages.push(message),
            (b"raft.try", _) => self.popped.extend(self.list.pop_front()),
            _ => {}
        }
    }

    pub fn begin_wait(&self) -> Waiting {
        Waiting { begun: self.commits }
    }

    pub fn on_wait_over(&mut self, waiting: &Waiting, outcome: &Outcome) -> Result<(), Violation> {
        let Outcome::Done { replies, .. } = outcome else { return Ok(()) };
        match &replies[0][..] {
            b"*-1\r\n" if self.list.is_empty() || self.empty_before > waiting.begun => Ok(()),
            b"*-1\r\n" => Err("waiting: nil, although the list had an element all the time".into()),
            reply if self.popped.remove(last_word(reply)) => Ok(()),
            reply => {
                Err(format!("waiting: {} was not popped for this client", reply.escape_ascii()))
            }
        }
    }

    pub fn begin_listening(&self) -> Listening {
        Listening { next: (self.messages.len(), usize::MAX) }
    }

    /// A subscription begins between its request and its confirmation. From there on, each message
    /// follows the one before it.
    pub fn on_push(&mut self, listening: &mut Listening, push: &[u8]) -> Result<(), Violation> {
        let (least, most) = listening.next;
        if most == usize::MAX {
            listening.next.1 = self.messages.len();
            return Ok(());
        }
        let number = self.messages.iter().position(|message| message == last_word(push));
        let number = number.filter(|number| (least..=most).contains(number));
        let number = number.ok_or_else(|| {
            format!("listening: {} is not message {least} to {most}", push.escape_ascii())
        })?;
        listening.next = (number + 1, number + 1);
        self.count(last_word(push), |(got, _)| *got += 1)
    }

    pub fn on_published(&mut self, message: u64, reply: &[u8]) -> Result<(), Violation> {
        let count = str::from_utf8(&reply[1..]).ok().and_then(|text| text.trim_end().parse().ok());
        self.count(message.to_string().as_bytes(), |(_, told)| *told = count)
    }

    fn count(
        &mut self,
        message: &[u8],
        change: impl FnOnce(&mut (u64, Option<u64>)),
    ) -> Result<(), Violation> {
        let counts = self.counts.entry(message.to_vec()).or_default();
        change(counts);
        match *counts {
            (got, Some(told)) if got > told => {
                Err(format!("listening: {got} have got a message that counted {told}"))
            }
            _ => Ok(()),
        }
    }
}
