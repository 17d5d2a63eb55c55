//! Disasters in a row, with TLS, a user and a continuous load. `SEED` chooses other crashes.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use client::{Client, Reply};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tls::Connector;
use tls::testing::CertificateAuthority;

use super::Site;
use crate::common::cluster::{ask, await_some, ok};
use crate::common::{Process, TIMEOUT};

/// A client at each host, which writes new keys as the user `shop`.
struct Load {
    connector: Connector,
    /// The keys that `WAIT` has confirmed on three nodes, of which one must be at the second site.
    confirmed: Mutex<Vec<String>>,
    has_ended: AtomicBool,
}

/// Ends the clients when it is dropped.
struct Clients(Arc<Load>, Vec<JoinHandle<()>>);

impl Load {
    fn start(site: &Site) -> Clients {
        let authority = site.authority.as_ref().expect("TLS");
        let tls = authority.settings(authority.member("a"));
        let config = config::Config { name: "a".into(), tls, ..Default::default() };
        let credentials = tls::NodeTls::watch_credentials(&config).expect("valid");
        let (confirmed, has_ended) = Default::default();
        let connector = credentials.expect("TLS").connector();
        let load = Arc::new(Load { connector, confirmed, has_ended });
        let client = |node| {
            let (load, address) = (Arc::clone(&load), site.address(node));
            thread::spawn(move || {
                let mut keys = (0..).map(|number| format!("shop:{node}:{number}"));
                while !load.has_ended.load(SeqCst) {
                    // Its node is down, or does not serve.
                    let _ = load.write(&address, &mut keys);
                    thread::sleep(Duration::from_millis(200));
                }
            })
        };
        let clients = (0..5).map(client).collect();
        Clients(load, clients)
    }

    fn connect(&self, address: &str) -> io::Result<Client> {
        let mut client = Client::open_with(address, TIMEOUT, |_, it| self.connector.connect(it))?;
        let reply = client.call(&["AUTH", "shop", "s3cret"]).map_err(|_| io::ErrorKind::Other)?;
        (reply == ok()).then_some(client).ok_or(io::ErrorKind::PermissionDenied.into())
    }

    fn write(&self, address: &str, keys: &mut impl Iterator<Item = String>) -> Option<()> {
        let mut client = self.connect(address).ok()?;
        while !self.has_ended.load(SeqCst) {
            let key = keys.next()?;
            (client.call(&["SET", &key, "1"]).ok()? == ok()).then_some(())?;
            if let Reply::Integer(2..) = client.call(&["WAIT", "2", "500"]).ok()? {
                self.confirmed.lock().expect("no panic").push(key);
            }
            thread::sleep(Duration::from_millis(20));
        }
        Some(())
    }

    fn await_more(&self) {
        let count = || self.confirmed.lock().expect("no panic").len();
        let before = count();
        await_some("confirmed writes", || (count() >= before + 20).then_some(()));
    }
}

impl Drop for Clients {
    fn drop(&mut self) {
        self.0.has_ended.store(true, SeqCst);
        self.1.drain(..).for_each(|client| drop(client.join()));
    }
}

/// Runs a command, kills it or one of these nodes at a random moment, and repeats it until it is
/// done.
fn interrupt(
    site: &Site,
    nodes: &mut [Process],
    victims: &[usize],
    line: &str,
    random: &mut StdRng,
) {
    let words = Vec::from_iter(line.split(' '));
    let mut command = Process::start(&mut site.raft(2, &words));
    thread::sleep(Duration::from_millis(random.random_range(0..1_500)));
    match victims.get(random.random_range(0..=victims.len())) {
        Some(&node) => {
            nodes[node].kill();
            nodes[node] = site.start_at_its_site(node);
        }
        None => command.kill(),
    }
    site.awaits(2, &words, |output| output.ends_with("done: c, d, e vote\n"));
}

#[test]
#[ignore = "takes a minute"]
fn three_disasters_with_crashes_lose_no_confirmed_write() {
    let seed = std::env::var("SEED").map_or(1, |seed| seed.parse().expect("a number"));
    let mut random = StdRng::seed_from_u64(seed);
    let authority = Some(CertificateAuthority::default());
    let (site, mut nodes, _) = Site { listed: 5, authority, ..Site::new() }.start_both();
    site.ok(0, "cli acl setuser shop on >s3cret ~shop:* +@all");
    let clients = Load::start(&site);
    let load = Arc::clone(&clients.0);
    for _ in 0..3 {
        load.await_more();
        nodes[..2].iter_mut().for_each(Process::kill);
        site.await_no_leader();
        interrupt(&site, &mut nodes, &[2, 3, 4], "takeover --force --yes", &mut random);
        load.await_more();
        (0..2).for_each(|node| nodes[node] = site.start_at_its_site(node));
        (0..2).for_each(|node| site.await_own_status(node, "has superseded this one"));
        interrupt(&site, &mut nodes, &[0, 1, 2, 3, 4], "takeover --rejoin --yes", &mut random);
        site.awaits(0, &["takeover", "--to", "a", "--yes"], |it| it.ends_with("a, b vote\n"));
    }
    load.await_more();
    drop(clients);
    let mut client = await_some("a login", || load.connect(&site.address(0)).ok());
    let confirmed = load.confirmed.lock().expect("no panic");
    for keys in confirmed.chunks(500) {
        let words = Vec::from_iter(["EXISTS"].into_iter().chain(keys.iter().map(String::as_str)));
        assert_eq!(ask(&mut client, &words), Reply::Integer(keys.len() as i64), "seed {seed}");
    }
    println!("all {} confirmed writes are there", confirmed.len());
}
