//! The configuration of `raft serve`.

use std::ffi::OsString;
use std::path::Path;

pub use crate::limits;
pub use ::config::{KEYS, LevelFilter, LogFormat, Origin, Transport, Unavailable};

forward! {
    to config;
    type Address, Config, ConfigError, Key, Loaded, Member, NoAddress, Password, Setting;
    const OFF: &str;
    const PASSWORD_VARIABLE: &str;
    const USER_VARIABLE: &str;
    fn load(file: &Path, flags: &[(&str, String)]) -> Result<Loaded, ConfigError>;
    fn read(
        file: &Path,
        text: &str,
        environment: impl Fn(&str) -> Option<String>,
        flags: &[(&str, String)],
    ) -> Result<Loaded, ConfigError>;
    fn strangers(variables: impl Iterator<Item = (OsString, OsString)>) -> Vec<String>;
    fn template(config: &Config) -> String;
    fn unquoted(value: &str) -> Option<String>;
}

pub mod create {
    use std::path::Path;

    use crate::config::{Address, Transport};
    use crate::exit::Failure;

    pub use ::config::create::restore_cluster;

    forward! {
        to config::create;
        type Created, CreatedNode, Existing;
        const PEER_PORT_OFFSET: u16;
        const SENTINEL_PORT_OFFSET: u16;
        fn create_cluster(
            directory: &Path,
            addresses: &[Address],
            transport: Transport,
        ) -> Result<Created, Failure>;
        fn create_joining(
            directory: &Path,
            cluster: &Existing,
            address: &Address,
        ) -> Result<Created, Failure>;
    }
}

pub mod file {
    use std::path::Path;

    forward! {
        to config::file;
        fn read(file: &Path) -> Result<String, String>;
    }
}

pub mod tls {
    pub use ::config::tls::Mode;

    forward! {
        to config::tls;
        type Tls;
        const VARIABLES: [&str; 3];
    }
}
