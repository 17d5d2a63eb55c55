//! Runs a node of the key-value store in this process: its ports, its protection, its server for Redis
//! clients, and the management of its memory.

pub mod defrag;
pub mod hosting;
pub mod listen;
pub mod memory_trimming;
pub mod memory_watch;
pub mod protection;
