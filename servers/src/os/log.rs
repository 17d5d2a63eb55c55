//! The macros of the crate `log`, with `raft::` before the module's path in each target, so that one
//! filter of an application matches all packages of the library.

pub use log_facade as facade;
pub use log_facade::Level;

/// Logs a message at the given level.
#[macro_export]
macro_rules! raft_log {
    ($($message:tt)+) => {
        $crate::os::log::facade::log!(target: concat!("raft::", module_path!()), $($message)+)
    };
}
pub use raft_log as log;

/// Returns whether messages of the given level are logged.
#[macro_export]
macro_rules! raft_log_enabled {
    ($level:expr) => {
        $crate::os::log::facade::log_enabled!(target: concat!("raft::", module_path!()), $level)
    };
}
pub use raft_log_enabled as log_enabled;

/// Logs an error.
#[macro_export]
macro_rules! raft_error {
    ($($message:tt)+) => { $crate::os::log::log!($crate::os::log::Level::Error, $($message)+) };
}
pub use raft_error as error;

/// Logs a warning.
#[macro_export]
macro_rules! raft_warn {
    ($($message:tt)+) => { $crate::os::log::log!($crate::os::log::Level::Warn, $($message)+) };
}
pub use raft_warn as warn;

/// Logs a message at the level `Info`.
#[macro_export]
macro_rules! raft_info {
    ($($message:tt)+) => { $crate::os::log::log!($crate::os::log::Level::Info, $($message)+) };
}
pub use raft_info as info;

/// Logs a message at the level `Debug`.
#[macro_export]
macro_rules! raft_debug {
    ($($message:tt)+) => { $crate::os::log::log!($crate::os::log::Level::Debug, $($message)+) };
}
pub use raft_debug as debug;
