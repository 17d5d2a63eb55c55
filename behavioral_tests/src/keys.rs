//! The key-value store as a workload of the simulator: draws the requests of clients, and checks
//! that a single copy of the store could have given all answers. Must never look into the store: it
//! knows only the answers, and the order in which commands were committed.

mod order;
mod pressure;
mod proxied;
mod queues;

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use library::simulation::{
    Answer, Chance, Checked, Exchange, Inside, Profile, Request, Violation, Workload,
};
use linearizability::kv::{self, Command, Keyspace, Operation, Reply};
use linearizability::{Event, Linearizability};
use servers::group::api::{Batch, Outcome};
use store::{Store, arguments};

use self::pressure::Pressure;
use self::proxied::Proxied;
use self::queues::Queues;

/// Pairs of keys; only a few, so that clients use the same ones. Each batch uses a single pair, and
/// so does a command on two keys: thus the history falls into parts that can be checked separately.
const PAIRS: [[&str; 2]; 7] =
    [["a", "b"], ["c", "d"], ["e", "f"], ["g", "h"], ["i", "j"], ["k", "l"], ["m", "n"]];
/// Number of pairs that hold strings, the first ones. The others hold numbers, except [`FLEETING`].
const WORDS: usize = 4;
/// Index of the pair whose keys may expire, at a time that no client knows: a read returns the last
/// value that was set, or nothing.
const FLEETING: usize = 6;

/// A time to live in milliseconds that outlasts every run, whatever its clocks are set to.
const FAR: &str = "1000000000000";

/// Maximum number of steps in the search for a valid order of the operations on one pair of keys.
const BUDGET: u64 = 10_000;

/// A script that does what the command in its arguments does. It also changes a key of each type by
/// a number that it draws, which shows in digests. A long member, added and removed, gives them the
/// large form.
const WRITING: &str = "local n, call = math.random(99), redis.pcall call('set', 'drawn', n) \
    call('hset', 'H', n % 9, n) call('lpush', 'L', n) call('ltrim', 'L', 0, 5) \
    call('sadd', 'S', n % 9, n % 7) call('zincrby', 'Z', n / 7, call('spop', 'S')) call('pfadd', 'P', n % 9) \
    if n < 9 then local m = ('x'):rep(9000) \
    call('hset', 'H', m, 1) call('hdel', 'H', m) call('lpush', 'L', m) call('lpop', 'L') \
    call('sadd', 'S', m) call('srem', 'S', m) call('zadd', 'Z', 1, m) call('zrem', 'Z', m) end \
    return call(unpack(ARGV))";
/// A script that does what the query in its arguments does.
const READING: &str = "return redis.pcall(unpack(ARGV))";
/// One in this many requests is sent as a script.
const SCRIPTED: u64 = 16;
/// In a run with a memory limit, so many of a hundred requests press against it.
const PRESSING: u64 = 12;

/// The requests of clients, and everything that the clients saw.
#[derive(Debug, Default)]
pub struct Keys {
    profile: Option<Profile>,
    history: Vec<Event<Operation>>,
    /// For each batch of the history, the places of its operations, if it was answered.
    places: Vec<Vec<u64>>,
    /// All commands in the order in which they were committed.
    committed: Vec<Bytes>,
    /// Answered operations: the place in that order, the command or query, and its reply.
    told: Vec<(u64, Command, Reply)>,
    /// Drawn commands and queries by their encoding.
    drawn: HashMap<Bytes, Command>,
    /// Index of the pair that the current batch uses.
    pair: usize,
    /// Number of values written so far, which makes each value unique.
    values: u64,
    /// Number of requests drawn so far.
    requests: u64,
    /// Whether a query has shown that the log's level has scripts, so that commands may use them.
    has_scripts: bool,
    /// Whether this run has a memory limit; the first batch decides.
    has_limit: Option<bool>,
    pressure: Pressure,
    /// The waiters and subscribers of the runs without a limit.
    queues: Queues,
    proxied: Proxied,
    /// The requests that `pressure` has drawn.
    pressing: HashSet<Bytes>,
}

impl Keys {
    /// The workload for the seeds of a profile, or for ordinary ones. Profiles have neither a memory
    /// limit nor queues, to keep their seeds cheap.
    pub fn new(profile: Option<Profile>) -> Keys {
        Keys { profile, has_limit: profile.map(|_| false), ..Keys::default() }
    }

    fn key(&self, chance: &mut Chance) -> Vec<u8> {
        chance.one_of(&PAIRS[self.pair]).as_bytes().to_vec()
    }

    fn value(&mut self, chance: &mut Chance) -> Vec<u8> {
        self.values += 1;
        let padding = *chance.one_of(&[0, 0, 0, 30, 300, 1_000]);
        format!("v{}{}", self.values, ".".repeat(padding)).into_bytes()
    }

    fn draw_command(&mut self, chance: &mut Chance) -> Command {
        let key = self.key(chance);
        if self.pair == FLEETING {
            return Command::Set(key, self.value(chance));
        }
        if self.pair >= WORDS {
            return match chance.below(100) {
                0..70 => Command::Incr(key),
                70..90 => Command::IncrBy(key, chance.below(9) as i64 - 4),
                _ => Command::GetDel(key),
            };
        }
        match chance.below(100) {
            0..45 => Command::Set(key, self.value(chance)),
            45..65 => {
                self.values += 1;
                Command::Append(key, format!("+{}", self.values).into_bytes())
            }
            65..72 => Command::SetNx(key, self.value(chance)),
            72..78 => Command::GetSet(key, self.value(chance)),
            78..84 => Command::GetDel(key),
            84..91 => Command::Del(vec![key]),
            91..94 => Command::Incr(key), // mostly an error: the value is no number
            94..97 => Command::MSet(self.pairs(chance)),
            97..98 => Command::MSetNx(self.pairs(chance)),
            _ => Command::Del(self.both()),
        }
    }

    fn both(&self) -> Vec<Vec<u8>> {
        PAIRS[self.pair].iter().map(|key| key.as_bytes().to_vec()).collect()
    }

    fn pairs(&mut self, chance: &mut Chance) -> Vec<(Vec<u8>, Vec<u8>)> {
        self.both().into_iter().map(|key| (key, self.value(chance))).collect()
    }

    fn draw_query(&self, chance: &mut Chance) -> Command {
        let key = self.key(chance);
        if self.pair == FLEETING {
            return Command::Get(key);
        }
        match chance.below(100) {
            0..75 => Command::Get(key),
            75..90 => Command::MGet(self.both()),
            90..95 => Command::Exists(vec![key]),
            _ => Command::Strlen(key),
        }
    }
}

impl Keys {
    /// Encodes a command without a time to live. Some queries become scripts.
    fn encode(&mut self, command: Command) -> Bytes {
        let mut words = command.arguments();
        if !command.is_write() {
            self.sometimes_script("eval_ro", READING, &mut words);
        }
        self.encode_as(command, &words)
    }

    fn sometimes_script(&mut self, name: &str, script: &str, words: &mut Vec<Vec<u8>>) {
        self.requests += 1;
        if self.requests.is_multiple_of(SCRIPTED) {
            words.splice(..0, [name, script, "0"].map(Vec::from));
        }
    }

    fn presses(&self, chance: &mut Chance) -> bool {
        self.has_limit == Some(true) && self.has_scripts && chance.percent(PRESSING)
    }

    /// Notes a request of `pressure`. To the history it means as little as a read.
    fn press(&mut self, request: Bytes) -> Bytes {
        self.drawn.insert(request.clone(), Command::Get(Vec::new()));
        self.pressing.insert(request.clone());
        request
    }

    /// Takes the requests of `pressure` out of an exchange, and gives it their replies.
    fn sift_pressure(&mut self, exchange: &mut Exchange) -> Result<(), Violation> {
        for at in (0..exchange.operations.len()).rev() {
            let (Request::Command(request) | Request::Query(request)) = &exchange.operations[at];
            if self.pressing.contains(request) {
                if let Answer::Done(replies) = &mut exchange.answer {
                    self.pressure.on_reply(request, &replies.remove(at))?;
                    exchange.places.remove(at);
                }
                exchange.operations.remove(at);
            }
        }
        Ok(())
    }

    /// Learns the level from the answers to scripts that read, and drops those that came too early.
    fn sift_scripts(&mut self, exchange: &mut Exchange) {
        let Answer::Done(replies) = &mut exchange.answer else { return };
        for at in (0..replies.len()).rev() {
            if replies[at].starts_with(b"-ERR unknown command 'eval_ro'") {
                replies.remove(at);
                exchange.operations.remove(at);
                exchange.places.remove(at);
            } else if let Request::Query(query) = &exchange.operations[at] {
                self.has_scripts |= arguments::Arguments::has_name(query, b"eval_ro");
            }
        }
    }

    /// Encodes `words`, which may add a time to live to `command`: one that outlasts the run, or
    /// any on a fleeting key.
    fn encode_as(&mut self, command: Command, words: &[Vec<u8>]) -> Bytes {
        let encoding = Bytes::from(arguments::encode(words.iter().map(Vec::as_slice)));
        self.drawn.insert(encoding.clone(), command);
        encoding
    }

    fn meaning(&self, request: &Request) -> Command {
        let (Request::Command(encoding) | Request::Query(encoding)) = request;
        self.drawn[encoding].clone()
    }
}

impl Workload for Keys {
    type Machine = Store;

    fn machine(&self) -> Store {
        Store::new()
    }

    fn profile(&self) -> Option<Profile> {
        self.profile
    }

    fn begin_batch(&mut self, chance: &mut Chance) {
        self.has_limit.get_or_insert_with(|| chance.percent(50));
        self.pair = chance.below(PAIRS.len() as u64) as usize;
    }

    fn command(&mut self, chance: &mut Chance) -> Bytes {
        if self.presses(chance) {
            let command = self.pressure.command(chance, PAIRS[self.pair].map(str::as_bytes));
            return self.press(command);
        }
        let command = self.draw_command(chance);
        let mut words = command.arguments();
        if matches!(command, Command::Set(..)) {
            let millis = match chance.below(4) {
                0..3 if self.pair == FLEETING => Some((1 + chance.below(2_000)).to_string()),
                0 if self.has_limit != Some(true) => Some(FAR.to_owned()), // else it may be evicted
                _ => None,
            };
            words.extend(
                millis.into_iter().flat_map(|millis| [b"PX".to_vec(), millis.into_bytes()]),
            );
        }
        if self.has_scripts {
            self.sometimes_script("eval", WRITING, &mut words);
        }
        self.encode_as(command, &words)
    }

    fn query(&mut self, chance: &mut Chance) -> Bytes {
        if self.presses(chance) {
            return self.press(Pressure::query(chance));
        }
        let query = self.draw_query(chance);
        self.encode(query)
    }

    fn on_end(&mut self, mut exchange: Exchange) -> Result<(), Violation> {
        self.sift_pressure(&mut exchange)?;
        self.sift_scripts(&mut exchange);
        let commands: Vec<Command> =
            exchange.operations.iter().map(|request| self.meaning(request)).collect();
        let (replies, returned) = match &exchange.answer {
            Answer::Refused => return Ok(()),
            Answer::Unknown => (None, None),
            Answer::Done(replies) => {
                let replies = replies.iter().map(read).collect::<Result<Vec<_>, _>>()?;
                let told = exchange.places.iter().zip(&commands).zip(&replies);
                self.told.extend(
                    told.map(|((place, command), reply)| (*place, command.clone(), reply.clone())),
                );
                (Some(replies), Some(exchange.answered))
            }
        };
        if !exchange.stale && !commands.is_empty() && !commands.iter().any(is_fleeting) {
            let operation = Operation { commands, replies };
            let (process, invoked) = (exchange.client as u64, exchange.asked);
            self.history.push(Event { process, invoked, returned, operation });
            self.places.push(exchange.places);
        }
        Ok(())
    }

    fn on_commit(&mut self, command: Bytes) {
        if !self.drawn.contains_key(&command) {
            self.queues.on_commit(&command);
        }
        self.committed.push(command);
    }

    fn inside(&mut self, inside: Inside<'_, Store>) -> Result<Vec<(u64, Batch)>, Violation> {
        match self.profile {
            Some(Profile::Proxy) => self.proxied.on_turn(inside),
            None if self.has_limit == Some(false) => self.queues.on_turn(inside),
            _ => Ok(Vec::new()),
        }
    }

    fn on_own_outcome(&mut self, tag: u64, outcome: Outcome) -> Result<(), Violation> {
        match self.profile {
            Some(Profile::Proxy) => self.proxied.on_outcome(tag, outcome),
            _ => self.queues.on_outcome(tag, outcome),
        }
    }

    fn finish(&mut self) -> Result<Checked, Violation> {
        self.replay()?;
        let operations = self.history.len() as u64;
        match self.verdict() {
            Linearizability::Linearizable => Ok(Checked { good: operations, undecided: 0 }),
            Linearizability::NotLinearizable(why) => Err(format!("linearizability: {why}")),
            Linearizability::Unknown => Ok(Checked { good: 0, undecided: operations }),
        }
    }
}

/// Whether the command uses a key that may expire.
fn is_fleeting(command: &Command) -> bool {
    match command {
        Command::Get(key) | Command::Set(key, _) => {
            PAIRS[FLEETING].iter().any(|fleeting| fleeting.as_bytes() == key)
        }
        _ => false,
    }
}

fn read(reply: &Bytes) -> Result<Reply, Violation> {
    match Reply::parse(reply) {
        Some((reply, [])) => Ok(reply),
        _ => Err(format!("reply: not one of the protocol: {reply:?}")),
    }
}

impl Keys {
    /// Tries the order of commits first: each write of unknown outcome multiplies the orders that a
    /// search must try.
    fn verdict(&self) -> Linearizability {
        let writes = (1..).zip(&self.committed).filter_map(|(place, encoding)| {
            Some((place, self.drawn.get(encoding).filter(|it| it.is_write() && !is_fleeting(it))?))
        });
        let order = order::propose(&self.history, &self.places, writes.collect());
        match kv::is_linearization(&self.history, &order) {
            true => Linearizability::Linearizable,
            false => kv::check_within(&self.history, BUDGET).verdict,
        }
    }

    /// Executes the committed commands one after the other, as Redis would, and compares every
    /// answer, also those of stale reads and of keys that expire.
    fn replay(&mut self) -> Result<(), Violation> {
        self.told.sort_by_key(|(place, ..)| *place);
        let mut told = self.told.iter().peekable();
        let mut keys = Keyspace::default();
        for place in 0..=self.committed.len() {
            let replied = place.checked_sub(1).and_then(|before| {
                let command = self.drawn.get(&self.committed[before])?; // else it is of `queues`
                Some((command, keys.execute(command)))
            });
            while let Some((_, command, reply)) = told.next_if(|told| told.0 == place as u64) {
                let expected = match &replied {
                    Some((written, expected)) if command.is_write() && *written == command => {
                        expected.clone()
                    }
                    _ if command.is_write() => {
                        return Err(format!(
                            "reply: {command:?} was answered at {place}, not its own"
                        ));
                    }
                    _ => keys.execute(command),
                };
                let gone = is_fleeting(command) && *reply == Reply::Nil;
                if expected != *reply && !gone {
                    return Err(format!(
                        "reply: {command:?} at {place}: {reply:?}, not {expected:?}"
                    ));
                }
            }
        }
        match told.next() {
            None => Ok(()),
            Some((place, command, _)) => Err(format!(
                "reply: {command:?} was answered at {place}, which was never committed"
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Records that a client asked `command` at the time `asked` and was answered at `place`, the
    /// number of commands committed up to then.
    fn tell(
        keys: &mut Keys,
        command: Command,
        asked: u64,
        place: u64,
        reply: &str,
    ) -> Result<(), Violation> {
        let write = command.is_write();
        let encoding = keys.encode(command);
        let request = if write { Request::Command(encoding) } else { Request::Query(encoding) };
        keys.on_end(Exchange {
            client: 0,
            asked,
            answered: asked + 1,
            stale: false,
            operations: vec![request],
            answer: Answer::Done(vec![Bytes::copy_from_slice(reply.as_bytes())]),
            places: vec![place],
        })
    }

    /// Checks a history of `SET a 1`, the first of all commands, and `GET a` with this reply at
    /// this place.
    fn verdict(place: u64, reply: &str) -> Result<Checked, Violation> {
        let mut keys = Keys::default();
        let set = Command::Set(b"a".into(), b"1".into());
        let encoding = keys.encode(set.clone());
        keys.on_commit(encoding);
        tell(&mut keys, set, 1, 1, "+OK\r\n")?;
        tell(&mut keys, Command::Get(b"a".into()), 3, place, reply)?;
        keys.finish()
    }

    #[test]
    fn an_answer_follows_from_what_came_before_it() {
        assert_eq!(verdict(1, "$1\r\n1\r\n"), Ok(Checked { good: 2, undecided: 0 }));
        for (place, reply, part) in [
            (1, "$-1\r\n", "reply: "),
            (1, "what?\r\n", "not one of the protocol"),
            (7, "$1\r\n1\r\n", "never committed"),
            (0, "$-1\r\n", "linearizability: "), // right there, but asked after the answer to SET
        ] {
            let violation = verdict(place, reply).expect_err(reply);
            assert!(violation.contains(part), "{violation}");
        }
    }

    #[test]
    fn a_command_is_answered_at_its_own_place() {
        let mut keys = Keys::default();
        let (one, other) = (Command::Incr(b"i".into()), Command::Incr(b"j".into()));
        let encoding = keys.encode(other);
        keys.on_commit(encoding);
        tell(&mut keys, one, 1, 1, ":1\r\n").expect("replies are only checked at the end");
        let violation = keys.finish().expect_err("another command has that place");
        assert!(violation.contains("not its own"), "{violation}");
    }
}
