//! Deeply nested values work or are refused. A stack overflow would abort this test program.

use library::batteries::{Batteries, Error, Objects};
use library::{Application, At, Builder, Consistency, Event, MemoryMachine, Node, ProposeError};
use serde::{Deserialize, Serialize};

use crate::cluster::{Site, assert_contains, read, shut_down, wait_until, with_timeout, write};
use crate::values::old_backup;

/// The documented limit.
const MAX_DEPTH: usize = 2048;

#[derive(Clone, Default, Serialize, Deserialize)]
enum Filter {
    #[default]
    All,
    Not(Box<Filter>),
}

impl Filter {
    fn of_depth(depth: usize) -> Filter {
        (0..depth).fold(Filter::All, |inner, _| Filter::Not(inner.into()))
    }

    /// Recurses with large frames, as an application's interpreter does in a debug build.
    fn evaluate(&self) -> usize {
        let frame = std::hint::black_box([1_u8; 2048]);
        if let Filter::Not(inner) = self { inner.evaluate() + usize::from(frame[7]) } else { 0 }
    }

    fn depth(&self) -> usize {
        let mut levels = std::iter::successors(Some(self), |filter| match filter {
            Filter::Not(inner) => Some(inner),
            Filter::All => None,
        });
        levels.by_ref().count() - 1
    }
}

/// A state machine whose state is the last command, nested `1 + extra` times as deeply.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(transparent)]
struct Saved {
    filter: Filter,
    #[serde(skip)]
    extra: usize,
}

impl Application for Saved {
    type Command = Filter;
    /// The new state.
    type Reply = Filter;
    type Query = Filter;
    /// The depth of the state plus that of the query.
    type Answer = usize;
}

impl MemoryMachine for Saved {
    fn on_restored(&mut self, initial: &Saved) {
        self.extra = initial.extra;
    }

    fn apply(&mut self, _: At, filter: Filter) -> Filter {
        self.filter = Filter::of_depth(filter.evaluate() * (1 + self.extra));
        self.filter.clone()
    }

    fn query(&self, filter: Filter) -> usize {
        self.filter.depth() + filter.evaluate()
    }
}

fn saved(extra: usize) -> Builder<Saved> {
    Node::builder("setting", move || Saved { filter: Filter::All, extra })
}

/// Runs a test on a stack that is too small for the values.
fn on_small_stack(test: impl AsyncFnOnce() + Send + 'static) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let thread = std::thread::Builder::new().stack_size(512 << 10);
    thread.spawn(move || runtime.block_on(test())).unwrap().join().unwrap();
}

#[test]
fn values_work_up_to_the_limit_and_are_refused_beyond_it() {
    on_small_stack(async || {
        let site = Site::new(2);
        let nodes = site.start_all(|_| saved(0)).await;
        let mut events = nodes[1].events();
        for node in &nodes {
            assert_eq!(write(node, Filter::of_depth(MAX_DEPTH)).await.depth(), MAX_DEPTH);
            let answer = node.query(Filter::of_depth(MAX_DEPTH), Consistency::Linearizable).await;
            assert_eq!(answer, Ok(2 * MAX_DEPTH));
        }
        assert!(matches!(events.next().await, Some(Event::Reset)));
        let Some(Event::Applied { command, .. }) = with_timeout(events.next()).await else {
            panic!()
        };
        assert_eq!(command.depth(), MAX_DEPTH);

        for depth in [MAX_DEPTH + 1, 100_000] {
            let proposed = nodes[0].propose(Filter::of_depth(depth)).await.map(drop);
            let asked = nodes[0].query(Filter::of_depth(depth), Consistency::Stale).await.map(drop);
            for refused in [proposed, asked] {
                let Err(ProposeError::Invalid(why)) = refused else { panic!("{refused:?}") };
                assert_contains(why, "nested too deeply");
            }
        }
        nodes[0].snapshot().await.unwrap();
        shut_down(&nodes).await;
        for node in &site.start_all(|_| saved(0)).await {
            assert_eq!(read(node).await, MAX_DEPTH);
        }
    });
}

#[tokio::test]
async fn a_state_beyond_the_limit_fails_its_snapshots_with_a_warning() {
    let site = Site::new(1);
    let node = site.start_all(|_| saved(99)).await.remove(0);
    let Err(ProposeError::UnreadableReply(why)) = node.propose(Filter::of_depth(500)).await else {
        panic!("the reply is too deep");
    };
    assert_contains(why, "nested too deeply");
    assert_contains(node.snapshot().await.unwrap_err(), "nested too deeply");
    let warning =
        async || node.status()?.troubles.iter().find(|it| it.kind == "snapshot-failed").cloned();
    assert_contains(wait_until("the warning", warning).await.text, "nested too deeply");
    assert_eq!(read(&node).await, 50_000);
    write(&node, Filter::All).await;
    node.snapshot().await.unwrap();
}

#[tokio::test]
async fn such_a_state_is_recovered_by_a_program_that_leaves_the_value_out() {
    let (old, site) = (Site::new(1), Site::new(1));
    let node = old.start_all(|_| saved(99)).await.remove(0);
    node.propose(Filter::of_depth(500)).await.map(drop).unwrap_err();
    assert_contains(node.shutdown().await.unwrap_err(), "its last snapshot has failed");
    let recover =
        async { site.place(0, saved(99).recover(old.data(0))).start().await?.ready().await };
    let why = with_timeout(recover).await.unwrap_err().to_string();
    assert_contains(&why, "cannot be written as a snapshot");
    assert_contains(why, "nested too deeply");
    let without = || saved(0).recover(old.data(0));
    assert_contains(site.place(0, without()).start().await.unwrap_err(), "another reply to entry");
    assert_eq!(read(&site.start(0, without().accept_differences()).await).await, 500);
}

#[tokio::test]
async fn a_stored_state_beyond_the_limit_still_opens() {
    let site = Site::new(1);
    let backup = site.directory.path().join("backup");
    let state = [b"\x81\xa3Not".repeat(20_000), b"\xa3All".into()].concat();
    old_backup(&backup, state);
    assert_eq!(read(&site.start(0, saved(0).restore(backup)).await).await, 20_000);
}

#[tokio::test]
async fn batteries_refuse_deep_values() {
    let site = Site::new(1);
    let nodes = site.start_all(|_| Node::builder_of_bytes("objects", Objects::default)).await;
    let queue = Batteries::new(&nodes[0]).queue::<Filter>("filters");
    queue.push(&Filter::of_depth(256)).await.unwrap();
    let refused = queue.push(&Filter::of_depth(257)).await;
    let Err(Error::Unencodable(why)) = refused else { panic!("{refused:?}") };
    assert_contains(why, "nested too deeply");
    assert_eq!(queue.len().await, Ok(1));
}
