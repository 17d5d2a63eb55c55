//! Writes the [audit trail](admin::server::audit) for commands that enter the log. Ordinary
//! requests must cost nothing, so a batch is examined only if admission has seen a request that may
//! need auditing.

use std::cell::Cell;

use admin::server::audit::Change;
use messages::Operation;
use servers::group::api::{Batch, Outcome};
use servers::machine::Applied;
use store::arguments::Arguments;
use store::categories::{ADMIN, Categories, DANGEROUS};
use store::dump::IMPORT_MARK;
use store::event_commands::Trace;
use store::reply::parse_decimal;
use store::rows::Row;
use store::users::UserId;

use super::pipeline::Pipeline;
use super::request_kinds::RequestKind;
use crate::protocol::Protocol;
use crate::replies::{self, Replies};
use crate::route_target::RouteTarget;
use crate::server::RedisServer;
use crate::session_request::SessionRequest;

/// Every audited command outside a transaction is in one of these categories.
pub const AUDITED_CATEGORIES: Categories = ADMIN.union(DANGEROUS);

/// What a connection remembers for the audit trail.
#[derive(Default)]
pub struct AuditState {
    /// Whether a request that is not answered yet may have to be logged.
    has_candidate: Cell<bool>,
    /// Whether an import was logged. Only the first of its many commands is logged.
    has_imported: Cell<bool>,
}

impl AuditState {
    /// Records whether an admitted request may need auditing.
    #[inline]
    pub fn note(&self, target: RouteTarget) {
        if let RouteTarget::Store(row)
        | RouteTarget::Session(SessionRequest::Do { command: row, .. }) = target
            && (row.listed_categories.intersects(AUDITED_CATEGORIES)
                || row.name.starts_with("rename"))
        {
            self.has_candidate.set(true);
        }
    }

    #[inline]
    pub fn has_candidate(&self) -> bool {
        self.has_candidate.get()
    }
}

/// Where the reply to an audited command is, within the reply to its operation.
enum ReplyLocation {
    Whole,
    /// At this index among the replies of a transaction.
    InTransaction(usize),
    InSession(SessionRequest, UserId),
}

/// The audited commands of a batch in flight.
pub struct Audit {
    /// Each change, with the index of its operation in the batch and the location of its reply.
    changes: Vec<(Change, usize, ReplyLocation)>,
}

impl Audit {
    /// Begins the audit of a batch whose last command makes this change.
    pub fn of_last_command(change: Change, batch: &mut Batch) -> Audit {
        Audit::new(vec![(change, batch.operations.len() - 1, ReplyLocation::Whole)], batch)
    }

    /// Begins the audit of a connection's batch. Returns `None` if it has no audited command.
    #[cold]
    pub fn of(requests: &Pipeline, batch: &mut Batch) -> Option<Box<Audit>> {
        let (login, audit_state) = (&requests.admission.login, &requests.admission.audit);
        let (mut changes, mut executed) = (Vec::new(), requests.transactions_in_batch());
        let operations = batch.operations.iter().enumerate();
        let mut writes = operations.filter(|(_, it)| !matches!(it, Operation::Query(_)));
        let mut is_importing = audit_state.has_imported.get();
        for ((target, request), database) in requests.iter_batch().zip(requests.databases()) {
            let transaction =
                matches!(target, RouteTarget::Exec).then(|| executed.next()).flatten();
            if matches!(RequestKind::of(target, transaction), None | Some(RequestKind::Read)) {
                continue;
            }
            let Some((position_in_batch, _)) = writes.next() else { break };
            let mut examine = |row, request, database, part| {
                if let Some((name, arguments)) = audit_entry(row, request, database)
                    && !(name == IMPORT && std::mem::replace(&mut is_importing, true))
                {
                    let change =
                        Change::new(login.actor(), name, arguments.iter().map(Vec::as_slice));
                    changes.push((change, position_in_batch, part));
                }
            };
            match (target, transaction) {
                (RouteTarget::Store(row), _) => examine(
                    row,
                    Arguments::decode_unchecked(request),
                    database,
                    ReplyLocation::Whole,
                ),
                (RouteTarget::Session(session_request @ SessionRequest::Do { command, .. }), _) => {
                    let part = ReplyLocation::InSession(session_request, login.user_id());
                    examine(command, session_request.command(request)?, database, part);
                }
                (_, Some(transaction)) => {
                    let queued = transaction.queued().zip(transaction.databases());
                    let stored = queued.filter_map(|((target, request), database)| match target {
                        RouteTarget::Store(row) => {
                            Some((row, Arguments::decode_unchecked(request), database))
                        }
                        _ => None,
                    });
                    for (at, (row, request, database)) in stored.enumerate() {
                        examine(row, request, database, ReplyLocation::InTransaction(at));
                    }
                }
                _ => {}
            }
        }
        if !changes.is_empty() {
            return Some(Box::new(Audit::new(changes, batch)));
        }
        let size: usize = requests.iter_batch().map(|(_, request)| request.len()).sum();
        audit_state.has_candidate.set(size < requests.size() || requests.transactions.is_open());
        None
    }

    /// Appends a query for the store's revision to the batch. A follower needs it to learn the
    /// entry's index, which the leader does not report.
    fn new(changes: Vec<(Change, usize, ReplyLocation)>, batch: &mut Batch) -> Audit {
        batch.operations.push(Operation::Query(store::REVISION.into()));
        Audit { changes }
    }

    /// Logs the changes that were made or may have been made, and removes the reply to the appended
    /// query. Returns whether one of the changes was an import.
    pub fn finish(self, outcome: &mut Outcome, server: &RedisServer) -> bool {
        let (replies, position) = match outcome {
            Outcome::Done { replies, position } => (replies, *position),
            Outcome::Uncertain { .. } => return false,
            _ => {
                self.changes.into_iter().for_each(|(change, ..)| change.failed());
                return false;
            }
        };
        let revision = replies
            .pop()
            .and_then(|reply| parse_decimal(reply.strip_prefix(b":")?.strip_suffix(b"\r\n")?));
        let revision_index = revision.map(|revision| Applied::index_of(revision as u64));
        let (index, mut has_imported) = (position.map(|it| it.index).or(revision_index), false);
        for (change, position_in_batch, part) in self.changes {
            match replies.get(position_in_batch).map(|reply| part.has_succeeded(reply, server)) {
                Some(true) => {
                    has_imported |= change.is(IMPORT);
                    change.done(index);
                }
                Some(false) => change.failed(),
                None => {}
            }
        }
        has_imported
    }

    /// Like [`finish`](Audit::finish), for the batch of [`Audit::of`].
    #[cold]
    pub fn finish_for(self, requests: &Pipeline, outcome: &mut Outcome, server: &RedisServer) {
        if self.finish(outcome, server) {
            requests.admission.audit.has_imported.set(true);
        }
    }
}

impl ReplyLocation {
    fn has_succeeded(&self, reply: &bytes::Bytes, server: &RedisServer) -> bool {
        let is_success = |reply: &[u8]| !reply.starts_with(b"-");
        match *self {
            ReplyLocation::Whole => is_success(reply),
            ReplyLocation::InTransaction(at) => {
                let parts =
                    replies::split_array(Trace::split(reply).map_or(reply, |(_, rest)| rest));
                parts.is_some_and(|parts| parts.get(at).is_some_and(|part| is_success(part)))
            }
            ReplyLocation::InSession(session_request, user) => {
                let (outcome, mut answer) =
                    (Outcome::Done { replies: vec![reply.clone()], position: None }, Vec::new());
                session_request.answer(
                    &mut Replies::of(Some(&outcome), server),
                    user,
                    Protocol::Resp2,
                    &mut answer,
                );
                is_success(&answer)
            }
        }
    }
}

/// The audit trail's name for all commands that import keys while other clients are served.
const IMPORT: &str = "import";

/// Returns the name and the arguments under which a request is audited, or `None` if it is not.
fn audit_entry(
    row: &'static Row,
    request: Arguments,
    database: u8,
) -> Option<(&'static str, Vec<Vec<u8>>)> {
    let mut arguments = request.skip(row.name.split('|').count());
    let database = || vec![database.to_string().into_bytes()];
    let shown = match row.name {
        "flushdb" => database(),
        "flushall" | "raft.link|again" | "raft.link|fence" => Vec::new(),
        "swapdb" | "raft.link|end" => arguments.map(Vec::from).collect(),
        // The source of a link is the name of a file or the address of a server.
        "raft.link|begin" => arguments.map(Vec::from).collect(),
        "raft.link|switch" => {
            let is_final = |step: &&[u8]| {
                [&b"fence"[..], b"end"].iter().any(|it| step.eq_ignore_ascii_case(it))
            };
            vec![arguments.nth(1).filter(is_final)?.to_vec()]
        }
        "acl|setuser" => arguments.take(1).map(user_name).collect(),
        "acl|deluser" => arguments.map(user_name).collect(),
        "restore" | "restore-asking" => return Some((IMPORT, database())),
        "rename" | "renamenx" => {
            let mark = IMPORT_MARK.as_bytes();
            let is_import = arguments.next()?.windows(mark.len()).any(|part| part == mark);
            return is_import.then(|| (IMPORT, database()));
        }
        _ => return None,
    };
    Some((row.name, shown))
}

/// Returns a user name for the audit trail. Redacts a password rule, which takes this position if
/// the client forgot the name.
fn user_name(word: &[u8]) -> Vec<u8> {
    let is_password = matches!(word, [b'>' | b'<' | b'#' | b'!', ..]);
    if is_password { b"(redacted)".to_vec() } else { word.to_vec() }
}
