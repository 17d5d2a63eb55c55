//! `raft proxy`: gives applications one address, until a signal stops it.

use client::cluster::Cluster;
use client::url::ClusterAddress;
use config::Address;
use console::exit::{self, Failure};
use console::logging;
use console::signals::{self, Hangup};
use runtime::ports;
use tls::Connector;

use super::serve::systemd;
use crate::node::{hosting, listen};
use crate::options;

/// Runs the subcommand.
pub fn proxy(options: options::Proxy) -> anyhow::Result<()> {
    let has_tls =
        Connector::of_environment().map_err(|why| Failure::new(exit::CONFIGURATION, why))?;
    let seeds = Cluster::new(options.at.as_deref())?.addresses_to_try();
    check_urls(options.at.or_else(|| std::env::var("RAFT_AT").ok()), has_tls.is_some())?;
    let address = listen_address("--listen", &options.listen, Address::REDIS_PORT)?;
    let clients = ports::claim(&address, hosting::enable_keepalive, "clients", "--listen")?;
    let http = options.http.map(|text| {
        ports::claim(&listen_address("--http", &text, 0)?, |_| Ok(()), "HTTP", "--http")
    });
    logging::start("", log::LevelFilter::Info, logging::format());
    let mut stop = signals::take_over(Hangup::GoOn)?;
    let settings = proxy::Settings {
        clients,
        http: http.transpose()?,
        seeds,
        max_clients: listen::reserve_descriptors(options.max_clients.get().into()) as usize,
        read_tls: Connector::of_environment,
    };
    let on_listening = |address| {
        let status = format!("listening on {address}");
        log::info!("{status}");
        systemd::notify_ready(&status);
    };
    Ok(proxy::run(settings, on_listening, stop.requested())?)
}

/// Refuses the parts of a URL that the proxy would have to ignore.
fn check_urls(at: Option<String>, has_tls: bool) -> Result<(), Failure> {
    let url = at.and_then(|text| ClusterAddress::read(&text, Address::DEFAULT_PORT).ok());
    let text = match url.unwrap_or_default() {
        ClusterAddress { needs_tls: true, .. } if !has_tls => {
            format!("rediss:// needs ${}", config::tls::VARIABLES[0])
        }
        ClusterAddress { user: None, password: None, database: None | Some(0), .. } => {
            return Ok(());
        }
        _ => {
            "the proxy neither logs in nor selects a database; give the nodes' addresses here, and \
              the rest of the URL to its clients"
                .to_owned()
        }
    };
    Err(Failure::new(exit::USAGE, text))
}

fn listen_address(flag: &str, text: &str, port: u16) -> Result<String, Failure> {
    let address = Address::read_at(text, port).map(|it| it.to_string());
    address.map_err(|why| Failure::new(exit::USAGE, format!("{flag}: expected {why}")))
}
