//! What a leader does for its followers and its clients.

use std::time::Duration;

use tonic::Code;

use super::Check;
use super::kit::{A, Answers, B, Checked, Kit, TIMEOUT, said, wrong};
use super::log::Log;
use super::words::{harmless, heartbeat_reply, request_vote, shown, vote_reply};
use crate::proto::clients_client::ClientsClient;
use crate::proto::peer_message::Kind;
use crate::proto::{Command, Commands, Keys, Replies};

/// The checks of this file.
pub const CHECKS: &[Check] = &[
    Check::new(
        "A leader finds out where a log matches, and sends the rest",
        "The leader first finds out where",
        repairs,
    ),
    Check::new(
        "An older term's entry is not committed by counting",
        "as committed when a majority has it",
        no_counting,
    ),
    Check::new(
        "A heartbeat's commit is capped to what the follower matches",
        "the lower of that and the last index",
        capped_commit,
    ),
    Check::new("A leader refuses votes, and keeps its term", "1. You hear a leader", keeps_leading),
    Check::new(
        "A leader steps down on a higher term",
        "2. The message's term is higher",
        steps_down,
    ),
    Check::new(
        "A query waits for a majority's heartbeats",
        "waits until a majority, itself included",
        query_waits,
    ),
    Check::new(
        "A command of a lost leadership gets UNAVAILABLE",
        "If the node no longer leads before that",
        lost_command,
    ),
    Check::new("A pipeline answers in order", "the n-th answer is for the n-th message", pipeline),
    Check::new(
        "An unknown operation is refused",
        "A leader refuses such a command",
        unknown_operation,
    ),
    Check::new(
        "Calls beyond the limits are refused",
        "1 to 1,024 commands, of 4 MiB together",
        limits,
    ),
];

fn repairs(kit: &mut Kit) -> Checked {
    let scene = kit.follow(&[1, 1, 3, 3])?;
    // A has the first entry, and then three of a leader that nobody else heard.
    let log = &mut kit.played[A].log;
    log.cut(scene.entry(1, 1).index);
    (0..3).for_each(|_| log.push(scene.entry(2, 2).term));
    kit.let_it_lead()?;
    let repaired = kit.wait(TIMEOUT, |kit| (kit.played[A].log.last() == kit.last()).then_some(()));
    let last = kit.last();
    let has_all = kit.played[A].log.has(scene.entry(3, 3)) && kit.played[A].log.has(last);
    match repaired.is_some() && has_all {
        true => Ok(()),
        false => {
            wrong(format!("the leader's log up to {last:?}"), format!("{:?}", kit.played[A].log))
        }
    }
}

fn no_counting(kit: &mut Kit) -> Checked {
    let scene = kit.follow(&[1, 2])?;
    // Both have the old entries, and say so. They do not take the entry of the leader's own term.
    let answers = Answers { entries: false, ..Answers::ALL };
    kit.played.iter_mut().for_each(|it| it.answers = answers);
    kit.status_with("role leader", |it| it.role == "leader")?;
    kit.pause(Duration::from_millis(400));
    let commit = kit.status()?.commit;
    if commit != scene.committed.index {
        let expected =
            format!("commit {}, until an entry of its own term is there", scene.committed.index);
        return wrong(expected, format!("commit {commit}"));
    }
    kit.let_it_lead().map(drop)
}

fn capped_commit(kit: &mut Kit) -> Checked {
    kit.let_it_lead()?;
    kit.pause(Duration::from_millis(250)); // until both have the commit index
    kit.played[A].answers.entries = false;
    let matches = kit.played[A].log.last().index;
    kit.played.iter_mut().for_each(|it| it.inbox.clear());
    if let Err(status) = kit.execute(vec![harmless()]) {
        return wrong("a reply, as B has the entry", said(&status));
    }
    // B hears that the new entry is committed. A must not, as it may have another one there.
    match (news(kit, B, matches), news(kit, A, matches)) {
        (Some(_), None) => {}
        (None, _) => {
            return wrong(format!("a Heartbeat that commits {} to B", matches + 1), "none");
        }
        (_, Some(commit)) => {
            return wrong(
                format!("only Heartbeats with commit {matches} or lower to A"),
                format!("Heartbeat {{ commit: {commit} }}"),
            );
        }
    }
    kit.let_it_lead().map(drop)
}

/// Waits for a heartbeat with a commit index above this one.
fn news(kit: &mut Kit, member: usize, known: u64) -> Option<u64> {
    kit.wait(Duration::from_millis(250), |kit| {
        kit.played[member].inbox.iter().find_map(|it| match &it.kind {
            Some(Kind::Heartbeat(it)) if it.commit > known => Some(it.commit),
            _ => None,
        })
    })
}

fn keeps_leading(kit: &mut Kit) -> Checked {
    let term = kit.let_it_lead()?;
    kit.send(A, term + 5, request_vote(kit.last()));
    kit.expect(A, term, vote_reply(term + 5, false))?;
    kit.status_with(&format!("role leader, term {term}"), |it| {
        it.role == "leader" && it.term == term
    })
    .map(drop)
}

fn steps_down(kit: &mut Kit) -> Checked {
    let term = kit.let_it_lead()? + 5;
    kit.played.iter_mut().for_each(|it| it.answers = Answers::default());
    kit.send(A, term, heartbeat_reply(1));
    let expected = format!("term {term}, and another role than leader");
    kit.status_with(&expected, |it| it.role != "leader" && it.term == term).map(drop)
}

fn query_waits(kit: &mut Kit) -> Checked {
    kit.let_it_lead()?;
    kit.played.iter_mut().for_each(|it| it.answers.heartbeats = false);
    let mut client = ClientsClient::new(kit.channel.clone());
    let keys = Keys { keys: vec!["no such key".into()] };
    let runtime = kit.runtime.clone();
    let call = runtime.spawn(async move { client.query(keys).await });
    // Another leader may have been elected meanwhile, as far as the node can know.
    kit.pause(Duration::from_millis(250));
    if call.is_finished() {
        return wrong("no answer before the heartbeats' answers", "an answer");
    }
    // The answers come late, but they come.
    kit.played.iter_mut().for_each(|it| it.answers.heartbeats = true);
    let answer = kit.during(async move { call.await.expect("a call that does not panic") });
    match answer.map(tonic::Response::into_inner) {
        Ok(Replies { replies, .. }) if replies.len() == 1 => Ok(()),
        other => wrong("a reply", format!("{other:?}")),
    }
}

fn lost_command(kit: &mut Kit) -> Checked {
    let term = kit.let_it_lead()? + 5;
    kit.played.iter_mut().for_each(|it| it.answers.entries = false);
    let mut client = ClientsClient::new(kit.channel.clone());
    let commands = Commands { commands: vec![harmless()] };
    let runtime = kit.runtime.clone();
    let call = runtime.spawn(async move { client.execute(commands).await });
    kit.pause(Duration::from_millis(100));
    kit.send(A, term, heartbeat_reply(1));
    match kit.during(async move { call.await.expect("a call that does not panic") }) {
        Err(status) if status.code() == Code::Unavailable => Ok(()),
        Err(status) => wrong("the status Unavailable", said(&status)),
        Ok(reply) => wrong("the status Unavailable", format!("{:?}", reply.into_inner())),
    }
}

fn pipeline(kit: &mut Kit) -> Checked {
    kit.let_it_lead()?;
    let mut client = ClientsClient::new(kit.channel.clone());
    let message = |count: usize| Commands { commands: vec![harmless(); count] };
    let calls = tokio_stream::iter([message(1), message(3), message(2)]);
    let counts = kit.during(async move {
        let mut answers = client.pipeline(calls).await?.into_inner();
        let mut counts = Vec::new();
        while let Some(answer) = answers.message().await? {
            counts.push(answer.replies.len());
        }
        Ok(counts)
    });
    match counts {
        Ok(counts) if counts == [1, 3, 2] => Ok(()),
        Ok(counts) => wrong("answers with 1, 3 and 2 replies", format!("{counts:?}")),
        Err(status) => wrong("answers with 1, 3 and 2 replies", said(&status)),
    }
}

fn unknown_operation(kit: &mut Kit) -> Checked {
    kit.let_it_lead()?;
    refused(kit, "a command without a known operation", vec![harmless(), Command::default()])
}

fn limits(kit: &mut Kit) -> Checked {
    kit.let_it_lead()?;
    refused(kit, "no command", vec![])?;
    refused(kit, "1,025 commands", vec![harmless(); 1_025])?;
    refused(kit, "the number 0 of a client", vec![Command { client: 5, ..harmless() }])?;
    for keys in [vec![], vec!["key".into(); 1_025]] {
        let count = keys.len();
        let answer = kit.query(keys);
        invalid(&format!("a query of {count} keys"), answer)?;
    }
    Ok(())
}

fn refused(kit: &mut Kit, what: &str, commands: Vec<Command>) -> Checked {
    let answer = kit.execute(commands);
    invalid(what, answer)
}

fn invalid(what: &str, answer: Result<Replies, tonic::Status>) -> Checked {
    let expected = format!("the status InvalidArgument for {what}");
    match answer {
        Err(status) if status.code() == Code::InvalidArgument => Ok(()),
        Err(status) => wrong(expected, said(&status)),
        Ok(replies) => wrong(expected, format!("{} replies", replies.replies.len())),
    }
}

/// The check of a follower that lost everything. It comes late, when the log is long.
pub const LATE: &[Check] = &[Check::new(
    "A follower without a log gets it, or a snapshot",
    "What the first entries of the log have led to",
    from_nothing,
)];

fn from_nothing(kit: &mut Kit) -> Checked {
    kit.follow(&[1])?;
    kit.played[A].log = Log::default();
    kit.let_it_lead()?;
    let all = |kit: &mut Kit| (kit.played[A].log.last() == kit.last()).then_some(());
    match kit.wait(TIMEOUT * 5, all) {
        Some(()) => Ok(()),
        None => {
            let got = kit.played[A].inbox.back().map(shown);
            wrong("a Snapshot, or all entries from 1 on", format!("at last {got:?}"))
        }
    }
}
