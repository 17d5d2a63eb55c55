//! `HELLO`, `AUTH` and `CLIENT`, by which clients introduce themselves.

use servers::group::api::Status;
use store::reply;
use store::users::{DEFAULT_NAME, Refusal};

use super::role;
use crate::connection_state::{Call, ConnectionState};
use crate::protocol::{Protocol, REDIS_VERSION};
use crate::server::login::PasswordAge;

/// Maximum length of a connection's name, in bytes.
const MAX_NAME_BYTES: usize = 1024;

const HELLO_WITHOUT_AUTH: &str = "NOAUTH HELLO must be called with the client already authenticated, \
    otherwise the HELLO AUTH <user> <pass> option can be used to authenticate the client and select \
    the RESP protocol version at the same time";

impl ConnectionState {
    pub fn hello(&mut self, mut call: Call) {
        let protocol = match call.arguments.next().map(reply::parse_decimal) {
            None => self.protocol,
            Some(Some(2)) => Protocol::Resp2,
            Some(Some(3)) => Protocol::Resp3,
            Some(Some(_)) => return reply::error(call.out, "NOPROTO unsupported protocol version"),
            Some(None) => {
                let text = "ERR Protocol version is not an integer or out of range";
                return reply::error(call.out, text);
            }
        };
        if !self.apply_hello_options(&mut call) {
            return;
        }
        if self.login.is_unauthenticated() {
            return reply::error(call.out, HELLO_WITHOUT_AUTH);
        }
        self.protocol = protocol;
        self.put_hello(call);
    }

    /// Logs in with the next argument as password. Returns `false` and appends the error if that
    /// fails.
    fn log_in(&mut self, user: &[u8], call: &mut Call) -> bool {
        let password = call.arguments.shift();
        if self.login.log_in(user, password) {
            self.credentials =
                call.node.is_proxied.then(|| Box::new([user.to_vec(), password.to_vec()]));
            let is_older = self.login.password_age() == PasswordAge::Older;
            call.node.server.statistics.borrow_mut().older_password_logins += u64::from(is_older);
            return true;
        }
        let (access_control, settings) = (&self.login.access_control, &call.node.server.settings);
        let is_new = |status: Status| status.forgetful || !status.membership.is_member(status.id);
        if access_control.has_never_fetched_users() && is_new((call.node.status)()) {
            let word = settings.unavailable.word();
            reply::error(call.out, &format!("{word} this node does not know the users yet"));
        } else if user == DEFAULT_NAME && access_control.is_password_missing() {
            access_control.put_refusal(Refusal::Unauthenticated, call.out);
        } else {
            access_control.acl_log.borrow_mut().record_failed_login(
                user,
                self.login.peer_address,
                (settings.clock)(),
            );
            reply::error(call.out, "WRONGPASS invalid username-password pair or user is disabled.");
        }
        false
    }

    /// Applies the options `AUTH user password` and `SETNAME name`. Returns `false` and appends the
    /// error if one is invalid.
    fn apply_hello_options(&mut self, call: &mut Call) -> bool {
        while let Some(option) = call.arguments.next() {
            let more = call.arguments.len();
            if option.eq_ignore_ascii_case(b"AUTH") && more >= 2 {
                let user = call.arguments.shift();
                if !self.log_in(user, call) {
                    return false;
                }
            } else if option.eq_ignore_ascii_case(b"SETNAME") && more >= 1 {
                if !self.set_name(call.arguments.shift(), call.out) {
                    return false;
                }
            } else {
                let option = reply::quotable(option, usize::MAX);
                let text = [b"ERR Syntax error in HELLO option '", option, b"'"].concat();
                reply::error_bytes(call.out, &text);
                return false;
            }
        }
        true
    }

    fn put_hello(&self, call: Call) {
        let out = call.out;
        let status = (call.node.status)();
        let is_master = role::is_master(call.node, &status);
        let version = if self.protocol == Protocol::Resp3 { 3 } else { 2 };
        self.protocol.put_map(7, out);
        reply::bulk(out, b"server");
        reply::bulk(out, b"redis");
        reply::bulk(out, b"version");
        reply::bulk(out, REDIS_VERSION.as_bytes());
        reply::bulk(out, b"proto");
        reply::integer(out, version);
        reply::bulk(out, b"id");
        reply::integer(out, self.client.id as i64);
        reply::bulk(out, b"mode");
        reply::bulk(out, role::mode(call.node.server).as_bytes());
        reply::bulk(out, b"role");
        reply::bulk(out, if is_master { b"master" } else { b"replica" });
        reply::bulk(out, b"modules");
        reply::array(out, 0);
    }

    /// Executes `AUTH [user] password`.
    pub fn auth(&mut self, mut call: Call) {
        let access_control = &self.login.access_control;
        match call.arguments.len() {
            1 if access_control
                .takes_any_password(&access_control.mirror.users(), DEFAULT_NAME) =>
            {
                reply::error(
                    call.out,
                    "ERR AUTH <password> called without any password configured for the default user. \
                 Are you sure your configuration is correct?",
                )
            }
            count @ (1 | 2) => {
                let user = if count == 2 { call.arguments.shift() } else { DEFAULT_NAME };
                if self.log_in(user, &mut call) {
                    reply::ok(call.out);
                }
            }
            _ => reply::error(call.out, reply::SYNTAX_ERROR),
        }
    }

    pub fn client_setname(&mut self, mut call: Call) {
        if self.set_name(call.arguments.shift(), call.out) {
            reply::ok(call.out);
        }
    }

    /// Sets the connection's name. Returns `false` and appends the error if the name is invalid.
    fn set_name(&mut self, name: &[u8], out: &mut Vec<u8>) -> bool {
        if !name.iter().all(u8::is_ascii_graphic) {
            let text = "ERR Client names cannot contain spaces, newlines or special characters.";
            reply::error(out, text);
            return false;
        }
        if name.len() > MAX_NAME_BYTES {
            reply::error(out, &format!("ERR Client names cannot be over {MAX_NAME_BYTES} bytes."));
            return false;
        }
        self.client.name.replace(String::from_utf8_lossy(name).into_owned());
        true
    }

    pub fn client_getname(&mut self, call: Call) {
        let name = self.client.name.borrow();
        if name.is_empty() {
            self.protocol.put_null(call.out);
        } else {
            reply::bulk(call.out, name.as_bytes());
        }
    }

    /// Executes `CLIENT SETINFO`, by which client libraries report their name and version.
    pub fn client_setinfo(&mut self, mut call: Call) {
        let (option, value) = (call.arguments.shift(), call.arguments.shift());
        let mut known = ["lib-name", "lib-ver"].into_iter().zip(&self.client.library);
        let Some((name, kept)) =
            known.find(|(name, _)| option.eq_ignore_ascii_case(name.as_bytes()))
        else {
            let option = reply::quotable(option, usize::MAX);
            let text = [b"ERR Unrecognized option '", option, b"'"].concat();
            return reply::error_bytes(call.out, &text);
        };
        if value.iter().all(u8::is_ascii_graphic) {
            kept.replace(
                String::from_utf8_lossy(&value[..value.len().min(MAX_NAME_BYTES)]).into_owned(),
            );
            reply::ok(call.out);
        } else {
            let text = format!("ERR {name} cannot contain spaces, newlines or special characters.");
            reply::error(call.out, &text);
        }
    }
}
