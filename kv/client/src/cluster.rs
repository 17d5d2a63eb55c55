//! The cluster client of the subcommands. It connects to the given addresses, or else to this
//! host's node and then to the members listed in its configuration. If one address does not answer,
//! the next is tried, and the connection that works is kept. A command must not be sent again if a
//! node may have received it, and a transaction's command must not be sent outside of its
//! transaction.

mod pipelining;

use std::time::Duration;
use std::{fmt, io};

use admin::client::dialer::STATUS_TIMEOUT;
use admin::protocol::status::ClusterStatus;
use admin::protocol::witness;
use config::Address;
use config::local_node::{HostAddresses, LocalNode};
use console::exit::{self, Failure};

use crate::connection_setup::ConnectionSetup;
use crate::fallback::{self, Fallback};
use crate::url::ClusterAddress;
use crate::{CallError, Client, LostTransaction, Reply, TransactionState, login};

/// Address of the cluster if none is given.
pub const DEFAULT_ADDRESS: &str = "127.0.0.1:7001";

/// Maximum time to connect to one address.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum time to wait for a reply. A node's own timeout is shorter, except in unusual
/// configurations.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);

/// A client that fails over between the addresses of a cluster, with at most one open connection.
#[derive(Debug)]
pub struct Cluster {
    addresses: Vec<String>,
    next: usize,
    fallback: Fallback,
    client: Option<Client>,
    lost: LostTransaction,
    connection_setup: ConnectionSetup,
    /// The commands of the open transaction, from `MULTI` on. A witness queues them and refuses
    /// only `EXEC`, so they must then be replayed at another node.
    transaction: Vec<Vec<Vec<u8>>>,
    timeout: Duration,
}

/// Reason why a command has no reply.
#[derive(Debug)]
pub enum ClusterError {
    /// No address answered; each is listed with its reason. The command has no effect.
    Unreachable(Vec<(String, String)>),
    /// The command was sent to this address, but there was no reply: it may or may not have an
    /// effect.
    Unknown(String, CallError),
}

impl Cluster {
    /// Takes the addresses from `at` (the `--at` flag), else from `$RAFT_AT`, else from the
    /// settings of this host's node, else the default. The user, password and TLS of a `redis://`
    /// URL among them apply to all later connections of this process.
    pub fn new(at: Option<&str>) -> Result<Cluster, Failure> {
        let variable = std::env::var("RAFT_AT").ok().filter(|at| !at.trim().is_empty());
        let (source, (text, host)) = match (at, variable) {
            (Some(text), _) => ("--at", (text.to_owned(), HostAddresses::default())),
            (None, Some(text)) => ("environment RAFT_AT", (text, HostAddresses::default())),
            (None, None) => ("default", local_addresses()?),
        };
        let ClusterAddress { addresses, user, password, database, needs_tls } =
            ClusterAddress::read(&text, Address::DEFAULT_PORT)
                .map_err(|wrong| Failure::new(exit::USAGE, format!("{source}: {wrong}")))?;
        login::prefer(user, password);
        if needs_tls {
            login::require_tls();
        }
        Ok(Cluster::unconnected(addresses, Fallback::of_host(host)).in_database(database))
    }

    fn unconnected(addresses: Vec<String>, fallback: Fallback) -> Cluster {
        let (client, lost, timeout) = (None, LostTransaction::default(), CALL_TIMEOUT);
        let (connection_setup, transaction) = (ConnectionSetup::default(), Vec::new());
        Cluster {
            addresses,
            next: 0,
            fallback,
            client,
            lost,
            connection_setup,
            transaction,
            timeout,
        }
    }

    /// Returns another client of the same cluster, which starts at the address that answered last.
    pub fn new_client(&self) -> Cluster {
        let new = Cluster::unconnected(self.addresses.clone(), self.fallback.clone());
        Cluster { next: self.next, ..new }
    }

    /// Reads this host's settings again, and returns the addresses in them. Returns none if
    /// addresses were given explicitly.
    pub fn configured_addresses(&self) -> Vec<String> {
        let again = self.fallback.has_local_node().then(|| Cluster::new(None).ok()).flatten();
        again.map(|cluster| cluster.addresses_to_try()).unwrap_or_default()
    }

    /// Skips addresses at which a cluster with a different ID answers.
    pub fn with_id(mut self, cluster: &str) -> Cluster {
        self.fallback.expect_cluster(cluster);
        self
    }

    /// Disables falling back from this host's node to the listed members, for commands that concern
    /// one node.
    pub fn without_listed_members(mut self) -> Cluster {
        self.fallback.clear_listed_members();
        self
    }

    /// Makes each connection start in this database, if one is given.
    pub fn in_database(mut self, database: Option<u8>) -> Cluster {
        match database {
            None => {}
            Some(0) => self.connection_setup = ConnectionSetup::default(), // a user may be denied `SELECT`
            Some(number) => self.connection_setup.record(&["SELECT", &number.to_string()], None),
        }
        self
    }

    /// Sets the maximum time to wait for a reply.
    pub fn with_timeout(self, timeout: Duration) -> Cluster {
        Cluster { timeout, ..self }
    }

    /// Sets the maximum time to wait for each later reply.
    pub fn set_timeout(&mut self, timeout: Duration) {
        self.timeout = timeout;
        if let Some(client) = &self.client {
            let _ = client.set_timeout(timeout); // fails only for a timeout of zero
        }
    }

    /// Returns all addresses in the order given, and those of the data nodes that a witness has
    /// named. The listed members follow once this host's node has failed.
    pub fn addresses(&self) -> &[String] {
        &self.addresses
    }

    /// Returns all addresses that may be tried, including those of the listed members.
    pub fn addresses_to_try(&self) -> Vec<String> {
        self.addresses.iter().chain(self.fallback.unused_addresses()).cloned().collect()
    }

    /// Asks for a node's status. The request is safe to repeat, so if a node hangs, the next is
    /// tried.
    pub(crate) fn call_status(&mut self) -> Result<Reply, ClusterError> {
        let (usual, mut others) = (self.timeout, self.addresses_to_try().len() - 1);
        if others > 0 {
            self.set_timeout(usual.min(STATUS_TIMEOUT));
        }
        let result = loop {
            match self.call(&["RAFT.STATUS"]) {
                Err(ClusterError::Unknown(..)) if others > 0 => others -= 1,
                result => break result,
            }
        };
        self.set_timeout(usual);
        result
    }

    /// Records the cluster ID of the node that has just answered. Fails if it is the wrong cluster.
    pub(crate) fn verify_cluster_of(&mut self, status: &ClusterStatus) -> Result<(), String> {
        let address = self.address().to_owned();
        self.fallback.verify_cluster(&address, status)
    }

    /// Returns whether there is a connection, which the node may have closed meanwhile.
    pub fn is_connected(&self) -> bool {
        self.client.is_some()
    }

    /// Returns the state that would be lost with the connection.
    pub fn transaction_state(&self) -> TransactionState {
        self.client.as_ref().map_or(TransactionState::Nothing, Client::transaction_state)
    }

    /// Returns the address to which the next command is sent first.
    pub fn address(&self) -> &str {
        match &self.client {
            Some(client) => client.address(),
            None => &self.addresses[self.next],
        }
    }

    /// Sends a command to the first address that takes it, and waits for its reply.
    pub fn call<W: AsRef<[u8]>>(&mut self, words: &[W]) -> Result<Reply, ClusterError> {
        let result = self.send_with_failover(words);
        self.connection_setup.record(words, result.as_ref().ok());
        match self.transaction_state() {
            TransactionState::Queue => {
                self.transaction.push(words.iter().map(|it| it.as_ref().to_vec()).collect())
            }
            TransactionState::Nothing | TransactionState::Watched => self.transaction.clear(),
        }
        result
    }

    /// Like [`call`](Cluster::call), for a command that may block for the duration `wait`.
    pub(crate) fn call_blocking<W: AsRef<[u8]>>(
        &mut self,
        words: &[W],
        wait: Duration,
    ) -> Result<Reply, ClusterError> {
        let usual = self.timeout;
        self.set_timeout(usual.saturating_add(wait));
        let result = self.call(words);
        self.set_timeout(usual);
        result
    }

    pub(crate) fn next_message(&mut self) -> Result<Reply, ClusterError> {
        let Some(mut client) = self.client.take() else {
            return Err(ClusterError::Unreachable(Vec::new()));
        };
        match client.clear_read_timeout().and_then(|_| client.receive()) {
            Ok(message) => Ok(self.keep_connection(client, message)),
            Err(error) => Err(self.fail_with_unknown_outcome(CallError::NotSent(error))),
        }
    }

    /// Sends a command over the open connection, or else tries each address in turn.
    fn send_with_failover<W: AsRef<[u8]>>(&mut self, words: &[W]) -> Result<Reply, ClusterError> {
        if let Some(refusal) = self.lost.refuse_command(words) {
            return Ok(refusal);
        }
        let (mut failures, mut queued) = (Vec::new(), Vec::new());
        if let Some(mut client) = self.client.take() {
            match client.call(words) {
                Ok(reply) if reply.is_of_outsider() => self.advance_to_next_address(),
                Ok(reply) if self.redirect_from_witness(&mut client, words, &reply) => {
                    queued = std::mem::take(&mut self.transaction);
                    self.advance_to_next_address();
                }
                Ok(reply) => return Ok(self.keep_connection(client, reply)),
                Err(error) => {
                    self.lost.record(client.transaction_state());
                    let refusal = self.lost.refuse_command(words);
                    match (error, refusal) {
                        // The connection was closed after the last reply, so it is safe to
                        // reconnect.
                        (CallError::NotSent(_), None) => (),
                        (CallError::NotSent(_), Some(refusal)) => return Ok(refusal),
                        (error, _) => return Err(self.fail_with_unknown_outcome(error)),
                    }
                }
            }
        }
        let mut first_unbootstrapped = None;
        while failures.len() < self.addresses.len() || self.fall_back_to_listed_members(&failures) {
            let address = self.addresses[self.next].clone();
            // A reply may take an hour, but a node that hangs must not hold up the login that long.
            let connected = Client::connect_with_timeouts(
                &address,
                CONNECT_TIMEOUT,
                self.timeout.min(CALL_TIMEOUT),
            )
            .and_then(|client| client.set_timeout(self.timeout).map(|()| client));
            let called = connected.map_err(CallError::NotSent).and_then(|mut client| {
                self.connection_setup.replay(words, |choice| client.call(choice))?;
                self.check_cluster(&mut client).map_err(CallError::NotSent)?;
                queued.iter().try_for_each(|command| client.call(command).map(drop))?;
                client.call(words).map(|reply| (client, reply))
            });
            match called {
                Ok((_, reply)) if reply.is_of_outsider() => {
                    failures.push((address, "not a member of the cluster".to_owned()));
                    self.advance_to_next_address();
                }
                Ok((mut client, reply)) => {
                    if self.addresses_to_try().len() > 1
                        && let Some(why) = why_unbootstrapped(&mut client, &reply)
                    {
                        failures.push((address.clone(), why));
                        first_unbootstrapped.get_or_insert((address, client, reply));
                        self.advance_to_next_address();
                        continue;
                    }
                    if !self.redirect_from_witness(&mut client, words, &reply) {
                        if let Some(own) = failures.iter().find(|it| self.fallback.is_local(&it.0))
                            && self.fallback.is_added_member(&address)
                        {
                            fallback::announce_fallback(&address, own);
                        }
                        self.transaction = queued;
                        return Ok(self.keep_connection(client, reply));
                    }
                    failures.push((address, "a witness, which has no data".to_owned()));
                    self.advance_to_next_address();
                }
                Err(CallError::NotSent(error)) => {
                    let mut why = crate::reason(&error);
                    // A denial by a fallback member must not abort a command that would otherwise
                    // wait for this host's node.
                    if self.fallback.is_added_member(&address) && login::is_denial(&why) {
                        why = "it refuses this host's credentials".to_owned();
                    }
                    failures.push((address, why));
                    self.advance_to_next_address();
                }
                Err(error) => return Err(self.fail_with_unknown_outcome(error)),
            }
        }
        let (address, client, reply) =
            first_unbootstrapped.ok_or(ClusterError::Unreachable(failures))?;
        self.next = self.addresses.iter().position(|it| *it == address).unwrap_or_default();
        Ok(self.keep_connection(client, reply))
    }

    /// Adds the listed members to the addresses, and returns whether there are new ones to try.
    /// Adds none after a refused login, which would fail there too.
    fn fall_back_to_listed_members(&mut self, failures: &[(String, String)]) -> bool {
        let tried = self.addresses.len();
        if !failures.iter().any(|(_, why)| login::is_denial(why)) {
            self.fallback.add_listed_members(&mut self.addresses);
        }
        let has_more = self.addresses.len() > tried;
        if has_more {
            self.next = tried;
        }
        has_more
    }

    /// Fails if a new connection leads to a different cluster than the other addresses do. If the
    /// user may not ask for the status, only explicitly given addresses are trusted.
    fn check_cluster(&mut self, client: &mut Client) -> io::Result<()> {
        let address = client.address().to_owned();
        if self.addresses.len() == 1 || self.fallback.is_local(&address) {
            return Ok(());
        }
        client.set_timeout(self.timeout.min(STATUS_TIMEOUT))?;
        let reply = client.call(&["RAFT.STATUS"]);
        let reply =
            reply.map_err(|(CallError::NotSent(error) | CallError::Unknown(error))| error)?;
        client.set_timeout(self.timeout)?;
        let unknown = match &reply {
            _ if reply.is_full() => return Err(tls::full()),
            Reply::Error(text) if text.starts_with("DENIED ") => {
                return Err(login::denial_error(text));
            }
            Reply::Error(text) if login::is_denial(text) => {
                "checking its cluster needs +raft.status"
            }
            Reply::Bulk(json) => match serde_json::from_slice(json) {
                Ok(status) => {
                    return self
                        .fallback
                        .verify_cluster(&address, &status)
                        .map_err(io::Error::other);
                }
                Err(_) => "it has no cluster yet",
            },
            _ if reply.is_unavailable() => "it has no cluster yet",
            _ => "it is not a Raft node",
        };
        if self.fallback.is_added_member(&address) {
            Err(io::Error::other(unknown))
        } else {
            Ok(())
        }
    }

    /// Returns whether a reply is the refusal of a witness. If so, the data nodes that it names are
    /// tried next, unless they are listed already.
    fn redirect_from_witness<W: AsRef<[u8]>>(
        &mut self,
        client: &mut Client,
        words: &[W],
        reply: &Reply,
    ) -> bool {
        let Some(named) = witness::data_nodes_in(reply) else { return false };
        // A script can return any error, so confirm with another command. A script must not cause
        // itself to run again, or choose where the password is sent.
        let name = words.first().map_or_else(Vec::new, |name| name.as_ref().to_ascii_lowercase());
        let is_script = name.starts_with(b"eval") || name.starts_with(b"fcall");
        if is_script && !client.call(&["DBSIZE"]).is_ok_and(|again| again == *reply) {
            return false;
        }
        for address in named {
            if !self.addresses.iter().any(|known| known == address) {
                self.addresses.insert(self.next + 1, address.to_owned());
            }
        }
        true
    }

    fn keep_connection(&mut self, client: Client, reply: Reply) -> Reply {
        // A node closes the connection after this error, and the next command could be lost with it.
        let is_closing = matches!(&reply, Reply::Error(text) if text.starts_with("DENIED "));
        self.client = (!is_closing).then_some(client);
        reply
    }

    fn fail_with_unknown_outcome(&mut self, error: CallError) -> ClusterError {
        let address = self.addresses[self.next].clone();
        self.fallback.add_listed_members(&mut self.addresses);
        self.advance_to_next_address();
        ClusterError::Unknown(address, error)
    }

    /// Closes the connection, so that the next command tries the next address first.
    pub fn switch_to_next_node(&mut self) {
        self.lost.record(self.transaction_state());
        self.client = None;
        self.fallback.add_listed_members(&mut self.addresses);
        self.advance_to_next_address();
    }

    fn advance_to_next_address(&mut self) {
        self.next = (self.next + 1) % self.addresses.len();
    }
}

/// If a reply shows that the node belongs to no cluster yet, returns what it is waiting for. Unlike
/// a member without a leader, such a node refuses even `RAFT.STATUS`, and it cannot have run a
/// script.
fn why_unbootstrapped(client: &mut Client, reply: &Reply) -> Option<String> {
    let Reply::Error(text) = reply else { return None };
    let is_empty =
        reply.is_unavailable() && client.call(&["RAFT.STATUS"]).is_ok_and(|it| it.is_unavailable());
    is_empty.then(|| console::text::plain(text))
}

/// Returns the addresses to ask first if none are given, and what to fall back on.
fn local_addresses() -> Result<(String, HostAddresses), Failure> {
    login::set_target_is_local();
    let host = LocalNode::find().and_then(|node| node.addresses());
    let host = host.map_err(|error| Failure::new(exit::CONFIGURATION, error.to_string()))?;
    if !host.own.is_empty() {
        return Ok((host.own.join(","), host));
    }
    let members = Vec::from_iter(host.others.into_iter().map(|member| member.client)).join(",");
    let addresses = if members.is_empty() { DEFAULT_ADDRESS.to_owned() } else { members };
    Ok((addresses, HostAddresses::default()))
}

impl ClusterError {
    /// Returns an address that answered but denied this client access, with its reason.
    fn denial(&self) -> Option<&(String, String)> {
        let ClusterError::Unreachable(failures) = self else { return None };
        failures.iter().find(|(_, reason)| login::is_denial(reason))
    }

    /// Returns whether a node has denied this client access, so that retrying is pointless.
    pub fn is_denial(&self) -> bool {
        self.denial().is_some()
    }

    /// Returns the failure with which the program exits if it cannot continue.
    pub fn failure(&self) -> Failure {
        let is_silent = matches!(self, ClusterError::Unreachable(_)) && self.denial().is_none();
        Failure::new(if is_silent { exit::UNAVAILABLE } else { exit::FAILED }, self.to_string())
    }
}

impl fmt::Display for ClusterError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some((address, reason)) = self.denial() {
            return write!(f, "{address}: {reason}");
        }
        match self {
            ClusterError::Unreachable(failures) => {
                let tried =
                    failures.iter().map(|(address, reason)| format!("{address} ({reason})"));
                let tried: Vec<String> = tried.collect();
                let tried = tried.join(", ");
                // Only suggest that port instead of trying it: a Redis with other data may listen
                // there.
                let example = match &failures[..] {
                    [(address, _)] if address == DEFAULT_ADDRESS => {
                        ", such as localhost:6379 for a standalone node"
                    }
                    _ => "",
                };
                write!(
                    f,
                    "no node answers at {tried}; start one, or give another address with --at{example}"
                )
            }
            ClusterError::Unknown(address, error) => write!(f, "{address}: {error}"),
        }
    }
}

impl std::error::Error for ClusterError {}
