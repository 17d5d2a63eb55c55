//! ZeroMQ's protocol, ZMTP 3.0 with its NULL mechanism (ZeroMQ RFC 23; PING and PONG as in 37): a
//! ROUTER receives, and one DEALER for each peer and lane sends. The other end can use any ZeroMQ
//! library. Specified in `docs/internals/wire.md`.
//!
//! Each DEALER has a name (its routing id) that consists of its node and lane. Nodes also send a
//! property of their own, `PROPERTY`, which other programs ignore. It has the same content as the
//! beginning of a connection over plain TCP.

use std::collections::BTreeMap;
use std::time::Duration;

use messages::NodeId;

use super::lanes::Lanes;
use super::lanes::preamble::{Preamble, answer, decode_answer};
use super::lanes::protocol::{ControlItem, Decoded, Hello, InlineBytes, NextItem, Protocol};
use super::{MAX_FRAME, Network};

/// The transport of one node over ZeroMQ's protocol.
pub type ZeroMq = Lanes<Zmtp>;

/// Returns a network over ZeroMQ's protocol on TCP. It listens at `listen`, `host:port`, and
/// reaches each member at its address in `peers`.
pub fn network(listen: String, peers: BTreeMap<String, String>) -> Network {
    ZeroMq::network(listen, peers, None)
}

/// The protocol ZMTP 3.0.
pub struct Zmtp;

/// The greeting: signature, version, mechanism, and zeros.
const GREETING: [u8; 64] = {
    let mut greeting = [0; 64];
    greeting[0] = 0xff;
    greeting[9] = 0x7f;
    greeting[10] = 3;
    let mut place = 0;
    while place < MECHANISM.len() {
        greeting[12 + place] = MECHANISM[place];
        place += 1;
    }
    greeting
};
const MECHANISM: &[u8; 20] = b"NULL\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0";

/// Flag of a frame: more parts follow.
const MORE: u8 = 1;
/// Flag of a frame: the length takes eight bytes.
const LONG: u8 = 2;
/// Flag of a frame: it is a command.
const COMMAND: u8 = 4;

const READY: &[u8] = b"\x05READY";
const PING: &[u8] = b"\x04PING";
const PONG: &[u8] = b"\x04PONG";
/// Maximum number of bytes that the other end may add to a PING and gets back.
const MAX_PING_CONTEXT: usize = 16;
/// Maximum size of a READY command, in bytes.
const MAX_READY_BYTES: usize = 4096;

/// Name of the property with a node's preamble or answer.
const PROPERTY: &[u8] = b"X-Raft";

const BEAT: Duration = Duration::from_millis(1_000);
/// Time after which a silent end is to be given up, in tenths of a second as on the wire.
const PING_TTL: u16 = 30;

impl Protocol for Zmtp {
    const BEAT: Option<Duration> = Some(BEAT);
    const GREETING: &'static [u8] = &GREETING;

    fn hello(preamble: &Preamble) -> Vec<u8> {
        let ready = ready(b"DEALER", &preamble.name(), &preamble.bytes());
        [&GREETING[..], &ready].concat()
    }

    fn decode_hello(received: &[u8]) -> Decoded<Hello> {
        decode_handshake(received, |properties| {
            let is_right = matches!(properties.socket, b"DEALER" | b"REQ" | b"ROUTER" | b"");
            let preamble = properties.own.first_chunk().and_then(Preamble::read);
            is_right.then(|| Hello { name: properties.identity.to_vec(), preamble })
        })
    }

    fn answer(own: NodeId) -> Vec<u8> {
        ready(b"ROUTER", b"", &answer(own))
    }

    fn decode_answer(received: &[u8]) -> Decoded<Option<NodeId>> {
        decode_handshake(received, |properties| {
            let is_right = matches!(properties.socket, b"ROUTER" | b"");
            is_right.then(|| properties.own.first_chunk().and_then(decode_answer))
        })
    }

    fn head(length: usize) -> InlineBytes {
        match u8::try_from(length) {
            Ok(length) => InlineBytes::of(&[&[0, length]]),
            Err(_) => InlineBytes::of(&[&[LONG], &(length as u64).to_be_bytes()]),
        }
    }

    fn ping() -> InlineBytes {
        let length = PING.len() as u8 + 2;
        InlineBytes::of(&[&[COMMAND, length], PING, &PING_TTL.to_be_bytes()])
    }

    fn next(bytes: &[u8], within: bool) -> NextItem {
        let (flags, head, length) = match frame(bytes) {
            Decoded::Whole(frame) => frame,
            Decoded::Missing(missing) => return NextItem::Missing(missing),
            Decoded::Invalid => return NextItem::Broken,
        };
        let Some(body) = bytes[head..].get(..length) else {
            return NextItem::Missing(head + length - bytes.len());
        };
        if flags & COMMAND != 0 {
            return NextItem::Aside(head + length, command(body));
        }
        match (flags & MORE != 0, within) {
            (false, false) => NextItem::Frame { head, length },
            (more, _) => NextItem::Aside(head + length, ControlItem::Part { is_last: !more }),
        }
    }
}

/// Decodes the beginning of a frame: its flags, the size of this beginning, and the size of the
/// rest.
fn frame(bytes: &[u8]) -> Decoded<(u8, usize, usize)> {
    let Some(&flags) = bytes.first() else { return Decoded::Missing(2) };
    if flags & !(MORE | LONG | COMMAND) != 0 || flags & (MORE | COMMAND) == MORE | COMMAND {
        return Decoded::Invalid;
    }
    let (head, length) = if flags & LONG == 0 {
        (2, bytes.get(1).map(|length| u64::from(*length)))
    } else {
        (9, bytes[1..].first_chunk().map(|length| u64::from_be_bytes(*length)))
    };
    match length {
        None => Decoded::Missing(head - bytes.len()),
        Some(length) if length > MAX_FRAME as u64 => Decoded::Invalid,
        Some(length) => Decoded::Whole((flags, head, length as usize)),
    }
}

/// Decodes a command between frames. Unknown ones are ignored.
fn command(body: &[u8]) -> ControlItem {
    let Some((silence, context)) =
        body.strip_prefix(PING).and_then(|rest| rest.split_first_chunk())
    else {
        return ControlItem::Other;
    };
    let silence = Duration::from_millis(u64::from(u16::from_be_bytes(*silence)) * 100);
    let context = &context[..context.len().min(MAX_PING_CONTEXT)];
    let length = (PONG.len() + context.len()) as u8;
    ControlItem::Ping { silence, pong: InlineBytes::of(&[&[COMMAND, length], PONG, context]) }
}

/// The properties of a READY command that are used here.
#[derive(Default)]
struct Properties<'a> {
    socket: &'a [u8],
    identity: &'a [u8],
    own: &'a [u8],
}

/// Encodes a READY command with the properties of a socket.
fn ready(socket: &[u8], identity: &[u8], own: &[u8]) -> Vec<u8> {
    let mut body = READY.to_vec();
    for (name, value) in [(&b"Socket-Type"[..], socket), (b"Identity", identity), (PROPERTY, own)] {
        body.push(name.len() as u8);
        body.extend_from_slice(name);
        body.extend_from_slice(&(value.len() as u32).to_be_bytes());
        body.extend_from_slice(value);
    }
    [&[COMMAND, body.len() as u8], &body[..]].concat()
}

/// Decodes greeting and READY command. `read` turns the properties into the result, or returns
/// `None` if they are wrong.
fn decode_handshake<T>(
    received: &[u8],
    read: impl FnOnce(Properties<'_>) -> Option<T>,
) -> Decoded<T> {
    if !may_greet(received) {
        return Decoded::Invalid;
    }
    let Some(rest) = received.get(GREETING.len()..) else {
        return Decoded::Missing(GREETING.len() - received.len());
    };
    let (head, length) = match frame(rest) {
        Decoded::Whole((flags, head, length))
            if flags & COMMAND != 0 && length <= MAX_READY_BYTES =>
        {
            (head, length)
        }
        Decoded::Missing(missing) => return Decoded::Missing(missing),
        Decoded::Whole(_) | Decoded::Invalid => return Decoded::Invalid,
    };
    let Some(body) = rest[head..].get(..length) else {
        return Decoded::Missing(head + length - rest.len());
    };
    let properties = body.strip_prefix(READY).and_then(properties);
    properties.and_then(read).map_or(Decoded::Invalid, Decoded::Whole)
}

/// Returns whether a greeting may begin with these bytes. It must have this or a later version, and
/// this mechanism.
fn may_greet(received: &[u8]) -> bool {
    let mechanism = received.get(12..).unwrap_or_default();
    received.first().is_none_or(|byte| *byte == 0xff)
        && received.get(9).is_none_or(|byte| byte & 1 == 1)
        && received.get(10).is_none_or(|version| *version >= 3)
        && mechanism.iter().zip(MECHANISM).all(|(byte, expected)| byte == expected)
}

fn properties(mut bytes: &[u8]) -> Option<Properties<'_>> {
    let mut properties = Properties::default();
    while let Some((length, rest)) = bytes.split_first() {
        let (name, rest) = rest.split_at_checked(usize::from(*length))?;
        let (length, rest) = rest.split_first_chunk()?;
        let length = usize::try_from(u32::from_be_bytes(*length)).ok()?;
        let (value, rest) = rest.split_at_checked(length)?;
        let known = [
            (&b"Socket-Type"[..], &mut properties.socket),
            (b"Identity", &mut properties.identity),
            (PROPERTY, &mut properties.own),
        ];
        for (known, place) in known {
            if name.eq_ignore_ascii_case(known) {
                *place = value;
            }
        }
        bytes = rest;
    }
    Some(properties)
}
