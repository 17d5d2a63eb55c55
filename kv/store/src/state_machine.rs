//! The store as a [`StateMachine`]: what it does with an entry, a query and a snapshot.

pub mod access_commands;
pub mod blocking_queries;
mod command_kinds;
mod digests;
pub mod dump;
pub mod event_commands;
pub mod export;
pub mod lane_commands;
pub mod memory_commands;
pub mod parameter_commands;
mod profiling;
pub mod rdb_loading;
mod requests;
mod snapshot;
pub mod snapshot_scan;
pub mod staging;
pub mod subscriber_counts;
pub mod transactions;

use machine::defrag::{Defragment, Pass};
use machine::hooks::{Hosting, Scheduling};
use machine::{Applied, Chunks, DigestSteps, StateMachine, Unreadable};
use messages::{Level, LogIndex, LogTime};

use crate::commands::link::replicated_commands;
use crate::commands::{databases, prefetch, table};
use crate::events::script_flushes::ScriptFlush;
use crate::keyspace::pair::Pair;
use crate::keyspace::state::RandomCounters;
use crate::keyspace::store::{MAX_EXPIRED_PER_ENTRY, Store};
use crate::keyspace::view::View;
use crate::memory::expiring_fields::ExpiringHash;
use crate::memory::sorted_map::decode_numbers;
use crate::protocol::arguments::Arguments;
use crate::protocol::deferral::Deferral;
use crate::protocol::error::Error;
use crate::protocol::reply;
use crate::protocol::scope::{DATABASES, Scope};
use crate::state_machine::snapshot::StoreChunks;
use crate::state_machine::transactions::Transaction;
use crate::users::{UserId, mirror, owner};

/// The query whose reply is the revision of the last command, as an integer. At the end of a batch,
/// it tells a follower which entry has the batch's writes.
pub const REVISION: &[u8] = b"\x01\x0draft.revision";

/// Only a session's client sees this. `TRYAGAIN` would make it repeat a number that is used up.
const OVERLOADED: &str = "ERR too much work was ahead of this write; not applied, safe to repeat";

impl StateMachine for Store {
    fn apply(&mut self, at: Applied, command: &[u8], reply: &mut Vec<u8>) {
        self.begin_request(at);
        let staged = staging::take(self, command);
        let command = staged.as_deref().unwrap_or(command);
        let run = |store: &mut Store, reply: &mut Vec<u8>| {
            store.apply_request(at, command, staged.is_some(), reply)
        };
        if lane_commands::has_lane(self, command) {
            lane_commands::apply(self, (at.index, command), reply, run);
        } else {
            run(self, reply);
        }
    }

    fn raise_level(&mut self, level: Level) {
        self.set_level(level);
        if level >= Level::NINTH {
            self.state.now.wall_offset.get_or_insert(0);
        }
    }

    fn query(&self, query: &[u8], reply: &mut Vec<u8>) {
        self.view().answer_metered(query, reply);
    }

    fn query_at(&self, query: &[u8], now: LogTime, reply: &mut Vec<u8>) {
        View { now: self.state.now.at(now), ..self.view() }.answer_metered(query, reply);
    }

    fn advance(&mut self, at: Applied) {
        self.begin_entry(at);
        self.agree_on_hasher(at);
        self.state.staged.expire(at.time);
        self.state.lanes.expire(at.time);
        self.begin_notifications(at.revision());
        self.record_memory_baseline();
        self.remove_expired_keys(if self.is_metered() {
            8 * MAX_EXPIRED_PER_ENTRY
        } else {
            MAX_EXPIRED_PER_ENTRY
        });
        self.remove_expired_fields(8 * MAX_EXPIRED_PER_ENTRY);
        self.evict_batch();
        self.update_eviction_debt();
        self.end_notifications();
        self.sync_wall_clock();
        self.end_effects();
        self.stopwatch().restart();
    }

    fn on_wall_time(&mut self, at: Applied, wall: u64) {
        self.state.logged_wall_offset = at.time.to_wall(wall);
        self.sync_wall_clock();
        self.end_effects();
    }

    fn next_due(&self) -> Option<LogTime> {
        let of_keys =
            if self.must_evict() { Some(self.state.now.time) } else { self.next_expiry() };
        let others = [self.state.staged.first_deadline(), self.state.lanes.first_deadline()];
        others.into_iter().flatten().chain(of_keys).min()
    }

    fn is_due(&self, query: &[u8], now: LogTime) -> bool {
        let due =
            self.next_expiry().is_some_and(|due| due <= now) && !mirror::is_users_query(query);
        let now = self.state.now.at(now);
        due && table::keys_of(query).is_none_or(|mut keys| {
            let scope = Scope::take(&mut Arguments::decode_unchecked(query)).unwrap_or_default();
            let view = View { scope, ..self.view() };
            let loses_fields =
                |it: &ExpiringHash| it.count_expired(now) > it.count_expired(view.now);
            let changes =
                |it: &Pair| it.is_expired(now) || it.expiring_hash().is_some_and(loses_fields);
            keys.any(|key| view.pair(key).is_some_and(changes))
        })
    }

    fn fresh(&self) -> Store {
        self.empty_replacement()
    }

    fn snapshot(&mut self) -> Box<dyn Chunks> {
        Box::new(StoreChunks::of(self))
    }

    fn restore(&mut self, chunk: &[u8]) -> Result<(), Unreadable> {
        snapshot::read(self, chunk).ok_or(snapshot::UNREADABLE)
    }

    /// Visits every pair.
    fn digest(&self) -> u64 {
        digests::whole(self, &Default::default())
    }

    fn deep_digest(&mut self) -> DigestSteps {
        digests::deep(self)
    }

    fn scheduling(&self) -> &dyn Scheduling {
        self
    }

    fn scheduling_mut(&mut self) -> &mut dyn Scheduling {
        self
    }

    fn hosting(&self) -> &dyn Hosting {
        self
    }

    fn hosting_mut(&mut self) -> &mut dyn Hosting {
        self
    }
}

impl Scheduling for Store {
    fn prefetch(&self, commands: &[&[u8]]) {
        prefetch::first_keys(self.view(), commands, table::find);
    }

    fn command_kind(&self, command: &[u8]) -> u64 {
        command_kinds::of(command)
    }

    fn runs_script(&self, command: &[u8]) -> bool {
        command_kinds::has_script(command)
    }

    fn hides_cost(&self, command: &[u8], reply: &[u8]) -> bool {
        command_kinds::hides_cost(command, reply)
    }

    fn on_admitted_after(&mut self, applied: LogIndex) {
        self.request.is_admitted = self.state.level >= Level::FIFTEENTH;
        self.request.is_behind_backlog = self.state.backlog.is_excessive_after(applied);
    }

    fn on_resumed(&self) {
        self.stopwatch().restart();
    }
}

impl Hosting for Store {
    fn on_recovered(&self, command: &[u8]) {
        let Some((scope, request)) = mirror::scoped(command) else { return };
        match Transaction::of(&request) {
            Some(all) => all
                .commands()
                .filter_map(mirror::scoped)
                .for_each(|one| self.presume_user_change(one)),
            None => self.presume_user_change((scope, request)),
        }
    }

    fn on_installed(&self) {
        self.announce_if_replaced();
    }

    fn quick_digest(&self) -> Option<u64> {
        Some(digests::quick(self))
    }

    fn defragment(&mut self, pass: &mut Pass) {
        self.state.databases.defragment(pass);
    }

    fn act_locally(&mut self, request: &[u8]) {
        let mut request = Arguments::decode_unchecked(request);
        Scope::take(&mut request);
        export::apply(self, &request);
    }
}

impl Store {
    fn apply_request(
        &mut self,
        at: Applied,
        command: &[u8],
        was_staged: bool,
        reply: &mut Vec<u8>,
    ) {
        let Some((scope, request)) = self.decode(command, reply) else { return };
        self.request.scope = scope;
        if let Some(within) = event_commands::begin_trace(self, scope, &request) {
            return self.apply_traced(at, within, reply);
        }
        self.request.random_counters = RandomCounters::default();
        owner::put(scope, &self.state.users, reply);
        self.begin_notifications(self.state.revision);
        let request = self.unwrap_signed(request);
        // A staged request could not be submitted again, and only a few fit into the memory.
        if self.request.is_behind_backlog && !was_staged {
            self.request.is_overloaded |= command_kinds::may_be_slow(self.view(), &request);
        }
        self.run_metered(command.len(), reply, |store, reply| match Transaction::of(&request) {
            Some(transaction) => {
                store.request.allowance.is_in_transaction = true;
                let begun = store.stopwatch().restart();
                transaction.apply(store, reply);
                store.stopwatch().after_transaction(begun, store.meter().steps());
                store.request.allowance.is_in_transaction = false;
            }
            None => store.execute(request, reply),
        });
        if self.request.flushed != 0 {
            self.record_script_flushes(at, command);
        }
        self.end_notifications();
        self.end_effects();
        self.request.scope = Scope::default();
        self.serve_readers(|query, reply| self.view().answer(query, true, reply));
    }

    #[cold]
    fn apply_traced(&mut self, at: Applied, command: &[u8], reply: &mut Vec<u8>) {
        let begin = reply.len();
        self.apply_request(at, command, false, reply);
        self.request.entry_meter.end_request(self.request.tracer.end(reply, begin));
    }

    #[cold]
    fn record_script_flushes(&mut self, at: Applied, command: &[u8]) {
        let (flushed, id) = (std::mem::take(&mut self.request.flushed), self.request.scope.user);
        if command_kinds::has_script(command) {
            let user = self.state.users.get(id).filter(|_| id != UserId::OPERATOR);
            let databases = (0..DATABASES).filter(|number| flushed >> number & 1 == 1).collect();
            let user = user.map(|user| user.name.clone());
            self.record_script_flush(ScriptFlush { index: at.index, user, databases });
        }
    }

    /// Unwraps a [signed](event_commands::signed) request, and adopts its author and scope. Any
    /// other request is returned unchanged.
    #[inline]
    fn unwrap_signed<'a>(&mut self, request: Arguments<'a>) -> Arguments<'a> {
        if self.request.scope.level >= Level::TENTH
            && let Some(mut signed) = request.strip_name(event_commands::SIGNED)
            && let [author] = decode_numbers(signed.shift())
            && let Some((scope, within)) = self.decode(signed.shift(), &mut Vec::new())
        {
            self.request.scope = scope;
            self.set_author(Some(author));
            return within;
        }
        request
    }

    /// Executes a request from another server as a migration link would, without opening a link.
    /// The store must be at level 10.
    ///
    /// # Errors
    /// If the request fails. The message names its command and its key.
    pub fn replay(&mut self, at: Applied, database: u8, request: Arguments) -> Result<(), String> {
        (self.state.now.time, self.state.revision, self.request.is_applying) =
            (at.time, at.revision(), true);
        let ran = replicated_commands::Runner::new(self, table::find).run(self, database, request);
        self.request.entry_meter.end_request(0);
        self.request.is_applying = false;
        ran.map_err(|error| String::from_utf8_lossy(error.text()).into_owned())
    }

    fn next_expiry(&self) -> Option<LogTime> {
        if self.state.link.is_open() {
            return None;
        }
        let firsts = [self.first_deadline(), self.first_deadline_among(|it| &it.field_deadlines)];
        firsts.into_iter().flatten().map(|(deadline, ..)| deadline.expires_at(self.state.now)).min()
    }

    /// Runs a request of `size` bytes within the entry's limits, and then compensates for what it
    /// added: it removes up to twice as many expired keys and fields as the request set deadlines,
    /// and evicts keys.
    #[inline]
    fn run_metered(
        &mut self,
        size: usize,
        reply: &mut Vec<u8>,
        run: impl FnOnce(&mut Store, &mut Vec<u8>),
    ) {
        if !self.is_metered() {
            return run(self, reply);
        }
        let begin = reply.len();
        (self.request.is_applying, self.request.deadlines_set) = (true, 0);
        self.request.entry_meter.hold(size);
        self.record_memory_baseline();
        match self.view().check_batch() {
            _ if self.request.is_overloaded => {
                reply::error(reply, OVERLOADED);
                Deferral::Overloaded.mark(self.state.level, reply);
            }
            Ok(()) => run(self, reply),
            Err(refusal) => self.defer_to_next_batch(&refusal, reply),
        }
        if self.request.entry_meter.refusal().is_some_and(|it| it.is_eviction_behind()) {
            self.request.awaits_eviction = true;
            // A request that meets a limit is rolled back, and its whole reply is that error.
            Deferral::EvictionBehind.mark(self.state.level, reply);
        }
        self.set_author(None);
        self.remove_expired_keys(2 * self.request.deadlines_set);
        self.remove_expired_fields(2 * self.request.deadlines_set);
        self.evict_after_request();
        self.update_read_tracking();
        if self.request.is_admitted {
            let steps = self.request.entry_meter.steps().try_into().unwrap_or(u32::MAX);
            let index = Applied::index_of(self.state.revision);
            self.state.backlog.add(index, steps, self.request.is_behind_backlog);
        }
        self.request.entry_meter.end_request(reply.len() - begin);
        self.request.is_applying = false;
    }

    #[cold]
    fn defer_to_next_batch(&self, refusal: &Error, reply: &mut Vec<u8>) {
        reply::error_bytes(reply, refusal.text());
        Deferral::BatchSpent.mark(self.state.level, reply);
    }

    /// Shows this node's server the users as they will be if this unapplied command of the log is
    /// committed.
    fn presume_user_change(&self, (scope, request): (Scope, Arguments)) {
        let mut names = access_commands::NAMES.into_iter().chain([&b"acl"[..]]);
        if names.any(|name| request.strip_name(name).is_some()) {
            self.presume_users(|users| {
                let mut trial = Store::new();
                (trial.state.users, trial.state.level, trial.request.scope) =
                    (users, Level::NEWEST, scope);
                trial.execute(request.clone(), &mut Vec::new());
                trial.state.users
            });
        }
    }
}

impl View<'_> {
    /// Answers a query within the limits of its batch. A new batch begins with an empty reply
    /// buffer or after a log entry.
    #[inline]
    fn answer_metered(self, query: &[u8], reply: &mut Vec<u8>) {
        let (begin, meter) = (reply.len(), self.store.meter());
        if begin == 0 {
            meter.begin_batch();
            self.store.stopwatch().restart();
        }
        meter.hold(query.len());
        match self.check_batch() {
            Ok(()) => self.answer(query, false, reply),
            Err(refusal) => self.store.defer_to_next_batch(&refusal, reply),
        }
        meter.end_request(reply.len() - begin);
    }

    #[inline]
    fn answer(self, query: &[u8], is_nested: bool, reply: &mut Vec<u8>) {
        let Some((scope, request)) = self.store.decode(query, reply) else { return };
        let view = View { scope, ..self };
        if let Some(transaction) = Transaction::of(&request) {
            let begun = self.store.stopwatch().restart();
            transaction.query(view, reply);
            self.store.stopwatch().after_transaction(begun, self.store.meter().steps());
        } else if let Some(keys) = request.strip_name(transactions::WATCH) {
            transactions::put_versions(view, keys, reply);
        } else if let Some(version) = mirror::known_version(&request) {
            mirror::answer(&self.store.state.users, version, reply);
        } else if let Some(lines) = request.strip_name(blocking_queries::PROBE) {
            blocking_queries::answer_probe(self, lines, reply);
        } else if let Some(mut inner) = request.strip_name(memory_commands::UNTRACKED_QUERY)
            && !is_nested
        {
            self.store.without_read_tracking(|| self.answer(inner.shift(), true, reply));
        } else if let Some(within) = event_commands::begin_trace(self.store, scope, &request) {
            let begin = reply.len();
            self.answer(within, true, reply);
            self.store.meter().end_request(self.store.request.tracer.end(reply, begin));
        } else if query == databases::KEYSPACE_QUERY {
            databases::put_keyspace(self.store, reply);
        } else if query == memory_commands::GAUGE_QUERY {
            memory_commands::put_gauge(self.store, reply);
        } else if query == memory_commands::READS {
            memory_commands::put_reads(self.store, reply);
        } else if query == REVISION {
            reply::integer(reply, self.store.state.revision as i64);
        } else {
            view.execute(request, reply);
        }
    }
}
