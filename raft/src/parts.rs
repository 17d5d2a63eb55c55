//! What the program is made of, by the names that it has here. Where a package has changed since
//! version 63a381b, a module below adapts it, so that code for that version still compiles.

pub mod bench;
pub mod chaos;
pub mod doors;
pub mod status;

pub use client::{self, cluster, numbered};
pub use config::{self, limits};
pub use console::{exit, logging, outlet, print, units};

/// Replies and bytes as people read them.
pub mod render {
    pub use client::render::*;
    pub use console::text::{plain, quoted};
}
