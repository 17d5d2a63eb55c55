//! The data that nodes and their clients exchange: the Redis protocol, the JSON replies of the
//! `RAFT.*` commands, and the text format of metrics. Nothing here opens a connection.

pub mod archives;
pub mod backup;
pub mod disk;
pub mod exposition;
pub mod health;
pub mod history;
pub mod protection;
pub mod report;
pub mod resp;
pub mod standby;
pub mod status;
pub mod takeover;
pub mod traffic;
pub mod upgrade;
pub mod version;
pub mod witness;
