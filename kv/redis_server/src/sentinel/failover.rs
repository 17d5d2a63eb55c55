//! `SENTINEL FAILOVER`. The port is open to everybody, so this must never do what the port for
//! clients would refuse to the same client as `RAFT.TRANSFER`.

use std::time::Duration;

use servers::node::mailbox::Mailbox;
use store::arguments;
use store::reply;
use store::users::DEFAULT_NAME;

use crate::backend::Backend;
use crate::background::{access_reports, user_sync};
use crate::route_target;
use crate::server::RedisServer;
use crate::server::login::Login;

/// Time allowed for a leadership transfer, in addition to the time of an election.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);

/// The credentials that a client has sent with `AUTH`. They are checked only when needed.
pub struct Credentials {
    user: Vec<u8>,
    password: Vec<u8>,
}

impl Credentials {
    pub fn size(&self) -> usize {
        self.user.len() + self.password.len()
    }

    /// Reads `[user] password`.
    pub fn read<'a>(mut words: impl Iterator<Item = &'a [u8]>) -> Option<Credentials> {
        let first = words.next()?;
        let (user, password) = words.next().map_or((DEFAULT_NAME, first), |last| (first, last));
        Some(Credentials { user: user.to_vec(), password: password.to_vec() })
    }
}

/// Checks that a client may transfer leadership. The error is the encoded reply.
pub async fn check_permissions(
    server: &RedisServer,
    backend: &impl Backend,
    login: &Login,
    credentials: Option<&Credentials>,
) -> Result<(), Vec<u8>> {
    let (access_control, now) = (&server.access_control, (server.settings.clock)());
    if !user_sync::fetch_if_leader_known(access_control, backend, now).await {
        return Err(b"-TRYAGAIN the leader does not answer\r\n".into());
    }
    if !access_reports::settle(server, &backend.status()) {
        return Err(b"-TRYAGAIN the access policy is not known yet\r\n".into());
    }
    login.log_out();
    login.refusal().map_or(Ok(()), Err)?;
    login.set_users_fetched(true);
    if let Some(Credentials { user, password }) = credentials
        && !login.log_in(user, password)
    {
        access_control.acl_log.borrow_mut().record_failed_login(user, login.peer_address, now);
        return Err(b"-WRONGPASS invalid username-password pair or user is disabled.\r\n".into());
    }
    let request = arguments::encode([&b"raft.transfer"[..]]);
    login.check(|| route_target::classify(&request).required_claims(&request)).map_err(|refusal| {
        let mut error = Vec::new();
        login.record_denial(refusal, false, now);
        access_control.put_refusal(refusal, &mut error);
        error
    })
}

/// Asks the leader to transfer leadership, and appends the reply when another node leads.
pub async fn transfer_leadership(
    server: &RedisServer,
    backend: &impl Backend,
    mailbox: &Mailbox,
    out: &mut Vec<u8>,
) {
    if !server.has_data(|| backend.status()) {
        return reply::error(out, &server.not_caught_up_error());
    }
    let status = backend.status();
    let topology = server.topology(&status);
    if topology
        .others(status.leader)
        .any(|host| host.votes && host.kind.can_lead() && !host.is_down)
    {
        let mut leadership = mailbox.published().leadership();
        mailbox.ask_for_transfer();
        let is_over =
            leadership.wait_for(|now| now.leader.is_some() && now.leader != status.leader);
        let timeout = server.settings.silent_after + TRANSFER_TIMEOUT;
        if tokio::time::timeout(timeout, is_over).await.is_ok_and(|led| led.is_ok()) {
            return reply::ok(out);
        }
    }
    reply::error(out, "NOGOODSLAVE no other node has taken over");
}
