//! The reader of ZeroMQ's protocol: it reads or refuses any bytes without a panic, gives the same
//! result however they are divided, and never asks for more bytes than the current message has. It
//! reads correctly what is encoded by the grammar of ZeroMQ RFC 37.

use messages::NodeId;
use servers::transport::Lane;
use servers::transport::lanes::preamble::Preamble;
use servers::transport::lanes::protocol::{ControlItem, Decoded, Hello, NextItem, Protocol};
use servers::transport::zeromq::Zmtp;

use super::{Choices, Marks, Target, within};

/// The property of the reader.
pub const TARGET: Target = Target {
    name: "zmtp",
    check,
    marks: &[
        "a hello is nonsense",
        "a hello is not whole",
        "a hello of a node",
        "a hello of somebody",
        "an answer is nonsense",
        "any bytes break the protocol",
        "any bytes hold a frame",
        "a frame",
        "a long frame",
        "a message of parts",
        "a ping",
        "a ping with too much context",
        "another command",
        "the end is missing",
    ],
    longest: 600,
};

/// An item read from a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Event {
    Frame(Vec<u8>),
    /// A message with this number of parts.
    Parts(usize),
    /// The silence after which to give up, in milliseconds, and the reply.
    Ping(u128, Vec<u8>),
    Command,
    Broken,
}

fn check(bytes: &[u8]) -> Marks {
    let mut marks = Marks::new();
    let mut choices = Choices::new(bytes);
    // The limit leaves little room beyond the copies that this test makes itself.
    within(256 << 10, || match choices.below(4) {
        0 => any_hello(choices.rest(), &mut marks),
        1 => encoded_hello(&mut choices, &mut marks),
        2 => any_stream(choices.rest(), &mut marks),
        _ => encoded_stream(&mut choices, &mut marks),
    });
    marks
}

/// Reads a handshake in steps, each as long as the reader asks for; `None` if the bytes end too
/// early.
fn hear<T: PartialEq + std::fmt::Debug>(
    bytes: &[u8],
    hear: fn(&[u8]) -> Decoded<T>,
) -> Option<Decoded<T>> {
    let mut heard = 0;
    while let Decoded::Missing(missing) = hear(bytes.get(..heard)?) {
        assert!(missing > 0 && missing <= 8 << 10, "{missing} bytes at once");
        let after = heard + missing;
        for less in heard..after.min(bytes.len()) {
            let early = hear(&bytes[..less]);
            assert!(!matches!(early, Decoded::Whole(_)), "{less} bytes were enough: {early:?}");
        }
        heard = after;
    }
    Some(hear(&bytes[..heard]))
}

/// Any bytes, in half of the cases after a valid greeting.
fn any_hello(bytes: &[u8], marks: &mut Marks) {
    let is_greeted = bytes.first().is_some_and(|byte| byte % 2 == 1);
    let greeted = [Zmtp::GREETING, bytes.get(1..).unwrap_or_default()].concat();
    let bytes = if is_greeted { &greeted } else { bytes };
    marks.insert(match hear(bytes, Zmtp::decode_hello) {
        None => "a hello is not whole",
        Some(Decoded::Whole(_)) => "a hello of somebody",
        Some(_) => "a hello is nonsense",
    });
    if hear(bytes, Zmtp::decode_answer) == Some(Decoded::Invalid) {
        marks.insert("an answer is nonsense");
    }
}

fn encoded_hello(choices: &mut Choices<'_>, marks: &mut Marks) {
    let preamble = Preamble {
        lane: choices.one_of(&[Lane::Control, Lane::Log, Lane::Bulk]),
        from: NodeId(choices.number()),
        to: NodeId(choices.number()),
        start: choices.number(),
        number: choices.number(),
        is_led: false,
    };
    let name = format!("{} {:?}", preamble.from, preamble.lane).into_bytes();
    let of_node = Decoded::Whole(Hello { name, preamble: Some(preamble) });
    assert_eq!(hear(&Zmtp::hello(&preamble), Zmtp::decode_hello), Some(of_node));
    marks.insert("a hello of a node");
    let taken = [Zmtp::GREETING, &Zmtp::answer(preamble.to)].concat();
    assert_eq!(hear(&taken, Zmtp::decode_answer), Some(Decoded::Whole(Some(preamble.to))));

    // The handshake of another program: property names in any case, and a property that no node
    // knows.
    let name = choices.bytes(255).to_vec();
    let unknown = choices.bytes(40).to_vec();
    let mut body = b"\x05READY".to_vec();
    let properties: [(&[u8], &[u8]); 3] =
        [(b"x-other", &unknown), (b"IDENTITY", &name), (b"socket-type", b"DEALER")];
    for (key, value) in properties {
        body.push(key.len() as u8);
        body.extend_from_slice(key);
        body.extend_from_slice(&(value.len() as u32).to_be_bytes());
        body.extend_from_slice(value);
    }
    let mut bytes = Zmtp::GREETING.to_vec();
    bytes[11] = choices.byte(); // the minor version
    bytes.extend(encoded(4, &body, choices.one_in(2)));
    let of_somebody = Decoded::Whole(Hello { name, preamble: None });
    assert_eq!(hear(&bytes, Zmtp::decode_hello), Some(of_somebody));
    marks.insert("a hello of somebody");
}

/// Encodes a frame by the grammar: in the long form if `long` is set or the body needs it.
fn encoded(flags: u8, body: &[u8], long: bool) -> Vec<u8> {
    match u8::try_from(body.len()) {
        Ok(length) if !long => [&[flags, length], body].concat(),
        _ => [&[flags | 2], &(body.len() as u64).to_be_bytes()[..], body].concat(),
    }
}

/// Reads a stream that arrives in chunks of this size.
fn read(bytes: &[u8], size: usize) -> Vec<Event> {
    let (mut events, mut buffer, mut parts, mut missing) = (Vec::new(), Vec::new(), 0, 0);
    for piece in bytes.chunks(size) {
        buffer.extend_from_slice(piece);
        loop {
            let next = Zmtp::next(&buffer, parts > 0);
            if let NextItem::Missing(more) = next {
                assert!(more > 0);
                missing = buffer.len() + more;
                break;
            }
            let whole = match next {
                NextItem::Frame { head, length } => {
                    events.push(Event::Frame(buffer[head..head + length].to_vec()));
                    head + length
                }
                NextItem::Aside(length, aside) => {
                    match aside {
                        ControlItem::Part { is_last: false } => parts += 1,
                        ControlItem::Part { is_last: true } => {
                            events.push(Event::Parts(std::mem::take(&mut parts) + 1));
                        }
                        ControlItem::Ping { silence, pong } => {
                            events.push(Event::Ping(silence.as_millis(), pong.to_vec()));
                        }
                        ControlItem::Other => events.push(Event::Command),
                    }
                    length
                }
                NextItem::Missing(_) | NextItem::Broken => {
                    events.push(Event::Broken);
                    return events;
                }
            };
            assert!(whole >= missing, "{whole} bytes were enough, not {missing}");
            missing = 0;
            buffer.drain(..whole);
        }
    }
    events
}

fn any_stream(bytes: &[u8], marks: &mut Marks) {
    let events = read(bytes, bytes.len().max(1));
    for size in [1, 7] {
        assert_eq!(read(bytes, size), events, "in pieces of {size}");
    }
    if events.last() == Some(&Event::Broken) {
        marks.insert("any bytes break the protocol");
    }
    if events.iter().any(|event| matches!(event, Event::Frame(_))) {
        marks.insert("any bytes hold a frame");
    }
}

fn encoded_stream(choices: &mut Choices<'_>, marks: &mut Marks) {
    let (mut bytes, mut expected) = (Vec::new(), Vec::new());
    for _ in 0..8 {
        let long = choices.one_in(3);
        let (mark, event) = match choices.below(5) {
            0 => {
                let body = choices.bytes(60).to_vec();
                bytes.extend(encoded(0, &body, long));
                ("a frame", Event::Frame(body))
            }
            1 => {
                let body = vec![choices.byte(); 250 + choices.below(300)];
                bytes.extend(encoded(0, &body, long));
                ("a long frame", Event::Frame(body))
            }
            2 => {
                let parts = 2 + choices.below(3);
                for part in 1..=parts {
                    bytes.extend(encoded(u8::from(part < parts), choices.bytes(9), long));
                }
                ("a message of parts", Event::Parts(parts))
            }
            3 => {
                let silence = [choices.byte(), choices.byte()];
                let context = choices.bytes(24);
                bytes.extend(encoded(4, &[b"\x04PING", &silence[..], context].concat(), long));
                let echoed = &context[..context.len().min(16)];
                let pong = encoded(4, &[b"\x04PONG", echoed].concat(), false);
                let mark =
                    if context.len() > 16 { "a ping with too much context" } else { "a ping" };
                (mark, Event::Ping(u128::from(u16::from_be_bytes(silence)) * 100, pong))
            }
            _ => {
                bytes.extend(encoded(4, &[b"\x04WHAT", choices.bytes(9)].concat(), long));
                ("another command", Event::Command)
            }
        };
        marks.insert(mark);
        expected.push(event);
    }
    for size in [1, 1 + choices.below(300), bytes.len()] {
        assert_eq!(read(&bytes, size), expected, "in pieces of {size}");
    }
    bytes.pop();
    expected.pop();
    assert_eq!(read(&bytes, bytes.len()), expected, "without its end");
    marks.insert("the end is missing");
}
