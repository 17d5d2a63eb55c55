//! The buffer for the log's next write.

use servers::storage::write_buffer::{PAGE, WriteBuffer};

#[test]
fn bytes_lie_in_their_page_of_memory_as_in_that_of_the_file() {
    let mut staged = WriteBuffer::default();
    staged.tail(0).resize(3 * PAGE as usize, 1);
    for offset in [0, 8, 4088, 4096, 70_000] {
        staged.clear();
        staged.tail(offset).extend_from_slice(b"one");
        staged.tail(offset + 3).extend_from_slice(b"two");
        assert_eq!(staged.bytes(), b"onetwo");
        assert_eq!(staged.bytes().as_ptr().addr() as u64 % PAGE, offset % PAGE);
    }
}
