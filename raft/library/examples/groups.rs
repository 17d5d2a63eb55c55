//! Measures what many Raft groups in one process cost. Three processes each run one node of every
//! group, and the first reports its own use. Needs Linux, and the ports 21000 to 21299 and 31000 to 31299.
//!
//! Arguments: the number of groups, and a directory on the disk to measure.

use std::error::Error;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use std::{env, fs, io};

use library::{Application, At, Handle, MemoryMachine, Node, Role};
use tokio::task::JoinSet;

const MAX_GROUPS: usize = 100;
const CALLERS: usize = 200;
const DURATION: Duration = Duration::from_secs(5);

type Fallible<T> = Result<T, Box<dyn Error>>;

#[derive(Clone, Default, serde::Serialize, serde::Deserialize)]
struct Counter(u64);

impl Application for Counter {
    type Command = ();
    type Reply = ();
    type Query = ();
    type Answer = ();
}

impl MemoryMachine for Counter {
    fn apply(&mut self, _: At, (): ()) {
        self.0 += 1;
    }

    fn query(&self, (): ()) {}
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Fallible<()> {
    let arguments = Vec::from_iter(env::args());
    let groups =
        arguments.get(1).and_then(|it| it.parse().ok()).filter(|it| (1..=MAX_GROUPS).contains(it));
    let (Some(groups), [program, _, directory, process @ ..]) = (groups, &arguments[..]) else {
        return Err(format!("usage: groups 1..={MAX_GROUPS} DIRECTORY").into());
    };
    if let [process] = process {
        let _nodes = start(groups, directory, process.parse()?).await?;
        return Ok(io::read_to_string(io::stdin()).map(drop)?); // until the first process closes it
    }
    let temporary = tempfile::tempdir_in(directory)?;
    let directory = temporary.path().to_str().ok_or("the directory's name is not UTF-8")?;
    let spawn = |process| {
        Command::new(program)
            .args([&arguments[1], directory, process])
            .stdin(Stdio::piped())
            .spawn()
    };
    let others = [spawn("1")?, spawn("2")?];
    let nodes = start(groups, directory, 0).await?;
    measure(&nodes).await?;
    for mut other in others {
        other.wait()?;
    }
    for node in nodes {
        node.shutdown().await?;
    }
    Ok(())
}

async fn start(groups: usize, directory: &str, process: usize) -> Fallible<Vec<Handle<Counter>>> {
    let mut nodes = Vec::new();
    for group in 0..groups {
        let members =
            [0, 1, 2].map(|process| format!("127.0.0.1:{}", 21_000 + 3 * group + process));
        let builder =
            Node::builder("counter", Counter::default).address(&members[process]).members(&members);
        // Make the measured process the leader, which would otherwise be left to chance.
        let builder = builder.priority(u64::from(process == 0));
        nodes.push(builder.data(format!("{directory}/{group}-{process}")).start().await?);
    }
    for node in &nodes {
        node.ready().await?;
        if process == 0 {
            node.watch_role().wait_for(|known| known.role == Role::Leader).await?;
        }
    }
    Ok(nodes)
}

async fn measure(nodes: &[Handle<Counter>]) -> Fallible<()> {
    tokio::time::sleep(DURATION).await; // the first comparison of digests passes
    let before = cpu_ticks()?;
    tokio::time::sleep(DURATION).await;
    let percent = f64::from(cpu_ticks()? - before) / DURATION.as_secs_f64();
    let [threads, files] =
        ["task", "fd"].map(|kind| fs::read_dir(format!("/proc/self/{kind}")).map(Iterator::count));
    let status = fs::read_to_string("/proc/self/status")?;
    let memory = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).ok_or("no VmRSS")?;
    println!(
        "idle: {} threads, {} files, {}, {percent:.1} % of a core",
        threads?,
        files?,
        memory.trim()
    );

    let (end, mut callers) = (Instant::now() + DURATION, JoinSet::new());
    for caller in 0..CALLERS {
        let node = nodes[caller % nodes.len()].clone();
        callers.spawn(async move {
            let mut writes = 0;
            while Instant::now() < end {
                writes += u64::from(node.propose(()).await.is_ok());
            }
            writes
        });
    }
    let writes: u64 = callers.join_all().await.iter().sum();
    println!("{CALLERS} callers: {} writes/s in all", writes / DURATION.as_secs());
    Ok(())
}

/// Returns the process's CPU time, in hundredths of a second.
fn cpu_ticks() -> Fallible<u32> {
    let stat = fs::read_to_string("/proc/self/stat")?;
    let fields = stat.rsplit_once(") ").ok_or("no name in /proc/self/stat")?.1.split(' ');
    Ok(fields.skip(11).take(2).map(str::parse::<u32>).sum::<Result<_, _>>()?)
}
