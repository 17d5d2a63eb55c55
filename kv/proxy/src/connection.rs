//! The socket of one client, its channel to a node, and the timers that decide when to stop waiting for a node.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::Duration;

use redis_server::proxy_protocol::End;
use redis_server::proxy_protocol::link::Channel;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::relay::{Cause, Lane, MAX_ERROR_BYTES, Relay};
use crate::shared::{Route, Shared};

/// Pause before a node is dialed again that has just failed this connection.
const REDIAL_DELAY: Duration = Duration::from_millis(20);
/// How long a fence may take after a request has used up its timeout at a node. Together they stay
/// below five seconds, after which redis-py would send the request again.
const LATE_FENCE_TIMEOUT: Duration = Duration::from_secs(1);
/// Number of nodes that may fail with the same request. It may be what crashes them.
const MAX_LOSSES: u8 = 3;
/// Maximum time that a closing connection is still read, so that its client gets the last reply.
const LINGER_TIMEOUT: Duration = Duration::from_secs(8);
/// Maximum size of the requests that are read ahead while a client does not read, as at a node.
const MAX_READ_AHEAD_BYTES: usize = 16 << 20;

enum Upstream {
    Absent,
    Dialing(Pin<Box<dyn Future<Output = io::Result<Channel>>>>),
    Open { channel: Channel, has_spoken: bool },
}

enum Event {
    /// What [`Connection::needs`] returns has changed.
    NewNeeds,
    RouteChanged,
    TimerFired,
    Dialed(Channel),
    Ended(End),
    /// The node has refused the channel or its socket, with this error.
    Rejected(String),
}

/// The reasons for which a connection needs more than its socket and its channel.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Needs {
    /// A request waits, and no node is working on it.
    node: bool,
    /// The client does not read its replies.
    reader: bool,
    /// The client has left, and has no node.
    close: bool,
}

/// The history of the first unanswered request.
#[derive(Default)]
struct Wait {
    /// When it was sent to a node.
    since: Option<Instant>,
    /// When it gets an error, unless a node is working on it then.
    deadline: Option<Instant>,
    /// Number of the routes on which it has lost its node, and the generation of the last.
    losses: (u8, u64),
    /// Why a node has refused it.
    refusal: Option<String>,
}

pub struct Connection {
    shared: Rc<Shared>,
    client: TcpStream,
    relay: Relay,
    upstream: Upstream,
    /// The route on which the connection has last dialed, and when.
    dialed: Option<(u64, Instant)>,
    cluster_generation: u64,
    wait: Wait,
    /// Since when the client has not read its replies.
    unread_since: Option<Instant>,
    has_been_answered: bool,
    /// The connection's share of [`Shared::buffered_bytes`].
    charged_bytes: usize,
}

impl Connection {
    pub fn new(client: TcpStream, shared: Rc<Shared>) -> io::Result<Connection> {
        client.set_nodelay(true)?;
        let address = client.peer_addr()?;
        let lane =
            shared.free_lanes.borrow_mut().pop().unwrap_or_else(|| Lane::new(rand::random()));
        shared.connections.update(|count| count + 1);
        shared.counters.borrow_mut().accepted += 1;
        let cluster_generation = shared.route.borrow().cluster_generation;
        Ok(Connection {
            shared,
            client,
            relay: Relay::new(address, lane),
            upstream: Upstream::Absent,
            dialed: None,
            cluster_generation,
            wait: Wait::default(),
            unread_since: None,
            has_been_answered: false,
            charged_bytes: 0,
        })
    }

    pub async fn serve(&mut self) {
        let mut routes = self.shared.route.subscribe();
        let mut route = routes.borrow_and_update().clone();
        while self.follow_route(&route) {
            let needs = self.needs(&route);
            let deadline = self.deadline(needs, &route);
            let event = tokio::select! {
                biased;
                event = poll_fn(|cx| self.poll_traffic(cx, needs, &route)) => event,
                _ = routes.changed() => Event::RouteChanged,
                () = async { Box::pin(sleep_until(deadline.unwrap_or_else(Instant::now))).await },
                    if deadline.is_some() => Event::TimerFired,
            };
            route = routes.borrow_and_update().clone();
            if !self.handle(event, &route) {
                break;
            }
        }
        self.upstream = Upstream::Absent;
        _ = Box::pin(self.close(route.stall_timeout)).await;
    }

    fn needs(&self, route: &Route) -> Needs {
        let is_served = self.relay.is_established() && route.target.is_ok();
        let has_left = self.relay.has_input_ended() && matches!(self.upstream, Upstream::Absent);
        Needs {
            node: self.relay.is_waiting()
                && !is_served
                && self.relay.output().len() < MAX_ERROR_BYTES,
            reader: self.unread_since.is_some(),
            close: has_left && !self.relay.is_waiting(),
        }
    }

    fn deadline(&mut self, needs: Needs, route: &Route) -> Option<Instant> {
        let for_node = needs.node.then(|| {
            *self.wait.deadline.get_or_insert_with(|| Instant::now() + route.client_timeout)
        });
        for_node.into_iter().chain(self.unread_since.map(|at| at + route.stall_timeout)).min()
    }

    /// Leaves a node that the proxy has left, and dials one if a request needs it. An idle connection
    /// has none after a move. Returns whether the connection stays open.
    fn follow_route(&mut self, route: &Route) -> bool {
        if route.is_stopping {
            self.relay.on_input(&[]);
        }
        if self.dialed.is_some() && self.cluster_generation != route.cluster_generation {
            return self.lose_for_good();
        }
        self.cluster_generation = route.cluster_generation;
        let is_absent = |it: &Connection| matches!(it.upstream, Upstream::Absent);
        let has_moved = self.dialed.is_some_and(|(generation, _)| generation != route.generation);
        if has_moved && !is_absent(self) && !self.on_loss(route) {
            return false;
        }
        if !is_absent(self) || !self.relay.is_waiting() {
            return !self.needs(route).close;
        }
        match (&route.target, &route.denial) {
            (Ok(target), _) => {
                let (shared, target) = (Rc::clone(&self.shared), target.clone());
                let is_retry = self.dialed.is_some() && !has_moved;
                let generation = route.generation;
                self.dialed = Some((generation, Instant::now()));
                self.upstream = Upstream::Dialing(Box::pin(async move {
                    if is_retry {
                        sleep(REDIAL_DELAY).await;
                    }
                    shared.open_channel(generation, &target).await
                }));
            }
            (Err(_), Some(denial)) if self.dialed.is_none() => {
                self.relay.reject(denial);
                return false;
            }
            (Err(_), _) => {}
        }
        true
    }

    /// Returns whether the connection stays open.
    fn handle(&mut self, event: Event, route: &Route) -> bool {
        let now = Instant::now();
        match event {
            Event::NewNeeds | Event::RouteChanged => true,
            Event::Dialed(channel) => {
                let waited = self.wait.since.map_or(Duration::ZERO, |since| now - since);
                self.shared.counters.borrow_mut().resumed += u64::from(self.wait.since.is_some());
                self.relay.begin_stay(self.shared.stamp.get(), waited);
                self.upstream = Upstream::Open { channel, has_spoken: false };
                true
            }
            Event::Ended(End::Finished) => false,
            Event::Ended(End::Killed) => self.lose_for_good(),
            Event::Ended(End::Interrupted) => self.on_loss(route),
            Event::Ended(End::TimedOut) => {
                let stays_open = self.leave_node(route);
                self.wait.deadline = Some(now + LATE_FENCE_TIMEOUT);
                stays_open
            }
            Event::Ended(End::Forgotten) => {
                self.leave_node(route) && self.give_up(Cause::Forgotten(self.shared.stamp.get()))
            }
            Event::Rejected(error) if !self.has_been_answered && self.wait.losses.0 == 0 => {
                self.relay.reject(&error);
                false
            }
            Event::Ended(End::Refused(why)) | Event::Rejected(why) => {
                self.wait.refusal = Some(why);
                self.leave_node(route)
            }
            Event::TimerFired
                if let Some(since) = self.unread_since
                    && now >= since + route.stall_timeout =>
            {
                log::warn!("disconnected a client that has not read its replies");
                self.relay.consume_output(self.relay.output().len());
                false
            }
            Event::TimerFired if self.needs(route).node && self.wait.deadline <= Some(now) => {
                let why = self.wait.refusal.take().unwrap_or_else(|| match &route.target {
                    Ok(_) => "no node has served the connection in time".to_owned(),
                    Err(why) => why.to_string(),
                });
                self.leave_node(route)
                    && self.give_up(Cause::Unavailable(&why))
                    && !self.relay.has_input_ended()
            }
            Event::TimerFired => true,
        }
    }

    /// Leaves a node that has failed. Returns whether the connection stays open.
    fn on_loss(&mut self, route: &Route) -> bool {
        let had_stay = matches!(self.upstream, Upstream::Open { .. });
        // A client that has left cannot tell what became of its requests, and may have sent them again.
        if (had_stay && self.relay.has_input_ended()) || !self.leave_node(route) {
            return false;
        }
        let (count, last) = self.wait.losses;
        if let Some((generation, _)) = self.dialed.filter(|(it, _)| had_stay && *it != last)
            && self.relay.is_waiting()
        {
            self.wait.losses = (count + 1, generation);
            if count + 1 >= MAX_LOSSES {
                return self.give_up(Cause::Unavailable("three nodes have failed with it"));
            }
        }
        true
    }

    /// Closes the channel to the node. Returns whether the connection can continue at another.
    fn leave_node(&mut self, route: &Route) -> bool {
        // A request that a node has worked on for long, such as a blocking one, starts afresh.
        if self.relay.is_established()
            && self.dialed.is_some_and(|(_, at)| at.elapsed() > route.client_timeout)
        {
            self.wait = Wait { since: self.wait.since, ..Wait::default() };
        }
        self.upstream = Upstream::Absent;
        let can_continue = self.relay.end_stay();
        self.shared.counters.borrow_mut().lost += u64::from(!can_continue);
        can_continue || self.lose_for_good()
    }

    /// Tells the client which of its writes are in doubt, before the connection closes. Returns false.
    fn lose_for_good(&mut self) -> bool {
        _ = self.relay.end_stay();
        self.give_up(Cause::Closing);
        false
    }

    /// Answers the waiting requests with errors. Returns true, since the connection stays open.
    fn give_up(&mut self, cause: Cause) -> bool {
        let (errors, uncertain) = self.relay.give_up(cause);
        let counters = &mut *self.shared.counters.borrow_mut();
        (counters.errors, counters.uncertain) =
            (counters.errors + errors, counters.uncertain + uncertain);
        // The rest of a long pipeline follows as soon as the client has read these errors.
        let is_cut_short = self.relay.is_waiting() && self.relay.output().len() >= MAX_ERROR_BYTES;
        let (since, deadline) =
            (self.wait.since.filter(|_| errors == 0), is_cut_short.then(Instant::now));
        self.wait = Wait { since, deadline, ..Wait::default() };
        true
    }

    /// Moves bytes in both directions until something else must be done.
    fn poll_traffic(&mut self, cx: &mut Context, needs: Needs, route: &Route) -> Poll<Event> {
        let event = loop {
            self.relay.max_held = self.shared.max_held_bytes();
            let read_limit = self.relay.max_held / 4;
            let mut has_progressed = self.read_client(cx, read_limit);
            has_progressed |= self.write_node(cx);
            match self.read_node(cx, read_limit) {
                Ok(has_read) => has_progressed |= has_read,
                Err(event) => break Poll::Ready(event),
            }
            has_progressed |= self.write_client(cx);
            let before = std::mem::replace(&mut self.charged_bytes, self.relay.buffered_bytes());
            self.shared.buffered_bytes.update(|all| all + self.charged_bytes - before);
            if !has_progressed {
                break Poll::Pending;
            }
        };
        if event.is_pending() && self.needs(route) != needs {
            Poll::Ready(Event::NewNeeds)
        } else {
            event
        }
    }

    fn read_client(&mut self, cx: &mut Context, read_limit: usize) -> bool {
        let buffer = &mut **self.shared.read_buffer.borrow_mut();
        let size = buffer.len().min(read_limit);
        // Many clients send a whole pipeline before they read. Both sides would wait for each other.
        let limit = if self.unread_since.is_some() {
            self.relay.max_held.min(MAX_READ_AHEAD_BYTES)
        } else {
            size
        };
        if self.relay.has_input_ended() || self.relay.unsent_bytes() >= limit {
            return false;
        }
        let mut buffer = ReadBuf::new(&mut buffer[..size]);
        // An error fills in nothing, and so ends the input.
        let has_read = Pin::new(&mut self.client).poll_read(cx, &mut buffer).is_ready();
        if has_read {
            self.relay.on_input(buffer.filled());
        }
        has_read
    }

    fn write_node(&mut self, cx: &mut Context) -> bool {
        let Upstream::Open { channel, .. } = &mut self.upstream else { return false };
        if self.relay.to_node.is_empty() || self.wait.since.is_none() {
            self.relay.frame_input(self.shared.stamp.get());
        }
        if self.relay.to_node.is_empty() {
            return false;
        }
        if self.relay.is_waiting() {
            self.wait.since.get_or_insert_with(Instant::now);
        }
        // After an error, the frames that have already arrived still count. Reading finds the end.
        let Poll::Ready(Ok(count)) = Pin::new(channel).poll_write(cx, &self.relay.to_node) else {
            return false;
        };
        self.relay.consume_frames(count);
        count > 0
    }

    fn read_node(&mut self, cx: &mut Context, read_limit: usize) -> Result<bool, Event> {
        let lost = Event::Ended(End::Interrupted);
        let (channel, has_spoken) = match &mut self.upstream {
            Upstream::Absent => return Ok(false),
            Upstream::Dialing(dialing) => {
                let Poll::Ready(dialed) = dialing.as_mut().poll(cx) else { return Ok(false) };
                return Err(dialed.map_or(lost, Event::Dialed));
            }
            Upstream::Open { channel, has_spoken } => (channel, has_spoken),
        };
        let buffer = &mut **self.shared.read_buffer.borrow_mut();
        let size = buffer.len().min(read_limit);
        let mut buffer = ReadBuf::new(&mut buffer[..size]);
        // A client that reads slowly must not make its node look unavailable.
        let is_full = self.relay.output().len() >= size && self.relay.is_established();
        if is_full || Pin::new(channel).poll_read(cx, &mut buffer).is_pending() {
            return Ok(false);
        }
        let (answered, is_first) = (self.relay.answered(), !std::mem::replace(has_spoken, true));
        let end = match buffer.filled() {
            [] => return Err(lost),
            [b'-', error @ ..] if is_first => {
                return Err(Event::Rejected(String::from_utf8_lossy(error).trim_end().to_owned()));
            }
            frames => self.relay.on_frames(frames, self.shared.stamp.get()),
        };
        if self.relay.answered() > answered {
            let since = self.relay.is_waiting().then(Instant::now);
            (self.wait, self.has_been_answered) = (Wait { since, ..Wait::default() }, true);
        }
        end.map_err(|_| lost)?.map_or(Ok(true), |end| Err(Event::Ended(end)))
    }

    fn write_client(&mut self, cx: &mut Context) -> bool {
        let output = self.relay.output();
        if output.is_empty() {
            return false;
        }
        let Poll::Ready(written) = Pin::new(&mut self.client).poll_write(cx, output) else {
            // This counts as progress once, since the client is now read further ahead.
            let is_new = self.unread_since.is_none();
            self.unread_since.get_or_insert_with(Instant::now);
            return is_new;
        };
        // The requests of a client that has gone are still executed, as Redis would.
        self.relay.consume_output(written.unwrap_or(output.len()));
        if self.unread_since.take().is_some() {
            self.relay.report_progress();
        }
        true
    }

    /// Sends the last replies, and waits briefly for the client to close its side.
    async fn close(&mut self, stall_timeout: Duration) -> io::Result<()> {
        while !self.relay.output().is_empty() {
            let count = timeout(stall_timeout, self.client.write(self.relay.output())).await??;
            self.relay.consume_output(count);
        }
        self.client.shutdown().await?;
        if !self.relay.has_input_ended() {
            let mut sink = tokio::io::sink();
            timeout(LINGER_TIMEOUT, tokio::io::copy(&mut self.client, &mut sink)).await??;
        }
        Ok(())
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.shared.connections.update(|count| count - 1);
        self.shared.buffered_bytes.update(|all| all - self.charged_bytes);
        self.shared.free_lanes.borrow_mut().push(self.relay.lane());
    }
}
