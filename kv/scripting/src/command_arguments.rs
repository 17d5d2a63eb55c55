//! The buffer for a command that a script calls.

/// A command's name and arguments. The allocation is reused for the next command.
#[derive(Debug)]
pub struct CommandBuffer {
    pub(crate) bytes: Vec<u8>,
    ends: Vec<usize>,
}

impl CommandBuffer {
    pub(crate) fn with_capacity(bytes: usize) -> CommandBuffer {
        CommandBuffer { bytes: Vec::with_capacity(bytes), ends: Vec::new() }
    }

    /// Iterates over the name and the arguments. Yields at least one item.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &[u8]> + Clone {
        let mut begin = 0;
        self.ends.iter().map(move |&end| &self.bytes[std::mem::replace(&mut begin, end)..end])
    }

    pub(crate) fn clear(&mut self) {
        self.bytes.clear();
        self.ends.clear();
    }

    /// Marks the end of the argument that was just appended to `bytes`.
    pub(crate) fn end_argument(&mut self) {
        self.ends.push(self.bytes.len());
    }
}
