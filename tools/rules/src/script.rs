//! Golden scripts: commands, `---`, and the trace that the commands must produce.
//!
//! `UPDATE_GOLDENFILES=1 cargo test --test rules` rewrites the expected traces; review the diff
//! against the paper. The output of a command must show everything that a node did.
//!
//! | command | effect |
//! |---|---|
//! | `cluster 3 [election=300] [heartbeat=50] [window=16] [append_bytes=…] [busy_above=…] [kept=…] [pinned=…] [first_level=1]` | creates nodes n1, n2, …; times in ms; the other keys set the fields of `states::Config` |
//! | `elect n1` | lets n1's deadline pass, then does `settle`; fails unless n1 leads |
//! | `timeout n1` | advances the time to n1's deadline and gives n1 the timeout |
//! | `advance 50` | advances the time by 50 ms; nothing else happens |
//! | `append n2 from=n1 term=3 previous=2@1 commit=2 3@3 4@3` | n2 receives this message; n1 need not have sent it |
//! | `heartbeat n2 from=n1 term=3 round=1 commit=0` | n2 receives this message, as with the next seven commands |
//! | `request_vote n2 from=n1 term=3 last=5@2 [transfer=yes]`, `vote n1 from=n2 term=3 granted=yes` | |
//! | `pre_vote n2 from=n1 term=2 last=5@2`, `pre_vote_reply n1 from=n2 term=2 granted=yes` | |
//! | `matched n1 from=n2 term=3 at=4`, `mismatched n1 from=n2 term=3 rejected=4 try=3@2` | |
//! | `echo n1 from=n2 term=3 round=1 [level=1]` | `level` is the highest that the sender's program knows, here and in `vote` |
//! | `snapshotted n1 from=n2 term=3 snapshot=4@3`, `ask n1 from=n2 term=3 after=4@3` | |
//! | `snapshot n1 [at=4]` | puts a snapshot up to this index, by default the commit index, in place on n1's disk |
//! | `part n2 from=n1 term=3 snapshot=4@3 [complete=yes]` | n2 receives a part of a leader's snapshot; `complete`: the last one |
//! | `restored n2 snapshot=4@3` | n2 has restored a received snapshot into a second state machine |
//! | `transfer n2 from=n1 [at=4]` | n2 receives and restores n1's newest snapshot, or the one up to this index, if it wants it |
//! | `snapshot_failed n1 peer=n2` | the peer accepted no part of its snapshot for too long |
//! | `accepted n1 peer=n2 snapshot=4@3 bytes=100` | the peer has stored so many bytes of its snapshot |
//! | `disk n1 full`, `disk n1 exhausted`, `disk n1 free` | reports the free space for n1's log |
//! | `lost n1 peer=n2` | n1 loses its connection to the peer |
//! | `propose n1 [bytes=1] [value=7] [leader_term=3]`, `no-op n1`, `read n1`, `raise n1 [level=9]` | a request to n1; a command is its value, padded to `bytes` |
//! | `transfer_leadership n1 [to=n2]` | n1 is to let another voter lead |
//! | `change n1 [voters="n1 n2"] [learners=n3] [joins=n4] [replaces=n2] [version=0]` | n1 is to change the members; what is not given stays |
//! | `add n4` | creates a node that is no member |
//! | `witness n3 [abandon_after=500]`, `used n3 bytes=100` | makes a new node a witness with a budget of 100 bytes; tells it how much of that is used |
//! | `evict n1`, `fetch n1` | n1 leaves its committed entries to the disk; it reads those that it has asked for |
//! | `beat n1 [times=3]` | `timeout n1` and `settle`, this many times |
//! | `write n1 [jobs=1]` | n1's disk finishes all its jobs, or this number of them |
//! | `deliver [from=n1] [to=n2]` | the queued messages, or those between these nodes, arrive |
//! | `lose [from=n1] [to=n2]` | the queued messages, or those between these nodes, are lost |
//! | `deliver nth=2`, `lose nth=2`, `duplicate nth=2`, `delay nth=2` | only the second message, also with `from` and `to`; its copy goes to the end of the queue, and a delay lasts 500 ms |
//! | `settle` | delivers messages and finishes writes until none is left |
//! | `cut n1`, `heal` | loses all messages from and to n1, until `heal` |
//! | `partition n1 n2` | these nodes reach only each other, until the next `partition` or `heal` |
//! | `crash n1`, `restart n1` | n1 loses what was not durable; after `crash` it receives nothing |
//! | `empty n1`, `older n1 last=4` | n1 crashes, and starts with an empty disk, or with a copy from when its log ended there |
//! | `gather n1` … `turn n1` | the inputs between them happen in one turn |
//! | `show n1` | prints n1's role, term, vote, log and commit index |
//! | `members n1`, `roles n1` | prints the members as n1 knows them; their roles and the discard index |
//! | `due n1` | prints the time until n1's deadline, in ms |

use std::collections::BTreeSet;
use std::error::Error;
use std::fmt::Write as _;
use std::path::Path;

use goldenscript::{ArgumentConsumer, Command, Context};
use messages::{Learner, Level, LogPosition, Membership, Message, NodeId, SnapshotMeta, Term};
use states::{Config, Input, Micros, Space};

use crate::node::wall;
use crate::{Cluster, inputs, notation};

/// Runs the script in a file, and panics if its trace is not the expected one.
pub fn run(path: &Path) {
    let mut runner = Runner { cluster: Cluster::new(3) };
    goldenscript::run(&mut runner, path)
        .unwrap_or_else(|error| panic!("{}: {error}", path.display()));
}

/// Runs the commands of a script that is no file and returns them with their output.
pub fn generate(script: &str) -> std::io::Result<String> {
    goldenscript::generate(&mut Runner { cluster: Cluster::new(3) }, script)
}

/// For how long `delay` holds a message back: longer than any default election timeout.
pub const DELAY: Micros = Micros(500_000);

/// Executes commands.
#[derive(Clone)]
pub struct Runner {
    /// The cluster, which the command `cluster` replaces.
    pub cluster: Cluster,
}

type Outcome<T> = Result<T, Box<dyn Error>>;

impl goldenscript::Runner for Runner {
    type Command = Command;

    fn run(&mut self, command: &Command, _: &Context) -> Outcome<String> {
        self.execute(command)
    }
}

impl Runner {
    /// Executes a command, and returns its trace.
    pub fn execute(&mut self, command: &Command) -> Outcome<String> {
        let mut arguments = command.consume_args();
        let mut output = String::new();
        let is_single = command.consume_args().take_key("nth").is_some();
        match command.name.as_str() {
            name @ ("deliver" | "lose" | "duplicate" | "delay") if is_single => {
                let cluster = &mut self.cluster;
                let place = place(cluster, &mut arguments)?.ok_or("there is no such message")?;
                let message = cluster.queue.remove(place);
                match name {
                    "deliver" => cluster.arrive(message),
                    "duplicate" => {
                        cluster.queue.insert(place, message.clone());
                        cluster.queue.push(message);
                    }
                    "delay" => cluster.delayed.push((cluster.now + DELAY, message)),
                    _ => writeln!(output, "1 lost")?,
                }
            }
            "cluster" => {
                let voters = arguments.next_pos().ok_or("how many nodes?")?.parse()?;
                self.cluster = Cluster::with(voters, config(&mut arguments)?);
            }
            "advance" => {
                let millis: u64 = arguments.next_pos().ok_or("how many ms?")?.parse()?;
                self.cluster.advance(Micros(millis * 1000));
            }
            "deliver" => {
                let (from, to) = (peer(&mut arguments, "from")?, peer(&mut arguments, "to")?);
                self.cluster.deliver(from, to);
            }
            "lose" => {
                let (from, to) = (peer(&mut arguments, "from")?, peer(&mut arguments, "to")?);
                let lost = self.cluster.lose(from, to);
                writeln!(output, "{lost} lost")?;
            }
            "settle" => self.cluster.settle(),
            "partition" => {
                let apart = std::iter::from_fn(|| arguments.next_pos()).map(notation::node_id);
                self.cluster.partition(apart.collect::<Result<_, _>>()?);
            }
            "heal" => self.cluster.heal(),
            name => {
                let node = arguments.next_pos().ok_or("which node?")?;
                let node = notation::node_id(node)?.0;
                output = self.run_on(node, name, &mut arguments)?;
            }
        }
        arguments.reject_next()?;
        output.insert_str(0, &self.cluster.take_trace());
        Ok(output)
    }

    /// Executes a command that names a node.
    fn run_on(
        &mut self,
        node: u64,
        name: &str,
        arguments: &mut ArgumentConsumer,
    ) -> Outcome<String> {
        let cluster = &mut self.cluster;
        match name {
            "elect" => cluster.elect(node),
            "timeout" => drop(cluster.timeout(node)),
            "propose" => {
                let leader_term = number(arguments, "leader_term")?.map(Term);
                let bytes = number(arguments, "bytes")?.unwrap_or(1) as usize;
                let value = arguments.take_key("value").unwrap_or_default();
                let command = value.to_owned() + &"x".repeat(bytes.saturating_sub(value.len()));
                cluster.propose_command(node, command.into(), leader_term);
            }
            "no-op" => drop(cluster.no_op(node)),
            "raise" => drop(cluster.raise(node, level(arguments)?)),
            "read" => drop(cluster.read(node)),
            "add" => cluster.add(node),
            "transfer_leadership" => {
                drop(cluster.transfer_leadership(node, peer(arguments, "to")?))
            }
            "change" => {
                let members = cluster.node(node).raft.replica.membership();
                let wanted = changed(members, arguments)?;
                cluster.change(node, wanted);
            }
            "members" => {
                let replica = &cluster.node(node).raft.replica;
                return Ok(format!("{}\n", notation::members(replica.membership())));
            }
            "roles" => return Ok(notation::roles(&cluster.node(node).raft.replica) + "\n"),
            "witness" => {
                let timeout = number(arguments, "abandon_after")?.map(|ms| Micros(ms * 1000));
                let witness = cluster.node(node).clone().into_witness(100, timeout, cluster.now);
                *cluster.node_mut(node) = witness;
            }
            "used" => {
                let bytes = number(arguments, "bytes")?.ok_or("how many bytes?")?;
                cluster.node_mut(node).raft.replica.set_witness_bytes_used(bytes);
            }
            "evict" => {
                let replica = &mut cluster.node_mut(node).raft.replica;
                replica.evict_applied_entries(replica.commit_index(), 0);
            }
            "fetch" => {
                let inputs = cluster.node_mut(node).fetch();
                cluster.turn(node, inputs);
            }
            "beat" => {
                for _ in 0..number(arguments, "times")?.unwrap_or(1) {
                    cluster.timeout(node);
                    cluster.settle();
                }
            }
            "lost" => {
                let lost = peer(arguments, "peer")?.ok_or("whose connection?")?;
                cluster.input(node, Input::PeerDisconnected(NodeId(lost)));
            }
            "disk" => {
                let space = arguments.next_pos().ok_or("full, exhausted or free?")?;
                let space = match space {
                    "full" => Space::Full,
                    "exhausted" => Space::Exhausted,
                    "free" => Space::Enough,
                    other => return Err(format!("no disk is {other:?}").into()),
                };
                cluster.input(node, Input::DiskSpaceChanged(space));
            }
            "snapshot" => cluster.take_snapshot(node, number(arguments, "at")?),
            "restored" => {
                let meta = snapshot(cluster, arguments)?;
                cluster.input(node, Input::SnapshotRestored(meta));
            }
            "transfer" => {
                let from = peer(arguments, "from")?.ok_or("whose snapshot?")?;
                cluster.transfer(node, from, number(arguments, "at")?);
            }
            "snapshot_failed" => {
                let peer = peer(arguments, "peer")?.ok_or("to whom?")?;
                cluster.input(node, Input::SnapshotFailed(NodeId(peer)));
            }
            "accepted" => {
                let by = NodeId(peer(arguments, "peer")?.ok_or("by whom?")?);
                let position = position(arguments, "snapshot")?;
                let bytes = number(arguments, "bytes")?.ok_or("how many bytes?")?;
                cluster.input(
                    node,
                    Input::SnapshotPartAcknowledged {
                        follower: by,
                        position,
                        received_bytes: bytes,
                    },
                );
            }
            "write" => match number(arguments, "jobs")? {
                Some(jobs) => (0..jobs).for_each(|_| drop(cluster.write_one(node))),
                None => cluster.write_all(node),
            },
            "cut" => cluster.cut(node),
            "crash" => cluster.crash(node),
            "restart" => cluster.restart(node),
            "empty" => cluster.replace_disk(node, None),
            "older" => {
                let last = number(arguments, "last")?.ok_or("up to where?")?;
                cluster.replace_disk(node, Some(last));
            }
            "gather" => cluster.begin_turn(node),
            "turn" => drop(cluster.end_turn(node)),
            "show" => return Ok(self.show(node)),
            "due" => {
                let (due, now) = (cluster.node(node).raft.state().deadline(), cluster.now);
                let span = (due.ok_or("it has no deadline")? - now).0;
                return Ok(format!("n{node} is due in {} ms\n", span as f64 / 1000.0));
            }
            _ => {
                let input = self.message(name, arguments)?;
                self.cluster.input(node, input);
            }
        }
        Ok(String::new())
    }

    /// A message from any peer, with the given fields.
    fn message(&self, name: &str, arguments: &mut ArgumentConsumer) -> Outcome<Input> {
        let from = peer(arguments, "from")?.ok_or("from whom?")?;
        let term = number(arguments, "term")?.ok_or("of which term?")?;
        Ok(match name {
            "append" => {
                let previous = position(arguments, "previous")?;
                let commit = number(arguments, "commit")?.unwrap_or(0);
                let time = wall(self.cluster.now).0;
                let mut entries = Vec::new();
                while let Some(text) = arguments.next_pos() {
                    entries.push(inputs::entry(notation::position(text)?, time));
                }
                inputs::append_entries(from, term, previous, entries, commit)
            }
            "heartbeat" => {
                let round = number(arguments, "round")?.ok_or("of which round?")?;
                let commit = number(arguments, "commit")?.unwrap_or(0);
                inputs::heartbeat(from, term, round, commit)
            }
            "request_vote" => {
                let is_transfer = arguments.take_key("transfer") == Some("yes");
                inputs::request_vote_at(from, term, position(arguments, "last")?, is_transfer)
            }
            "ask" => {
                inputs::message(from, term, Message::AskForEntries(position(arguments, "after")?))
            }
            "timeout_now" => inputs::timeout_now(from, term),
            "pre_vote" => {
                let round = number(arguments, "round")?.unwrap_or(0);
                inputs::pre_vote_in(from, term, position(arguments, "last")?, round)
            }
            "vote" => {
                let answers = number(arguments, "answers")?.unwrap_or(term);
                let granted = yes(arguments, "granted")?;
                inputs::vote_reply_at(from, term, answers, granted, level(arguments)?)
            }
            "pre_vote_reply" => {
                let proposed = number(arguments, "proposed")?.unwrap_or(term + 1);
                let granted = yes(arguments, "granted")?;
                let round = number(arguments, "round")?.unwrap_or(0);
                inputs::pre_vote_reply_in(from, term, proposed, granted, round)
            }
            "matched" => {
                inputs::matched(from, term, number(arguments, "at")?.ok_or("up to where?")?)
            }
            "mismatched" => {
                let rejected = number(arguments, "rejected")?.ok_or("where?")?;
                inputs::mismatched(from, term, rejected, position(arguments, "try")?)
            }
            "echo" => {
                let round = number(arguments, "round")?.ok_or("of which round?")?;
                inputs::echo_at(from, term, round, level(arguments)?)
            }
            "snapshotted" => inputs::snapshotted(from, term, position(arguments, "snapshot")?),
            "part" => {
                let complete =
                    arguments.take_key("complete").is_some_and(|complete| complete == "yes");
                inputs::part(from, term, snapshot(&self.cluster, arguments)?, complete)
            }
            name => return Err(format!("no command is called {name:?}").into()),
        })
    }

    fn show(&self, id: u64) -> String {
        let node = self.cluster.node(id);
        let vote =
            node.raft.replica.hard_state().voted_for.map_or("none".to_owned(), notation::node);
        let leader =
            node.raft.state().leader(&node.raft.replica).map_or("none".to_owned(), notation::node);
        let base = match node.raft.replica.log().base() {
            LogPosition::ZERO => String::new(),
            base => format!("{base}…"),
        };
        let log: Vec<String> = node.log().iter().map(ToString::to_string).collect();
        format!(
            "n{id} is {} in term {}, vote={vote} leader={leader} log={base}[{}] durable={} commit={}\n",
            node.role(),
            node.term(),
            log.join(" "),
            node.raft.replica.log().durable_index(),
            node.commit(),
        )
    }
}

/// The place in the queue of the first message that `from`, `to` and `nth` name, if there is one.
pub fn place(cluster: &Cluster, arguments: &mut ArgumentConsumer) -> Outcome<Option<usize>> {
    let (from, to) = (peer(arguments, "from")?, peer(arguments, "to")?);
    let before = number(arguments, "nth")?.unwrap_or(1).checked_sub(1).ok_or("nth begins at 1")?;
    Ok(cluster.places(from, to).nth(before as usize))
}

fn config(arguments: &mut ArgumentConsumer) -> Outcome<Config> {
    let mut config = Config::default();
    if let Some(millis) = number(arguments, "heartbeat")? {
        config.heartbeat = Micros(millis * 1000);
    }
    if let Some(millis) = number(arguments, "election")? {
        config.election = Micros(millis * 1000);
    }
    if let Some(messages) = number(arguments, "window")? {
        config.window_messages = messages as usize;
    }
    if let Some(bytes) = number(arguments, "append_bytes")? {
        config.append_bytes = bytes as usize;
    }
    if let Some(bytes) = number(arguments, "busy_above")? {
        config.uncommitted_bytes = bytes as usize;
    }
    if let Some(bytes) = number(arguments, "kept")? {
        config.kept_bytes = bytes as usize;
    }
    if let Some(bytes) = number(arguments, "pinned")? {
        config.pinned_bytes = bytes as usize;
    }
    if let Some(level) = number(arguments, "first_level")? {
        config.first_level = Level(level);
    }
    Ok(config)
}

fn number(arguments: &mut ArgumentConsumer, key: &str) -> Outcome<Option<u64>> {
    Ok(arguments.take_key(key).map(str::parse).transpose()?)
}

fn position(arguments: &mut ArgumentConsumer, key: &str) -> Outcome<messages::LogPosition> {
    let text = arguments.take_key(key).ok_or(format!("{key}=… is missing"))?;
    Ok(notation::position(text)?)
}

/// The description of a snapshot made at the current time, with all nodes as voters.
fn snapshot(cluster: &Cluster, arguments: &mut ArgumentConsumer) -> Outcome<SnapshotMeta> {
    let voters = cluster.nodes.len() as u64;
    Ok(inputs::snapshot(position(arguments, "snapshot")?, wall(cluster.now).0, voters))
}

/// The present members with what the arguments change.
fn changed(members: &Membership, arguments: &mut ArgumentConsumer) -> Outcome<Membership> {
    let mut wanted = members.clone();
    let mut nodes = |key: &str| -> Outcome<Option<BTreeSet<NodeId>>> {
        let ids =
            arguments.take_key(key).map(|ids| ids.split(' ').map(notation::node_id).collect());
        Ok(ids.transpose()?)
    };
    if let Some(voters) = nodes("voters")? {
        wanted.voters = voters;
    }
    let replaces = nodes("replaces")?.unwrap_or_default();
    for (key, joins) in [("learners", false), ("joins", true)] {
        for node in nodes(key)?.unwrap_or_default() {
            wanted.learners.insert(Learner { node, joins, replaces: replaces.clone() });
        }
    }
    wanted.version = number(arguments, "version")?.unwrap_or(members.version);
    Ok(wanted)
}

fn peer(arguments: &mut ArgumentConsumer, key: &str) -> Outcome<Option<u64>> {
    let id = arguments.take_key(key).map(notation::node_id).transpose()?;
    Ok(id.map(|id| id.0))
}

/// Reads the argument `level`; by default the newest level.
fn level(arguments: &mut ArgumentConsumer) -> Outcome<Level> {
    Ok(number(arguments, "level")?.map_or(Level::NEWEST, Level))
}

fn yes(arguments: &mut ArgumentConsumer, key: &str) -> Outcome<bool> {
    match arguments.take_key(key) {
        Some("yes") => Ok(true),
        Some("no") => Ok(false),
        other => Err(format!("{key} is yes or no, not {other:?}").into()),
    }
}
