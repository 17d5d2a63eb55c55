//! The log on a real disk: one batch of entries of one command of 64 bytes each, staged and synced.
//! The directory is below `target`, on whatever disk that is.

use std::cell::RefCell;
use std::path::Path;

use benches::log::Log;
use divan::Bencher;
use divan::counter::ItemsCount;

fn main() {
    divan::main();
}

#[divan::bench(args = [1, 64, 1024], sample_size = 1, sample_count = 1000)]
fn append_and_sync(bencher: Bencher, batch: usize) {
    let log = RefCell::new(Log::create(Path::new(env!("CARGO_TARGET_TMPDIR"))));
    bencher
        .counter(ItemsCount::new(batch))
        .with_inputs(|| log.borrow_mut().batch(batch))
        .bench_local_values(|write| {
            log.borrow_mut().append(&write);
            write
        });
}
