//! How streams begin, and which ones a node refuses.

use prost::Message;
use tonic::Code;

use super::kit::{A, B, Checked, Kit, TIMEOUT, said, wrong};
use super::streams::{self, Wire};
use super::words::{heartbeat, heartbeat_reply, shown};
use super::{Check, hello};
use crate::MACHINE;
use crate::proto::peer_message::Kind;
use crate::proto::{Hello, PeerMessage};

/// The checks of this file.
pub const CHECKS: &[Check] = &[
    Check::new("The first message is a Hello", "The first message in each direction", first_hello),
    Check::new(
        "The member whose address comes first calls the other",
        "Each pair of members",
        caller,
    ),
    Check::new(
        "Another machine is refused",
        "with the status FAILED_PRECONDITION",
        another_machine,
    ),
    Check::new("Other members are refused", "with the status FAILED_PRECONDITION", other_members),
    Check::new(
        "A node that is no member is refused",
        "with the status FAILED_PRECONDITION",
        stranger,
    ),
    Check::new("A broken stream is replaced", "calls again after 100 ms", broken_stream),
    Check::new(
        "Of several things that do not fit, one is named",
        "If several things do not fit",
        several,
    ),
    Check::new(
        "A first message that is no Hello is refused",
        "A first message that is no Hello",
        no_hello,
    ),
];

/// The checks of a node that calls B.
pub const OF_CALLERS: &[Check] = &[
    Check::new(
        "The caller refuses an answer that does not fit",
        "The caller checks the answer",
        wrong_answers,
    ),
    Check::new(
        "A call from the member that should be called is refused",
        "A call from the member that should",
        wrong_caller,
    ),
];

fn first_hello(kit: &mut Kit) -> Checked {
    kit.connect()?;
    let expected = hello(&kit.node, &kit.members());
    for played in [A, B] {
        let came = kit.played[played].hello.clone().unwrap_or_default();
        if came != expected {
            return wrong(format!("{expected:?}"), format!("{came:?}"));
        }
    }
    Ok(())
}

fn caller(kit: &mut Kit) -> Checked {
    kit.connect()?;
    for played in &kit.played {
        let node_comes_first = kit.node < played.address;
        let called_by_node = played.line.as_ref().is_some_and(|line| line.called_by_node);
        match (node_comes_first, called_by_node) {
            (true, false) => return wrong(format!("a call to {}", played.address), "none"),
            (false, true) => return wrong(format!("no call to {}", played.address), "one"),
            _ => {}
        }
    }
    Ok(())
}

fn another_machine(kit: &mut Kit) -> Checked {
    let Hello { node, members, .. } = good_hello(kit);
    refused(kit, Hello { node, members, machine: "strings-0".to_owned() }, "another machine: ")
}

fn other_members(kit: &mut Kit) -> Checked {
    let Hello { node, mut members, machine } = good_hello(kit);
    members.push("z:1".to_owned());
    refused(kit, Hello { node, members, machine }, "members differ: ")
}

fn stranger(kit: &mut Kit) -> Checked {
    let Hello { members, machine, .. } = good_hello(kit);
    refused(kit, Hello { node: "z:1".to_owned(), members, machine }, "not a member: ")
}

fn several(kit: &mut Kit) -> Checked {
    let Hello { node, mut members, .. } = good_hello(kit);
    members.push("z:1".to_owned());
    let kind = Some(Kind::Hello(Hello { node, members, machine: "strings-0".to_owned() }));
    ends_stream(kit, &PeerMessage { term: 0, kind }, &["members differ: ", "another machine: "])
}

fn no_hello(kit: &mut Kit) -> Checked {
    let term = kit.status()?.term;
    ends_stream(kit, &PeerMessage { term: term + 5, kind: Some(heartbeat(1, 0)) }, &[])?;
    kit.status_with(&format!("term {term}"), |it| it.term == term).map(drop)
}

fn wrong_caller(kit: &mut Kit) -> Checked {
    kit.connect()?;
    let hello = Hello { node: kit.played[B].address.clone(), ..good_hello(kit) };
    let term = kit.term + 1;
    let checked = refused(kit, hello, "wrong caller: ").and_then(|()| {
        kit.send(B, term, heartbeat(1, 0));
        kit.expect(B, term, heartbeat_reply(1))
    });
    if checked.is_err() {
        kit.played[B].line = None; // the node may no longer use it, and the next check needs one
    }
    checked
}

fn wrong_answers(kit: &mut Kit) -> Checked {
    kit.connect()?;
    let (address, members) = (kit.played[B].address.clone(), kit.members());
    let answers = [
        PeerMessage { term: 0, kind: Some(heartbeat(1, 0)) },
        hello(&address, &members[1..]),
        hello(&kit.played[A].address, &members),
    ];
    let checked = answers.iter().try_for_each(|answer| {
        answer_next_call(kit, answer)?;
        let stream = kit.played[B].stream;
        match kit.wait(TIMEOUT, |kit| (kit.played[B].stream != stream).then_some(())) {
            Some(()) => Ok(()),
            None => wrong(format!("a new call after {}", shown(answer)), "none"),
        }
    });
    if checked.is_err() {
        kit.played[A].line = None; // the node may have taken B for A
    }
    checked.and(answer_next_call(kit, &hello(&address, &members)))
}

/// Breaks B's stream, and waits for the next one, which B begins with this message.
fn answer_next_call(kit: &mut Kit, answer: &PeerMessage) -> Checked {
    kit.played[B].greeting.send_replace(Wire(answer.encode_to_vec()));
    kit.played[B].line = None;
    kit.connect()
}

fn good_hello(kit: &Kit) -> Hello {
    Hello {
        node: kit.played[A].address.clone(),
        members: kit.members(),
        machine: MACHINE.to_owned(),
    }
}

/// Calls the node with this hello, and expects that it ends the stream and says why.
fn refused(kit: &mut Kit, hello: Hello, why: &str) -> Checked {
    ends_stream(kit, &PeerMessage { term: 0, kind: Some(Kind::Hello(hello)) }, &[why])
}

/// Calls the node with this first message, and expects a refusal that begins with one of the texts,
/// if any are given.
fn ends_stream(kit: &mut Kit, message: &PeerMessage, texts: &[&str]) -> Checked {
    let channel = kit.channel.clone();
    let (sender, receiver) = tokio::sync::mpsc::unbounded_channel();
    drop(sender.send(Wire(message.encode_to_vec()))); // the receiver is here
    let messages = tokio_stream::wrappers::UnboundedReceiverStream::new(receiver);
    let answer = kit.during(async move {
        // The stream stays open on this side: the node has to end it.
        let _open = sender;
        let mut stream = streams::call(channel, messages).await?;
        stream.message().await
    });
    let mut expected = "the status FailedPrecondition".to_owned();
    if !texts.is_empty() {
        expected += &format!(" with a text that begins with '{}'", texts.join("' or '"));
    }
    let fits = |said: &str| texts.is_empty() || texts.iter().any(|text| said.starts_with(text));
    match answer {
        Err(status) if status.code() == Code::FailedPrecondition && fits(status.message()) => {
            Ok(())
        }
        Err(status) => wrong(expected, said(&status)),
        Ok(message) => wrong(expected, format!("{message:?}")),
    }
}

fn broken_stream(kit: &mut Kit) -> Checked {
    kit.connect()?;
    kit.played[A].line = None;
    let again = kit.wait(TIMEOUT, |kit| kit.played[A].line.is_some().then_some(()));
    if again.is_none() {
        return wrong("a new stream", format!("none within {TIMEOUT:?}"));
    }
    let term = kit.term + 1;
    kit.send(A, term, heartbeat(1, 0));
    kit.expect(A, term, heartbeat_reply(1))
}
