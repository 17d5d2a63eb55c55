//! How this process logs in to the nodes that it connects to. It does not log in until [`enable`]
//! is called, so that a password never goes to a server that the process has started for itself.

use std::io;
use std::net::TcpStream;
use std::sync::{Arc, LazyLock, OnceLock, PoisonError, RwLock};

use admin::protocol::protection::PING_AS_CLIENT;
use admin::{Dialer, Unanswered};
use config::local_node::{LocalNode, PASSWORD_FILE_VARIABLE, path_in};
use config::{PASSWORD_VARIABLE, Password, USER_VARIABLE, Unavailable};
use console::exit::{self, Failure};
use console::text;
use tls::{Connector, Stream};

use crate::local_credentials::Credentials;
use crate::{CallError, Client, Reply};

/// The login and TLS settings that were read from the environment and the files that it names.
#[derive(Default)]
struct LoginSettings {
    /// The `AUTH` requests to try, in order.
    logins: OnceLock<Vec<Vec<Vec<u8>>>>,
    /// Set if the credentials were given explicitly, rather than taken from this host's node.
    is_explicit: OnceLock<()>,
    /// Set if the credentials name a user.
    has_user: OnceLock<()>,
    /// The `AUTH` request with the password from the installed package's settings.
    packaged_login: OnceLock<Vec<Vec<u8>>>,
    /// Set if connections are encrypted.
    connector: OnceLock<Connector>,
    local: OnceLock<Option<Credentials>>,
}

static SETTINGS: LazyLock<RwLock<Arc<LoginSettings>>> = LazyLock::new(RwLock::default);

/// The user named on the command line or in a URL. It takes precedence over the environment.
static USER: OnceLock<Vec<u8>> = OnceLock::new();
/// The password named on the command line or in a URL. It takes precedence over the environment.
static PASSWORD: OnceLock<Vec<u8>> = OnceLock::new();

/// Set if connections must be encrypted.
static NEEDS_TLS: OnceLock<()> = OnceLock::new();

/// Set by [`prefer_secret`].
static PREFERS_SECRET: OnceLock<()> = OnceLock::new();

/// Set by [`require_secret`].
static NEEDS_SECRET: OnceLock<()> = OnceLock::new();

/// Set once a node has accepted the secret from this host's settings.
static HAS_PROVED_SECRET: OnceLock<()> = OnceLock::new();

/// Set by [`prefer_password`].
static PREFERS_PASSWORD: OnceLock<()> = OnceLock::new();

/// Set if no address was given. The package's password must not be sent to any other cluster.
static IS_LOCAL: OnceLock<()> = OnceLock::new();

fn settings() -> Arc<LoginSettings> {
    Arc::clone(&SETTINGS.read().unwrap_or_else(PoisonError::into_inner))
}

/// Makes all later connections use TLS and log in as the environment says. Fails if it names a file
/// that cannot be used.
pub fn enable_by_environment() -> Result<(), Failure> {
    enable_as_node(None, None)
}

/// Like [`enable_by_environment`], for a process that has the password or the secret of a node.
pub fn enable_as_node(own: Option<&Password>, secret: Option<&Password>) -> Result<(), Failure> {
    read_environment(&settings(), own, secret)
}

/// Like [`enable_by_environment`], but reads the files again. After a failure, nothing has changed.
pub fn reload() -> Result<(), Failure> {
    let new = Arc::default();
    read_environment(&new, None, None)?;
    *SETTINGS.write().unwrap_or_else(PoisonError::into_inner) = new;
    Ok(())
}

fn read_environment(
    into: &LoginSettings,
    own: Option<&Password>,
    secret: Option<&Password>,
) -> Result<(), Failure> {
    let connector = Connector::of_environment();
    let mut connector = connector.map_err(|why| Failure::new(exit::CONFIGURATION, why))?;
    let local =
        LocalNode::find().map_err(|error| Failure::new(exit::CONFIGURATION, error.to_string()))?;
    if let Some(secret) = secret {
        // A connection with a secret is not tried again with certificates, so it needs them at once.
        let required = local.tls().ok().filter(|tls| tls.clients == config::tls::Mode::Required);
        let certified = || Connector::of_node(&required?).ok()?;
        connector = Some(connector.or_else(certified).unwrap_or_default().with_secret(secret));
    }
    let in_file = path_in(PASSWORD_FILE_VARIABLE).map(|file| Password::from_file(&file));
    let wrong = |what| {
        Failure::new(exit::CONFIGURATION, format!("${PASSWORD_FILE_VARIABLE}: expected {what}"))
    };
    set_logins(into, own, connector, in_file.transpose().map_err(wrong)?);
    if local.is_packaged
        && let Ok(Some(password)) = local.password()
    {
        into.packaged_login.get_or_init(|| auth_request(None, password.expose()));
    }
    into.local.get_or_init(|| Credentials::of(local));
    Ok(())
}

/// Makes all later connections use this connector and log in: with the connector's secret, else
/// with the password of this process's node, or else as the environment says. Inside a node's
/// container, that node's password is enough.
pub fn enable(own: Option<&Password>, connector: Option<Connector>) {
    set_logins(&settings(), own, connector, None);
}

fn set_logins(
    into: &LoginSettings,
    own: Option<&Password>,
    connector: Option<Connector>,
    in_file: Option<Password>,
) {
    if let Some(connector) = connector
        && into.connector.get_or_init(|| connector).has_secret()
    {
        return;
    }
    let variable = |name| std::env::var_os(name).map(|text| text.to_string_lossy().into_owned());
    let user = variable(USER_VARIABLE).and_then(|text| config::unquoted(text.trim()));
    let given = variable(PASSWORD_VARIABLE);
    let is_unnamed = own.is_none() && user.is_none() && given.is_none() && in_file.is_none();
    if !is_unnamed {
        into.is_explicit.get_or_init(|| ());
    }
    if user.is_some() {
        into.has_user.get_or_init(|| ());
    }
    let of_node = is_unnamed.then(|| LocalNode::open().ok()?.password().ok()?).flatten();
    // Quotes are usually left over from an environment file, but may belong to the password, so try
    // both.
    let readings = [given.as_deref().and_then(config::unquoted), given].into_iter().flatten();
    let given = readings.filter_map(|text| Password::new(&text)).chain(in_file).chain(of_node);
    let mut logins = Vec::from_iter(own.map(|own| auth_request(None, own.expose())));
    logins.extend(given.map(|password| auth_request(user.as_deref(), password.expose())));
    if logins.is_empty() && user.is_some() {
        logins.push(auth_request(user.as_deref(), b""));
    }
    logins.dedup();
    into.logins.get_or_init(|| logins);
}

/// Makes all later connections log in with this user and password, unless an earlier call has set
/// them. Whatever is not given stays as [`enable`] has set it.
pub fn prefer(user: Option<Vec<u8>>, password: Option<Vec<u8>>) {
    for (preferred, given) in [(&USER, user), (&PASSWORD, password)] {
        if let Some(given) = given {
            preferred.get_or_init(|| given);
        }
    }
}

/// Makes all later connections that prove the secret act as a node does, whichever user or password
/// was given. This is for commands that must work without a leader: a restarted node needs a leader
/// to learn what other clients may do.
pub fn prefer_secret() {
    PREFERS_SECRET.get_or_init(|| ());
}

/// Like [`prefer_secret`], and fails at a node that refuses this host's secret, as a node would.
pub fn require_secret() {
    prefer_secret();
    NEEDS_SECRET.get_or_init(|| ());
}

/// Makes all later connections log in with the password in the environment, even if they prove the
/// secret. This is for commands that act as an application would.
pub fn prefer_password() {
    PREFERS_PASSWORD.get_or_init(|| ());
}

pub(crate) fn require_tls() {
    NEEDS_TLS.get_or_init(|| ());
}

pub(crate) fn set_target_is_local() {
    IS_LOCAL.get_or_init(|| ());
}

/// Returns the `AUTH` requests that a new connection tries, in order.
fn logins() -> Vec<Vec<Vec<u8>>> {
    let mut logins = settings().logins.get().cloned().unwrap_or_default();
    if logins.is_empty() && USER.get().or(PASSWORD.get()).is_some() {
        logins.push(auth_request(None, b""));
    }
    if logins.is_empty() && IS_LOCAL.get().is_some() {
        logins.extend(settings().packaged_login.get().cloned());
    }
    for words in &mut logins {
        let password = words.pop();
        if let Some(user) = USER.get() {
            words.splice(1.., [user.clone()]);
        }
        words.extend(PASSWORD.get().cloned().or(password));
    }
    logins.dedup();
    logins
}

/// A user's name, unless it is `default`, and a password.
pub type NameAndPassword = (Option<Vec<u8>>, Vec<u8>);

/// Returns what a new connection tries to log in with after [`prefer_secret`], or `None` if this
/// process has the cluster's secret, and so depends on no user.
pub fn passwords() -> Option<Vec<NameAndPassword>> {
    let has_secret = settings().connector.get().is_some_and(Connector::has_secret);
    let split = |mut words: Vec<Vec<u8>>| {
        let password = words.pop()?;
        Some((words.into_iter().nth(1), password))
    };
    (!has_secret && HAS_PROVED_SECRET.get().is_none())
        .then(|| logins().into_iter().filter_map(split).collect())
}

/// Returns a function that sets up TLS on a socket, if there is a connector. Without one, it fails
/// if TLS is required.
pub(crate) fn encrypt(
    connector: Option<&Connector>,
) -> impl Fn(&str, TcpStream) -> io::Result<Stream> {
    move |address, socket| match connector {
        Some(connector) => connector.connect_to(address, socket),
        None if NEEDS_TLS.get().is_some() => {
            let text = format!("TLS: rediss:// needs ${}", config::tls::VARIABLES[0]);
            Err(io::Error::new(io::ErrorKind::PermissionDenied, text))
        }
        None => Ok(socket.into()),
    }
}

fn auth_request(user: Option<&str>, password: &[u8]) -> Vec<Vec<u8>> {
    let words = ["AUTH"].into_iter().chain(user).map(str::as_bytes);
    words.chain([password]).map(Vec::from).collect()
}

/// Returns whether a text contains an error by which a node denies a client access.
pub fn is_denial(text: &str) -> bool {
    is_about_password(text) || contains_error_code(text, &["NOPERM ", "DENIED ", "TLS: "])
}

/// Returns whether a text contains the error for a missing or wrong password.
pub fn is_about_password(text: &str) -> bool {
    contains_error_code(text, &["NOAUTH ", "WRONGPASS "])
}

/// Returns whether a text contains one of these error codes. Ignores the reason why a node is
/// unavailable, which may quote how its peers have refused it.
fn contains_error_code(text: &str, words: &[&str]) -> bool {
    let starts =
        Unavailable::NAMES.iter().filter_map(|(_, it)| text.find(&format!("{} ", it.word())));
    let own = &text[..starts.min().unwrap_or(text.len())];
    words.iter().any(|word| own.contains(word))
}

/// Returns whether this is the error of a node that requires TLS.
pub fn is_about_tls(error: &str) -> bool {
    error.ends_with("only TLS.")
}

/// Returns a node's error, with advice appended if it is about the password or TLS.
pub fn with_advice(error: &str) -> String {
    let (advice, variable) = match error.split(' ').next() {
        Some("NOAUTH") if error.contains("client.password") => return text::plain(error),
        Some("NOAUTH") => ("Set", PASSWORD_VARIABLE),
        Some("WRONGPASS") if PASSWORD.get().is_some() => return text::plain(error),
        Some("WRONGPASS") => ("Check", PASSWORD_VARIABLE),
        Some("DENIED") if is_about_tls(error) => ("Set", config::tls::VARIABLES[0]),
        _ => return text::plain(error),
    };
    format!("{} {advice} ${variable}", text::plain(error))
}

/// Converts a node's denial into an I/O error, with advice.
pub(crate) fn denial_error(error: &str) -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, Unanswered::of_reply(error, with_advice))
}

/// Returns a dialer that logs in as this process does.
pub fn dialer() -> Dialer {
    Dialer::new(with_advice, |address, set_up, timeout, words| {
        Client::connect_with_timeouts(address, set_up, timeout)
            .map_err(CallError::NotSent)?
            .call(words)
    })
}

impl Client {
    /// Opens a connection with `dial` and logs in. `dial` is called again for each layer of
    /// encryption that the settings of this host's node add. Nothing but `PING` is sent until the
    /// encryption is complete.
    pub(crate) fn connect_and_log_in(
        dial: impl Fn(Option<&Connector>) -> io::Result<Client>,
    ) -> io::Result<Client> {
        let settings = settings();
        let (mut connector, local) =
            (settings.connector.get(), settings.local.get().and_then(Option::as_ref));
        let open = |connector| {
            let mut client = dial(connector)?;
            // A rejected certificate is only reported with the first reply, so make sure that this
            // is not the reply to a write.
            let probes = local.is_some() || client.stream.get_ref().is_encrypted();
            let refusal = if probes { client.probe(&config::tls::PROBE)? } else { None };
            io::Result::Ok((client, refusal))
        };
        let (mut client, mut refusal) = open(connector)?;
        if let Some(local) = local.filter(|_| !connector.is_some_and(Connector::has_secret)) {
            if connector.is_none()
                && let Some(certified) = local.certificates_for(refusal.as_deref())?
            {
                connector = Some(certified);
                (client, refusal) = open(connector)?;
            }
            let secrets = local.secrets_for(&client, connector, refusal.as_deref())?;
            if let Some((first, others)) = secrets.split_first() {
                drop(client); // it may hold the node's last free connection
                let proven = others.iter().fold(dial(Some(first)), |result, other| {
                    result.or_else(|error| dial(Some(other)).map_err(|_| error))
                });
                let error = match proven {
                    Ok(proven) => return proven.log_in_after_secret(&settings),
                    Err(error) => error,
                };
                // Reconnecting also distinguishes a node that has just stopped from one that
                // refuses the secret.
                (client, refusal) = open(connector)?;
                if refusal.is_some() || NEEDS_SECRET.get().is_some() {
                    return Err(error);
                }
                local.allow_without_secret(&client, error)?;
            }
        }
        match refusal {
            Some(refusal) if refusal.starts_with("DENIED ") => Err(denial_error(&refusal)),
            _ => client.log_in().map(|()| client),
        }
    }

    /// The secret has logged this connection in, but a named user or a password on the command line
    /// overrides it. A password in the environment usually does not, since it may be left over from
    /// before `default` was disabled.
    fn log_in_after_secret(mut self, settings: &LoginSettings) -> io::Result<Client> {
        HAS_PROVED_SECRET.get_or_init(|| ());
        if PREFERS_SECRET.get().is_some() {
            return self.probe(&config::tls::PROBE).map(|_| self);
        }
        self.probe(&PING_AS_CLIENT)?;
        let is_wanted = settings.is_explicit.get().and(PREFERS_PASSWORD.get());
        if is_wanted.or(settings.has_user.get()).is_some()
            || USER.get().or(PASSWORD.get()).is_some()
        {
            self.log_in()?;
        }
        Ok(self)
    }

    /// Sends `ping`, and returns the node's refusal, unless a password of this process may resolve
    /// it.
    fn probe(&mut self, ping: &[&str]) -> io::Result<Option<String>> {
        self.send(ping)?;
        let reply = self.receive()?;
        let is_full = reply.is_full();
        Ok(match reply {
            // A full node's reserved connections refuse `PING`, so the node does not reveal which
            // credentials it needs.
            Reply::Error(text) if is_full && logins().is_empty() => Some(text),
            Reply::Error(text) if text.starts_with("DENIED ") => Some(text),
            Reply::Error(text) if is_denial(&text) && logins().is_empty() => Some(text),
            _ => None,
        })
    }

    /// Logs in. A node that needs no password is used anyway, as happens while a password is rolled
    /// out node by node.
    fn log_in(&mut self) -> io::Result<()> {
        let mut result = Ok(());
        for words in logins() {
            match self.call(&words) {
                Ok(Reply::Error(text)) if is_denial(&text) => result = Err(denial_error(&text)),
                Ok(reply) if reply.is_full() => return Err(tls::full()),
                Ok(_) => return Ok(()),
                Err(CallError::NotSent(error) | CallError::Unknown(error)) => {
                    return result.and(Err(error));
                }
            }
        }
        result
    }
}
