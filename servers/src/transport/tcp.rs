//! Plain TCP: a [preamble](super::lanes::preamble::Preamble) and its answer, then frames, each
//! after its length. Specified in `docs/internals/wire.md`.

use std::collections::BTreeMap;
use std::time::Duration;

use messages::NodeId;

use super::lanes::Lanes;
use super::lanes::preamble::{ANSWER_LENGTH, LENGTH, Preamble, answer, decode_answer, may_begin};
use super::lanes::protocol::{Decoded, Hello, InlineBytes, NextItem, Protocol};
use super::{MAX_FRAME, Network};

/// The transport of one node over plain TCP.
pub type Tcp = Lanes<Plain>;

/// Returns a network over plain TCP. It listens at `listen`, `host:port`, and reaches each member
/// at its address in `peers`.
pub fn network(listen: String, peers: BTreeMap<String, String>) -> Network {
    Tcp::network(listen, peers, None)
}

/// The protocol of plain TCP, with only a length before each frame.
pub struct Plain;

impl Protocol for Plain {
    const BEAT: Option<Duration> = None;
    const GREETING: &'static [u8] = &[];

    fn hello(preamble: &Preamble) -> Vec<u8> {
        preamble.bytes().to_vec()
    }

    fn decode_hello(received: &[u8]) -> Decoded<Hello> {
        if !may_begin(received) {
            return Decoded::Invalid;
        }
        let Some(bytes) = received.first_chunk::<LENGTH>() else {
            return Decoded::Missing(LENGTH - received.len());
        };
        Preamble::read(bytes).map_or(Decoded::Invalid, |preamble| {
            Decoded::Whole(Hello { name: preamble.name(), preamble: Some(preamble) })
        })
    }

    fn answer(own: NodeId) -> Vec<u8> {
        answer(own).to_vec()
    }

    fn decode_answer(received: &[u8]) -> Decoded<Option<NodeId>> {
        if !may_begin(received) {
            return Decoded::Invalid;
        }
        match received.first_chunk::<ANSWER_LENGTH>() {
            None => Decoded::Missing(ANSWER_LENGTH - received.len()),
            Some(bytes) => {
                decode_answer(bytes).map_or(Decoded::Invalid, |node| Decoded::Whole(Some(node)))
            }
        }
    }

    fn head(length: usize) -> InlineBytes {
        let length = u32::try_from(length).expect("no frame is larger than MAX_FRAME");
        InlineBytes::of(&[&length.to_le_bytes()])
    }

    fn ping() -> InlineBytes {
        InlineBytes::of(&[]) // never called: `BEAT` is `None`
    }

    fn next(bytes: &[u8], _within: bool) -> NextItem {
        match bytes.first_chunk() {
            None => NextItem::Missing(4 - bytes.len()),
            Some(prefix) => match u32::from_le_bytes(*prefix) as usize {
                length if length > MAX_FRAME => NextItem::Broken,
                length if bytes.len() < 4 + length => NextItem::Missing(4 + length - bytes.len()),
                length => NextItem::Frame { head: 4, length },
            },
        }
    }
}
