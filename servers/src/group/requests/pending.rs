//! The requests that wait for a reply: the stage of each, and when it needs attention next. Must
//! never lose a request, nor hold more bytes than the limit.

mod request;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Index;

use messages::NodeId;
use states::{RequestId, Time};

pub use self::request::{
    AvoidedLeader, ForwardedCopy, Grouping, PeerCopy, Placement, Request, RequestStage, Requester,
};
use crate::group::admission::costs::{Lane, WriteCost};

/// Maximum number of times that the wait before the next copy doubles.
const MAX_BACKOFF_DOUBLINGS: u32 = 10;

/// All requests that wait.
#[derive(Debug)]
pub struct Requests {
    /// Requests by id, consecutively from `first`. The slot of a removed request stays empty until
    /// all older ones are removed.
    slots: VecDeque<Option<Box<Request>>>,
    first: RequestId,
    /// Number of requests that wait.
    count: usize,
    /// All requests in stage `Unplaced`, and some that have left it.
    unplaced: Vec<RequestId>,
    timers: BTreeSet<(Time, RequestId)>,
    /// Requests of other nodes, by node and number of the first copy.
    from_peers: BTreeMap<(NodeId, u64), RequestId>,
    /// The requests from other nodes that have not been passed to the Raft core yet.
    new_from_peers: Vec<RequestId>,
    bytes: usize,
    limit: usize,
}

impl Requests {
    /// Creates an empty collection for at most `limit` bytes of requests.
    pub fn new(limit: usize) -> Requests {
        Requests {
            slots: VecDeque::new(),
            first: RequestId(1),
            count: 0,
            unplaced: Vec::new(),
            timers: BTreeSet::new(),
            from_peers: BTreeMap::new(),
            new_from_peers: Vec::new(),
            bytes: 0,
            limit,
        }
    }

    /// Adds a request in stage `Unplaced`. Returns `None` if too many bytes are pending. A request
    /// is always accepted if no other is pending. The few read index requests do not count towards
    /// the limit, since the reads that fill it are waiting for such a request.
    pub fn add(&mut self, mut request: Request) -> Option<RequestId> {
        if request.requester == Requester::Reads {
            request.bytes = 0;
        } else if self.bytes + request.bytes > self.limit && self.count > 0 {
            return None;
        }
        let id = RequestId(self.first.0 + self.slots.len() as u64);
        self.bytes += request.bytes;
        self.count += 1;
        self.timers.insert((request.wake, id));
        if let Requester::Peer { copy, .. } = request.requester {
            self.from_peers.insert((copy.node, copy.first), id);
            self.new_from_peers.push(id);
        }
        self.unplaced.push(id);
        self.slots.push_back(Some(Box::new(request)));
        if self.unplaced.len() > 2 * self.count + 64 {
            self.forget_placed();
        }
        Some(id)
    }

    fn place(&self, id: RequestId) -> Option<usize> {
        usize::try_from(id.0.checked_sub(self.first.0)?).ok()
    }

    fn waiting_mut(&mut self, id: RequestId) -> &mut Request {
        let place = self.place(id).and_then(|place| self.slots.get_mut(place));
        place.and_then(Option::as_deref_mut).expect("only a request that waits changes")
    }

    /// Returns a request if it still waits.
    pub fn get(&self, id: RequestId) -> Option<&Request> {
        self.slots.get(self.place(id)?)?.as_deref()
    }

    /// Moves a request, which must still wait, to another stage.
    pub fn set_stage(&mut self, id: RequestId, stage: RequestStage) {
        let unplaced = matches!(stage, RequestStage::Unplaced { .. });
        let request = self.waiting_mut(id);
        let was_unplaced = matches!(request.stage, RequestStage::Unplaced { .. });
        request.stage = stage;
        let (old, new) = (request.wake, request.next_wake());
        request.wake = new;
        if unplaced && !was_unplaced {
            self.unplaced.push(id);
        }
        if old != new {
            self.timers.remove(&(old, id));
            self.timers.insert((new, id));
        }
    }

    /// Returns the low-water mark of request ids: all requests below it have completed.
    pub fn low_water_mark(&self) -> u64 {
        self.first.0
    }

    /// Notes that a copy of the request may enter a log that does not say where the batch comes
    /// from.
    pub fn set_without_origin(&mut self, id: RequestId) {
        self.waiting_mut(id).is_plain = true;
    }

    /// Notes that the leader runs this read, not this node.
    pub fn set_for_leader(&mut self, id: RequestId) {
        self.waiting_mut(id).is_for_leader = true;
    }

    /// Holds a write in stage `Unplaced` while it waits for admission in a lane, or releases it.
    pub fn set_waiting(&mut self, id: RequestId, lane: Option<Lane>) {
        if std::mem::replace(&mut self.waiting_mut(id).waits_in, lane).is_some() && lane.is_none() {
            self.unplaced.push(id);
        }
    }

    /// Notes that the client of a waiting write has left.
    pub fn set_abandoned(&mut self, id: RequestId) {
        self.waiting_mut(id).is_abandoned = true;
    }

    /// Records the work that an admitted write is charged until it completes.
    pub fn set_admitted(&mut self, id: RequestId, work: WriteCost) {
        self.waiting_mut(id).admitted = Some(work);
    }

    /// Counts a copy that is about to be sent.
    pub fn count_copy(&mut self, id: RequestId) {
        let request = self.waiting_mut(id);
        let is_batch = request.requester != Requester::Reads;
        request.copies = (request.copies + u32::from(is_batch)).min(MAX_BACKOFF_DOUBLINGS);
    }

    /// Records the number of a copy or poll that is about to be sent.
    pub fn set_last_sent(&mut self, id: RequestId, number: u64) {
        self.waiting_mut(id).last_sent = number;
    }

    /// Notes that a copy was sent. Returns the number of the first copy for the same leader and
    /// term. For a read index request, returns the number of this copy, since each copy is
    /// answered.
    pub fn set_forwarded(&mut self, id: RequestId, copy: ForwardedCopy) -> u64 {
        self.set_stage(id, RequestStage::Forwarded(copy));
        let request = self.waiting_mut(id);
        let is_same = |first: &ForwardedCopy| (first.to, first.term) == (copy.to, copy.term);
        request.first.take_if(|first| !is_same(first));
        match request.requester {
            Requester::Reads => copy.number,
            _ => request.first.get_or_insert(copy).number,
        }
    }

    /// Extends a request's timeout to at least `expires`.
    pub fn postpone_expiry(&mut self, id: RequestId, expires: Time) {
        let request = self.waiting_mut(id);
        request.expires = request.expires.max(expires);
        let stage = request.stage.clone();
        self.set_stage(id, stage);
    }

    /// Extends the deadlines of a request when a part of its reply has arrived.
    pub fn extend_deadlines(&mut self, id: RequestId, repeat: Time, expires: Time) {
        let request = self.waiting_mut(id);
        request.expires = request.expires.max(expires);
        if let RequestStage::Forwarded(copy) = request.stage {
            self.set_stage(
                id,
                RequestStage::Forwarded(ForwardedCopy { repeat: copy.repeat.max(repeat), ..copy }),
            );
        }
    }

    /// Redirects the reply of a waiting batch to another copy of it. Returns whether such a batch
    /// waits.
    pub fn redirect_reply(&mut self, copy: PeerCopy) -> bool {
        let id = self.from_peers.get(&(copy.node, copy.first)).copied();
        match id.map(|id| &mut self.waiting_mut(id).requester) {
            Some(Requester::Peer { copy: waiting, .. }) => {
                *waiting = copy;
                true
            }
            Some(Requester::Client(_) | Requester::Reads) | None => false,
        }
    }

    /// Lets a request be placed again, although its present copy may still take effect.
    pub fn requeue(&mut self, id: RequestId) {
        let request = self.waiting_mut(id);
        request.may_still_apply |= request.writes;
        self.set_stage(id, RequestStage::Unplaced { avoid: None });
    }

    /// Removes a request.
    pub fn remove(&mut self, id: RequestId) -> Option<Box<Request>> {
        let place = self.place(id)?;
        let request = self.slots.get_mut(place)?.take()?;
        while self.slots.front().is_some_and(Option::is_none) {
            self.slots.pop_front();
            self.first.0 += 1;
        }
        self.count -= 1;
        self.bytes -= request.bytes;
        self.timers.remove(&(request.wake, id));
        if let Requester::Peer { copy, .. } = request.requester {
            self.from_peers.remove(&(copy.node, copy.first));
        }
        Some(request)
    }

    /// Returns the requests that other nodes have sent since the last call, and that still wait.
    pub fn take_new_from_peers(&mut self) -> Vec<RequestId> {
        let mut new = std::mem::take(&mut self.new_from_peers);
        new.retain(|id| self.get(*id).is_some());
        new
    }

    /// Returns the requests in stage `Unplaced` that are not held for admission, oldest first.
    pub fn unplaced(&mut self) -> Vec<RequestId> {
        self.forget_placed();
        self.unplaced.clone()
    }

    fn forget_placed(&mut self) {
        let mut unplaced = std::mem::take(&mut self.unplaced);
        let is_unplaced = |it: &Request| {
            matches!(it.stage, RequestStage::Unplaced { .. }) && it.waits_in.is_none()
        };
        unplaced.retain(|id| self.get(*id).is_some_and(is_unplaced));
        unplaced.sort_unstable();
        unplaced.dedup();
        self.unplaced = unplaced;
    }

    /// Returns the requests that need attention by `now`.
    pub fn due(&self, now: Time) -> Vec<RequestId> {
        self.timers.iter().take_while(|(wake, _)| *wake <= now).map(|(_, id)| *id).collect()
    }

    /// Returns all requests of this node's own clients.
    pub fn of_clients(&self) -> Vec<RequestId> {
        let of_client = |each: &Request| matches!(each.requester, Requester::Client(_));
        let waiting = (self.first.0..).map(RequestId).zip(&self.slots);
        let mine = waiting.filter(|(_, place)| place.as_deref().is_some_and(of_client));
        mine.map(|(id, _)| id).collect()
    }

    /// Returns the number of waiting requests.
    pub fn count(&self) -> usize {
        self.count
    }

    /// Returns the size of the waiting requests in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Recounts the waiting requests and their bytes, for consistency checks.
    pub fn recount(&self) -> (usize, usize) {
        let waiting = || self.slots.iter().flatten();
        (waiting().count(), waiting().map(|each| each.bytes).sum())
    }

    /// Returns when the next request needs attention.
    pub fn deadline(&self) -> Option<Time> {
        self.timers.first().map(|(wake, _)| *wake)
    }
}

impl Index<RequestId> for Requests {
    type Output = Request;

    fn index(&self, id: RequestId) -> &Request {
        self.get(id).expect("it waits")
    }
}
