//! The snapshot of a typed machine in memory: its encoded state, cut into chunks that each end with a
//! byte that says whether more follow. Must never complete one that would restore another state.
//!
//! A small state is encoded and checked at once. A large one is checked [share by share](super::sample),
//! and then streamed. If a share fails, perhaps only because its parts do not fit together, the whole
//! state decides.

use std::io::{self, Write};

use bytes::Bytes;
use messages::Level;
use serde::Serialize;
use serde::de::DeserializeOwned;
use servers::group::apply::disk_machine::pipe::Pipe;
use servers::os::panics::catch;

use super::codec::{self, Encoding};
use super::sample::{SHARES, sample};
use crate::Chunks;

/// Size of a chunk, in bytes.
const CHUNK: usize = 64 << 10;
pub const MORE: u8 = b'+';
pub const LAST: u8 = b'.';
/// Encoded size above which a state is streamed, in bytes.
pub const LARGE: usize = 16 << 20;

/// A copy of the state, which is serialized when its first chunk is wanted.
pub struct Snapshot<M> {
    /// Until an encoding is chosen.
    state: Option<M>,
    level: Level,
    size: Option<usize>,
    /// The encodings that no share has failed. The first has passed the shares before `share`.
    candidates: &'static [Encoding],
    share: usize,
    stream: Option<Pipe>,
    rest: Bytes,
    error: Option<io::Error>,
}

impl<M: Serialize + DeserializeOwned + Send + 'static> Snapshot<M> {
    pub fn new(state: M, level: Level) -> Snapshot<M> {
        let candidates: &[_] = match level {
            _ if cfg!(panic = "abort") => &[], // a share may make `Deserialize` panic
            level if level < codec::LEVEL => &[Encoding::MessagePack],
            _ => &[Encoding::MessagePack, Encoding::Exact],
        };
        let (size, share, stream, rest, error) = Default::default();
        Snapshot { state: Some(state), level, size, candidates, share, stream, rest, error }
    }

    /// Takes one step towards an encoding.
    fn examine(&mut self, state: M) {
        let size = *self.size.get_or_insert_with(|| encoded_size(&state));
        let Some((&encoding, others)) = self.candidates.split_first().filter(|_| size > LARGE)
        else {
            let mut bytes = Vec::with_capacity(size);
            match codec::append(&state, self.level, &mut bytes) {
                Ok(()) => self.rest = bytes.into(),
                Err(why) => self.error = Some(io::Error::other(why)),
            }
            return;
        };
        match is_kept(&state, self.share, encoding, size) {
            true => self.share += 1,
            false => (self.candidates, self.share) = (others, 0),
        }
        if self.share < SHARES {
            self.state = Some(state);
        } else {
            self.stream = Some(Pipe::new(Box::new(move |mut out| {
                encoding.write(&state, &mut out).map_err(io::Error::other)
            })));
        }
    }
}

/// Returns whether an encoding keeps a share of the state, and that share saves memory.
fn is_kept<M>(state: &M, share: usize, encoding: Encoding, whole: usize) -> bool
where
    M: Serialize + DeserializeOwned,
{
    let (share, mut bytes) = (sample(state, share), Vec::new());
    encoding.write(&share, &mut bytes).is_ok()
        && bytes.len() <= whole / 2
        && matches!(catch(|| codec::check::<M>(&share, &bytes)), Ok(Ok(())))
}

fn encoded_size(state: &impl Serialize) -> usize {
    struct Counter(usize);

    impl Write for Counter {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0 += bytes.len();
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    let mut counter = Counter(0);
    Encoding::MessagePack.write(state, &mut counter).map_or(0, |()| counter.0)
}

impl<M: Serialize + DeserializeOwned + Send + 'static> Chunks for Snapshot<M> {
    fn next(&mut self) -> Option<Vec<u8>> {
        if let Some(state) = self.state.take() {
            self.examine(state);
        }
        if self.state.is_some() {
            return Some(vec![MORE]); // between two shares, the node can do other work or stop
        }
        while let Some(stream) = self.stream.as_mut().filter(|_| self.rest.len() <= CHUNK) {
            match stream.next() {
                Some(more) => self.rest = [&self.rest[..], &more].concat().into(),
                None => (self.error, self.stream) = (stream.take_read_error(), None),
            }
        }
        let bytes = self.rest.split_to(self.rest.len().min(CHUNK));
        let mark = if self.rest.is_empty() { LAST } else { MORE };
        (!bytes.is_empty() && self.error.is_none()).then(|| [&bytes[..], &[mark]].concat())
    }

    fn take_read_error(&mut self) -> Option<io::Error> {
        self.error.take()
    }
}
