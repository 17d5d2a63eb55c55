//! Turns the commands of a case into requests, by filling in their placeholders.

use std::collections::BTreeMap;
use std::str::FromStr;

use anyhow::bail;
use rand::RngExt;
use states::random::SplitMix64;
use store::categories::{ADMIN, BLOCKING, SCRIPTING};

use super::cases::{Case, Command, Delivery, Work};

/// Calls the command in its arguments.
const FORWARDING_SCRIPT: &str = "return redis.call(unpack(ARGV))";

/// Elements that the loop of a Lua case handles in all, within the bounds on its iterations.
const LUA_ELEMENTS: usize = 100_000;

/// How the commands of a case reach the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Interface {
    Pipeline,
    Transaction,
    Script,
    /// A pipeline through `raft proxy`, whose own CPU time does not count.
    Proxy,
}

impl FromStr for Interface {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Interface> {
        Ok(match text.to_lowercase().as_str() {
            "pipeline" => Interface::Pipeline,
            "transaction" => Interface::Transaction,
            "script" => Interface::Script,
            "proxy" => Interface::Proxy,
            _ => bail!("expected pipeline, transaction, script or proxy"),
        })
    }
}

impl Interface {
    /// Returns whether a case can be sent this way.
    pub fn accepts(self, case: &Case) -> bool {
        let is_on_data = |words: &Command| {
            let special = ADMIN.union(BLOCKING).union(SCRIPTING);
            let row = store::rows::find(words[0].as_bytes());
            // Lua cannot unpack more than some thousand arguments.
            row.is_some_and(|row| {
                row.is_allowed_in_scripts() && !row.listed_categories.intersects(special)
            }) && !words.iter().any(|word| word == "[[")
        };
        match (self, case.delivery) {
            (Interface::Pipeline, _) => true,
            (_, Delivery::Pipelined) => {
                matches!(&case.work, Work::Commands(commands) if commands.iter().all(is_on_data))
            }
            (_, Delivery::NewConnection | Delivery::Waking) => self == Interface::Proxy,
        }
    }
}

/// Encoded requests.
#[derive(Debug, Default)]
pub struct Pipeline {
    pub bytes: Vec<u8>,
    /// The offset at which each request ends.
    pub ends: Vec<usize>,
    pub delivery: Delivery,
    /// How often they repeat their case.
    pub repetitions: usize,
}

impl Pipeline {
    pub fn push(&mut self, words: &[impl AsRef<[u8]>]) {
        self.bytes.extend(format!("*{}\r\n", words.len()).as_bytes());
        words.iter().for_each(|word| store::reply::bulk(&mut self.bytes, word.as_ref()));
        self.ends.push(self.bytes.len());
    }

    /// Returns the requests of each repetition.
    pub fn by_repetition(&self) -> Vec<Vec<&[u8]>> {
        let starts = [0].iter().chain(&self.ends);
        let all =
            Vec::from_iter(starts.zip(&self.ends).map(|(start, end)| &self.bytes[*start..*end]));
        all.chunks(all.len() / self.repetitions).map(Vec::from).collect()
    }
}

/// The values of the placeholders.
#[derive(Debug)]
pub struct Values {
    size: usize,
    /// The placeholders that stand for a whole word, which need not be text.
    pub words: BTreeMap<String, Vec<u8>>,
}

impl Values {
    pub fn new(size: usize) -> Values {
        // Random, since Redis would compress a text that repeats.
        let (letters, mut random) = (b"abcdefghijklmnopqrstuvwxyz0123  ", SplitMix64::new(1));
        let text = (0..size).map(|_| letters[random.random_range(0..letters.len())]).collect();
        Values { size, words: BTreeMap::from([("{text}".to_owned(), text)]) }
    }

    /// Returns the words of a command, where `{i}` stands for `index`.
    pub fn fill(&self, command: &[String], index: usize) -> Vec<Vec<u8>> {
        let position = |marker: &str| command.iter().position(|word| word == marker);
        let Some((open, close)) = position("[[").zip(position("]]")) else {
            return command.iter().map(|word| self.fill_word(word, index)).collect();
        };
        let mut words = self.fill(&command[..open], index);
        words.extend((1..=self.size).flat_map(|index| self.fill(&command[open + 1..close], index)));
        words.extend(self.fill(&command[close + 1..], index));
        words
    }

    fn fill_word(&self, word: &str, index: usize) -> Vec<u8> {
        if let Some(value) = self.words.get(word) {
            return value.clone();
        }
        let mut word = word.to_owned();
        // Multiples of two irrational numbers spread evenly over a square.
        let coordinate = |factor: f64| format!("{:.5}", (index as f64 * factor).fract() * 10.0);
        let placeholders: [(&str, &dyn Fn() -> String); 5] = [
            ("{i}", &|| index.to_string()),
            ("{n}", &|| self.size.to_string()),
            ("{half}", &|| (self.size / 2).to_string()),
            ("{x}", &|| coordinate(0.754_877_666)),
            ("{y}", &|| coordinate(0.569_840_291)),
        ];
        for (name, value) in placeholders {
            if word.contains(name) {
                word = word.replace(name, &value());
            }
        }
        word.into_bytes()
    }

    /// Returns the requests that run a case `depth` times.
    pub fn pipeline(&self, case: &Case, interface: Interface, depth: usize) -> Pipeline {
        let mut pipeline =
            Pipeline { repetitions: depth, delivery: case.delivery, ..Pipeline::default() };
        match &case.work {
            Work::Commands(commands) => {
                for turn in 0..depth {
                    let index = 1 + (self.size / 2 + turn * 7919) % self.size;
                    self.push_commands(commands, index, interface, &mut pipeline);
                }
            }
            Work::Lua { setup, body } => {
                let loops = (LUA_ELEMENTS / self.size).clamp(10, 1_000);
                let script = format!(
                    "local s, t, n, r = ARGV[1], {{}}, {{n}} for i = 1, n do t[i] = i * 7919 % n end \
                     {setup} for i = 1, {loops} do {body} end"
                );
                let request = self.fill(&["eval", &script, "0", "{text}"].map(String::from), 1);
                (0..depth).for_each(|_| pipeline.push(&request));
                pipeline.repetitions *= loops;
            }
        }
        pipeline
    }

    fn push_commands(
        &self,
        commands: &[Command],
        index: usize,
        interface: Interface,
        pipeline: &mut Pipeline,
    ) {
        if interface == Interface::Transaction {
            pipeline.push(&["multi"]);
        }
        for command in commands {
            let mut words = self.fill(command, index);
            if interface == Interface::Script {
                words.splice(..0, ["eval", FORWARDING_SCRIPT, "0"].map(Vec::from));
            }
            pipeline.push(&words);
        }
        if interface == Interface::Transaction {
            pipeline.push(&["exec"]);
        }
    }
}
