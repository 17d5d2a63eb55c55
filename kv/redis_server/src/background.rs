//! The server's background tasks.

pub mod access_reports;
pub mod hub_driver;
pub mod maintenance;
pub mod memory_limit;
pub mod parameter_sync;
pub mod pulses;
pub mod user_sync;
