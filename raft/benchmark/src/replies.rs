//! Skips replies of the Redis protocol, version 2, as they arrive, however they are split. Only the
//! kind of each reply is kept, and the beginning of an error's text.

/// Maximum length of an error's text, in bytes. The rest is cut off.
const MOST_TEXT: usize = 160;
/// Maximum length of a line, in bytes. Servers send no longer ones.
const MOST_LINE: usize = 64 << 10;
/// Maximum length of a string, in bytes, as in Redis. Also limits the elements of an array.
const MOST_BYTES: i64 = 512 << 20;

/// Kind of reply to a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplyOutcome<'a> {
    /// The reply is a value.
    Done,
    /// The reply is null: the key does not exist.
    Nothing,
    /// The reply is an error with this text, which may be cut.
    Refused(&'a [u8]),
}

/// Error for bytes that are no replies of the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProtocolError;

/// State of the reply that is being received.
#[derive(Clone, Debug, Default)]
pub struct ReplyParser {
    /// The beginning of a line that is not complete.
    line: Vec<u8>,
    /// Number of bytes of a string that are still missing, including its line end.
    string: u64,
    /// Number of elements of an array that are still missing after the present one.
    elements: u64,
    within_array: bool,
}

impl ReplyParser {
    /// Processes received bytes, and calls `completed` for each reply that they complete.
    pub fn feed(
        &mut self,
        mut bytes: &[u8],
        mut completed: impl FnMut(ReplyOutcome<'_>),
    ) -> Result<(), ProtocolError> {
        while !bytes.is_empty() {
            if self.string > 0 {
                let taken = self.string.min(bytes.len() as u64);
                self.string -= taken;
                bytes = &bytes[taken as usize..];
                if self.string == 0 {
                    self.value(ReplyOutcome::Done, &mut completed);
                }
                continue;
            }
            let end = bytes.iter().position(|byte| *byte == b'\n');
            let (part, rest) = bytes.split_at(end.map_or(bytes.len(), |end| end + 1));
            bytes = rest;
            // Nearly all lines arrive whole and need not be copied.
            if end.is_some() && self.line.is_empty() {
                self.line(part, &mut completed)?;
                continue;
            }
            self.line.extend_from_slice(part);
            if self.line.len() > MOST_LINE {
                return Err(ProtocolError);
            }
            if end.is_some() {
                let line = std::mem::take(&mut self.line);
                self.line(&line, &mut completed)?;
            }
        }
        Ok(())
    }

    fn line(
        &mut self,
        line: &[u8],
        completed: impl FnMut(ReplyOutcome<'_>),
    ) -> Result<(), ProtocolError> {
        let (kind, rest) = line.split_at(1);
        let rest = rest.trim_ascii_end();
        let length = || std::str::from_utf8(rest).ok()?.parse::<i64>().ok();
        let outcome = match kind {
            b"+" | b":" => ReplyOutcome::Done,
            b"-" => ReplyOutcome::Refused(&rest[..rest.len().min(MOST_TEXT)]),
            b"$" | b"*" => match length() {
                Some(-1) => ReplyOutcome::Nothing,
                Some(length @ 0..=MOST_BYTES) if kind == b"$" => {
                    self.string = length as u64 + 2;
                    return Ok(());
                }
                Some(length @ 0..=MOST_BYTES) => {
                    self.elements = self.elements.saturating_add(length as u64);
                    self.within_array = true;
                    ReplyOutcome::Done
                }
                _ => return Err(ProtocolError),
            },
            _ => return Err(ProtocolError),
        };
        self.value(outcome, completed);
        Ok(())
    }

    /// Handles the end of a value, which may also be the end of the reply.
    fn value(&mut self, outcome: ReplyOutcome<'_>, mut completed: impl FnMut(ReplyOutcome<'_>)) {
        if self.elements > 0 {
            self.elements -= 1;
        } else {
            completed(if self.within_array { ReplyOutcome::Done } else { outcome });
            self.within_array = false;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns what is reported of these bytes if they arrive in parts that end at `cuts`.
    fn told(bytes: &[u8], cuts: &[usize]) -> Result<Vec<String>, ProtocolError> {
        let mut replies = ReplyParser::default();
        let mut told = Vec::new();
        let mut begin = 0;
        for end in cuts.iter().copied().chain([bytes.len()]) {
            replies.feed(&bytes[begin..end], |outcome| {
                told.push(match outcome {
                    ReplyOutcome::Done => "done".to_owned(),
                    ReplyOutcome::Nothing => "nothing".to_owned(),
                    ReplyOutcome::Refused(text) => String::from_utf8_lossy(text).into_owned(),
                });
            })?;
            begin = end;
        }
        Ok(told)
    }

    #[test]
    fn every_reply_is_told_once_however_it_is_cut() {
        let bytes =
            b"+OK\r\n$5\r\na\r\nb\n\r\n:12\r\n-CLUSTERDOWN no leader\r\n$-1\r\n$0\r\n\r\n*-1\r\n\
            *3\r\n:1\r\n*2\r\n$1\r\nx\r\n-ERR in it\r\n$-1\r\n*0\r\n+PONG\r\n";
        let expected = "done done done CLUSTERDOWN no leader nothing done nothing done done done";
        for first in 0..bytes.len() {
            for second in first..bytes.len() {
                let told = told(bytes, &[first, second]).expect("replies").join(" ");
                assert_eq!(told, expected, "cut at {first} and {second}");
            }
        }
        let half = [&b"+OK\r"[..], b"$3\r\nabc\r", b"*2\r\n:1\r\n", b"-ERR", b"$3"];
        assert!(half.iter().all(|half| told(half, &[]) == Ok(vec![])));
    }

    #[test]
    fn what_is_no_reply_is_seen_and_a_long_error_is_cut() {
        let long = [b"+".as_slice(), &[b'x'; MOST_LINE + 1]].concat();
        let array = b"*99999999999999999999\r\n";
        for bytes in [&b"HTTP/1.1 400\r\n"[..], b"$x\r\n", b"$-2\r\n", b"\r\n", array, &long] {
            assert_eq!(told(bytes, &[]), Err(ProtocolError), "{}", bytes.escape_ascii());
        }
        let text = "E".repeat(1_000);
        let told = told(format!("-{text}\r\n+OK\r\n").as_bytes(), &[500]).expect("replies");
        assert_eq!(told, [&text[..MOST_TEXT], "done"]);
    }
}
