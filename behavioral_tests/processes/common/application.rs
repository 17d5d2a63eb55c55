//! Runs tests a second time, with an application of the library in the place of `raft serve`.
//!
//! Cargo builds no example for a single test program, so the application is this program itself,
//! started again for the same test. Like every test program, it unwinds on panics.

mod registers;

use std::cell::Cell;
use std::ffi::OsString;
use std::path::Path;
use std::process::Command;

use config::Address;
use config::create::SENTINEL_PORT_OFFSET;
use servers::storage::{DirectoryDisk, application};

use super::{raft, raft_at};

const NAME: &str = "registers";
const SCRIPT: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../behavioral_tests/processes/common/application/serve");

thread_local! {
    /// The name of this thread's test, if that uses the application.
    static TEST: Cell<Option<&'static str>> = const { Cell::new(None) };
}

/// Repeats these tests of a module, as `embedded::NAME`.
macro_rules! also_embedded {
    ($($(#[$attribute:meta])* $test:ident),* $(,)?) => {
        mod embedded {$(
            #[test]
            #[ignore = "slow"]
            $(#[$attribute])*
            fn $test() {
                let path = concat!(module_path!(), "::", stringify!($test));
                $crate::common::application::run(path, super::$test);
            }
        )*}
    };
}
pub(crate) use also_embedded;

/// Runs a test with the application, or the application if that test has started this process.
pub fn run(path: &'static str, test: fn()) {
    TEST.set(path.split_once("::").map(|(_program, name)| name));
    let Ok(flags) = std::env::var("APPLICATION_FLAGS") else { return test() };
    let result = registers::run(&Vec::from_iter(flags.lines()));
    console::logging::finish();
    std::process::exit(result.inspect_err(|error| eprintln!("{error}")).map_or(1, |()| 0));
}

pub fn is_embedded() -> bool {
    TEST.get().is_some()
}

fn variables() -> Option<[(&'static str, OsString); 2]> {
    let program = std::env::current_exe().expect("a path");
    Some([("TEST_NAME", TEST.get()?.into()), ("TEST_PROGRAM", program.into())])
}

/// Returns the command that runs a node.
pub fn serve() -> Command {
    let mut command = if is_embedded() { raft_at(SCRIPT) } else { raft() };
    command.arg("serve").envs(variables().into_iter().flatten());
    command
}

/// Gives the application a directory that `raft init` has just created.
pub fn adopt_directory(data: &Path) {
    if is_embedded() {
        application::mark(&mut DirectoryDisk::open(data).expect("a directory"), NAME)
            .expect("a file");
    }
}

/// Lets a new cluster run the application.
pub fn adopt(cluster: &mut testbed::Cluster) {
    let Some(variables) = variables() else { return };
    for number in 1..=cluster.nodes.len() {
        adopt_directory(&cluster.data_directory(number));
        cluster.node(number).program = SCRIPT.into();
        cluster.node(number).settings.extend(variables.clone());
    }
}

/// Returns where the node with this address takes reads and writes. The application has the port
/// that the store would use for Sentinel.
pub fn data_address(address: &str) -> String {
    let address = Address::read(address).expect("an address");
    let offset = if is_embedded() { SENTINEL_PORT_OFFSET } else { 0 };
    address.with_port(address.port() + offset).to_string()
}

/// Returns the exit code of a failure for which `raft serve` has this one.
pub fn failure_code(code: i32) -> i32 {
    if is_embedded() { 1 } else { code }
}
