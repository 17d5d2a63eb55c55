//! `raft web`: serves the live page of a cluster until it is interrupted. Must never change the
//! cluster.

pub(super) mod verdicts;

use std::collections::BTreeMap;
use std::io::{self, IsTerminal};
use std::process::{Command, Stdio};
use std::thread;

use client::cluster::Cluster;
use client::status;
use config::Address;
use console::exit::{self, Failure};
use console::{print, signals};
use page::Collector;
use servers::net::dns;

use super::status::verdict;
use crate::options;

/// The default listen address of the page.
pub const DEFAULT_LISTEN_ADDRESS: &str = "127.0.0.1:0";

/// Runs the subcommand.
pub fn web(options: options::Web) -> anyhow::Result<()> {
    let listen = options.listen.as_deref().unwrap_or(DEFAULT_LISTEN_ADDRESS);
    // Without a port, the system chooses one.
    let host = Address::read_at(listen, 1).ok().filter(|_| Address::read(listen).is_err());
    let listen = &host.map_or(listen.to_owned(), |host| host.with_port(0).to_string());
    if !dns::is_address(listen) {
        let text = format!("--listen: expected HOST:PORT, such as 0.0.0.0:8080, not '{listen}'");
        return Err(Failure::new(exit::USAGE, text).into());
    }
    signals::end_at_first()?;
    let mut cluster = Cluster::new(options.at.as_deref())?;
    let first = status::ask(&mut cluster)?;
    // Record the addresses that were given: through a tunnel, they differ from those that the
    // members know.
    let mut nodes = BTreeMap::from([(first.node, cluster.address().to_owned())]);
    for _ in 1..cluster.addresses().len() {
        cluster.switch_to_next_node();
        let other = status::ask(&mut cluster).ok().filter(|it| it.cluster == first.cluster);
        nodes.extend(other.map(|other| (other.node, cluster.address().to_owned())));
    }
    drop(cluster);
    let collector = Collector::start(first.cluster, nodes, verdict::for_record);
    let url = page::serve(listen, collector.clone(), None)?;
    verdicts::start_updating(&collector);
    print::line(open(&url))?;
    loop {
        thread::park();
    }
}

/// Opens the page in the browser, if the user is at a desktop. Returns a line that shows its URL.
pub fn open(url: &str) -> String {
    if let Some(program) = crate::os::browser_command()
        && io::stdout().is_terminal()
    {
        let mut opener = Command::new(program);
        opener.arg(url).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        thread::spawn(move || opener.status()); // if this fails, the user still sees the URL
    }
    format!("the page is at {url}")
}
