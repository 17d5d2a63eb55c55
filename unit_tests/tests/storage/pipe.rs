//! The pipe that cuts the output of a state machine on disk into chunks.

use std::io;

use servers::group::apply::disk_machine::pipe::{CHUNK_BYTES, Pipe};
use servers::machine::Chunks;

fn lengths(total: usize, step: usize) -> Vec<usize> {
    let mut pipe = Pipe::new(Box::new(move |out| {
        vec![7; total].chunks(step).try_for_each(|part| out.write_all(part))
    }));
    std::iter::from_fn(|| pipe.next()).map(|chunk| chunk.len()).collect()
}

#[test]
fn chunks_do_not_depend_on_the_sizes_of_writes() {
    assert_eq!(lengths(0, 1), [0]);
    for step in [1_000, CHUNK_BYTES, 3 * CHUNK_BYTES] {
        assert_eq!(lengths(2 * CHUNK_BYTES + 5, step), [CHUNK_BYTES, CHUNK_BYTES, 5]);
    }
}

#[test]
fn an_endless_writer_ends_with_its_reader() {
    let mut pipe = Pipe::new(Box::new(|out| io::copy(&mut io::repeat(1), out).map(drop)));
    assert_eq!(pipe.next(), Some(vec![1; CHUNK_BYTES]));
}
