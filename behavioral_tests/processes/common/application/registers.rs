//! An application with a map of strings. It understands as much of the Redis protocol as the tests'
//! clients need.

use std::collections::BTreeMap;
use std::error::Error;
use std::io::{self, BufReader, Read};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;

use admin::protocol::resp;
use admin::{Dialer, Reply};
use config::embedded::Sources;
use console::logging;
use console::signals::{self, Hangup};
use library::{Application, At, Consistency, Handle, MemoryMachine, Node, ProposeError, Role};
use serde::{Deserialize, Serialize};
use servers::net::socket::{Encryption, Socket};
use tls::NodeTls;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::runtime::{self, Runtime};

use super::{NAME, data_address};
use crate::common::TIMEOUT;
use crate::common::cluster::{bulk, ok};

#[derive(Clone, Default, Serialize, Deserialize)]
struct Registers(BTreeMap<String, String>);

#[derive(Serialize, Deserialize)]
enum Change {
    Set(String),
    Append(String),
    Increment,
    /// Increments another key in the same command.
    IncrementWith(String),
}

impl Application for Registers {
    type Command = (String, Change);
    /// The new value, if it is a number.
    type Reply = Option<i64>;
    /// A key for its value, or `None` for all keys.
    type Query = Option<String>;
    type Answer = Vec<String>;
    const STABLE_DIGEST: bool = true;
}

impl MemoryMachine for Registers {
    fn apply(&mut self, _at: At, (key, change): (String, Change)) -> Option<i64> {
        if let Change::IncrementWith(other) = &change {
            self.apply(_at, (other.clone(), Change::Increment));
        }
        let value = self.0.entry(key).or_default();
        match change {
            Change::Set(new) => *value = new,
            Change::Append(more) => value.push_str(&more),
            Change::Increment | Change::IncrementWith(_) => {
                *value = (value.parse().unwrap_or(0_i64) + 1).to_string()
            }
        }
        value.parse().ok()
    }

    fn query(&self, key: Option<String>) -> Vec<String> {
        match key {
            Some(key) => Vec::from_iter(self.0.get(&key).cloned()),
            None => self.0.keys().cloned().collect(),
        }
    }
}

/// Runs a node with the flags and variables of `raft serve`.
#[tokio::main(flavor = "current_thread")]
pub async fn run(flags: &[&str]) -> Result<(), Box<dyn Error>> {
    let mut builder = Node::builder(NAME, Registers::default).environment();
    let (mut file, mut listen) = (None, None);
    for flag in flags.chunks(2) {
        builder = match *flag {
            // As after `raft init --join`, a new node with a file does not add itself.
            ["--config", path] => builder.config_file(*file.insert(path)).wait_to_be_added(),
            ["--restore", path] => builder.restore(path),
            ["--data", path] => builder.data(path),
            ["--client-listen", address] => builder.listen(*listen.insert(address)),
            ["--peer-listen", address] => builder.peer_listen(address),
            ["--guarded", parent] => {
                testbed::guard::die_with_parent(parent.parse()?)?;
                builder
            }
            _ => panic!("unknown flag {flag:?}"),
        };
    }
    let file = file.map(Into::into);
    let config = Sources { file, reads_environment: true, ..Sources::default() }.read()?;
    logging::start(&config.name, config.log_level, config.log_format);
    let mut stop = signals::take_over(Hangup::GoOn)?;
    let admin = listen.unwrap_or(&config.client_listen).to_owned();
    let listener = TcpListener::bind(data_address(&admin))?;
    let node = builder.start().await?;
    let tls = NodeTls::watch_credentials(&config)?;
    let client = Client {
        node: node.clone(),
        admin,
        encryption: tls
            .as_ref()
            .filter(|_| config.tls.client_certificates)
            .and_then(NodeTls::for_clients),
        dialer: tls.map_or_else(Dialer::plain, |tls| {
            Dialer::encrypted(move |to, socket| tls.connector().connect_to(to, socket))
        }),
        consistency: Consistency::Linearizable,
    };
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let client = client.clone();
            thread::spawn(move || client.serve(stream));
        }
    });
    tokio::select! {
        () = stop.requested() => Ok(node.shutdown().await?),
        ended = node.ended() => Ok(ended?),
    }
}

#[derive(Clone)]
struct Client {
    node: Handle<Registers>,
    /// The node's administrative port.
    admin: String,
    dialer: Dialer,
    /// Set if clients need certificates, as at the administrative port.
    encryption: Option<Arc<dyn Encryption>>,
    consistency: Consistency,
}

/// Lets the parser, which blocks, read from a socket that may be encrypted.
struct Connection<'a>(Socket, &'a Runtime);

impl Read for Connection<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.1.block_on(self.0.read(buffer))
    }
}

impl Client {
    async fn accept(&self, stream: TcpStream) -> io::Result<Socket> {
        stream.set_nodelay(true)?;
        stream.set_nonblocking(true)?;
        let stream = tokio::net::TcpStream::from_std(stream)?;
        match &self.encryption {
            Some(encryption) => encryption.accept(stream).await,
            None => Ok(stream.into()),
        }
    }

    fn serve(mut self, stream: TcpStream) -> Option<()> {
        let runtime = runtime::Builder::new_current_thread().enable_all().build().ok()?;
        let socket = runtime.block_on(self.accept(stream)).ok()?;
        let mut input = BufReader::new(Connection(socket, &runtime));
        loop {
            let Ok(Reply::Array(words)) = resp::read(&mut input) else { return None };
            let words = Vec::from_iter(words.iter().filter_map(|word| match word {
                Reply::Bulk(word) => str::from_utf8(word).ok(),
                _ => None,
            }));
            let reply =
                runtime.block_on(self.execute(&words)).unwrap_or_else(|error| match error {
                    ProposeError::Unknown(_) => Reply::Error(format!("UNCERTAIN {error}")),
                    _ => Reply::Error(format!("CLUSTERDOWN {error}")),
                });
            let mut bytes = Vec::new();
            reply.encode(&mut bytes);
            let socket = &mut input.get_mut().0;
            runtime
                .block_on(async { socket.write_all(&bytes).await.and(socket.flush().await) })
                .ok()?;
        }
    }

    async fn execute(&mut self, words: &[&str]) -> Result<Reply, ProposeError> {
        let change = |key: &str, change| self.node.propose((key.to_owned(), change));
        let query = |key: Option<&str>| self.node.query(key.map(str::to_owned), self.consistency);
        Ok(match (words[0].to_uppercase().as_str(), &words[1..]) {
            ("SET", &[key, value]) => change(key, Change::Set(value.into())).await.map(|_| ok())?,
            ("APPEND", &[key, more]) => {
                change(key, Change::Append(more.into())).await.map(|_| ok())?
            }
            ("INCR", &[key]) => {
                change(key, Change::Increment).await?.map_or(Reply::Nil, Reply::Integer)
            }
            ("INCR", &[key, other]) => {
                change(key, Change::IncrementWith(other.into())).await.map(|_| ok())?
            }
            ("GET", &[key]) => query(Some(key)).await?.first().map_or(Reply::Nil, |it| bulk(it)),
            ("KEYS", _) => Reply::Array(query(None).await?.iter().map(|key| bulk(key)).collect()),
            ("READONLY", _) => {
                self.consistency = Consistency::Stale;
                ok()
            }
            ("ROLE", _) => {
                let leads = self.node.status().is_some_and(|status| status.role == Role::Leader);
                Reply::Array(vec![bulk(if leads { "master" } else { "slave" })])
            }
            ("INFO", _) => self.info().ok_or(ProposeError::Stopped)?,
            ("RAFT.STATUS", _) => {
                self.dialer.call(&self.admin, TIMEOUT, words).or(Err(ProposeError::Stopped))?
            }
            _ => Reply::Error("ERR unknown command".into()),
        })
    }

    fn info(&self) -> Option<Reply> {
        let (named, status) = (self.dialer.ask(&self.admin).ok()?, self.node.status()?);
        Some(bulk(&format!(
            "raft_leader:{}\r\nraft_term:{}\r\nraft_last_index:{}\r\nraft_applied_index:{}\r\n\
             raft_snapshot_index:{}\r\n",
            named.leader.unwrap_or_default(),
            named.term,
            status.last.index,
            status.applied_index,
            status.snapshot.map_or(0, |snapshot| snapshot.position.index.0),
        )))
    }
}
