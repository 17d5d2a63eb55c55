//! The program `raft`.

use std::process::ExitCode;

/// The allocator, mimalloc 2, gives 9% more writes than glibc's. mimalloc 3 and jemalloc are
/// slower.
#[global_allocator]
static ALLOCATOR: allocator::MiMalloc = allocator::MiMalloc;

fn main() -> ExitCode {
    allocator::configure();
    program::run()
}
