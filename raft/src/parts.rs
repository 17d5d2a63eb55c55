//! The parts of the program that versions up to 0.2.0 have exported. Nothing is added here. When an
//! inner type changes, an adapter with the released form takes the place of its alias.

pub mod bench;
pub mod chaos;
pub mod client;
pub mod config;
pub mod doors;
pub mod status;

pub mod cluster {
    pub use ::client::cluster::ClusterError;

    forward! {
        to client::cluster;
        type Cluster;
        const DEFAULT_ADDRESS: &str;
    }
}

pub mod exit {
    forward! {
        to console::exit;
        type Failure;
        const CANNOT_CREATE: u8;
        const CONFIGURATION: u8;
        const DATA: u8;
        const FAILED: u8;
        const STORAGE: u8;
        const UNAVAILABLE: u8;
        const USAGE: u8;
        fn verdict(error: &anyhow::Error) -> (u8, Option<String>);
    }
}

pub mod limits {
    use crate::Status;

    forward! {
        to config::limits;
        type Clients, Files, Limit;
        fn limits(
            status: &Status,
            files: Option<Files>,
            segment: u64,
            clients: Clients,
        ) -> Vec<Limit>;
    }
}

pub mod logging {
    use crate::config::LevelFilter;
    use crate::{Role, Term};

    pub use crate::config::LogFormat;

    forward! {
        to console::logging;
        fn finish();
        fn say(line: &str);
        fn stands(term: Term, role: Role);
        fn start(node: &str, level: LevelFilter, format: LogFormat);
    }
}

pub mod numbered {
    forward! {
        to client::numbered;
        type Numbered;
    }
}

pub mod outlet {
    forward! {
        to console::outlet;
        type Outlet;
    }
}

pub mod print {
    use std::fmt::Display;

    use crate::exit::Failure;

    forward! {
        to console::print;
        fn bytes(bytes: &[u8]) -> Result<(), Failure>;
        fn colour() -> bool;
        fn line(text: impl Display) -> Result<(), Failure>;
        fn text(text: impl Display) -> Result<(), Failure>;
    }
}

pub mod units {
    use std::time::Duration;

    forward! {
        to console::units;
        fn duration(text: &str) -> Result<Duration, String>;
        fn duration_text(duration: Duration) -> String;
        fn rounded_size(bytes: u64) -> String;
        fn size(text: &str) -> Result<u64, String>;
        fn size_text(bytes: u64) -> String;
    }
}

pub mod render {
    pub use crate::client::render::{raw, reply, words};

    forward! {
        to console::text;
        fn plain(text: &str) -> String;
        fn quoted(bytes: &[u8]) -> String;
    }
}
