//! A rolling upgrade of an application never splits its replicas.

use std::marker::PhantomData;
use std::time::Duration;

use library::batteries::Objects;
use library::{
    Application, At, Builder, Consistency, ErrorKind, Handle, MemoryMachine, Node, ProposeError,
};
use serde::{Deserialize, Serialize};

use crate::cluster::{
    Counter, Site, assert_contains, counter, leader, read, wait_until, with_timeout, write,
};

/// A later version of [`Counter`]. With `VERSION` 1, its author has forgotten to declare the new
/// command.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Later<const VERSION: u32>(u64);

#[derive(Clone, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Command {
    Add(u64),
    Multiply { factor: u64 },
}

const DOUBLE: Command = Command::Multiply { factor: 2 };

impl<const VERSION: u32> Application for Later<VERSION> {
    type Command = Command;
    type Reply = u64;
    type Query = ();
    type Answer = u64;

    const VERSION: u32 = VERSION;

    fn version_of(command: &Command) -> u32 {
        if matches!(command, Command::Add(_)) { 1 } else { VERSION }
    }
}

impl<const VERSION: u32> MemoryMachine for Later<VERSION> {
    fn apply(&mut self, _: At, command: Command) -> u64 {
        match command {
            Command::Add(amount) => self.0 += amount,
            Command::Multiply { factor } => self.0 *= factor,
        }
        self.0
    }

    fn query(&self, (): ()) -> u64 {
        self.0
    }
}

pub fn later<const VERSION: u32>() -> Builder<Later<VERSION>> {
    Node::builder("counter", Later::default)
}

async fn upgrade<const VERSION: u32>(
    site: &Site,
    old: &[Handle<Counter>],
    node: usize,
) -> Handle<Later<VERSION>> {
    old[node].shutdown().await.unwrap();
    let new = site.start(node, later()).await;
    with_timeout(new.ready()).await.unwrap();
    new
}

#[tokio::test]
#[ignore = "slow"]
async fn a_new_command_is_refused_until_all_nodes_know_it() {
    let site = Site::new(3);
    let old = site.start_all(|_| counter()).await;
    let mut new = vec![upgrade::<2>(&site, &old, 0).await, upgrade(&site, &old, 1).await];
    let mut session = wait_until("a session", async || new[1].session().await.ok()).await;
    assert_eq!(write(&new[0], Command::Add(100)).await, 100);
    for refused in [new[0].propose(DOUBLE).await, session.propose(DOUBLE).await] {
        let Err(ProposeError::NotApplied(why)) = refused else { panic!("{refused:?}") };
        assert_contains(why, "needs version 2");
    }
    new.push(upgrade(&site, &old, 2).await);
    write(&new[0], DOUBLE).await;
    for node in &new {
        assert_eq!((read(node).await, node.version()), (200, Some(2)));
    }
}

/// A counter whose command gains a field in version 2, as the documentation of `Application` shows.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Tagged<C>(u64, #[serde(skip)] PhantomData<C>);

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct AddV1 {
    amount: u64,
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct AddV2 {
    amount: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    tag: Option<String>,
}

macro_rules! tagged {
    ($command:ty, $version:literal, $version_of:expr) => {
        impl Application for Tagged<$command> {
            type Command = $command;
            type Reply = u64;
            type Query = ();
            type Answer = u64;

            const VERSION: u32 = $version;

            fn version_of(command: &$command) -> u32 {
                $version_of(command)
            }
        }

        impl MemoryMachine for Tagged<$command> {
            fn apply(&mut self, _: At, command: $command) -> u64 {
                self.0 += command.amount;
                self.0
            }

            fn query(&self, (): ()) -> u64 {
                self.0
            }
        }
    };
}
tagged!(AddV1, 1, |_| 1);
tagged!(AddV2, 2, |command: &AddV2| 1 + u32::from(command.tag.is_some()));

#[tokio::test]
#[ignore = "slow"]
async fn old_nodes_apply_a_command_without_its_new_field_and_the_upgrade_can_be_undone() {
    let site = Site::new(3);
    let first = || Node::builder("tagged", Tagged::<AddV1>::default);
    let old = site.start_all(|_| first()).await;
    old[0].shutdown().await.unwrap();
    let new = site.start(0, Node::builder("tagged", Tagged::<AddV2>::default)).await;
    with_timeout(new.ready()).await.unwrap();
    assert_eq!(write(&new, AddV2 { amount: 5, tag: None }).await, 5);
    assert_eq!(write(&old[1], AddV1 { amount: 1 }).await, 6);
    new.shutdown().await.unwrap();
    assert_eq!(read(&site.start(0, first()).await).await, 6);
}

#[tokio::test]
async fn a_machine_on_bytes_gets_its_version_from_the_builder() {
    let objects = |version| Node::builder_of_bytes("objects", Objects::default).version(version);
    let site = Site::new(2);
    assert_contains(site.place(0, objects(0)).start().await.unwrap_err(), "Builder::version");
    let mut nodes = site.start_all(|node| objects(2 - node as u32)).await;
    assert_eq!(nodes[0].require_version(1).await, Ok(()));
    assert_contains(nodes[0].require_version(2).await.unwrap_err(), "needs version 2");
    nodes[1].shutdown().await.unwrap();
    nodes[1] = site.start(1, objects(2)).await;
    wait_until("version 2", async || nodes[0].require_version(2).await.ok()).await;
    assert_eq!(nodes[0].version(), Some(2));
}

#[tokio::test]
async fn an_older_program_stops_and_erases_nothing() {
    for takes_snapshot in [false, true] {
        let site = Site::new(1);
        let node = site.start_all(|_| later::<2>()).await.remove(0);
        assert_eq!(node.propose(DOUBLE).await, Ok(0), "a new cluster has its version at once");
        write(&node, Command::Add(7)).await;
        if takes_snapshot {
            node.snapshot().await.unwrap();
        }
        drop(node);
        let old = async { site.place(0, counter()).start().await?.ended().await };
        let error = with_timeout(old).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Outdated);
        assert_contains(error, "has moved to version 2");
        assert_eq!(read(&site.start(0, later::<2>()).await).await, 7);
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_leader_refuses_a_command_that_it_cannot_decode() {
    let site = Site::new(3);
    let old = site.start_all(|node| counter().priority(u64::from(node == 2))).await;
    let new = [upgrade::<1>(&site, &old, 0).await, upgrade(&site, &old, 1).await];
    leader(&old[2..]).await;
    write(&new[0], Command::Add(100)).await;
    let refused = new[0].propose(DOUBLE).await;
    let Err(ProposeError::NotApplied(why)) = refused else { panic!("{refused:?}") };
    assert_contains(why, "cannot decode u64");
    assert_eq!(read(&old[2]).await, 100);
}

#[tokio::test]
#[ignore = "slow"]
async fn a_node_that_cannot_decode_a_command_takes_the_leaders_state() {
    let site = Site::new(3);
    let old = site.start_all(|_| counter()).await;
    old[0].shutdown().await.unwrap();
    let new = site.start(0, later::<1>().priority(1)).await;
    leader(std::slice::from_ref(&new)).await;
    write(&new, Command::Add(100)).await;
    assert_eq!(write(&new, DOUBLE).await, 200);
    assert_eq!(read(&old[2]).await, 200);
    let warning =
        async || old[2].status()?.troubles.iter().find(|it| it.kind == "result-differed").cloned();
    assert_contains(wait_until("the warning", warning).await.text, "cannot decode u64");
}

#[tokio::test]
async fn an_older_program_does_not_recover_the_directory_of_a_later_one() {
    let (old, site) = (Site::new(1), Site::new(1));
    let node = old.start(0, later::<2>()).await;
    wait_until("the version", async || node.version().filter(|version| *version == 2)).await;
    drop(node);
    let refusal = site.place(0, counter().recover(old.data(0))).start().await.unwrap_err();
    assert_eq!(refusal.kind(), ErrorKind::Outdated);
    assert_contains(refusal, "has moved to version 2");
}

#[tokio::test]
#[ignore = "slow"]
async fn an_older_program_never_becomes_a_member() {
    let mut site = Site::new(1);
    let node = site.start(0, later::<2>()).await;
    write(&node, DOUBLE).await;
    site.listed = 2;
    let asking = site.start(1, counter()).await;
    assert_eq!(with_timeout(asking.ready()).await.unwrap_err().kind(), ErrorKind::Outdated);
    assert_eq!(asking.propose(1).await, Err(ProposeError::Outdated));

    // The tools and nodes of 0.3.0 do not check, and send only this request.
    let waiting = site.start(1, counter().wait_to_be_added()).await;
    let id = format!("{:016x}", wait_until("its start", async || waiting.status()).await.id.0);
    let [leader, address] = [0, 1].map(|node| site.address(node));
    let version = node.status().unwrap().membership.version.to_string();
    let request = ["RAFT.MEMBER", "ADD", &version, &id, "old", "127.0.0.1:1", &address, "votes"];
    let reply = admin::Dialer::plain().call(&leader, Duration::from_secs(30), &request);
    assert_contains(format!("{reply:?}"), "runs version 1 of the application");
    assert_eq!(node.members().len(), 1);
}

/// A counter whose reply has its fields in either order.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Ordered<R>(u64, #[serde(skip)] std::marker::PhantomData<R>);

#[derive(Clone, Default, Serialize, Deserialize)]
struct Forwards {
    a: u8,
    b: bool,
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Backwards {
    b: bool,
    a: u8,
}

trait Receipt: Clone + Default + Serialize + serde::de::DeserializeOwned + Send + 'static {}
impl Receipt for Forwards {}
impl Receipt for Backwards {}

impl<R: Receipt> Application for Ordered<R> {
    type Command = ();
    type Reply = R;
    type Query = ();
    type Answer = u64;

    const STABLE_DIGEST: bool = true;
}

impl<R: Receipt> MemoryMachine for Ordered<R> {
    fn apply(&mut self, _: At, (): ()) -> R {
        self.0 += 1;
        R::default()
    }

    fn query(&self, (): ()) -> u64 {
        self.0
    }
}

#[tokio::test]
async fn replicas_agree_although_the_fields_of_a_reply_are_reordered() {
    let site = Site::new(2);
    let old =
        site.start(0, Node::builder("counter", Ordered::<Forwards>::default).priority(1)).await;
    let new = site.start(1, Node::builder("counter", Ordered::<Backwards>::default)).await;
    let mut session = wait_until("a session", async || old.session().await.ok()).await;
    wait_until("a command", async || session.propose(()).await.ok()).await;
    read(&new).await;
    let (dialer, address) = (admin::Dialer::plain(), site.address(0));
    let verify = async || dialer.administer(&dialer.ask(&address).ok()?, &["RAFT.VERIFY"]).ok();
    assert_contains(wait_until("a comparison", verify).await, "all members hold the same data");
}

/// A counter whose later release applies slowly, and has another field in its replies and answers.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Reporting<R>(u64, #[serde(skip)] std::marker::PhantomData<R>);

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Short {
    total: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Long {
    total: u64,
    #[serde(default)]
    double: u64,
}

trait Report: Clone + Default + Serialize + serde::de::DeserializeOwned + Send + 'static {
    const DELAY: Duration;
    fn of(total: u64) -> Self;
}

impl Report for Short {
    const DELAY: Duration = Duration::ZERO;
    fn of(total: u64) -> Short {
        Short { total }
    }
}

impl Report for Long {
    const DELAY: Duration = Duration::from_millis(10);
    fn of(total: u64) -> Long {
        Long { total, double: 2 * total }
    }
}

impl<R: Report> Application for Reporting<R> {
    type Command = ();
    type Reply = R;
    type Query = ();
    type Answer = R;
}

impl<R: Report> MemoryMachine for Reporting<R> {
    fn apply(&mut self, _: At, (): ()) -> R {
        std::thread::sleep(R::DELAY);
        self.0 += 1;
        R::of(self.0)
    }

    fn query(&self, (): ()) -> R {
        R::of(self.0)
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_new_program_answers_queries_itself_and_gets_the_reply_of_its_older_leader() {
    fn reporting<R: Report>() -> Builder<Reporting<R>> {
        Node::builder("counter", Reporting::default).timeout(Duration::from_secs(20))
    }
    let site = Site::new(3);
    let old = site.start_all(|_| reporting::<Short>()).await;
    old[2].shutdown().await.unwrap();
    for _ in 0..300 {
        write(&old[0], ()).await;
    }
    let new = site.start(2, reporting::<Long>()).await;
    let (answer, reply) = tokio::join!(new.query((), Consistency::Linearizable), new.propose(()));
    assert!([Ok(Long::of(300)), Ok(Long::of(301))].contains(&answer), "{answer:?}");
    assert_eq!(reply, Ok(Long { total: 301, double: 0 }));
}
