//! Records the replies of a log entry, or compares them with the recorded ones.
//!
//! Each reply is recorded as its length in one byte and its bytes; or as [`LONG`], its length in two
//! bytes and its bytes; or as [`DIGEST`] and the shape and the content of its digest. Numbers are
//! little-endian.

use bytes::Bytes;
use messages::digests::{Agreement, Digest, hash_bytes};

const LONG: u8 = 0xfe;
const DIGEST: u8 = 0xff;
/// Size above which a reply is recorded by its digest, since every follower gets the record.
const MAX_REPLY_BYTES: usize = 16 << 10;
/// Size of a record above which all further replies are recorded by their digests.
const MAX_RECORD_BYTES: usize = 256 << 10;

/// The replies of the entry that is being applied.
#[derive(Debug)]
pub enum Replies {
    /// The entry has no record, so this is building one.
    Recording(Vec<u8>),
    /// The rest of the entry's record, and the result of the comparisons so far.
    Comparing(Bytes, Agreement),
}

enum Recorded<'a> {
    Reply(&'a [u8]),
    Digest(Digest),
}

impl Default for Replies {
    fn default() -> Replies {
        Replies::Recording(Vec::new())
    }
}

impl Replies {
    /// Adds a reply whose bytes are equal in all programs that give the same reply.
    pub fn add_bytes(&mut self, reply: &[u8]) {
        let digest = |bytes: &[u8]| Digest::opaque(1, hash_bytes(bytes));
        self.add(reply, || digest(reply), |recorded| Some(digest(recorded)));
    }

    /// Adds a reply that another program may encode otherwise. `digest` returns its digest, and
    /// `decode` that of a recorded reply after this program has decoded it, if it can.
    #[inline]
    pub fn add(
        &mut self,
        reply: &[u8],
        digest: impl FnOnce() -> Digest,
        decode: impl FnOnce(&[u8]) -> Option<Digest>,
    ) {
        match self {
            Replies::Recording(record) => append(reply, digest, record),
            Replies::Comparing(_, Agreement::Different) => {}
            Replies::Comparing(record, agreement) => {
                let mut rest = &record[..];
                let found = match take(&mut rest) {
                    Some(Recorded::Reply(recorded)) if recorded == reply => Agreement::Equal,
                    Some(Recorded::Reply(recorded)) => match decode(recorded) {
                        Some(it) if it.content == digest().content => Agreement::Equal,
                        _ => Agreement::Different,
                    },
                    Some(Recorded::Digest(recorded)) => digest().compare(recorded),
                    None => Agreement::Different,
                };
                bytes::Buf::advance(record, record.len() - rest.len());
                if found != Agreement::Equal {
                    *agreement = found;
                }
            }
        }
    }

    /// Returns how all replies compare with the record, if there was one.
    pub fn agreement(&self) -> Option<Agreement> {
        match self {
            Replies::Recording(_) => None,
            Replies::Comparing(rest, agreement) if rest.is_empty() => Some(*agreement),
            Replies::Comparing(..) => Some(Agreement::Different),
        }
    }
}

fn append(reply: &[u8], digest: impl FnOnce() -> Digest, record: &mut Vec<u8>) {
    let length = reply.len();
    if length > MAX_REPLY_BYTES || (record.len() > MAX_RECORD_BYTES && length > 16) {
        let Digest { shape, content, .. } = digest();
        record.push(DIGEST);
        return record.extend([shape, content].map(u64::to_le_bytes).as_flattened());
    }
    if length < usize::from(LONG) {
        record.push(length as u8);
    } else {
        record.push(LONG);
        record.extend((length as u16).to_le_bytes());
    }
    record.extend_from_slice(reply);
}

fn take<'a>(rest: &mut &'a [u8]) -> Option<Recorded<'a>> {
    let length = match *rest.split_off_first()? {
        DIGEST => {
            let mut word = || Some(u64::from_le_bytes(rest.split_off(..8)?.try_into().ok()?));
            return Some(Recorded::Digest(Digest { shape: word()?, content: word()?, order: 0 }));
        }
        LONG => u16::from_le_bytes(rest.split_off(..2)?.try_into().ok()?),
        short => short.into(),
    };
    rest.split_off(..usize::from(length)).map(Recorded::Reply)
}
