//! One process of the bank. It answers one request in JSON on each connection to a Unix socket,
//! and shuts down when its input is closed.

use std::error::Error;
use std::io::{self, BufReader, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::sync::atomic::Ordering;
use std::thread;

use raft::{Handle, Node, Role};
use replicated_sqlite::{Statement, Value, long_query};
use serde::{Deserialize, Serialize};
use serde_json::json;
use xxhash_rust::xxh3::xxh3_64;

use crate::application::{Bank, Command, IMPORTS};

pub const DOCUMENT_BYTES: u64 = 256 << 10;

static NOISE: LazyLock<Vec<u8>> = LazyLock::new(|| {
    (0..DOCUMENT_BYTES).map(|index| xxh3_64(&index.to_le_bytes()) as u8).collect()
});

#[derive(Serialize, Deserialize)]
pub enum Request {
    OpenSession,
    Propose { session: u64, last: u64, command: Command },
    StoreDocument(u64),
    Query(String),
    State,
}

#[derive(Serialize, Deserialize)]
pub struct State {
    pub leads: bool,
    pub votes: bool,
    pub imports: u64,
    pub machine: PathBuf,
}

#[tokio::main(worker_threads = 1)]
pub async fn serve<const VERSION: u32>(
    data: &Path,
    address: &str,
    members: &[&str],
) -> Result<(), Box<dyn Error>> {
    env_logger::init();
    let builder = Node::builder_on_disk::<Bank<VERSION>>("bank");
    let node = builder.data(data).address(address).members(members.to_vec()).start().await?;
    let listener = UnixListener::bind(data.with_extension("socket"))?;
    let (served, runtime) = (node.clone(), tokio::runtime::Handle::current());
    thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let (node, runtime) = (served.clone(), runtime.clone());
            thread::spawn(move || {
                let result = runtime.block_on(answer(&node, &client));
                client.write_all(&serde_json::to_vec(&result.map_err(|it| it.to_string()))?)
            });
        }
    });
    let (closed, input) = tokio::sync::oneshot::channel();
    thread::spawn(move || closed.send(io::read_to_string(io::stdin())));
    tokio::select! {
        result = node.ended() => Ok(result?),
        _ = input => Ok(node.shutdown().await?),
    }
}

async fn answer<const VERSION: u32>(
    node: &Handle<Bank<VERSION>>,
    client: &UnixStream,
) -> Result<serde_json::Value, Box<dyn Error>> {
    Ok(match serde_json::from_reader(BufReader::new(client))? {
        Request::OpenSession => json!(node.session().await?.id()),
        Request::Propose { session, last, command } => {
            json!(node.resume_session(session, last).propose(command).await?)
        }
        Request::StoreDocument(id) => {
            let (front, back) = NOISE.split_at((id % DOCUMENT_BYTES) as usize);
            let values = [id.cast_signed().into(), Value::Blob([back, front].concat())];
            let insert = Statement::new("INSERT OR IGNORE INTO documents VALUES (?, ?)", values);
            json!(node.propose(Command::Sql(insert)).await??)
        }
        Request::Query(sql) => json!(long_query(node, Statement::new(&sql, [])).await?),
        Request::State => {
            let machine = node.read_barrier().await?.directory().ok_or("no directory")?.to_owned();
            let status = node.status().ok_or("not running")?;
            let (leads, votes) = (status.role == Role::Leader, !status.forgetful);
            json!(State { leads, votes, imports: IMPORTS.load(Ordering::Relaxed), machine })
        }
    })
}
