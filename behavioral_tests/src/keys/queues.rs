//! A hub in each simulated node, with clients that wait and listen, and the promises of
//! `docs/queues.md`. Their keys lie in a database of their own.

mod promises;

use std::collections::BTreeMap;
use std::rc::Rc;

use hub::{Hub, HubRequest, Inbox, LeaderView, RequestToken, SubscriptionChange};
use library::simulation::{Chance, Inside, Violation};
use messages::{Level, Operation};
use servers::group::api::{Batch, Outcome};
use servers::machine::StateMachine;
use states::{Micros, Time};
use store::Store;
use store::arguments::{self, Arguments};
use store::blocking_queries::BlockingRequest;
use store::scope::Scope;
use store::subscriptions::SubscriptionKind;
use store::users::UserId;

use self::promises::{Listening, Promises, Waiting};

const SCOPE: Scope = Scope {
    database: 2,
    user: UserId::ANONYMOUS,
    password: None,
    in_session: false,
    level: Level::TENTH,
};
const TIMEOUT: Micros = Micros(2_500_000);
/// The longest pause of a hub that has something to do.
const SOON: Micros = Micros(50_000);
/// Number of waiters, and of subscribers, that a node has at most.
const CLIENTS: usize = 2;
/// At one in this many turns of a node, one of its clients does something.
const RARELY: u64 = 25;

#[derive(Default)]
pub struct Queues {
    nodes: BTreeMap<usize, Node>,
    /// The hub requests under way, by their tags, each with its node and that node's start.
    hub_requests: BTreeMap<u64, ((usize, u32), RequestToken)>,
    /// Rises with each client, element, message and batch.
    last: u64,
    promises: Promises,
}

impl std::fmt::Debug for Queues {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Queues").finish_non_exhaustive()
    }
}

struct Node {
    run: u32,
    hub: Hub,
    outcomes: Vec<(RequestToken, Outcome)>,
    waiters: BTreeMap<u64, (Rc<Inbox>, Waiting)>,
    subscribers: BTreeMap<u64, (Rc<Inbox>, Listening)>,
}

fn encode(line: &str) -> Vec<u8> {
    arguments::encode(Vec::from_iter(line.split(' ').map(str::as_bytes)))
}

impl Queues {
    pub fn on_commit(&mut self, command: &[u8]) {
        self.promises.on_commit(command);
    }

    pub fn on_outcome(&mut self, tag: u64, outcome: Outcome) -> Result<(), Violation> {
        match (self.hub_requests.remove(&tag), outcome) {
            (Some(((node, run), token)), outcome) => {
                if let Some(node) = self.nodes.get_mut(&node).filter(|node| node.run == run) {
                    node.outcomes.push((token, outcome));
                }
                Ok(())
            }
            // No subscriber gets the number of a push.
            (None, Outcome::Done { replies, .. }) => self.promises.on_published(tag, &replies[0]),
            (None, _) => Ok(()),
        }
    }

    pub fn on_turn(&mut self, inside: Inside<'_, Store>) -> Result<Vec<(u64, Batch)>, Violation> {
        let Inside { node: (place, run), server, now, is_asked, mut chance } = inside;
        let new = || {
            let seed = chance.below(u64::MAX);
            let hub = Hub::new(
                server.replica().id,
                server.machine().machine().events(),
                TIMEOUT,
                1 << 20,
                seed,
            );
            Node {
                run,
                hub,
                outcomes: Vec::new(),
                waiters: BTreeMap::new(),
                subscribers: BTreeMap::new(),
            }
        };
        let mut node = self.nodes.remove(&place).filter(|node| node.run == run).unwrap_or_else(new);
        for (token, outcome) in std::mem::take(&mut node.outcomes) {
            node.hub.on_outcome(token, &outcome, now);
        }
        let mut batches = Vec::new();
        if !is_asked {
            Vec::from_iter(node.waiters.keys().chain(node.subscribers.keys()).copied())
                .into_iter()
                .for_each(|client| node.leave(client));
        } else if chance.below(RARELY) == 0 && server.status().level >= Level::TENTH {
            self.last += 1;
            let command = node.act(self.last, &mut chance, &self.promises, now);
            let operations =
                command.map(|line| vec![Operation::Command(SCOPE.wrap(&encode(&line)).into())]);
            batches
                .extend(operations.map(|operations| {
                    (self.last, Batch { arrived: now, operations, stale: None })
                }));
        }
        node.hub.step(now, || LeaderView::of(server.status()));
        node.hub.take_closed().into_iter().for_each(|(client, _)| node.leave(client));
        node.read_mail(&mut self.promises)?;
        for HubRequest { batch, token } in node.hub.take_requests() {
            self.last += 1;
            self.hub_requests.insert(self.last, ((place, run), token));
            batches.push((self.last, batch));
        }
        if self.hub_requests.values().all(|(of, _)| *of != (place, run)) {
            node.check_sleepers(server.machine().machine(), now)?;
        }
        self.nodes.insert(place, node);
        Ok(batches)
    }
}

impl Node {
    /// Lets a client do something. Returns its command, if the hub has no part in it.
    fn act(
        &mut self,
        number: u64,
        chance: &mut Chance,
        promises: &Promises,
        now: Time,
    ) -> Option<String> {
        let inbox = Rc::new(Inbox::new(number));
        match chance.below(16) {
            0..3 => return Some(format!("rpush q {number}")),
            3..6 => return Some(format!("publish c {number}")),
            6..12 if self.waiters.len() < CLIENTS => {
                let request =
                    encode(&format!("blpop q {}", chance.one_of(&["0", "0", "0.001", "0.2"])));
                self.hub.block_client(
                    Rc::clone(&inbox),
                    BlockingRequest::of(SCOPE, Arguments::decode_unchecked(&request))?,
                    now,
                );
                self.waiters.insert(number, (inbox, promises.begin_wait()));
            }
            12..15 if self.subscribers.len() < CLIENTS => {
                let change = SubscriptionChange {
                    audience: SubscriptionKind::Channel,
                    adds: true,
                    names: vec![b"c"],
                };
                self.hub.change_subscriptions(&inbox, change, now);
                self.subscribers.insert(number, (inbox, promises.begin_listening()));
            }
            15 => {
                let all = if chance.percent(50) {
                    self.waiters.keys().next()
                } else {
                    self.subscribers.keys().next()
                };
                self.leave(*all?);
            }
            _ => {}
        }
        None
    }

    fn leave(&mut self, client: u64) {
        self.hub.remove_client(client);
        self.waiters.remove(&client);
        self.subscribers.remove(&client);
    }

    /// Checks that a node without hub requests has no element for its sleepers, or is about to act.
    fn check_sleepers(&self, store: &Store, now: Time) -> Result<(), Violation> {
        let mut length = Vec::new();
        let acts =
            self.hub.is_yielding() || self.hub.deadline().is_some_and(|due| due <= now + SOON);
        if self.hub.sleeping_client_count() > 0 && !acts {
            store.query(&SCOPE.wrap(&encode("llen q")), &mut length);
        }
        match &length[..] {
            [b':', b'1'..=b'9', ..] => Err("waiting: a client sleeps beside an element".into()),
            _ => Ok(()),
        }
    }

    fn read_mail(&mut self, promises: &mut Promises) -> Result<(), Violation> {
        let mut done = Vec::new();
        for (client, (inbox, waiting)) in &self.waiters {
            if let Some(outcome) = inbox.take_outcome() {
                promises.on_wait_over(waiting, &outcome)?;
                done.push(*client);
            }
        }
        for (client, (inbox, listening)) in &mut self.subscribers {
            let mut pushes = Vec::new();
            inbox.take_pushes(usize::MAX, |push| pushes.push(push.to_vec()));
            pushes.iter().try_for_each(|push| promises.on_push(listening, push))?;
            done.extend(inbox.take_outcome().filter(|_| !inbox.is_subscribed()).map(|_| *client));
        }
        done.into_iter().for_each(|client| self.leave(client));
        Ok(())
    }
}
