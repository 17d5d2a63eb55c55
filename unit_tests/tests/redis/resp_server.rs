//! The Redis server over a store in this process, and a client that sees raw bytes.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, Once, OnceLock};
use std::thread::JoinHandle;
use std::time::{Duration, Instant, SystemTime};

use admin::server::backup::{self, Backup};
use admin::server::commands;
use admin::{Frontend, Reply};
use config::Unavailable;
use messages::{
    Level, LogIndex, LogPosition, LogTime, Membership, NodeId, Operation, SessionId, Term,
};
use redis_server::{Access, Backend, Member, RedisServer, Settings, serve};
use servers::background::pinned_snapshots::PinnedSnapshot;
use servers::group::api::{
    Batch, Filled, Outcome, PeerStatus, Snapshot, SnapshotError, Status, Trouble, Usage,
};
use servers::group::apply::sessions::Sessions;
use servers::machine::{Applied, StateMachine};
use states::{Role, Space, Time, WallTime};
use store::Store;
use store::arguments::Arguments;
use tokio::net::TcpListener;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::{Semaphore, oneshot};

/// Time limit for bytes that should arrive.
const TIMEOUT: Duration = Duration::from_secs(20);

const SNAPSHOT: Snapshot =
    Snapshot { position: LogPosition { term: Term(2), index: LogIndex(3) }, bytes: 4_000 };

/// A clock that begins at its first use.
pub fn clock() -> Time {
    static BEGIN: OnceLock<Instant> = OnceLock::new();
    Time(BEGIN.get_or_init(Instant::now).elapsed().as_micros() as u64 + 1)
}

fn wall() -> WallTime {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).expect("after 1970");
    WallTime(now.as_micros() as u64)
}

/// The tests' control over the store behind the server, and a record of what it received.
pub struct Script {
    /// Outcomes of the next batches, which are then not executed.
    pub outcomes: Mutex<VecDeque<Outcome>>,
    /// Number of batches that are executed before `outcomes` is used.
    pub passes_before_outcomes: AtomicUsize,
    /// Results of the next requests for a snapshot, instead of the default one.
    pub snapshots: Mutex<VecDeque<Result<Snapshot, SnapshotError>>>,
    /// All batches so far.
    pub batches: Mutex<Vec<Seen>>,
    /// A batch that names the key `hold` waits here for a permit.
    pub hold: Semaphore,
    /// Batches without commands are refused.
    pub is_deaf: AtomicBool,
    /// The node has lost its disk and then its leader, before it had caught up.
    pub is_stranded: AtomicBool,
}

/// A batch as the store received it.
#[derive(Clone, Debug)]
pub struct Seen {
    pub arrived: Time,
    pub stale: bool,
    pub commands: usize,
    pub queries: usize,
    pub bytes: usize,
    /// Whether the whole batch may be executed a second time.
    pub repeatable: bool,
}

struct Fake {
    store: RefCell<Store>,
    sessions: RefCell<Sessions>,
    /// The index of the last entry. Each batch is an entry, all of one term.
    index: Cell<u64>,
    script: Arc<Script>,
}

impl Backend for Fake {
    async fn submit(&self, batch: Batch) -> Outcome {
        let commands = batch.operations.iter().filter(|one| one.is_command()).count();
        self.script.batches.lock().unwrap().push(Seen {
            arrived: batch.arrived,
            stale: batch.stale.is_some(),
            commands,
            queries: batch.operations.len() - commands,
            bytes: batch.operations.iter().map(Operation::size).sum(),
            repeatable: messages::is_safe_to_retry(&batch.operations),
        });
        if batch.operations.iter().any(names_hold) {
            self.script.hold.acquire().await.expect("open").forget();
        }
        let passed = self.script.batches.lock().unwrap().len() - 1;
        if passed >= self.script.passes_before_outcomes.load(Ordering::SeqCst)
            && let Some(outcome) = self.script.outcomes.lock().unwrap().pop_front()
        {
            return outcome;
        }
        if commands == 0 && self.script.is_deaf.load(Ordering::SeqCst) {
            return Outcome::Busy;
        }
        self.index.update(|index| index + 1);
        let index = LogIndex(self.index.get());
        let mut machine = (&mut *self.store.borrow_mut(), &mut *self.sessions.borrow_mut());
        let time = LogTime(wall().0);
        let at = |place| Applied { index, place, time };
        machine.0.advance(at(0));
        let places = batch.operations.iter().enumerate();
        let replies = places.map(|(place, one)| execute(&mut machine, at(place), one)).collect();
        Outcome::Done { replies, position: Some(LogPosition::new(5, 3)) }
    }

    fn status(&self) -> Status {
        let is_stranded = self.script.is_stranded.load(Ordering::SeqCst);
        Status {
            id: NodeId(11),
            role: if is_stranded { Role::Follower } else { Role::Leader },
            term: Term(3),
            leader: (!is_stranded).then_some(NodeId(11)),
            forgetful: is_stranded,
            commit_index: LogIndex(5),
            applied_index: LogIndex(4),
            last: LogPosition::new(6, 3),
            durable: LogIndex(6),
            log_base: LogPosition::new(2, 2),
            log_bytes: 88,
            space: Space::Enough,
            snapshot: Some(SNAPSHOT),
            peers: [12, 13]
                .map(|id| PeerStatus {
                    id: NodeId(id),
                    matched: None,
                    heard_ago: None,
                    level: None,
                    boot: None,
                    frames: 0,
                    replicates: None,
                    clock_ahead: None,
                    snapshot: None,
                })
                .to_vec(),
            membership: Membership::of([11, 12, 13].map(NodeId)).into(),
            refused_frames: 4,
            replicates: None,
            survives: Some(0),
            troubles: [Trouble {
                kind: "silent",
                about: Some(NodeId(2)),
                lasts: 3_000_000,
                text: "node 2 has been silent for 3 s".to_owned(),
            }]
            .into(),
            usage: usage(),
            upgrade: None,
            wrong_clocks: Vec::new(),
            // As at a node that is starting. The server must not serve by this level's rules.
            level: Level::FIRST,
        }
    }

    async fn snapshot(&self) -> Result<Snapshot, SnapshotError> {
        self.script.snapshots.lock().unwrap().pop_front().unwrap_or(Ok(SNAPSHOT))
    }

    /// Makes up what a node would supply, and leaves the replies to `admin`.
    async fn administer(
        &self,
        frontend: &impl Frontend,
        words: &[&[u8]],
        backup: &mut Option<Backup>,
    ) -> Reply {
        let words = Vec::from_iter(words.iter().map(|it| it.to_ascii_lowercase()));
        match Vec::from_iter(words.iter().map(Vec::as_slice))[..] {
            [b"raft.log", count] => {
                commands::log(count, &[4, 5, 6].map(|index| LogPosition::new(index, 3)))
            }
            [b"raft.snapshot"] => frontend.view().snapshot(self.snapshot().await),
            [b"raft.backup", b"begin"] => {
                let take = async { self.snapshot().await.map(PinnedSnapshot::new) };
                backup::begin(frontend, take, 0, backup).await
            }
            [b"raft.backup", b"read"] => {
                let part = backup.as_ref().and_then(read_part);
                backup::advance(backup, part)
            }
            [b"raft.takeover", ..] => {
                Reply::Error("ERR this server takes part in no takeover".into())
            }
            _ => Reply::Nil,
        }
    }
}

/// Reads a file of equal bytes in parts of 3000.
fn read_part(Backup { held, next }: &Backup) -> Option<Vec<u8>> {
    let left = held.snapshot.bytes - next;
    (held.snapshot.position == SNAPSHOT.position).then(|| vec![b's'; left.min(3_000) as usize])
}

/// Limits and amounts, each with a different number.
fn usage() -> Usage {
    let filled = |used| Filled { used, limit: 1_000 + used };
    Usage {
        since_snapshot: filled(1),
        log: filled(88),
        log_entries: 4,
        sessions: filled(3),
        answers: filled(30),
        waiting: filled(5),
        uncommitted: filled(6),
        in_flight: filled(7),
    }
}

fn names_hold(operation: &Operation) -> bool {
    let (Operation::Command(bytes) | Operation::Query(bytes)) = operation else { return false };
    Arguments::decode(bytes).expect("a request").any(|argument| argument == b"hold")
}

fn execute(
    (store, sessions): &mut (&mut Store, &mut Sessions),
    at: Applied,
    operation: &Operation,
) -> bytes::Bytes {
    let mut reply = Vec::new();
    match operation {
        Operation::Command(command) => store.apply(at, command, &mut reply),
        Operation::Query(query) => store.query(query, &mut reply),
        Operation::OpenSession => sessions.open(SessionId(at.revision()), &mut reply),
        Operation::Session { session, number, command } => {
            sessions
                .execute(*session, *number, &mut reply, |reply| store.apply(at, command, reply));
        }
        Operation::Outcome { session, number } => sessions.outcome(*session, *number, &mut reply),
        Operation::CloseSession(session) => sessions.close(*session, &mut reply),
    }
    reply.into()
}

const THREAD: &str = "server";
static PANICKED: AtomicBool = AtomicBool::new(false);

/// Records panics in the server's thread: a panic in a connection's task ends only that task, so
/// the test would not notice it.
fn watch_for_panics() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let hook = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            if std::thread::current().name() == Some(THREAD) {
                PANICKED.store(true, Ordering::SeqCst);
            }
            hook(panic);
        }));
    });
}

/// Whether the cluster has a leader, and a channel to confirm that the server knows it.
type Led = (bool, oneshot::Sender<()>);

/// A server that runs until it is dropped.
pub struct Open {
    pub port: u16,
    pub script: Arc<Script>,
    led: UnboundedSender<Led>,
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

/// Starts a server; `adjust` changes its settings.
pub fn open(adjust: impl FnOnce(&mut Settings)) -> Open {
    open_at(Level::NEWEST, adjust)
}

/// Like [`open`], with a store at this level.
pub fn open_at(level: Level, adjust: impl FnOnce(&mut Settings)) -> Open {
    servers::os::raise_low_file_limit();
    let listener = (11_000..21_000)
        .cycle()
        .skip(std::process::id() as usize * 7 % 10_000)
        .take(10_000)
        .find_map(|port| std::net::TcpListener::bind(("127.0.0.1", port)).ok())
        .expect("a free port between 11000 and 20999");
    listener.set_nonblocking(true).expect("nonblocking");
    let port = listener.local_addr().expect("bound").port();
    let member = |name: &str, port| Member {
        name: name.into(),
        client: format!("127.0.0.1:{port}"),
        peer: format!("127.0.0.1:{}", port + 10_000),
    };
    let mut settings = Settings {
        cluster: messages::ClusterId(7),
        node: NodeId(11),
        members: BTreeMap::from([(NodeId(11), member("1", port)), (NodeId(12), member("2", 1))]),
        port,
        max_request: 1 << 20,
        max_clients: 100,
        client_timeout: TIMEOUT,
        write_stall_timeout: Duration::from_secs(30),
        max_busy: Duration::from_secs(10),
        access: Access::default(),
        unavailable: Unavailable::ClusterDown,
        silent_after: Duration::from_millis(450),
        clock,
        wall,
    };
    adjust(&mut settings);
    let script = Arc::new(Script {
        outcomes: Mutex::default(),
        passes_before_outcomes: AtomicUsize::new(0),
        snapshots: Mutex::default(),
        batches: Mutex::default(),
        hold: Semaphore::new(0),
        is_deaf: AtomicBool::new(false),
        is_stranded: AtomicBool::new(false),
    });
    let (stop, stopped) = oneshot::channel();
    let (led, leaders) = unbounded_channel();
    let fake_script = Arc::clone(&script);
    watch_for_panics();
    let thread = std::thread::Builder::new()
        .name(THREAD.into())
        .spawn(move || run(listener, level, settings, fake_script, stopped, leaders))
        .expect("a thread");
    Open { port, script, led, stop: Some(stop), thread: Some(thread) }
}

fn run(
    listener: std::net::TcpListener,
    level: Level,
    settings: Settings,
    script: Arc<Script>,
    stopped: oneshot::Receiver<()>,
    mut leaders: UnboundedReceiver<Led>,
) {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("tokio");
    let local = tokio::task::LocalSet::new();
    local.block_on(&runtime, async {
        let listener = TcpListener::from_std(listener).expect("a listener");
        let mut store = Store::new();
        let server = Rc::new(RedisServer::new(settings).with_events(store.events()));
        store.raise_level(level);
        let fake = Rc::new(Fake {
            store: RefCell::new(store),
            sessions: RefCell::default(),
            index: Cell::new(0),
            script,
        });
        let serving = serve(listener, Rc::clone(&server), fake);
        let following = Rc::clone(&server);
        tokio::task::spawn_local(async move {
            while let Some((led, known)) = leaders.recv().await {
                following.set_leader_known(led);
                let _ = known.send(());
            }
        });
        let stopping = async {
            let _ = stopped.await;
            server.stop();
        };
        tokio::join!(serving, stopping);
        while server.connected_clients() > 0 {
            tokio::task::yield_now().await;
        }
    });
}

impl Open {
    pub fn connect(&self) -> Client<TcpStream> {
        let stream = TcpStream::connect(("127.0.0.1", self.port)).expect("the server is open");
        stream.set_read_timeout(Some(TIMEOUT)).expect("a time-out");
        stream.set_write_timeout(Some(TIMEOUT)).expect("a time-out");
        stream.set_nodelay(true).expect("no delay");
        Client::new(stream)
    }

    /// Sets whether the cluster has a leader.
    pub fn set_led(&self, led: bool) {
        let (known, told) = oneshot::channel();
        self.led.send((led, known)).expect("it is open");
        told.blocking_recv().expect("it is open");
    }

    pub fn batches(&self) -> Vec<Seen> {
        self.script.batches.lock().unwrap().clone()
    }

    /// Waits until the store has received this number of batches.
    pub fn await_batches(&self, count: usize) {
        let begin = Instant::now();
        while self.batches().len() < count {
            assert!(begin.elapsed() < TIMEOUT, "only {} batches came", self.batches().len());
            std::thread::yield_now();
        }
    }

    pub fn stop(&mut self) {
        if let Some(stop) = self.stop.take() {
            let _ = stop.send(());
        }
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        self.stop();
        // Does not wait if the test has failed: the panic is reported already, and a client may
        // still be connected.
        if let Some(thread) = self.thread.take().filter(|_| !std::thread::panicking()) {
            thread.join().expect("the server's thread");
            assert!(!PANICKED.load(Ordering::SeqCst), "a connection's task panicked");
        }
    }
}

/// A client that sees every byte.
pub struct Client<S> {
    pub stream: S,
    buffer: Vec<u8>,
}

impl<S: Read + Write> Client<S> {
    pub fn new(stream: S) -> Client<S> {
        Client { stream, buffer: Vec::new() }
    }

    pub fn send(&mut self, bytes: &[u8]) {
        self.stream.write_all(bytes).expect("written");
    }

    /// Sends words as one request and returns the bytes of the reply.
    pub fn call(&mut self, words: &str) -> Vec<u8> {
        self.send(&request(&words.split(' ').collect::<Vec<_>>()));
        self.reply()
    }

    pub fn text(&mut self, words: &str) -> String {
        String::from_utf8(self.call(words)).expect("text")
    }

    /// Sends the bytes; returns whether the server has closed the connection.
    pub fn stream_is_closed_by(&mut self, bytes: &[u8]) -> bool {
        self.stream.write_all(bytes).is_err()
    }

    /// The bytes of one complete reply, with everything nested in it.
    pub fn reply(&mut self) -> Vec<u8> {
        let (mut left, mut at) = (1, 0);
        while left > 0 {
            let end = self.line_end(at);
            let (kind, line) = (self.buffer[at], &self.buffer[at + 1..end - 2]);
            let number = str::from_utf8(line).ok().and_then(|line| line.parse::<i64>().ok());
            let count = || number.expect("a length").max(0) as usize;
            at = end;
            left -= 1;
            match kind {
                b'*' | b'~' | b'>' => left += count(),
                b'%' => left += 2 * count(),
                b'$' | b'=' if number != Some(-1) => {
                    at += count() + 2;
                    self.fill(at);
                }
                b'$' | b'+' | b'-' | b':' | b'_' | b',' | b'#' | b'(' => {}
                other => panic!("no reply begins with {}", other.escape_ascii()),
            }
        }
        let rest = self.buffer.split_off(at);
        std::mem::replace(&mut self.buffer, rest)
    }

    fn line_end(&mut self, from: usize) -> usize {
        loop {
            if let Some(at) = self.buffer[from..].iter().position(|&byte| byte == b'\n') {
                return from + at + 1;
            }
            self.fill(self.buffer.len() + 1);
        }
    }

    fn fill(&mut self, length: usize) {
        let mut piece = vec![0; 64 << 10];
        while self.buffer.len() < length {
            let bytes = self.stream.read(&mut piece).expect("bytes in time");
            let so_far = self.buffer.escape_ascii();
            assert!(bytes > 0, "closed in the middle of a reply: {so_far}");
            self.buffer.extend_from_slice(&piece[..bytes]);
        }
    }

    /// All bytes up to the end of the connection, which must end without an error.
    pub fn rest(&mut self) -> Vec<u8> {
        self.stream.read_to_end(&mut self.buffer).expect("the end in time");
        std::mem::take(&mut self.buffer)
    }

    /// Like [`Self::rest`], but also accepts a reset, which a socket reports if the server closes
    /// without reading everything.
    pub fn rest_or_reset(&mut self) -> Vec<u8> {
        let end = self.stream.read_to_end(&mut self.buffer).map_err(|error| error.kind());
        assert!(
            matches!(end, Ok(_) | Err(ErrorKind::ConnectionReset)),
            "{end:?} instead of an end"
        );
        std::mem::take(&mut self.buffer)
    }
}

/// Encodes a request as clients do.
pub fn request<W: AsRef<[u8]>>(words: &[W]) -> Vec<u8> {
    let mut bytes = format!("*{}\r\n", words.len()).into_bytes();
    for word in words.iter().map(AsRef::as_ref) {
        bytes.extend_from_slice(format!("${}\r\n", word.len()).as_bytes());
        bytes.extend_from_slice(word);
        bytes.extend_from_slice(b"\r\n");
    }
    bytes
}

/// Encodes requests, one for each line of words, to be sent at once.
pub fn pipeline(lines: &str) -> Vec<u8> {
    let lines = lines.lines().map(str::trim).filter(|line| !line.is_empty());
    lines.flat_map(|line| request(&line.split(' ').collect::<Vec<_>>())).collect()
}

/// SplitMix64.
pub struct Random(pub u64);

impl Random {
    pub fn below(&mut self, limit: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ (mixed >> 31)) % limit as u64) as usize
    }

    pub fn pick<'a, T: ?Sized>(&mut self, from: &[&'a T]) -> &'a T {
        from[self.below(from.len())]
    }
}
