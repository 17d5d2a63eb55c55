//! Decides whether an incoming request is routed, is refused, or must wait until the ACL users have
//! been fetched from the cluster.

use std::rc::Rc;

use messages::Level;
use states::Time;
use store::arguments::Arguments;
use store::users::Refusal;
use store::{MAX_UNSTAGED, OUT_OF_MEMORY, rows as stored};

use super::acl_rules;
use super::size_limit::SizeLimit;
use super::transactions::{TRANSACTION_TOO_LONG, Transactions};
use super::{audit, routing};
use crate::commands::{Command, Kind, Power};
use crate::route_target::{RouteTarget, classify};
use crate::server::access::FetchPolicy;
use crate::server::login::Login;
use crate::server::memory_pressure::MemoryPressure;
use crate::server::reserved_connections;

/// The result of fetching the ACL users from the cluster after a request arrived.
#[derive(PartialEq, Eq)]
pub enum UsersFetch {
    /// No fetch has been attempted yet.
    NotAttempted,
    /// The users were not fetched, which this policy allows.
    Skipped(FetchPolicy),
    /// The users were fetched.
    Succeeded,
    /// The fetch failed, so the request gets this error reply.
    Failed(Vec<u8>),
}

/// The state that a connection needs to admit or refuse requests.
pub struct Admission {
    pub login: Rc<Login>,
    pub pressure: Rc<MemoryPressure>,
    pub limit: SizeLimit,
    /// Whether reads are answered from this node's state, however old it is.
    pub reads_locally: bool,
    /// Whether the client is subscribed under RESP2, which allows only a few commands.
    pub is_resp2_subscriber: bool,
    /// Whether the connection is one of the [`reserved_connections`].
    pub is_reserved: bool,
    /// Whether the requests may already have been applied through another node.
    pub is_resuming: bool,
    pub audit: audit::AuditState,
}

fn refusal_for_subscribers(target: RouteTarget) -> Option<Vec<u8>> {
    let name = target.name().filter(
        |_| !matches!(target, RouteTarget::Server(command) if command.is_allowed_for_subscribers()),
    )?;
    let allowed =
        "only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context";
    Some(format!("-ERR Can't execute '{name}': {allowed}\r\n").into())
}

impl Admission {
    /// The fast path: returns the command of an ordinary request, which goes to the store unchanged
    /// and for which [`admit`](Admission::admit) would do nothing. Returns `None` for any other.
    #[inline]
    pub fn fast_path_command(
        &self,
        transactions: &Transactions,
        request: &[u8],
    ) -> Option<&'static stored::Row> {
        let (command, _) =
            stored::resolve(Arguments::decode_unchecked(request), Level::NEWEST).ok()?;
        let is_ordinary = transactions.passes_through(command)
            && !(command.listed_categories.intersects(audit::AUDITED_CATEGORIES)
                || command.may_block()
                || self.is_resp2_subscriber)
            && !(self.is_reserved || self.pressure.refuses_growth())
            && self.login.is_unrestricted();
        is_ordinary.then_some(command)
    }

    /// Checks and routes the request in `bytes[begin..]`, which may be replaced by a rewritten
    /// request or an error reply. `Err` means that nothing was done, because the users must be
    /// fetched first.
    pub fn admit(
        &self,
        transactions: &mut Transactions,
        (bytes, begin): (&mut Vec<u8>, usize),
        at: Time,
        users: UsersFetch,
    ) -> Result<RouteTarget, FetchPolicy> {
        let (login, request) = (&self.login, &bytes[begin..]);
        let mut target = classify(request);
        if self.is_reserved
            && !target
                .name()
                .is_some_and(|it| reserved_connections::allows(it, self.pressure.is_active()))
        {
            bytes.splice(begin.., reserved_connections::MAX_CLIENTS_ERROR.iter().copied());
            // Over TLS, members begin with a `PING` and continue after this error, so stay open.
            return Ok(RouteTarget::Denied {
                should_close: target.name() != Some("ping"),
                name: target.name(),
            });
        }
        if matches!(target, RouteTarget::Invalid) && login.is_unauthenticated() {
            // If a malformed `SELECT` were routed, the `AUTH` after it would be refused.
            return Ok(transactions.queue(request, target));
        }
        login.set_users_fetched(users == UsersFetch::Succeeded);
        if let Some(error) = login.refusal() {
            bytes.splice(begin.., error.iter().copied());
            return Ok(RouteTarget::Denied { should_close: true, name: target.name() });
        }
        login.end_if_revoked();
        // A request that revokes its own password still has to have it.
        let tag = login.tag();
        let checked = login.check(|| target.required_claims(request));
        let policy = match checked {
            Ok(()) => self.fetch_policy_for(target, request),
            Err(_) => login.fetch_policy_before_denial(),
        };
        let replacement = match (users, policy, checked) {
            (UsersFetch::NotAttempted, Some(policy), _) => return Err(policy),
            (UsersFetch::Skipped(earlier), Some(policy), Ok(())) if earlier != policy => {
                return Err(policy);
            }
            (UsersFetch::Failed(error), ..) => Err(error),
            (.., Err(denial)) => {
                login.record_denial(denial, transactions.is_open(), at);
                let mut error = Vec::new();
                login.access_control.put_refusal(denial, &mut error);
                Err(error)
            }
            _ if self.is_resp2_subscriber
                && let Some(error) = refusal_for_subscribers(target) =>
            {
                Err(error)
            }
            _ if self.pressure.refuses_growth() && target.needs_memory() && !self.is_resuming => {
                Err(format!("-{OUT_OF_MEMORY}\r\n").into())
            }
            _ if request.len() > MAX_UNSTAGED && !target.may_be_large() => {
                Err(SizeLimit::UNSTAGED.refusal("request"))
            }
            _ if target.changes_users() => {
                acl_rules::rewrite_for_log(target, request, Some(&login.access_control)).map(Some)
            }
            _ => Ok(None),
        };
        match replacement {
            Ok(None) => {}
            Ok(Some(request)) => {
                login.keep_anonymous_access();
                target = classify(&request);
                for mut claim in
                    target.required_claims(&request).filter(|it| it.name == "acl|setuser")
                {
                    login.on_setuser(claim.arguments.shift(), claim.arguments);
                }
                bytes.splice(begin.., request);
            }
            Err(mut error) => {
                let is_unauthenticated = checked == Err(Refusal::Unauthenticated);
                routing::deny(transactions, target, request, is_unauthenticated, &mut error);
                bytes.splice(begin.., error);
                let should_close = is_unauthenticated && !login.is_anonymous();
                return Ok(RouteTarget::Denied { should_close, name: target.name() });
            }
        }
        (transactions.scope.user, transactions.scope.password) = (login.user_id(), tag);
        self.audit.note(target);
        match routing::route(transactions, target, &bytes[begin..]) {
            RouteTarget::FixedReply(TRANSACTION_TOO_LONG) => {
                bytes.splice(begin.., self.limit.refusal("transaction"));
                Ok(RouteTarget::Denied { should_close: false, name: target.name() })
            }
            routed => Ok(routed),
        }
    }

    /// Returns whether and how the users must be fetched before a request is admitted.
    fn fetch_policy_for(&self, target: RouteTarget, request: &[u8]) -> Option<FetchPolicy> {
        let (login, access_control) = (&self.login, &self.login.access_control);
        let awaits_policy = !access_control.is_settled.get() && !login.knows_secret();
        let may_be_stale =
            access_control.has_never_fetched_users() || login.is_unconfirmed() || awaits_policy;
        match target {
            RouteTarget::Server(command) if !matches!(command.kind, Kind::Watch) => match command
                .kind
            {
                Kind::Login => has_password(command, request).then_some(FetchPolicy::IfLeaderKnown),
                Kind::Users => Some(FetchPolicy::Always),
                Kind::Admin(Power::Export, _) => {
                    access_control.is_mirrored.then_some(FetchPolicy::Always)
                }
                Kind::Admin(Power::Change, _) if login.is_unconfirmed() => {
                    Some(FetchPolicy::Always)
                }
                Kind::Admin(Power::Change, _) => {
                    access_control.is_mirrored.then_some(FetchPolicy::BeforeAdminRequest)
                }
                // These commands are for disaster recovery, when no leader can be asked.
                Kind::Admin(Power::Takeover | Power::StaleExport | Power::Digests, _)
                    if login.is_operator() =>
                {
                    None
                }
                Kind::Admin(Power::Takeover | Power::StaleExport, _) => {
                    may_be_stale.then_some(FetchPolicy::ForRecovery)
                }
                Kind::Admin(Power::Maintain | Power::Digests, _)
                | Kind::Clients
                | Kind::MessageStream
                | Kind::Subscription(..) => may_be_stale.then_some(FetchPolicy::UnlessLeaderless),
                _ => None,
            },
            // Otherwise a revoked password could add itself again at a node that lags.
            _ if target.changes_users() && (login.is_anonymous() || access_control.is_mirrored) => {
                Some(FetchPolicy::Always)
            }
            _ if !may_be_stale => None,
            RouteTarget::Invalid => None,
            RouteTarget::Store(command) if self.reads_locally && !command.is_write() => {
                Some(FetchPolicy::UnlessLeaderless)
            }
            // A witness refuses commands on data anyway.
            RouteTarget::Store(_) if access_control.is_witness && login.is_anonymous() => None,
            _ => Some(FetchPolicy::Always),
        }
    }
}

/// Returns whether an `AUTH` or `HELLO` has a password.
fn has_password(command: &Command, request: &[u8]) -> bool {
    command.name != "hello"
        || Arguments::decode_unchecked(request).any(|it| it.eq_ignore_ascii_case(b"auth"))
}
