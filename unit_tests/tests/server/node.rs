//! Whole nodes on their own threads, with real clocks and files, and a transport in memory or on
//! sockets. Other tests cover the rules; these cover the parts' connection, and that a stopped node
//! leaves nothing behind.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, mpsc};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use bytes::Bytes;
use messages::{
    Boot, ClusterId, Content, Envelope, GroupId, LogIndex, LogPosition, Message, NodeId, Operation,
    RequestVote, Term, frame,
};
use servers::background::worker::Worker;
use servers::group::api::{Batch, Outcome, SnapshotError};
use servers::group::apply::sessions::Sessions;
use servers::group::server::{Server, ServerSettings};
use servers::lifecycle::creation::{NewNode, create, create_cluster};
use servers::node::driver::{Driver, DriverParts};
use servers::node::keep_alive::{EventLoopActivity, KeepAlive, SharedTransport};
use servers::node::mailbox::Mailbox;
use servers::node::start::{NodeSettings, RunningNode, StartError};
use servers::os::clock::{now, wall};
use servers::peers::gate::Gate;
use servers::storage::{self, ExpectedOwner, Identity, OutcomeFile, Writer};
use servers::transport::memory::Hub;
use servers::transport::{Change, DropCounts, Lane, Network, SendResult, Transport, tcp, zeromq};
use simulation::SimulatedDisk;
use states::{Config, Log, Micros, Replica, Role, WallTime};
use tempfile::TempDir;
use unit_tests::counter::Counter;
use unit_tests::ports::Ports;

/// Limit for every wait; much longer than any takes unless the test fails.
const TIMEOUT: Duration = Duration::from_secs(20);

/// A new cluster: the data directories of its nodes and the network between them.
struct Cluster {
    directory: TempDir,
    identities: Vec<Identity>,
    hub: Hub,
}

impl Cluster {
    fn bootstrap(count: usize) -> Cluster {
        let directory = TempDir::new().unwrap();
        let initial_members: Vec<NewNode> = (1..=count)
            .map(|number| NewNode {
                name: number.to_string(),
                directory: directory.path().join(number.to_string()),
            })
            .collect();
        let identities = create_cluster(&initial_members, &storage::Options::default()).unwrap();
        Cluster { directory, identities, hub: Hub::new() }
    }

    fn settings(&self, number: usize, network: Network) -> NodeSettings {
        let cluster = self.identities[number - 1].cluster;
        NodeSettings {
            directory: self.directory.path().join(number.to_string()),
            outdated_up_to: None,
            above: Boot(0),
            configured: Default::default(),
            expected: ExpectedOwner { cluster, name: number.to_string() },
            log: storage::Options::default(),
            network,
            config: Config::default(),
            server: ServerSettings {
                client_timeout: Micros(10_000_000),
                snapshot_rate: 12 << 20,
                verify_every: servers::node::start::VERIFY_EVERY.into(),
                ..ServerSettings::default()
            },
            on_leadership: Box::new(|_| {}),
            is_guest: false,
            interrupt: Default::default(),
        }
    }

    fn start(&self, number: usize) -> RunningNode {
        let settings = self.settings(number, self.hub.network());
        RunningNode::start(settings, Counter::default(), |_| async {}).unwrap()
    }

    fn start_all(&self) -> Vec<RunningNode> {
        (1..=self.identities.len()).map(|number| self.start(number)).collect()
    }
}

fn block_on<F: Future>(future: F) -> F::Output {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    runtime.block_on(async { tokio::time::timeout(TIMEOUT, future).await.expect("in time") })
}

fn batch(operations: Vec<Operation>) -> Batch {
    Batch { arrived: now(), operations, stale: None }
}

fn add() -> Operation {
    Operation::Command(Bytes::from_static(b"add"))
}

fn count() -> Operation {
    Operation::Query(Bytes::from_static(b"count"))
}

/// Submits a batch and returns its replies as text.
fn submit(mailbox: &Mailbox, operations: Vec<Operation>) -> Vec<String> {
    match block_on(mailbox.submit(batch(operations))) {
        Outcome::Done { replies, .. } => {
            replies.iter().map(|reply| String::from_utf8(reply.to_vec()).unwrap()).collect()
        }
        other => panic!("not done: {other:?}"),
    }
}

fn leader(node: &RunningNode) -> NodeId {
    let mut leadership = node.mailbox().published().leadership();
    let known = block_on(leadership.wait_for(|leadership| leadership.leader.is_some()));
    known.unwrap().leader.unwrap()
}

#[test]
fn a_node_alone_elects_itself_and_answers() {
    let cluster = Cluster::bootstrap(1);
    let node = cluster.start(1);
    assert_eq!(submit(node.mailbox(), vec![count(), add(), count()]), ["0", "1", "1"]);
    let status = node.status();
    assert_eq!(status.role, Role::Leader);
    assert_eq!(status.leader, Some(node.identity().node));
    assert_eq!(status.applied_index, LogIndex(2), "the no-op entry and the batch");
    node.shutdown().unwrap();
}

#[test]
fn three_nodes_answer_at_any_of_them() {
    let cluster = Cluster::bootstrap(3);
    let nodes = cluster.start_all();
    for (place, node) in nodes.iter().enumerate() {
        let expected = (place + 1).to_string();
        assert_eq!(submit(node.mailbox(), vec![add()]), [expected]);
    }
    for node in &nodes {
        assert_eq!(submit(node.mailbox(), vec![count()]), ["3"]);
        assert_eq!(leader(node), leader(&nodes[0]));
    }
}

#[test]
fn many_clients_at_once_lose_and_double_nothing() {
    let cluster = Cluster::bootstrap(3);
    let nodes = cluster.start_all();
    let clients: Vec<_> = (0..24)
        .map(|client| {
            let mailbox = nodes[client % 3].mailbox().clone();
            std::thread::spawn(move || {
                for _ in 0..25 {
                    submit(&mailbox, vec![add()]);
                }
            })
        })
        .collect();
    for client in clients {
        client.join().unwrap();
    }
    assert_eq!(submit(nodes[0].mailbox(), vec![count()]), ["600"]);
}

#[test]
fn another_node_takes_over_and_nothing_is_lost() {
    let cluster = Cluster::bootstrap(3);
    let mut nodes = cluster.start_all();
    submit(nodes[0].mailbox(), vec![add(), add()]);
    let first = leader(&nodes[0]);
    let place = nodes.iter().position(|node| node.identity().node == first).unwrap();
    nodes.remove(place).shutdown().unwrap();
    assert_eq!(submit(nodes[0].mailbox(), vec![add()]), ["3"]);
    let back = cluster.start(place + 1);
    assert_eq!(submit(back.mailbox(), vec![count()]), ["3"]);
}

#[test]
fn a_node_goes_on_from_its_disk_in_a_later_incarnation() {
    let cluster = Cluster::bootstrap(1);
    let node = cluster.start(1);
    submit(node.mailbox(), vec![add(), add()]);
    let (incarnation, term) = (node.incarnation(), node.status().term);
    node.shutdown().unwrap();
    let node = cluster.start(1);
    assert_eq!(submit(node.mailbox(), vec![count()]), ["2"]);
    assert!(node.incarnation() > incarnation);
    assert!(node.status().term > term);
}

#[test]
fn a_stopped_node_answers_so_and_frees_its_directory() {
    let cluster = Cluster::bootstrap(1);
    let node = cluster.start(1);
    submit(node.mailbox(), vec![add()]);
    let mailbox = node.mailbox().clone();
    let begun = Instant::now();
    node.shutdown().unwrap();
    assert!(begun.elapsed() < Duration::from_secs(5), "a node stops within five seconds");
    assert_eq!(block_on(mailbox.submit(batch(vec![add()]))), Outcome::Stopped);
    drop(cluster.start(1)); // the directory is not locked; the drop stops the node
    drop(cluster.start(1));
}

/// A stop finishes the batches that the node has accepted: no client gets an uncertain outcome.
#[test]
fn a_stop_finishes_what_is_under_way() {
    let cluster = Cluster::bootstrap(1);
    let node = cluster.start(1);
    submit(node.mailbox(), vec![add()]);
    let (say, said) = mpsc::channel();
    let clients: Vec<_> = (0..8)
        .map(|_| {
            let (mailbox, say) = (node.mailbox().clone(), say.clone());
            std::thread::spawn(move || {
                loop {
                    match block_on(mailbox.submit(batch(vec![add()]))) {
                        Outcome::Done { .. } => say.send(()).unwrap(),
                        other => return other,
                    }
                }
            })
        })
        .collect();
    for _ in 0..40 {
        said.recv_timeout(TIMEOUT).unwrap();
    }
    node.shutdown().unwrap();
    for client in clients {
        assert_eq!(client.join().unwrap(), Outcome::Stopped);
    }
}

/// Once a client has its reply, the status includes the client's change.
#[test]
fn the_status_is_never_older_than_a_reply() {
    let cluster = Cluster::bootstrap(1);
    let node = cluster.start(1);
    for number in 1..=100 {
        submit(node.mailbox(), vec![add()]);
        assert!(node.status().applied_index >= LogIndex(number + 1));
    }
}

/// A stop also answers a write that cannot finish.
#[test]
#[ignore = "slow"]
fn a_stop_answers_what_it_cannot_finish() {
    let cluster = Cluster::bootstrap(3);
    let mut nodes = cluster.start_all();
    submit(nodes[0].mailbox(), vec![add()]);
    let first = leader(&nodes[0]);
    let place = nodes.iter().position(|node| node.identity().node == first).unwrap();
    let alone = nodes.remove(place);
    for node in &nodes {
        drop(cluster.hub.join(node.identity().node)); // from now on it receives nothing
    }
    let mailbox = alone.mailbox().clone();
    let client = std::thread::spawn(move || block_on(mailbox.submit(batch(vec![add()]))));
    let begun = Instant::now();
    while alone.status().last.index < LogIndex(3) {
        assert!(begun.elapsed() < TIMEOUT, "it is appended");
        std::thread::yield_now();
    }
    let begun = Instant::now();
    alone.shutdown().unwrap();
    assert!(begun.elapsed() < Duration::from_secs(5), "a node stops within five seconds");
    assert!(matches!(client.join().unwrap(), Outcome::Uncertain { position: Some(_) }));
}

#[test]
fn clients_are_served_on_the_nodes_thread_until_the_end() {
    let cluster = Cluster::bootstrap(1);
    let settings = cluster.settings(1, cluster.hub.network());
    let (say, said) = mpsc::channel();
    let node = RunningNode::start(settings, Counter::default(), move |mailbox| async move {
        let name = std::thread::current().name().map(str::to_owned);
        let outcome = mailbox.submit(batch(vec![add()])).await;
        say.send((name, matches!(outcome, Outcome::Done { .. }))).unwrap();
        mailbox.stopping().await;
        say.send((None, true)).unwrap();
    })
    .unwrap();
    assert_eq!(said.recv_timeout(TIMEOUT).unwrap(), (Some("node".to_owned()), true));
    node.shutdown().unwrap();
    assert_eq!(said.recv_timeout(TIMEOUT).unwrap(), (None, true));
}

#[test]
fn changes_of_leadership_are_told() {
    let cluster = Cluster::bootstrap(1);
    let (say, said) = mpsc::channel();
    let mut settings = cluster.settings(1, cluster.hub.network());
    settings.on_leadership = Box::new(move |leadership| say.send(leadership.role).unwrap());
    let node = RunningNode::start(settings, Counter::default(), |_| async {}).unwrap();
    let roles = std::iter::from_fn(|| said.recv_timeout(TIMEOUT).ok());
    assert!(roles.into_iter().any(|role| role == Role::Leader));
    node.shutdown().unwrap();
}

#[test]
fn a_directory_of_another_node_is_refused() {
    let cluster = Cluster::bootstrap(2);
    let mut settings = cluster.settings(1, cluster.hub.network());
    settings.expected.name = "2".to_owned();
    let refused = RunningNode::start(settings, Counter::default(), |_| async {}).unwrap_err();
    assert!(
        matches!(refused, StartError::Storage(storage::OpenError::Foreign { .. })),
        "{refused}"
    );
}

#[test]
fn a_member_without_an_address_is_named() {
    let cluster = Cluster::bootstrap(2);
    let ports = Ports::claim();
    let listen = format!("127.0.0.1:{}", ports.port(0));
    let settings = cluster.settings(1, zeromq::network(listen, BTreeMap::new()));
    let refused = RunningNode::start(settings, Counter::default(), |_| async {}).unwrap_err();
    assert!(refused.to_string().contains("member 2"), "{refused}");
}

#[test]
fn three_nodes_over_zeromq() {
    three_nodes_over(zeromq::network);
}

#[test]
fn three_nodes_over_tcp() {
    three_nodes_over(tcp::network);
}

fn three_nodes_over(network: fn(String, BTreeMap<String, String>) -> Network) {
    let cluster = Cluster::bootstrap(3);
    let ports = Ports::claim();
    let address = |number: usize| format!("127.0.0.1:{}", ports.port(number as u16 - 1));
    let peers: BTreeMap<String, String> =
        (1..=3).map(|number| (number.to_string(), address(number))).collect();
    let nodes: Vec<RunningNode> = (1..=3)
        .map(|number| {
            let settings = cluster.settings(number, network(address(number), peers.clone()));
            RunningNode::start(settings, Counter::default(), |_| async {}).unwrap()
        })
        .collect();
    for (place, node) in nodes.iter().enumerate() {
        assert_eq!(submit(node.mailbox(), vec![add()]), [(place + 1).to_string()]);
    }
    for node in nodes {
        assert_eq!(node.status().refused_frames, 0);
        node.shutdown().unwrap();
    }
}

/// Each node's clients take its thread for several election timeouts, as many large requests do.
#[test]
#[ignore = "slow"]
fn clients_that_hold_up_the_thread_cause_no_election() {
    let (cluster, ports) = (Cluster::bootstrap(3), Ports::claim());
    let address = |number: usize| format!("127.0.0.1:{}", ports.port(number as u16 - 1));
    let peers = BTreeMap::from_iter((1..=3).map(|number| (number.to_string(), address(number))));
    let ((begin, begun), (end, ended)) = (tokio::sync::watch::channel(()), mpsc::channel());
    let nodes = [1, 2, 3].map(|number| {
        let mut settings = cluster.settings(number, tcp::network(address(number), peers.clone()));
        settings.config.election = Micros(1_000_000);
        let (mut begun, end) = (begun.clone(), end.clone());
        let serve = async move |mailbox: Mailbox| {
            begun.changed().await.unwrap();
            mailbox.wake();
            for _ in 0..2 {
                std::thread::sleep(Duration::from_millis(1_600));
                tokio::task::yield_now().await;
            }
            end.send(()).unwrap();
        };
        RunningNode::start(settings, Counter::default(), serve).unwrap()
    });
    let terms = || {
        nodes.each_ref().map(|node| {
            submit(node.mailbox(), vec![add()]);
            node.status().term
        })
    };
    let before = terms();
    begin.send(()).unwrap();
    nodes.iter().for_each(|_| ended.recv_timeout(TIMEOUT).unwrap());
    assert_eq!(terms(), before);
}

/// A requested snapshot is in its directory when the request is answered, and the next start uses
/// it.
#[test]
fn a_snapshot_that_is_wanted_is_in_place_and_started_from() {
    let cluster = Cluster::bootstrap(1);
    let node = cluster.start(1);
    for number in 1..=3 {
        assert_eq!(submit(node.mailbox(), vec![add()]), [number.to_string()]);
    }
    let applied = node.status().applied_index;
    let snapshot = block_on(node.mailbox().snapshot()).unwrap();
    assert!(snapshot.position.index >= applied, "{snapshot:?} covers {applied}");
    assert_eq!(node.status().snapshot, Some(snapshot));
    assert_eq!(block_on(node.mailbox().snapshot()), Ok(snapshot), "nothing was applied since");
    let files = std::fs::read_dir(cluster.directory.path().join("1")).unwrap();
    let names = files.map(|file| file.unwrap().file_name().into_string().unwrap());
    let snapshots: Vec<String> = names.filter(|name| name.contains("snap")).collect();
    assert_eq!(snapshots.len(), 1, "{snapshots:?}");
    assert_eq!(submit(node.mailbox(), vec![add()]), ["4"]);
    let applied = node.status().applied_index;
    let snapshot = block_on(node.mailbox().snapshot()).unwrap();
    assert!(snapshot.position.index >= applied, "{snapshot:?} covers {applied}");
    let mailbox = node.mailbox().clone();
    node.shutdown().unwrap();
    assert_eq!(block_on(mailbox.snapshot()), Err(SnapshotError::Stopped));

    let node = cluster.start(1);
    assert_eq!(node.status().snapshot, Some(snapshot));
    assert_eq!(submit(node.mailbox(), vec![add()]), ["5"]);
    node.shutdown().unwrap();
}

/// A transport with a vote request from a peer. The request is ready at once, but reading it takes
/// a moment.
struct Asking {
    frame: Option<Bytes>,
    /// The time at which the request had been read.
    read: WallTime,
    mailbox: Mailbox,
    /// The wall time in the node's reply, and the time at which the request had been read.
    answered: Arc<Mutex<Option<(WallTime, WallTime)>>>,
}

impl Transport for Asking {
    fn send(&mut self, _to: NodeId, _lane: Lane, frame: Vec<u8>) -> SendResult {
        frame::verify_and_split(&frame).unwrap();
        for envelope in frame::decode_envelopes(&frame.into()).unwrap() {
            if let Content::Raft { message: Message::RequestVoteReply(reply), .. } =
                envelope.content
            {
                *self.answered.lock().unwrap() = Some((WallTime(reply.wall_clock), self.read));
                self.mailbox.stop();
            }
        }
        SendResult::Queued
    }

    fn receive(&mut self) -> Option<Bytes> {
        let frame = self.frame.take()?;
        let begun = wall();
        while wall() <= begun {}
        self.read = wall();
        Some(frame)
    }

    fn change(&mut self) -> Option<Change> {
        None
    }

    fn flush(&mut self) -> bool {
        false
    }

    fn poll_readable(&mut self, _context: &mut Context<'_>) -> Poll<()> {
        if self.frame.is_some() { Poll::Ready(()) } else { Poll::Pending }
    }

    fn counts(&self) -> DropCounts {
        DropCounts::default()
    }
}

/// "Messages before the clock" (docs/internals/design.md): the node first takes all waiting messages, then
/// reads the clock. So it never handles a message with a time before the message's arrival.
#[test]
fn the_clock_is_read_after_what_waits_was_gathered() {
    let (cluster, own, peer) = (ClusterId(7), NodeId(1), NodeId(2));
    let members = [own, peer].map(|node| (node, node.to_string())).into();
    let identity = Identity { cluster, node: own, members, joined: false };
    let options =
        storage::Options { first_segment: 4096, segment: 4096, ..storage::Options::DEFAULT };
    let mut disk = SimulatedDisk::new();
    create(&mut disk, &identity, &options, 1).unwrap();
    let opened = storage::open(disk, &identity.expected(), &options, 2).unwrap();
    let replica = Replica::from_persisted_state(
        own,
        identity.membership(),
        Config { election: Micros(60_000_000), ..Config::default() },
        3,
        opened.recovered.hard_state,
        None,
        Log::recovered(opened.recovered.entries),
    );
    let server = Server::new(
        ServerSettings::default(),
        replica,
        (Counter::default(), Sessions::default()),
        0,
        now(),
        wall(),
    );
    let mailbox = Mailbox::new(server.status(), server.self_check(), server.leadership());
    let content = Content::Raft {
        term: Term(1),
        message: Message::RequestVote(RequestVote { last: LogPosition::ZERO, is_transfer: false }),
    };
    let envelopes = [Envelope { group: GroupId(0), content }];
    let frame = Gate::new(cluster, peer).encode_frame(Boot(1), own, Lane::Control, &envelopes);
    let answered = Arc::new(Mutex::new(None));
    let (waker, keeping_waker) = (mailbox.clone(), mailbox.clone());
    let worker = Worker::start(opened.wal.snapshot_files(), move || keeping_waker.wake());
    let transport = SharedTransport::new(Box::new(Asking {
        frame: Some(frame.into()),
        read: WallTime(0),
        mailbox: mailbox.clone(),
        answered: Arc::clone(&answered),
    }));
    block_on(async {
        let (config, end_turn_flag) =
            (&server.replica().config, server.applier().end_turn_flag().clone());
        let keep_alive = KeepAlive::start(
            transport.clone(),
            EventLoopActivity::default(),
            config,
            (Micros(0), Micros(2_500_000)),
            end_turn_flag,
        );
        let driver = Driver::new(DriverParts {
            server,
            transport,
            keep_alive_thread: keep_alive,
            frame_codec: Gate::new(cluster, own),
            writer: Writer::start(opened.wal, move || waker.wake()),
            outcome_file: OutcomeFile::new(std::path::Path::new("unused by the store")),
            background_worker: worker,
            mailbox,
            on_leadership: Box::new(|_| {}),
        });
        driver.run().await.unwrap();
    });
    let (told, read) = answered.lock().unwrap().expect("an answer");
    assert!(told >= read, "the question was read at {read:?}, and answered as of {told:?}");
}
