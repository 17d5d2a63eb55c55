//! What a connection has read while it could not take requests.

use std::collections::VecDeque;

use states::{Micros, Time};

use super::requests::Pipeline;

/// Time after the first read of a chunk within which further reads count as the same arrival.
const SAME_ARRIVAL: Micros = Micros(1000);

/// Bytes that arrived before they could be parsed, in chunks by time of arrival.
#[derive(Default)]
pub struct Ahead {
    chunks: VecDeque<Chunk>,
    pub bytes: usize,
}

struct Chunk {
    at: Time,
    bytes: Vec<u8>,
    read: usize,
}

impl Ahead {
    pub fn push(&mut self, at: Time, bytes: &[u8]) {
        self.bytes += bytes.len();
        match self.chunks.back_mut() {
            Some(last) if at - last.at < SAME_ARRIVAL => last.bytes.extend_from_slice(bytes),
            _ => self.chunks.push_back(Chunk { at, bytes: bytes.to_vec(), read: 0 }),
        }
    }

    /// Moves requests into `requests` until that is full or nothing is left.
    pub fn read(&mut self, requests: &mut Pipeline) {
        self.feed(requests, |requests| !requests.is_full(), Pipeline::read);
    }

    /// Lets pipelined changes of subscriptions share the batch, and so one entry of the log.
    pub fn read_subscriptions(&mut self, requests: &mut Pipeline) {
        self.feed(requests, Pipeline::takes_subscriptions, Pipeline::read_subscription);
    }

    fn feed(
        &mut self,
        requests: &mut Pipeline,
        has_room: impl Fn(&Pipeline) -> bool,
        read: impl Fn(&mut Pipeline, &mut &[u8], Time),
    ) {
        while has_room(requests) {
            let Some(chunk) = self.chunks.front_mut() else { return };
            let mut rest = &chunk.bytes[chunk.read..];
            let before = rest.len();
            read(requests, &mut rest, chunk.at);
            self.bytes -= before - rest.len();
            chunk.read = chunk.bytes.len() - rest.len();
            if rest.is_empty() {
                self.chunks.pop_front();
                if self.chunks.is_empty() {
                    self.chunks.shrink_to(4);
                }
            }
        }
    }
}
