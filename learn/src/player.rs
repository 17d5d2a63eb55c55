//! Plays schedules. A step is undone by playing the shorter schedule from a checkpoint.

use std::collections::BTreeSet;
use std::error::Error;
use std::io;

use goldenscript::{Block, Command, Context};
use messages::NodeId;
use rules::Cluster;
use rules::script::Runner;
use states::Input;

use crate::clients::Clients;
use crate::explain::{self, Event};
use crate::safety::Safety;
use crate::{View, moves};

/// Number of messages in flight above which the oldest are lost, so that the page stays quick.
const NETWORK_CAPACITY: usize = 40;

/// Number of moves between two checkpoints.
const CHECKPOINT_INTERVAL: usize = 50;

/// Plays the schedules that begin with one script.
pub struct Player {
    script: Vec<Vec<Line>>,
    /// The schedule that led to `world`.
    played: (usize, Vec<String>),
    world: World,
    /// The world before that schedule's first move, and after each interval.
    checkpoints: Vec<World>,
}

/// A command with its tags.
type Line = (Command, BTreeSet<String>);

/// The cluster, and what was seen of it.
#[derive(Clone)]
pub(crate) struct World {
    pub runner: Runner,
    pub safety: Safety,
    pub clients: Clients,
    pub last_step: Step,
    /// Checksum of all commands and their traces.
    pub digest: u32,
}

/// What happened in one step.
#[derive(Clone, Default)]
pub(crate) struct Step {
    pub events: Vec<Event>,
    /// The event that a tag of the script, like `deliver [Vote]`, points out.
    pub tagged: Option<usize>,
    /// Sender and receiver of each message that arrived.
    pub arrivals: Vec<(NodeId, NodeId)>,
    pub trace: String,
}

impl Player {
    /// Fails if the script cannot be parsed.
    pub fn new(script: &str) -> io::Result<Player> {
        let (world, checkpoints) = (World::new(), vec![World::new()]);
        Ok(Player { script: parse(script)?, played: (0, Vec::new()), world, checkpoints })
    }

    /// Plays so many blocks of the script, and then the moves, which commas separate. Commands that
    /// are impossible when their turn comes are skipped.
    ///
    /// # Panics
    /// If an assertion of the rules fails, or the script has a wrong command.
    pub fn play(&mut self, blocks: usize, moves: &str) -> View {
        let moves = Vec::from_iter(moves.split_terminator(','));
        let (played_blocks, played) = &mut self.played;
        if *played_blocks != blocks {
            (*played_blocks, *played, self.world) = (blocks, Vec::new(), World::new());
            self.script.iter().take(blocks).for_each(|block| self.world.step(block));
            self.checkpoints = vec![self.world.clone()];
        }
        let common = played.iter().zip(&moves).take_while(|(old, new)| old == *new).count();
        if common < played.len() {
            let checkpoint = common / CHECKPOINT_INTERVAL;
            played.truncate(checkpoint * CHECKPOINT_INTERVAL);
            self.checkpoints.truncate(checkpoint + 1);
            self.world = self.checkpoints[checkpoint].clone();
        }
        for text in &moves[played.len()..] {
            self.world.make_move(text);
            played.push((*text).to_owned());
            if played.len() % CHECKPOINT_INTERVAL == 0 {
                self.checkpoints.push(self.world.clone());
            }
        }
        View::of(&self.world)
    }
}

impl World {
    fn new() -> World {
        World {
            runner: Runner { cluster: Cluster::new(3) },
            safety: Safety::default(),
            clients: Clients::default(),
            last_step: Step::default(),
            digest: 0,
        }
    }

    /// A move may come from a link, so only what the page offers reaches the interpreter.
    fn make_move(&mut self, text: &str) {
        if moves::is_offered(self, text) {
            return self.step(&[(parse_command(text), BTreeSet::new())]);
        }
        self.last_step = Step::default();
        self.skip(text, "there is no such move now");
    }

    fn step(&mut self, lines: &[Line]) {
        self.last_step = Step::default();
        for (command, tags) in lines {
            match moves::obstacle(&self.runner.cluster, command) {
                Some(why) => self.skip(&command.to_string(), why),
                None => self.execute(command, tags),
            }
        }
        let queue = &mut self.runner.cluster.queue;
        if queue.drain(..queue.len().saturating_sub(NETWORK_CAPACITY)).count() > 0 {
            let sentence = "The network is congested, and drops its oldest messages.";
            self.last_step.events.push(Event::plain(sentence));
        }
    }

    fn skip(&mut self, command: &str, why: &str) {
        self.record(command, "skipped\n");
        self.last_step.events.push(Event::plain(format!("Skipped “{command}”: {why}.")));
    }

    fn execute(&mut self, command: &Command, tags: &BTreeSet<String>) {
        let first_event = self.last_step.events.len();
        self.last_step.events.extend(explain::command(&self.runner.cluster, command));
        self.runner.cluster.turns = Some(Vec::new());
        let trace = self.runner.execute(command).unwrap_or_else(|why| panic!("{command}: {why}"));
        self.record(&command.to_string(), &trace);
        let step = &mut self.last_step;
        for turn in self.runner.cluster.turns.take().unwrap_or_default() {
            self.clients.observe(&turn, &mut self.safety);
            self.safety.observe(&turn);
            step.events.extend(explain::turn(&turn));
            if let [Input::Message { from, .. }] = turn.inputs[..] {
                step.arrivals.push((from, turn.raft.replica.id));
            }
        }
        let is_tagged =
            |event: &Event| event.rule.is_some_and(|it| tags.contains(&format!("{it:?}")));
        let tagged = step.events[first_event..].iter().rposition(is_tagged);
        step.tagged = tagged.map(|place| first_event + place).or(step.tagged);
    }

    fn record(&mut self, command: &str, trace: &str) {
        let lines = format!("> {command}\n{trace}");
        self.digest = crc32c::crc32c_append(self.digest, lines.as_bytes());
        self.last_step.trace.push_str(&lines);
    }
}

pub(crate) fn parse_command(text: &str) -> Command {
    parse(&format!("{text}\n---\n")).expect("a move is a command").remove(0).remove(0).0
}

/// Returns the commands of each block. `goldenscript` shows them only to a runner.
fn parse(script: &str) -> io::Result<Vec<Vec<Line>>> {
    struct Collector(Vec<Vec<Line>>);

    impl goldenscript::Runner for Collector {
        type Command = Command;

        fn start_block(&mut self, _: &Block) -> Result<String, Box<dyn Error>> {
            self.0.push(Vec::new());
            Ok(String::new())
        }

        fn run(&mut self, command: &Command, context: &Context) -> Result<String, Box<dyn Error>> {
            self.0.last_mut().ok_or("no block")?.push((command.clone(), context.tags.clone()));
            Ok(String::new())
        }
    }

    let mut collector = Collector(Vec::new());
    goldenscript::generate(&mut collector, script)?;
    Ok(collector.0)
}
