//! A server that is being measured, with the data of one section.

use std::fmt;
use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context, anyhow, bail, ensure};
use benchmark::open_files;
use benchmark::replies::{ReplyOutcome, ReplyParser};
use benchmark::test_servers::TIMEOUT;
use client::{Client, Reply};

use super::cases::{Case, Delivery, Preparation, Section};
use super::template::{Interface, Pipeline, Values};

/// Number of commands in one pipeline while data is written.
const FILL_DEPTH: usize = 10_000;

/// The first error among the replies to a pipeline.
#[derive(Debug)]
pub struct Refused(pub String);

impl Refused {
    pub fn is_unknown_command(&self) -> bool {
        self.0.to_lowercase().contains("unknown")
    }
}

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Refused {}

pub struct Subject {
    address: SocketAddr,
    process: u32,
    connection: Connection,
    values: Values,
    /// Further connections, which only stay open.
    clients: Vec<TcpStream>,
}

impl Subject {
    /// Replaces the server's data by that of a section.
    pub fn prepare(
        (address, process): (SocketAddr, u32),
        section: &Section,
        size: usize,
    ) -> anyhow::Result<Subject> {
        let (connection, values) = (Connection::open(address)?, Values::new(size));
        let mut subject = Subject { address, process, connection, values, clients: Vec::new() };
        subject.send_all([["flushall", "sync"].as_slice(), &["function", "flush"]])?;
        for preparation in &section.preparations {
            subject.apply(preparation, size)?;
        }
        Ok(subject)
    }

    fn apply(&mut self, step: &Preparation, size: usize) -> anyhow::Result<()> {
        let address = self.address;
        match step {
            Preparation::Once(command) => self.send_all([self.values.fill(command, 1)])?,
            Preparation::Each(command) => {
                for first in (1..=size).step_by(FILL_DEPTH) {
                    let indexes = (first..=size).take(FILL_DEPTH);
                    self.send_all(Vec::from_iter(indexes.map(|at| self.values.fill(command, at))))?;
                }
            }
            Preparation::Clients(command) => {
                // Both servers have such clients at the same time.
                open_files::raise_limit(2 * (self.clients.len() + size), || "a section".into())?;
                for index in 1..=size {
                    let (mut client, mut request) =
                        (TcpStream::connect(address)?, Pipeline::default());
                    request.push(&self.values.fill(command, index));
                    client.write_all(&request.bytes)?;
                    self.clients.push(client);
                    self.send_all([["ping"]])?; // or the server's backlog would overflow
                }
            }
            Preparation::Let(name, command) => {
                let mut client = Client::connect(&address.to_string(), TIMEOUT)?;
                match client.call(&self.values.fill(command, 1))? {
                    Reply::Bulk(value) => self.values.words.insert(name.clone(), value),
                    other => bail!("{name} is no string: {other:?}"),
                };
            }
        }
        Ok(())
    }

    fn send_all<W: AsRef<[u8]>>(
        &mut self,
        commands: impl IntoIterator<Item = impl AsRef<[W]>>,
    ) -> anyhow::Result<()> {
        let mut pipeline = Pipeline::default();
        commands.into_iter().for_each(|words| pipeline.push(words.as_ref()));
        Ok(self.exchange(&pipeline)??)
    }

    pub fn pipeline(&self, case: &Case, interface: Interface, depth: usize) -> Pipeline {
        self.values.pipeline(case, interface, depth)
    }

    /// Sends a pipeline `passes` times, and returns the server's CPU time for that.
    pub fn time(
        &mut self,
        pipeline: &Pipeline,
        passes: usize,
    ) -> anyhow::Result<Result<Duration, Refused>> {
        let before = self.cpu_time()?;
        for _ in 0..passes {
            if let Err(refused) = self.exchange(pipeline)? {
                return Ok(Err(refused));
            }
        }
        Ok(Ok(self.cpu_time()?.saturating_sub(before)))
    }

    fn exchange(&mut self, pipeline: &Pipeline) -> anyhow::Result<Result<(), Refused>> {
        let mut result = Ok(());
        match pipeline.delivery {
            Delivery::Pipelined => {
                result = self.connection.call(&pipeline.bytes, pipeline.ends.len())?
            }
            Delivery::NewConnection => {
                for requests in pipeline.by_repetition() {
                    let mut connection = Connection::open(self.address)?;
                    for request in requests {
                        result = result.and(connection.call(request, 1)?);
                    }
                }
            }
            Delivery::Waking => {
                let mut worker = Connection::open(self.address)?;
                for requests in pipeline.by_repetition() {
                    worker.stream.write_all(requests[0])?;
                    self.wait_until_asleep()?;
                    for request in &requests[1..] {
                        result = result.and(self.connection.call(request, 1)?);
                    }
                    result = result.and(worker.call(&[], 1)?);
                }
            }
        }
        Ok(result)
    }

    /// Returns the CPU time of the server, once all its threads sleep. Until then, the kernel has
    /// not counted the current time slice, and the server may still be freeing memory.
    fn cpu_time(&self) -> anyhow::Result<Duration> {
        self.wait_until_asleep()?;
        process_cpu_time(self.process).context("cannot read the server's CPU time")
    }

    fn wait_until_asleep(&self) -> anyhow::Result<()> {
        let tasks = fs::read_dir(format!("/proc/{}/task", self.process))?;
        let stats = Vec::from_iter(tasks.flatten().map(|task| task.path().join("stat")));
        while stats.iter().flat_map(fs::read_to_string).any(|stat| stat.contains(") R ")) {
            std::thread::sleep(Duration::from_micros(100));
        }
        Ok(())
    }
}

struct Connection {
    stream: TcpStream,
    buffer: Vec<u8>,
}

impl Connection {
    fn open(address: SocketAddr) -> anyhow::Result<Connection> {
        let stream = TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        Ok(Connection { stream, buffer: vec![0; 1 << 18] })
    }

    /// Sends requests, and waits for `count` replies.
    fn call(&mut self, requests: &[u8], count: usize) -> anyhow::Result<Result<(), Refused>> {
        self.stream.write_all(requests)?;
        let (mut replies, mut received, mut result) = (ReplyParser::default(), 0, Ok(()));
        while received < count {
            let length = self.stream.read(&mut self.buffer)?;
            ensure!(length > 0, "the server has closed the connection");
            let fed = replies.feed(&self.buffer[..length], |outcome| {
                received += 1;
                if let (ReplyOutcome::Refused(text), Ok(())) = (outcome, &result) {
                    result = Err(Refused(String::from_utf8_lossy(text).into_owned()));
                }
            });
            fed.map_err(|_| anyhow!("the server's reply is not RESP2"))?;
        }
        Ok(result)
    }
}

/// Reads the process's clock, which includes threads that have exited, unlike their `schedstat`.
#[cfg(target_os = "linux")]
fn process_cpu_time(process: u32) -> anyhow::Result<Duration> {
    let process = nix::unistd::Pid::from_raw(process.try_into()?);
    Ok(nix::time::clock_getcpuclockid(process)?.now()?.into())
}

#[cfg(not(target_os = "linux"))]
fn process_cpu_time(_: u32) -> anyhow::Result<Duration> {
    bail!("this benchmark needs Linux")
}
