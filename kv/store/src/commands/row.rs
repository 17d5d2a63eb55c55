//! The types of the command table. A [`Row`] describes a command, and a [`Call`] is the invocation
//! that its handler receives.

use messages::Level;

use crate::commands::verbatim_replication;
use crate::events::keys::{Classes, KeyEvent};
use crate::keyspace::meter::OUT_OF_MEMORY;
use crate::keyspace::store::{Store, WRITTEN_BYTES_PER_STEP};
use crate::keyspace::typed::{ELEMENT_OVERHEAD, KEY_BYTES_PER_STEP};
use crate::keyspace::view::View;
use crate::keyspace::work_costs::STEPS_PER_UNIT;
use crate::protocol::arguments::Arguments;
use crate::protocol::categories::{
    ADMIN, BLOCKING, Categories, FAST, GEO, NONE, PUBSUB, READ, SCRIPTING, SORTED_SET, WRITE,
};
use crate::protocol::error::Result;
use crate::protocol::key_uses::{KeyUses, NO_KEYS};
use crate::protocol::limits::MAX_REPLY;
use crate::protocol::reply;
use crate::users::checks::{AccessRequest, Refusal};

/// The level of the commands that every version has.
pub const FIRST: Level = Level::FIRST;
pub const NINTH: Level = Level::NINTH;
pub const TENTH: Level = Level::TENTH;
pub const TWELFTH: Level = Level::TWELFTH;
pub const THIRTEENTH: Level = Level::THIRTEENTH;

/// The command table's entry for a command or subcommand. The `row` function starts building one.
#[derive(Clone, Copy, Debug)]
pub struct Row {
    /// The name in lower case, as error replies print it; `command|subcommand` for a subcommand.
    pub name: &'static str,
    /// Number of arguments, the name included. A negative number is the minimum.
    pub arity: i32,
    /// The feature level that introduced the command.
    pub level: Level,
    /// The explicitly listed ACL categories. [`categories`](Row::categories) adds the derived ones.
    pub listed_categories: Categories,
    /// The keys, and what is done with them.
    pub keys: KeyUses,
    /// Whether the command may increase the store's memory use.
    pub grows: bool,
    /// The subcommands. If there are any, the row's own handler is only used below level 9.
    pub subcommands: &'static [Row],
    /// The row to use instead below level 10, if the command had a different arity then.
    before_level_10: Option<&'static Row>,
    pub(crate) price: Price,
    pub(crate) handler: Handler,
    /// The keyspace event for the command's changes, unless the handler sets another.
    event: KeyEvent,
    examples: &'static str,
}

/// A function that executes a command. It may rely on the arity, and appends exactly one reply. If
/// it fails, it must have changed nothing; the error replaces what it has appended.
#[derive(Clone, Copy, Debug)]
pub enum Handler {
    Read(fn(View, &mut Call) -> Result),
    /// A command with this kind of handler is replicated through the log.
    Write(fn(&mut Store, &mut Call) -> Result),
}

/// The price of a command in steps, in addition to the size of its request and reply and the
/// [work](crate::keyspace::work_costs) that the handler counts. At level 9 only scripts are
/// charged. Prices determine where a request hits its limit, so they must depend only on replicated
/// state, and may change only with a new level.
#[derive(Clone, Copy, Debug)]
pub enum Price {
    /// Scripts may not call the command.
    Forbidden,
    /// No additional cost.
    Free,
    /// A unit of work for each argument.
    PerArgument,
    /// The price is computed by this function before the command runs.
    By(fn(PriceInput) -> usize),
    /// A step for every eight bytes that the string of the first key gains, and this many for each
    /// byte of the arguments.
    Growth(usize),
}

/// The price of reading or copying the string of the first key; below level 11, those of all keys.
pub const STRING_COPY_PRICE: Price = Price::By(price_of_strings);

pub fn price_of_strings(input: PriceInput) -> usize {
    input
        .string_lengths()
        .take(if input.view.pays_per_visit() { 1 } else { usize::MAX })
        .sum::<usize>()
        / 8
}

/// The inputs from which a command's price is computed.
#[derive(Clone)]
pub struct PriceInput<'a> {
    pub view: View<'a>,
    pub row: &'static Row,
    /// The arguments after the name.
    pub arguments: Arguments<'a>,
}

impl PriceInput<'_> {
    /// Returns the part of the command's price that is known before it runs.
    #[inline]
    pub fn price(self) -> usize {
        match self.row.price {
            Price::Forbidden | Price::Free => 0,
            Price::PerArgument => self.arguments.len() * STEPS_PER_UNIT,
            Price::By(price) => price(self),
            Price::Growth(steps_per_byte) => self.arguments.byte_len() * steps_per_byte,
        }
    }

    /// Iterates over the lengths of the keys' strings.
    pub fn string_lengths(&self) -> impl Iterator<Item = usize> {
        let keys = self.row.keys.named(self.arguments.clone());
        keys.map(|key| self.view.get(key).map_or(0, <[u8]>::len))
    }
}

/// A row under construction. Setting its handler completes it.
pub struct RowBuilder(Row);

/// Starts building a row. `examples` lists sample arguments for the command, separated by ` | `.
/// Tests send them to a real Redis for comparison, and to clusters that are being upgraded. `K`
/// stands for a key with a string, `N` for a small number, and `T` and `M` for a time in the far
/// future in seconds and milliseconds.
pub const fn row(
    name: &'static str,
    arity: i32,
    level: Level,
    mut categories: &[Categories],
    keys: KeyUses,
    price: Price,
    examples: &'static str,
) -> RowBuilder {
    let mut stated = NONE;
    while let [category, others @ ..] = categories {
        (stated, categories) = (stated.union(*category), others);
    }
    let handler = Handler::Read(|_, _| Err(reply::SYNTAX_ERROR.into()));
    let (grows, subcommands, before_level_10) = (false, &[], None);
    let event = KeyEvent::of_command(name, stated);
    RowBuilder(Row {
        name,
        arity,
        level,
        listed_categories: stated,
        keys,
        grows,
        subcommands,
        before_level_10,
        price,
        handler,
        event,
        examples,
    })
}

/// Returns the row for a command that only groups subcommands.
pub const fn container(
    name: &'static str,
    level: Level,
    categories: &[Categories],
    subcommands: &'static [Row],
) -> Row {
    row(name, -2, level, categories, NO_KEYS, subcommands[0].price, "")
        .0
        .with_subcommands(subcommands)
}

impl RowBuilder {
    /// Sets the name of the command's keyspace events, which defaults to the command's name. If
    /// `name` is empty, the handler emits the events itself.
    pub const fn event_name(mut self, name: &'static str) -> RowBuilder {
        self.0.event.name = name;
        self
    }

    /// Reports the command's changes to the change feed and to tracking clients, but publishes no
    /// keyspace notification, as in Redis.
    pub const fn without_notification(mut self) -> RowBuilder {
        self.0.event.class = Classes::NONE;
        self
    }

    /// Sets the handler of a command that only reads the store.
    pub const fn reads(self, handler: fn(View, &mut Call) -> Result) -> Row {
        Row { handler: Handler::Read(handler), ..self.0 }
    }

    /// Sets the handler of a write command that only removes or moves data.
    pub const fn writes(self, handler: fn(&mut Store, &mut Call) -> Result) -> Row {
        Row { handler: Handler::Write(handler), ..self.0 }
    }

    /// Sets the handler of a write command that may add data.
    pub const fn grows(self, handler: fn(&mut Store, &mut Call) -> Result) -> Row {
        Row { grows: true, ..self.writes(handler) }
    }
}

/// Returns whether an arity, in the notation of Redis, allows `count` arguments.
pub fn arity_allows(arity: i32, count: usize) -> bool {
    let least = arity.unsigned_abs() as usize;
    if arity < 0 { count >= least } else { count == least }
}

impl Row {
    pub(crate) const fn with_subcommands(self, subcommands: &'static [Row]) -> Row {
        Row { subcommands, ..self }
    }

    /// Sets the row that is used instead of this one below level 10.
    pub(crate) const fn replacing(self, before_level_10: &'static Row) -> Row {
        Row { before_level_10: Some(before_level_10), ..self }
    }

    #[inline]
    pub(crate) fn at_level(&self, level: Level) -> &Row {
        if level < TENTH { self.before_level_10.unwrap_or(self) } else { self }
    }

    /// Returns whether the command is a write, and so is replicated through the log.
    pub fn is_write(&self) -> bool {
        matches!(self.handler, Handler::Write(_))
    }

    /// Returns whether the command can block a client. The server implements the blocking.
    pub fn may_block(&self) -> bool {
        self.listed_categories.intersects(BLOCKING)
    }

    /// Returns whether the command is quick unless it handles much data.
    #[inline]
    pub fn is_quick(&self) -> bool {
        self.listed_categories.intersects(FAST) || self.name == "set"
    }

    /// Returns whether the command changes users.
    pub fn changes_users(&self) -> bool {
        self.name.starts_with("acl|")
    }

    /// Returns whether this is `RAFT.LINK` or one of its subcommands.
    pub fn is_link_command(&self) -> bool {
        self.name.starts_with("raft.link")
    }

    /// Returns whether the command is refused at the memory limit.
    pub fn needs_memory(&self) -> bool {
        self.grows
            && (self.listed_categories.intersects(WRITE)
                || !self.listed_categories.intersects(ADMIN.union(SCRIPTING)))
    }

    /// Returns whether scripts may call the command.
    pub fn is_allowed_in_scripts(&self) -> bool {
        !matches!(self.price, Price::Forbidden)
    }

    /// Returns the explicitly listed ACL categories, and those derived from them.
    pub fn categories(&self) -> Categories {
        let is_neither = self.listed_categories.intersects(ADMIN.union(SCRIPTING).union(PUBSUB))
            || self.name.ends_with("|help");
        let access = match self.is_write() {
            _ if is_neither => NONE,
            true => WRITE,
            false => READ,
        };
        self.listed_categories.union(access).with_implied()
    }

    /// Returns the permissions that a request needs. `arguments` excludes the command's name.
    pub fn claim<'a>(&self, arguments: Arguments<'a>, level: Level) -> AccessRequest<'a> {
        let claim = AccessRequest::new(self.name, self.categories(), &self.keys, arguments);
        match level {
            _ if level < TENTH => claim.with_coarse_key_access(self.is_write()),
            _ if level > TENTH && self.is_write() && self.is_link_command() => claim.also_writing(),
            _ => claim,
        }
    }

    /// Generates an example request. `below(n)` must return a random number less than `n`.
    pub fn example(&self, below: &mut dyn FnMut(usize) -> usize) -> Vec<Vec<u8>> {
        /// Only a few keys, so that commands affect each other.
        const KEYS: [&str; 5] = ["a", "b", "c", "counter", "text"];
        let examples = Vec::from_iter(self.examples.split(" | "));
        let arguments = examples[below(examples.len())].split_terminator(' ');
        let word = |word| match word {
            "K" => KEYS[below(KEYS.len())].to_owned(),
            "N" => (1 + below(50)).to_string(),
            "T" => (4_000_000_000 + below(1_000_000)).to_string(),
            "M" => (4_000_000_000_000 + below(1_000_000_000)).to_string(),
            word => word.to_owned(),
        };
        self.name.split('|').chain(arguments).map(word).map(String::into_bytes).collect()
    }
}

/// Finds a command by its name, in any case.
pub type CommandLookup = fn(&[u8]) -> Option<&'static Row>;

/// The reason why a request cannot be executed.
#[derive(Clone, Copy, Debug)]
pub enum ResolveError {
    /// The store has no such command.
    Unknown,
    /// The number of arguments is wrong for this command, or it has no such subcommand.
    For(&'static Row),
}

impl ResolveError {
    /// Appends the error for the request.
    pub fn put(self, mut request: Arguments, reply: &mut Vec<u8>) {
        match self {
            ResolveError::Unknown => reply::unknown_command(reply, request),
            ResolveError::For(row) if arity_allows(row.arity, request.len()) => {
                request.next();
                reply::unknown_subcommand(reply, &row.name.to_uppercase(), request.shift());
            }
            ResolveError::For(row) => reply::wrong_arity(reply, row.name),
        }
    }
}

/// Returns the command or subcommand that executes a request at a level, and its arguments.
#[inline]
pub fn resolve(
    find: CommandLookup,
    mut request: Arguments<'_>,
    level: Level,
) -> std::result::Result<(&'static Row, Arguments<'_>), ResolveError> {
    let count = request.len();
    let exists = |row: &&Row| row.level <= level;
    let mut row = find(request.shift()).filter(exists).ok_or(ResolveError::Unknown)?;
    if !row.subcommands.is_empty() && level >= Level::NINTH {
        row = subcommand(row, request.shift()).filter(exists).ok_or(ResolveError::For(row))?;
    }
    let row = row.at_level(level);
    if arity_allows(row.arity, count) { Ok((row, request)) } else { Err(ResolveError::For(row)) }
}

#[cold]
fn subcommand(container: &Row, name: &[u8]) -> Option<&'static Row> {
    let begin = container.name.len() + 1;
    container
        .subcommands
        .iter()
        .find(|row| name.eq_ignore_ascii_case(&row.name.as_bytes()[begin..]))
}

/// One command with its arguments. Whether a client, a transaction or a script has sent it, it runs
/// through [`apply`](Call::apply) or [`query`](Call::query).
pub struct Call<'a> {
    pub row: &'static Row,
    /// The arguments after the name that the handler has not taken yet.
    pub arguments: Arguments<'a>,
    /// The output buffer, which may already hold earlier replies.
    pub reply: &'a mut Vec<u8>,
    /// Looks up commands, for handlers that run other commands. They cannot refer to the table
    /// directly, because the table refers to them.
    pub find: CommandLookup,
}

impl<'a> Call<'a> {
    /// Takes the next argument.
    #[inline]
    pub fn shift(&mut self) -> &'a [u8] {
        self.arguments.shift()
    }

    /// Executes the command while applying a log entry.
    #[inline]
    pub fn apply(&mut self, store: &mut Store) {
        let Handler::Write(handler) = self.row.handler else { return self.query(store.view()) };
        let begin = self.reply.len();
        let handled = self.admit(store.view()).and_then(|()| {
            let was_writing =
                std::mem::replace(&mut store.request.random_counters.is_writing, true);
            store.begin_command(self.row.event);
            let arguments = self.arguments.clone();
            let handled = handler(store, self);
            if handled.is_ok() {
                store.replicate_command(|| {
                    verbatim_replication::statement_for(self.row.name, arguments.clone())
                });
            }
            store.send_changes_to_redis_replicas();
            store.request.random_counters.is_writing = was_writing;
            handled
        });
        self.finish_reply(store.view(), begin, handled);
    }

    /// Executes the command, if it only reads.
    #[inline]
    pub fn query(&mut self, view: View) {
        let begin = self.reply.len();
        let handled = match self.row.handler {
            // From level 10 on, the meter enforces this limit instead, because the buffer's size
            // differs between nodes.
            _ if begin > MAX_REPLY && !view.store.is_metered() => {
                Err("ERR replies exceed 64 MiB: ask for less at a time".into())
            }
            Handler::Read(handler) => self.admit(view).and_then(|()| {
                view.count_hits_and_misses(&self.row.keys, self.arguments.clone(), || {
                    handler(view, self)
                })
            }),
            Handler::Write(_) => {
                self.check_permissions(view).and(Err("ERR a query must not write".into()))
            }
        };
        self.finish_reply(view, begin, handled);
    }

    /// Charges for the reply that starts at `begin`, and replaces it with the error if the handler
    /// failed.
    #[inline]
    fn finish_reply(&mut self, view: View, begin: usize, handled: Result) {
        view.charge((self.reply.len() - begin) / WRITTEN_BYTES_PER_STEP);
        if let Err(error) = handled {
            view.record_limit_error(&error);
            self.reply.truncate(begin);
            reply::error_bytes(self.reply, error.text());
        }
    }

    /// Checks the permissions. From level 10 on, also charges the price and checks that there is
    /// memory for the arguments. A handler that adds more data than that must check the memory
    /// itself.
    #[inline]
    fn admit(&self, view: View) -> Result {
        self.check_permissions(view)?;
        let (store, row) = (view.store, self.row);
        if !store.is_metered() {
            return Ok(());
        }
        if store.state.link.is_open() && !store.is_replaying_source() {
            store.state.link.status.admit(row.categories())?;
        }
        let (count, bytes) = (self.arguments.len(), self.arguments.byte_len());
        view.check_arguments(count)?;
        if store.request.journal.is_open() && row.is_write() {
            store.check_old_values(self.arguments.clone().shift(), count)?;
        }
        let mut price = PriceInput { view, row, arguments: self.arguments.clone() }.price();
        if matches!(row.price, Price::PerArgument) && row.is_write() {
            price += count * (self.arguments.clone().shift().len() / KEY_BYTES_PER_STEP);
        }
        // These commands may parse any argument as a score, a distance or a timeout.
        if row.listed_categories.intersects(SORTED_SET.union(GEO).union(BLOCKING))
            && store.has_strict_limits()
        {
            price += self.arguments.clone().map(scripting::price_of_parsing).sum::<usize>();
        }
        view.try_charge(
            price.saturating_add((1 + count) * STEPS_PER_UNIT + bytes / WRITTEN_BYTES_PER_STEP),
        )?;
        if row.needs_memory() {
            let copies =
                if row.listed_categories.intersects(SORTED_SET.union(GEO)) { 2 } else { 1 };
            // As in Redis, a transaction or script that has started continues past the memory
            // limit.
            if store.is_full() && !store.request.journal.is_open() {
                return Err(OUT_OF_MEMORY.into());
            }
            store.check_room(copies * bytes + count * ELEMENT_OVERHEAD)?;
        }
        Ok(())
    }

    #[inline]
    fn check_permissions(&self, View { store, scope, .. }: View) -> Result {
        if !store.restricts(scope) || store.is_replaying_source() {
            return Ok(());
        }
        let claim = self.row.claim(self.arguments.clone(), store.state.level);
        store.authorize(scope, claim).map_err(Refusal::error)
    }
}

/// Answers a subcommand `HELP`.
pub fn help(call: &mut Call, lines: &[&str]) -> Result {
    reply::lines(call.reply, lines);
    Ok(())
}
