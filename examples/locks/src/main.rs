//! A node of the lock service. It answers one request on each line of its input.

use locks::{Command, Locks, Reply};
use raft::{Consistency, Event, Events, Handle, Node};

type Failure = Box<dyn std::error::Error>;

#[tokio::main]
async fn main() -> Result<(), Failure> {
    let [_, data, address, members @ ..] = &Vec::from_iter(std::env::args())[..] else {
        return Err("usage: locks DIRECTORY ADDRESS MEMBER...".into());
    };
    let builder = Node::builder("locks", Locks::default);
    let node = builder.data(data).address(address).members(members).start().await?;
    node.ready().await?;
    println!("ready");
    for line in std::io::stdin().lines() {
        match answer(&node, &line?).await {
            Ok(text) => println!("ok: {text}"),
            Err(error) => println!("error: {error}"),
        }
    }
    Ok(node.shutdown().await?)
}

async fn answer(node: &Handle<Locks>, line: &str) -> Result<String, Failure> {
    let command = match Vec::from_iter(line.split_whitespace())[..] {
        ["acquire", lock, millis] => {
            Command::Acquire { lock: lock.into(), millis: millis.parse()? }
        }
        ["renew", lock, token, millis] => {
            Command::Renew { lock: lock.into(), token: token.parse()?, millis: millis.parse()? }
        }
        ["release", lock, token] => Command::Release { lock: lock.into(), token: token.parse()? },
        ["holder", lock] => {
            let lease = node.query(lock.into(), Consistency::Linearizable).await?;
            return Ok(lease.map_or("nobody".into(), |lease| format!("token {}", lease.token)));
        }
        ["watch"] => {
            tokio::spawn(watch(node.events()));
            return Ok("watching".into());
        }
        _ => {
            return Err(
                "expected acquire, renew, release, holder or watch, with its arguments".into()
            );
        }
    };
    Ok(describe(node.propose(command).await?))
}

async fn watch(mut events: Events<Locks>) {
    while let Some(event) = events.next_with_reply().await {
        match event {
            (Event::Reset, _) => println!("event: any lock may have changed"),
            (_, Some(Reply::Refused) | None) => {}
            (_, Some(reply)) => println!("event: {}", describe(reply)),
        }
    }
}

fn describe(reply: Reply) -> String {
    match reply {
        Reply::Granted(lock, lease) => format!("granted {lock} with token {}", lease.token),
        Reply::Freed(locks) => format!("freed {locks:?}"),
        Reply::Refused => "refused".into(),
    }
}
