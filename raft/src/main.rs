//! The program `raft`.

use std::process::ExitCode;

/// Nine per cent more writes than with glibc's; its version 3 and jemalloc are slower.
#[global_allocator]
static ALLOCATOR: allocator::MiMalloc = allocator::MiMalloc;

fn main() -> ExitCode {
    allocator::configure();
    program::run()
}
