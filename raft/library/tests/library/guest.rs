//! A node that is embedded in an application's process leaks no resources, and blocks nothing.

use std::io::{self, Read};
use std::net::TcpListener;
use std::path::Path;
use std::pin::pin;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;
use std::{env, fs, thread};

use library::{Application, At, Builder, DiskMachine, Event, MemoryMachine, Node};
use serde::{Deserialize, Serialize};

use crate::cluster::{Site, counter, read, ready, shut_down, wait_until, with_timeout, write};
use crate::on_disk::vault::{Vault, vault};

/// Returns true in a process that runs only the calling test. Otherwise runs the test in such a
/// process, and returns false.
fn is_in_own_process() -> bool {
    if env::var_os("ALONE").is_some() {
        return true;
    }
    let test = thread::current().name().unwrap().to_owned();
    let mut command = Command::new(env::current_exe().unwrap());
    let output =
        command.args([&test, "--exact", "--include-ignored"]).env("ALONE", "1").output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(text.contains("1 passed"), "{text}");
    false
}

/// Returns the names of the process's threads, and its open files.
fn resources() -> (Vec<String>, usize) {
    let tasks = fs::read_dir("/proc/self/task").unwrap().map(|task| task.unwrap().path());
    // A joined thread is listed for a moment longer, with the flag PF_EXITING.
    let name = |stat: String| {
        let (name, rest) = stat.rsplit_once(") ")?;
        (rest.split(' ').nth(6)?.parse::<u64>().ok()? & 4 == 0).then(|| name.to_owned())
    };
    let threads = tasks.filter_map(|task| name(fs::read_to_string(task.join("stat")).ok()?));
    (threads.collect(), fs::read_dir("/proc/self/fd").unwrap().count())
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
async fn shutdown_leaves_no_thread_and_no_file_even_during_a_call() {
    if !is_in_own_process() {
        return;
    }
    let (site, silent) = (Site::new(3), TcpListener::bind("127.0.0.1:0").unwrap());
    let (threads, files) = resources();
    let build = || {
        let builder = vault().snapshot_after(64 << 10).verify_every(Duration::from_secs(1));
        #[cfg(feature = "tls")]
        let builder = builder.secret("a secret of twenty characters or more");
        builder
    };
    let mut nodes = site.start_all(|_| build()).await;
    write(&nodes[0], 1).await;
    nodes[0].backup(site.directory.path().join("backup")).await.unwrap();
    nodes[2].shutdown().await.unwrap();
    fs::remove_dir_all(site.data(2)).unwrap();
    nodes[2] = site.start(2, build()).await;
    ready(&nodes).await;

    let address = silent.local_addr().unwrap().to_string();
    let stopping = async {
        silent.set_nonblocking(true).unwrap();
        let (_unanswered, _) = wait_until("the call", async || silent.accept().ok()).await;
        shut_down(&nodes).await;
        assert_eq!(resources(), (threads, files + 1), "only this end of the call is left");
    };
    let (added, ()) = tokio::join!(nodes[0].add_learner(&address), stopping);
    added.unwrap_err();
}

#[tokio::test]
async fn relative_paths_stay_and_log_targets_are_below_raft() {
    struct Targets(Mutex<Vec<String>>);
    static TARGETS: Targets = Targets(Mutex::new(Vec::new()));

    impl log::Log for Targets {
        fn enabled(&self, _: &log::Metadata) -> bool {
            true
        }

        fn log(&self, record: &log::Record) {
            self.0.lock().unwrap().push(record.target().to_owned());
        }

        fn flush(&self) {}
    }

    if !is_in_own_process() {
        return;
    }
    log::set_logger(&TARGETS).unwrap();
    log::set_max_level(log::LevelFilter::Trace);
    let (site, elsewhere) = (Site::new(1), tempfile::tempdir().unwrap());
    env::set_current_dir(site.directory.path()).unwrap();
    let node = site.place(0, counter()).data("0").start().await.unwrap();
    env::set_current_dir(elsewhere.path()).unwrap();
    write(&node, 1).await;
    node.snapshot().await.unwrap();
    node.shutdown().await.unwrap();
    assert_eq!(fs::read_dir(elsewhere.path()).unwrap().count(), 0);
    assert_eq!(read(&site.start(0, counter()).await).await, 1);
    let targets = TARGETS.0.lock().unwrap();
    assert!(targets.len() > 3 && targets.iter().all(|it| it.starts_with("raft::")), "{targets:?}");
}

/// A state machine that calls a function of the test for each command and query.
#[derive(Clone, Serialize, Deserialize)]
struct Calling {
    #[serde(skip)]
    call: Option<Arc<dyn Fn() + Send + Sync>>,
}

impl Application for Calling {
    type Command = ();
    type Reply = ();
    type Query = ();
    type Answer = ();
}

impl MemoryMachine for Calling {
    fn apply(&mut self, _: At, (): ()) {
        self.query(());
    }

    fn query(&self, (): ()) {
        self.call.iter().for_each(|call| call());
    }
}

fn calling(call: impl Fn() + Send + Sync + 'static) -> Builder<Calling> {
    let machine = Calling { call: Some(Arc::new(call)) };
    Node::builder("calling", move || machine.clone())
}

#[tokio::test]
async fn a_machine_may_block_on_any_runtime() {
    let block = || {
        let nap = || async { tokio::time::sleep(Duration::from_millis(1)).await };
        tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .build()
            .unwrap()
            .block_on(nap());
        tokio::runtime::Handle::current().block_on(nap());
        drop(tokio::sync::Mutex::new(()).blocking_lock());
    };
    let (site, recovered) = (Site::new(1), Site::new(1));
    let node = site.start(0, calling(block)).await;
    write(&node, ()).await;
    read(&node).await;
    drop(node);
    read(&recovered.start(0, calling(block).recover(site.data(0))).await).await;
}

#[cfg(feature = "simulation")]
#[tokio::test]
#[ignore = "slow"]
async fn a_simulated_machine_may_block_on_its_own_runtime() {
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let handle = runtime.handle().clone();
    let machine = Calling { call: Some(Arc::new(move || handle.block_on(async {}))) };
    let simulation = library::simulation::in_memory(move || machine.clone(), |_| (), |_| ());
    simulation.run(1..2).unwrap_or_else(|failed| panic!("{failed}"));
    runtime.shutdown_background();
}

#[tokio::test]
#[ignore = "slow"]
async fn dropping_a_handle_does_not_wait_and_the_next_start_does() {
    let site = Site::new(1);
    let ((entered, entries), (release, released)) = (mpsc::channel(), mpsc::channel::<()>());
    let released = Mutex::new(released);
    let hold = move || {
        entered.send(()).unwrap();
        released.lock().unwrap().recv_timeout(Duration::from_secs(30)).unwrap();
    };
    let node = site.start(0, calling(hold)).await;
    tokio::select! {
        reply = node.propose(()) => panic!("{reply:?}"),
        () = wait_until("apply", async || entries.try_recv().ok()) => {}
    }
    drop(node);
    let mut start = pin!(site.place(0, calling(|| ())).start());
    // Wait for longer than a node retries a port that is in use.
    let early = tokio::time::timeout(Duration::from_millis(1_500), &mut start).await;
    assert!(early.is_err(), "{early:?}");
    release.send(()).unwrap();
    read(&with_timeout(start).await.unwrap()).await;
}

/// Returns a builder whose imports wait until `may_continue` is set, and report whether they were
/// interrupted.
fn slow_import(
    told: &mpsc::Sender<&'static str>,
    may_continue: &Arc<AtomicBool>,
) -> Builder<Vault> {
    let (told, may_continue) = (told.clone(), Arc::clone(may_continue));
    let import = move |directory: &Path, from: &mut dyn Read| {
        told.send("begun").unwrap();
        while !may_continue.load(Ordering::Relaxed) {
            thread::sleep(Duration::from_millis(1));
        }
        let imported: io::Result<()> = Vault::import(directory, from);
        told.send(if imported.is_ok() { "complete" } else { "interrupted" }).unwrap();
        imported
    };
    Node::builder_on_disk_with("counter", Vault::open, import)
}

#[tokio::test]
async fn shutdown_interrupts_the_import_of_a_backup() {
    let (old, site) = (Site::new(1), Site::new(2));
    let (node, backup) = (old.start(0, vault()).await, old.directory.path().join("backup"));
    write(&node, 5).await;
    node.backup(&backup).await.unwrap();

    let ((told, heard), may_continue) = (mpsc::channel(), Arc::default());
    let slow = site.start(0, slow_import(&told, &may_continue).restore(&backup)).await;
    let _other = site.start(1, vault().restore(&backup)).await;
    wait_until("the import", async || heard.try_recv().ok()).await;
    let release = async { may_continue.store(true, Ordering::Relaxed) };
    let (stopped, ()) = tokio::join!(biased; with_timeout(slow.shutdown()), release);
    stopped.unwrap();
    assert_eq!(heard.try_recv(), Ok("interrupted"));
    assert_eq!(read(&site.start(0, vault().restore(&backup)).await).await, 5);
}

#[tokio::test]
async fn stalled_readers_share_a_buffer_that_fits_the_memory() {
    let site = Site::new(1);
    let node = site.start_all(|_| counter().memory(16 << 20)).await.remove(0);
    let (mut stalled, mut reading) = (node.events(), node.events());
    assert_eq!(
        (stalled.next().await, reading.next().await),
        (Some(Event::Reset), Some(Event::Reset))
    );
    let mut total = 0;
    for _ in 0..12 {
        let mut writes = tokio::task::JoinSet::new();
        for node in vec![node.clone(); 1_000] {
            writes.spawn(async move { node.propose(1).await.unwrap() });
        }
        for _ in writes.join_all().await {
            total += 1;
            assert_eq!(with_timeout(reading.next_with_reply()).await.unwrap().1, Some(total));
        }
    }
    assert_eq!(stalled.next().await, Some(Event::Reset));
}
