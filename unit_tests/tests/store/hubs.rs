//! Two hubs, each with a store, and one log. A leads, and never hears B. Each test plays a schedule that is rare in a cluster.

use std::rc::Rc;

use hub::{Hub, HubRequest, Inbox, LeaderView, SubscriptionChange, TrackingOptions};
use messages::{Level, LogIndex, LogTime, NodeId, Operation, Term};
use servers::group::api::{NodeRefusal, Outcome};
use servers::machine::{Applied, StateMachine};
use states::{Micros, Time};
use store::arguments::Arguments;
use store::blocking_queries::BlockingRequest;
use store::scope::Scope;
use store::subscriptions::{Epoch, SubscriptionKind};
use store::{Store, subscriber_counts};

use crate::limits::request;

const TIMEOUT: Micros = Micros(1_000_000);
const A: usize = 0;
const B: usize = 1;

struct Node {
    store: Store,
    hub: Hub,
    applied: usize,
}

struct Pair {
    nodes: [Node; 2],
    log: Vec<Vec<u8>>,
    now: Time,
    clients: u64,
}

fn text(reply: &[u8]) -> String {
    String::from_utf8_lossy(reply).trim_end().replace("\r\n", " ")
}

/// Takes the messages and the reply that a client has got.
fn mail(inbox: &Inbox) -> Vec<String> {
    let mut all = Vec::new();
    inbox.take_pushes(usize::MAX, |push| all.push(text(push)));
    if let Some(Outcome::Done { replies, .. }) = inbox.take_outcome() {
        all.extend(replies.iter().filter(|reply| !reply.is_empty()).map(|reply| text(reply)));
    }
    all
}

impl Pair {
    fn new() -> Pair {
        let nodes = [A, B].map(|node| {
            let mut store = Store::new();
            store.raise_level(Level::TENTH);
            let hub = Hub::new(NodeId(node as u64), store.events(), TIMEOUT, 1 << 20, 0);
            Node { store, hub, applied: 0 }
        });
        Pair { nodes, log: Vec::new(), now: Time(0), clients: 0 }
    }

    /// Lets a node apply the whole log. Returns the last reply.
    fn catch_up(&mut self, node: usize) -> Vec<u8> {
        let (Node { store, applied, .. }, mut reply) = (&mut self.nodes[node], Vec::new());
        for command in &self.log[*applied..] {
            *applied += 1;
            let at = Applied { index: LogIndex(*applied as u64), place: 0, time: LogTime(0) };
            reply.clear();
            store.advance(at);
            store.apply(at, command, &mut reply);
        }
        reply
    }

    fn write(&mut self, node: usize, line: &str) -> String {
        self.log.push(request(line));
        text(&self.catch_up(node))
    }

    /// Returns the hub requests that need the cluster. Peeks get what the node has applied so far.
    fn hub_requests(&mut self, node: usize) -> Vec<HubRequest> {
        self.nodes[node].hub.step(self.now, || {
            (node == A).then(|| LeaderView { term: Term(1), peers: Vec::new() })
        });
        let Node { store, hub, .. } = &mut self.nodes[node];
        let mut hub_requests = hub.take_requests();
        let peek =
            hub_requests.extract_if(.., |hub_request| hub_request.batch.stale.is_some()).next();
        if let Some(HubRequest { batch, token }) = peek {
            let [Operation::Query(query)] = &batch.operations[..] else { panic!("{batch:?}") };
            let mut reply = Vec::new();
            store.query(query, &mut reply);
            let outcome = Outcome::Done { replies: vec![reply.into()], position: None };
            hub.on_outcome(token, &outcome, self.now);
            hub_requests.extend(self.hub_requests(node));
        }
        hub_requests
    }

    fn hub_request(&mut self, node: usize) -> HubRequest {
        let [hub_request] = self.hub_requests(node).try_into().expect("one hub request");
        hub_request
    }

    /// Executes a node's hub request at the node `at`.
    fn run(&mut self, node: usize, at: usize, hub_request: HubRequest) {
        let execute = |operation: &Operation| {
            self.log.extend(operation.command().map(|command| command.to_vec()));
            let mut reply = self.catch_up(at);
            if let Operation::Query(query) = operation {
                reply.clear();
                self.nodes[at].store.query(query, &mut reply);
            }
            reply.into()
        };
        let replies = hub_request.batch.operations.iter().map(execute).collect();
        self.nodes[node].hub.on_outcome(
            hub_request.token,
            &Outcome::Done { replies, position: None },
            self.now,
        );
    }

    /// Lets a node do all that it wants to.
    fn settle(&mut self, node: usize) {
        self.catch_up(node);
        while let hub_requests = self.hub_requests(node)
            && !hub_requests.is_empty()
        {
            hub_requests.into_iter().for_each(|hub_request| self.run(node, node, hub_request));
        }
    }

    /// Lets a node apply the log. Returns the attempt that it then makes, without a look.
    fn attempt(&mut self, node: usize) -> HubRequest {
        self.catch_up(node);
        let attempt = self.hub_request(node);
        assert!(attempt.batch.operations[0].is_command());
        attempt
    }

    fn inbox(&mut self) -> Rc<Inbox> {
        self.clients += 1;
        Rc::new(Inbox::new(self.clients))
    }

    fn wait(&mut self, node: usize, line: &str) -> Rc<Inbox> {
        let (inbox, wait) = (
            self.inbox(),
            BlockingRequest::of(Scope::default(), Arguments::decode_unchecked(&request(line))),
        );
        self.nodes[node].hub.block_client(Rc::clone(&inbox), wait.expect("it waits"), self.now);
        inbox
    }

    fn sleeper(&mut self, node: usize, line: &str) -> Rc<Inbox> {
        let inbox = self.wait(node, line);
        self.settle(node);
        inbox
    }

    fn subscribe(&mut self, node: usize) -> Rc<Inbox> {
        let change = SubscriptionChange {
            audience: SubscriptionKind::Channel,
            adds: true,
            names: vec![b"c"],
        };
        let inbox = self.inbox();
        self.nodes[node].hub.change_subscriptions(&inbox, change, self.now);
        inbox
    }

    fn subscriber(&mut self, node: usize) -> Rc<Inbox> {
        let inbox = self.subscribe(node);
        self.settle(node);
        assert_eq!(mail(&inbox), [">3 $9 subscribe $1 c :1"]);
        inbox
    }

    fn tracker(&mut self, node: usize) -> Rc<Inbox> {
        let inbox = self.inbox();
        inbox.set_resp3(true);
        self.nodes[node].hub.track(&inbox, TrackingOptions::default(), self.now);
        inbox
    }

    /// Lets the newest client read a key as it is after so many entries. `meanwhile` happens before
    /// the reply has left.
    fn read(&mut self, node: usize, key: &str, entries: u64, meanwhile: impl FnOnce(&mut Pair)) {
        self.nodes[node].hub.begin_batch(self.clients, &[key.as_bytes()], self.now);
        meanwhile(self);
        let at = Applied { index: LogIndex(entries), place: 0, time: LogTime(0) };
        self.nodes[node].hub.end_batch(self.clients, at.revision(), self.now);
    }

    fn closed(&mut self, node: usize) -> usize {
        self.nodes[node].hub.take_closed().len()
    }
}

#[test]
fn a_node_that_lags_answers_no_nil_beside_an_element() {
    let mut pair = Pair::new();
    pair.write(A, "rpush|q|job");
    let waiter = pair.wait(B, "blpop|q|0.001");
    pair.now = Time(5_000);
    let look = pair.hub_request(B);
    assert!(mail(&waiter).is_empty());
    pair.run(B, B, look);
    pair.settle(B);
    assert_eq!(mail(&waiter), ["*2 $1 q $3 job"]);
}

#[test]
fn a_pop_of_what_its_node_has_asks_the_cluster_once() {
    for (push, pop) in [
        ("rpush|q|job", "brpop|none|q|0"),
        ("zadd|q|1|job", "bzpopmin|q|0"),
        ("xadd|s|1|f|job", "xreadgroup|group|g|c|block|0|streams|s|>"),
    ] {
        let mut pair = Pair::new();
        pair.write(B, "xgroup|create|s|g|0|mkstream");
        pair.write(B, push);
        let waiter = pair.wait(B, pop);
        let attempt = pair.attempt(B);
        pair.run(B, B, attempt);
        assert!(mail(&waiter)[0].contains("job"), "{pop}");
    }
}

#[test]
fn an_element_that_only_a_lagging_node_has_causes_one_attempt() {
    let mut pair = Pair::new();
    pair.write(B, "rpush|q|job");
    pair.write(A, "lpop|q");
    let _first = pair.wait(B, "blpop|q|0");
    let attempt = pair.hub_request(B);
    pair.run(B, A, attempt);
    let _second = pair.wait(B, "blpop|q|0");
    let look = pair.hub_request(B);
    assert!(!look.batch.operations[0].is_command());
}

#[test]
fn a_node_that_lags_takes_no_old_entry_for_a_new_one() {
    let mut pair = Pair::new();
    pair.write(A, "xadd|s|1|f|old");
    let reader = pair.wait(B, "xread|block|0|streams|s|$");
    let look = pair.hub_request(B);
    pair.run(B, B, look);
    pair.settle(B);
    assert!(mail(&reader).is_empty());
}

#[test]
fn a_distant_node_gets_a_round_trip_for_its_turn() {
    let (mut pair, round_trip) = (Pair::new(), Micros(40_000));
    let [_, _, near] = [A; 3].map(|node| pair.sleeper(node, "blpop|q|0"));
    let far = pair.sleeper(B, "blpop|q|0");
    for _ in 0..2 {
        pair.write(A, "rpush|q|early");
        let hub_requests = pair.hub_requests(A);
        pair.now = pair.now + round_trip;
        hub_requests.into_iter().for_each(|hub_request| pair.run(A, A, hub_request));
        pair.settle(A);
    }
    pair.settle(B);
    pair.write(A, "rpush|q|job");
    pair.settle(A);
    pair.now = pair.now + round_trip;
    [A, B].into_iter().for_each(|node| pair.settle(node));
    assert_eq!((mail(&near).len(), mail(&far).len()), (0, 1));
}

#[test]
fn a_time_out_waits_for_the_pop_that_is_under_way() {
    let mut pair = Pair::new();
    let waiter = pair.sleeper(B, "blpop|q|0.001");
    pair.write(A, "rpush|q|job");
    let attempt = pair.attempt(B);
    pair.now = Time(5_000);
    assert!(pair.hub_requests(B).is_empty() && mail(&waiter).is_empty());
    pair.run(B, B, attempt);
    assert_eq!(mail(&waiter), ["*2 $1 q $3 job"]);
}

#[test]
fn a_pop_whose_outcome_is_unknown_is_not_tried_again() {
    let mut pair = Pair::new();
    let waiter = pair.sleeper(B, "blpop|q|0");
    pair.write(A, "rpush|q|one|two");
    let attempt = pair.attempt(B);
    let uncertain = Outcome::Uncertain { position: None };
    pair.nodes[B].hub.on_outcome(attempt.token, &uncertain, pair.now);
    pair.settle(B);
    assert_eq!((waiter.take_outcome(), pair.log.len()), (Some(uncertain), 1));
}

#[test]
fn one_element_makes_one_attempt_however_many_wait() {
    let mut pair = Pair::new();
    let waiters = [(); 20].map(|()| pair.sleeper(B, "blpop|q|0"));
    pair.write(A, "rpush|q|job");
    pair.settle(B);
    assert_eq!((mail(&waiters[0]).len(), pair.log.len()), (1, 2));
}

#[test]
fn a_node_that_was_overtaken_goes_first_unless_it_is_dead() {
    for is_dead in [false, true] {
        let mut pair = Pair::new();
        let [_served, near, far] = [A, A, B].map(|node| pair.sleeper(node, "blpop|q|0"));
        pair.write(A, "rpush|q|1");
        [A, B].into_iter().for_each(|node| pair.settle(node));
        pair.write(A, "rpush|q|2");
        pair.settle(A);
        assert!(mail(&near).is_empty());
        pair.now = Time(20_000);
        pair.settle(if is_dead { A } else { B });
        assert_eq!(mail(if is_dead { &near } else { &far }), ["*2 $1 q $1 2"]);
    }
}

#[test]
fn a_user_that_loses_the_key_while_it_waits_pops_nothing() {
    let mut pair = Pair::new();
    let waiter = pair.sleeper(B, "blpop|q|0");
    pair.write(A, "rpush|q|job");
    let attempt = pair.attempt(B);
    pair.write(A, "acl|setuser|default|resetkeys");
    pair.run(B, B, attempt);
    assert!(mail(&waiter)[0].starts_with("-NOPERM"));
}

#[test]
fn a_subscriber_at_a_node_that_lags_gets_exactly_the_messages_that_count_it() {
    let mut pair = Pair::new();
    let _other = pair.subscriber(B);
    assert_eq!(pair.write(A, "publish|c|before"), ":1");
    let (inbox, change) = (pair.subscribe(B), pair.hub_request(B));
    pair.run(B, A, change);
    assert_eq!(pair.write(A, "publish|c|after"), ":2");
    pair.settle(B);
    assert_eq!(mail(&inbox), [">3 $9 subscribe $1 c :1", ">3 $7 message $1 c $5 after"]);
}

#[test]
fn a_client_that_goes_while_it_subscribes_is_not_counted() {
    let mut pair = Pair::new();
    let (_inbox, change) = (pair.subscribe(B), pair.hub_request(B));
    pair.nodes[B].hub.remove_client(pair.clients);
    pair.run(B, B, change);
    pair.settle(B);
    assert_eq!(pair.write(A, "publish|c|1"), ":0");
}

#[test]
fn a_subscription_that_fails_for_a_temporary_reason_closes_its_client() {
    let (no_leader, witness) = (
        Outcome::NoLeader { waited: 1, heard: 1, members: 3 },
        Outcome::Refused(NodeRefusal::Witness),
    );
    let wrong_data = Outcome::Refused(NodeRefusal::WrongData);
    for failure in
        [no_leader, wrong_data, Outcome::Busy, Outcome::Full, Outcome::Stopped, witness.clone()]
    {
        let mut pair = Pair::new();
        let (inbox, change) = (pair.subscribe(B), pair.hub_request(B));
        pair.nodes[B].hub.on_outcome(change.token, &failure, pair.now);
        let expected = if failure == witness { (0, Some(failure)) } else { (1, None) };
        assert_eq!((pair.closed(B), inbox.take_outcome()), expected);
    }
}

#[test]
fn a_snapshot_closes_the_subscribers_and_wakes_the_waiters() {
    let mut pair = Pair::new();
    let (subscriber, waiter) = (pair.subscriber(B), pair.sleeper(B, "blpop|q|0"));
    ["publish|c|missed", "rpush|q|job"].into_iter().for_each(|line| drop(pair.write(A, line)));
    let (mut chunks, mut store) = (pair.nodes[A].store.snapshot(), pair.nodes[B].store.fresh());
    store.raise_level(Level::TENTH);
    std::iter::from_fn(|| chunks.next()).for_each(|chunk| store.restore(&chunk).unwrap());
    (pair.nodes[B].store, pair.nodes[B].applied) = (store, pair.log.len());
    pair.write(A, "publish|c|later");
    pair.settle(B);
    assert_eq!((pair.closed(B), mail(&subscriber).len()), (1, 0));
    assert_eq!(mail(&waiter), ["*2 $1 q $3 job"]);
    assert_eq!(pair.write(A, "publish|c|1"), ":0");
}

#[test]
fn a_node_that_was_taken_for_dead_begins_anew_and_a_late_copy_of_that_does_nothing() {
    let mut pair = Pair::new();
    let gone = subscriber_counts::end_epoch(Epoch {
        node: NodeId(B as u64),
        number: 0,
        timeout: TIMEOUT.0,
    });
    for (closed, count) in [(1, ":0"), (0, ":1")] {
        let _subscriber = pair.subscriber(B);
        pair.log.push(gone.clone());
        pair.settle(B);
        assert_eq!((pair.closed(B), &*pair.write(A, "publish|c|1")), (closed, count));
    }
}

#[test]
fn a_node_that_cannot_apply_its_log_closes_its_subscribers() {
    let mut pair = Pair::new();
    let _subscriber = pair.subscriber(B);
    pair.write(A, "publish|c|1");
    let closed = [1, 2, 3].map(|seconds| {
        pair.now = Time(seconds * 700_000);
        let look = pair.hub_request(B);
        pair.run(B, A, look);
        pair.closed(B)
    });
    assert_eq!(closed, [0, 0, 1]);
}

#[test]
fn the_subscribers_of_a_silent_node_count_for_twice_its_timeout() {
    let mut pair = Pair::new();
    let _subscriber = pair.subscriber(B);
    let counts = [0, 1_900_000, 2_200_000].map(|micros| {
        pair.now = Time(micros);
        pair.settle(A);
        pair.write(A, "publish|c|1")
    });
    assert_eq!(counts, [":1", ":1", ":0"]);
}

#[test]
fn a_tracker_hears_of_a_change_that_its_read_has_missed_and_of_none_that_it_has_seen() {
    let mut pair = Pair::new();
    let tracker = pair.tracker(B);
    pair.write(A, "mset|seen|1|early|1");
    pair.read(B, "early", 1, |_| ()); // the leader has answered it
    pair.read(B, "seen", 1, |pair| drop(pair.catch_up(B)));
    assert!(mail(&tracker).is_empty());
    pair.read(B, "missed", 1, |pair| drop(pair.write(B, "set|missed|1")));
    assert_eq!(mail(&tracker), [">2 $10 invalidate *1 $6 missed"]);
    pair.write(A, "del|seen|early|missed");
    pair.settle(B);
    assert_eq!(mail(&tracker).len(), 2);
}

#[test]
fn a_tracker_hears_of_each_key_that_a_full_table_forgets() {
    let mut pair = Pair::new();
    let (tracker, keys) = (pair.tracker(A), Vec::from_iter((0..9_000).map(|key| key.to_string())));
    keys.iter().for_each(|key| pair.read(A, key, 0, |_| ()));
    let forgotten = mail(&tracker).len();
    pair.write(A, &format!("mset|{}|1", keys.join("|1|")));
    pair.settle(A);
    assert!(forgotten > 1_000 && forgotten + mail(&tracker).len() == keys.len(), "{forgotten}");
}

/// The snapshot has the same revision, since only an entry without commands has come.
#[test]
fn a_snapshot_invalidates_all_keys() {
    let mut pair = Pair::new();
    pair.write(A, "set|k|1|px|1");
    pair.settle(B);
    let tracker = pair.tracker(B);
    pair.read(B, "k", 1, |_| ());
    pair.nodes[A].store.advance(Applied { index: LogIndex(2), place: 0, time: LogTime(9_000) });
    let (mut chunks, mut new) = (pair.nodes[A].store.snapshot(), pair.nodes[B].store.fresh());
    new.raise_level(Level::TENTH);
    std::iter::from_fn(|| chunks.next()).for_each(|chunk| new.restore(&chunk).unwrap());
    (pair.nodes[B].store, pair.now) = (new, Time(300_000));
    pair.settle(B);
    assert_eq!(mail(&tracker), [">2 $10 invalidate $-1"]);
}

#[test]
fn a_node_that_hears_the_leader_and_applies_nothing_closes_its_trackers_in_time() {
    let mut pair = Pair::new();
    let _tracker = pair.tracker(B);
    for quarter in 1..=13 {
        assert_eq!(pair.closed(B), 0, "after {quarter} quarters of a second");
        pair.now = Time(quarter * 250_000);
        pair.wait(B, "blpop|q|0"); // its peek is no news from the leader
        pair.hub_requests(B).into_iter().for_each(|look| pair.run(B, A, look));
        if quarter == 8 {
            pair.write(A, "set|k|1");
        }
    }
    assert_eq!(pair.closed(B), 1);
}

#[test]
fn a_blocked_reader_gets_an_entry_that_the_next_command_removes() {
    for removal in ["del|s", "xtrim|s|maxlen|0", "xadd|s|maxlen|1|2|f|w", "set|s|text", "flushall"]
    {
        let mut pair = Pair::new();
        let readers =
            ["0", "$", "+"].map(|id| pair.sleeper(B, &format!("xread|block|0|streams|t|s|$|{id}")));
        let later = pair.sleeper(B, "xread|block|0|streams|s|9");
        pair.write(A, "xadd|s|1|f|v");
        pair.write(A, removal);
        pair.settle(B);
        for reader in readers {
            assert!(mail(&reader).concat().ends_with("*1 *2 $3 1-0 *2 $1 f $1 v"), "{removal}");
        }
        assert!(mail(&later).is_empty());
    }
}

#[test]
fn a_node_that_lags_gives_a_reader_no_entry_that_was_gone_before_it_asked() {
    let mut pair = Pair::new();
    pair.write(A, "xadd|s|1|f|old");
    pair.write(A, "del|s");
    let reader = pair.wait(B, "xread|block|0|streams|s|0");
    let look = pair.hub_request(B);
    pair.run(B, A, look);
    pair.settle(B);
    assert!(mail(&reader).is_empty());
}

#[test]
fn a_consumer_that_polls_an_empty_stream_is_seen_once_a_second() {
    let mut pair = Pair::new();
    pair.write(A, "xgroup|create|s|g|0|mkstream");
    let (inbox, poll) = (pair.inbox(), request("xreadgroup|group|g|worker|block|100|streams|s|>"));
    for _ in 0..25 {
        let wait = BlockingRequest::of(Scope::default(), Arguments::decode_unchecked(&poll))
            .expect("it waits");
        pair.nodes[B].hub.block_client(Rc::clone(&inbox), wait, pair.now);
        pair.settle(B);
        pair.now = pair.now + Micros(100_000);
        pair.settle(B);
        assert_eq!(mail(&inbox), ["*-1"]);
    }
    assert_eq!(pair.log.len(), 1 + 3);
    assert!(pair.write(A, "xinfo|consumers|s|g").contains("worker"));
}
