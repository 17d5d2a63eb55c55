//! Connects to the old server, a Redis or a Valkey. It has its own password and TLS settings, so
//! the cluster's credentials are never sent to it. Must never show a password.

use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{env, fmt, io};

pub use client::info::Info;
use client::url::ClusterAddress;
use client::{CallError, Client, Reply};
use console::exit::{self, Failure};
use console::text;
use structopt::StructOpt;
use tls::Foreign;

const PASSWORD_VARIABLE: &str = "REDIS_PASSWORD";
/// Maximum time to connect and to log in.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum time to wait for a reply. It is Redis's own `repl-timeout`.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);
/// The locations of the system's trusted CA certificates on Debian, Red Hat, SUSE and Alpine.
const SYSTEM_CA_FILES: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];
/// The errors of a server that is temporarily unable to serve.
const TEMPORARY_ERRORS: [&str; 6] = [
    "LOADING",
    "BUSY",
    "NOMASTERLINK",
    "MASTERDOWN",
    "ERR max number of clients",
    "ERR BGSAVE failed",
];
/// The errors that last until an operator changes credentials, permissions or settings.
const PERMANENT_ERRORS: [&str; 7] = [
    "NOAUTH",
    "WRONGPASS",
    "NOPERM",
    "DENIED",
    "ERR invalid password",
    "ERR unknown command",
    "ERR wrong number of arguments",
];

// A doc comment would replace the help of the subcommand.
#[allow(missing_docs)]
#[derive(Debug, StructOpt)]
pub struct Options {
    /// The old server: redis://[[USER]:PASSWORD@]HOST[:PORT], or rediss:// for TLS; the password
    /// may be in $REDIS_PASSWORD instead
    #[structopt(value_name = "URL")]
    url: String,
    /// CA certificates to verify the old server with, or its own certificate [default: the system's]
    #[structopt(long, value_name = "FILE", parse(from_os_str))]
    old_ca: Option<PathBuf>,
    /// Client certificate to present to the old server
    #[structopt(long, value_name = "FILE", parse(from_os_str))]
    old_cert: Option<PathBuf>,
    /// Private key of that certificate [default: in the same file]
    #[structopt(long, value_name = "FILE", parse(from_os_str), requires = "old-cert")]
    old_key: Option<PathBuf>,
}

/// The old server's address, credentials and TLS settings.
#[derive(Clone)]
pub struct Server {
    address: String,
    user: Option<Vec<u8>>,
    password: Option<Vec<u8>>,
    tls: Option<Foreign>,
    /// Whether the server has replicated to the cluster before.
    was_followed: bool,
}

impl Options {
    /// Parses the URL, and loads the TLS files.
    pub fn server(&self) -> Result<Server, Failure> {
        let wrong = |why: &str| Failure::new(exit::USAGE, format!("the old server's URL: {why}"));
        let ClusterAddress { addresses, user, password, database, needs_tls } =
            ClusterAddress::read(&self.url, config::Address::REDIS_PORT)
                .map_err(|why| wrong(&why))?;
        let Ok([address]) = <[String; 1]>::try_from(addresses) else {
            return Err(wrong("expected one server"));
        };
        if database.is_some_and(|number| number != 0) {
            return Err(wrong(
                "all databases are migrated together; remove the database number from the URL",
            ));
        }
        if !needs_tls && (self.old_ca.is_some() || self.old_cert.is_some()) {
            return Err(wrong("with --old-ca or --old-cert, expected rediss://"));
        }
        let variable = env::var_os(PASSWORD_VARIABLE).filter(|text| !text.is_empty());
        let password = password.or(variable.map(OsStringExt::into_vec));
        let tls = needs_tls.then(|| self.tls()).transpose();
        let tls = tls.map_err(|why| Failure::new(exit::CONFIGURATION, why))?;
        Ok(Server { address, user, password, tls, was_followed: false })
    }

    fn tls(&self) -> Result<Foreign, String> {
        let of_system = || SYSTEM_CA_FILES.iter().map(Path::new).find(|path| path.exists());
        let authority = self.old_ca.as_deref().or_else(of_system);
        let authority = authority.ok_or("this system has no trusted CAs; use --old-ca")?;
        let own = self.old_cert.as_deref();
        Foreign::new(authority, own.map(|own| (own, self.old_key.as_deref().unwrap_or(own))))
    }
}

impl Server {
    /// Returns `HOST:PORT`.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Returns this server as one that has been followed. Its address and settings are then known
    /// to work, so its errors count as temporary unless they are known to need an operator.
    pub(crate) fn as_followed(&self) -> Server {
        Server { was_followed: true, ..self.clone() }
    }

    pub(crate) fn uses_tls(&self) -> bool {
        self.tls.is_some()
    }

    /// Returns this server as a client without credentials sees it.
    pub(crate) fn anonymous(&self) -> Server {
        Server { user: None, password: None, ..self.clone() }
    }

    /// Returns whether clients have to log in.
    pub(crate) fn requires_password(&self) -> Result<bool, Failure> {
        match self.anonymous().connect() {
            Ok(_) => Ok(false),
            Err(failure) if failure.code() == exit::UNAVAILABLE => Err(failure),
            Err(failure) => Ok(!failure.to_string().contains("NOPERM ")),
        }
    }

    /// Connects and logs in. If this or any other method fails with the code [`exit::UNAVAILABLE`],
    /// a retry may succeed.
    pub fn connect(&self) -> Result<Client, Failure> {
        let mut is_reached = false;
        let opened = Client::open_with(&self.address, CONNECT_TIMEOUT, |address, socket| {
            is_reached = true;
            match &self.tls {
                Some(tls) => tls.connect(address, socket),
                None => Ok(socket.into()),
            }
        });
        let mut client = opened.map_err(|error| match is_reached {
            true => self.handshake_failure(&error),
            false => self.connection_failure(&error),
        })?;
        let mut ask = |words: &[&[u8]]| {
            client
                .send(words)
                .and_then(|()| client.receive())
                .map_err(|why| self.handshake_failure(&why))
        };
        let reply = match (self.user.as_deref(), self.password.as_deref()) {
            (None, None) => ask(&[b"PING"])?,
            (None, Some(password)) => ask(&[b"AUTH", password])?,
            (Some(user), password) => ask(&[b"AUTH", user, password.unwrap_or_default()])?,
        };
        match reply {
            // The server needs no password, so use it anyway.
            Reply::Error(error) if error.contains("without any password configured") => {}
            // Do not show this error, since it repeats the arguments, including the password.
            Reply::Error(error) if error.starts_with("ERR unknown command") => {
                return Err(self.failure("does not support AUTH or PING"));
            }
            Reply::Error(error) => return Err(self.refusal("the login", &error)),
            _ => {}
        }
        client.set_timeout(TIMEOUT).map_err(|error| self.connection_failure(&error))?;
        Ok(client)
    }

    /// Sends a command, and returns its reply, which may be an error.
    pub fn call<W: AsRef<[u8]>>(&self, client: &mut Client, words: &[W]) -> Result<Reply, Failure> {
        let lost = |(CallError::NotSent(error) | CallError::Unknown(error))| {
            self.connection_failure(&error)
        };
        client.call(words).map_err(lost)
    }

    /// Returns a section of `INFO`.
    pub fn info(&self, client: &mut Client, section: &str) -> Result<Info, Failure> {
        match self.call(client, &["INFO", section])? {
            Reply::Error(error) => Err(self.refusal("INFO", &error)),
            reply => Info::of(&reply).ok_or_else(|| self.invalid_reply("INFO")),
        }
    }

    /// Returns a setting, or `None` if the server lacks it or forbids `CONFIG GET`.
    pub fn setting(&self, client: &mut Client, name: &str) -> Result<Option<String>, Failure> {
        let Reply::Array(pair) = self.call(client, &["CONFIG", "GET", name])? else {
            return Ok(None);
        };
        let [_, Reply::Bulk(value)] = &pair[..] else { return Ok(None) };
        Ok(Some(String::from_utf8_lossy(value).into_owned()))
    }

    /// Fails unless this is a single Redis or Valkey with data.
    pub fn check_kind(&self, client: &mut Client) -> Result<(), Failure> {
        let info = self.info(client, "server")?;
        if info.text("raft_version").is_some() {
            return Err(self.failure(
                "is a Raft node, not a Redis server. Specify the destination cluster with --at; to \
                 copy one cluster into another, use raft backup and raft restore",
            ));
        }
        match info.text("redis_mode").or(info.text("server_mode")) {
            Some("cluster") => Err(self.failure(
                "is part of a Redis Cluster, and has only some of the keys. Merge them into one \
                 Redis server first, or have each master MIGRATE its keys to this cluster",
            )),
            Some("sentinel") => {
                let info = self.info(client, "sentinel")?;
                let fields = info.fields().flat_map(|(_, master)| master.split(','));
                let masters = fields.filter_map(|field| field.strip_prefix("address="));
                let masters = masters.map(|master| format!(", {}", text::plain(master)));
                let masters = String::from_iter(masters);
                Err(self.failure(format!("is a Sentinel; give the address of its master{masters}")))
            }
            _ => Ok(()),
        }
    }

    /// Returns a failure whose message names this server, followed by `rest`.
    pub(crate) fn failure(&self, rest: impl fmt::Display) -> Failure {
        Failure::new(exit::FAILED, format!("the old server {self} {rest}"))
    }

    /// Returns the failure for a reply that no Redis gives, such as that of a proxy without a backend.
    pub(crate) fn invalid_reply(&self, to: impl fmt::Display) -> Failure {
        let code = if self.was_followed { exit::UNAVAILABLE } else { exit::FAILED };
        Failure::new(code, format!("the old server {self} sent an invalid reply to {to}"))
    }

    /// Returns the failure for an error with which the server has answered.
    pub(crate) fn refusal(&self, what: &str, error: &str) -> Failure {
        let advice = match error.split(' ').next() {
            Some("NOAUTH") => format!(" Give its password in the URL or in ${PASSWORD_VARIABLE}"),
            Some("WRONGPASS") => format!(" Check the URL and ${PASSWORD_VARIABLE}"),
            _ => String::new(),
        };
        let is_among = |errors: &[&str]| errors.iter().any(|start| error.starts_with(start));
        let is_temporary =
            is_among(&TEMPORARY_ERRORS) || (self.was_followed && !is_among(&PERMANENT_ERRORS));
        let text = format!("the old server {self} refuses {what}: {}{advice}", text::plain(error));
        Failure::new(if is_temporary { exit::UNAVAILABLE } else { exit::FAILED }, text)
    }

    /// Returns the failure for an I/O error on the connection.
    pub(crate) fn connection_failure(&self, error: &io::Error) -> Failure {
        // A denial with an OS error code comes from a local firewall, not from TLS.
        let is_of_tls =
            error.kind() == io::ErrorKind::PermissionDenied && error.raw_os_error().is_none();
        let reason = client::reason(error).replace("$RAFT_CERT and $RAFT_KEY", "--old-cert");
        let advice = match () {
            () if reason.contains("unknown CA") => " (--old-ca)",
            () if reason.contains("marked as a CA") => ", or trust it as it is with --old-ca",
            () => "",
        };
        let code = if is_of_tls { exit::FAILED } else { exit::UNAVAILABLE };
        Failure::new(code, format!("the old server {self}: {reason}{advice}"))
    }

    /// Like [`connection_failure`](Server::connection_failure), for an error before the first
    /// reply. The likely cause is that only one end uses TLS.
    fn handshake_failure(&self, error: &io::Error) -> Failure {
        let lost = self.connection_failure(error);
        let advice = match self.tls {
            _ if lost.code() != exit::UNAVAILABLE => return lost,
            Some(_) => "if that port does not use TLS, use redis://",
            None => "if that port uses TLS, use rediss://",
        };
        Failure::new(lost.code(), format!("{lost}; {advice}"))
    }
}

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.address)
    }
}
