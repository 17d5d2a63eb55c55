//! The tasks that a server runs in the background, beside its connections.

pub mod hub_driver;
pub mod maintenance;
pub mod memory_limit;
pub mod parameter_sync;
pub mod password_report;
pub mod user_sync;
