//! Encoding of requests in the log: the number of arguments, then each argument with its length
//! before it. Numbers are little-endian base 128: seven bits in each byte, whose high bit is set in
//! all but the last. Logs contain this format, so it must never change. Decoding accepts any bytes
//! and does not copy them.

/// Maximum size of an encoded number, in bytes.
const MAX_NUMBER: usize = 5;

/// The arguments of a request, beginning with the command's name, borrowed from the encoded
/// request.
#[derive(Clone, Debug)]
pub struct Arguments<'a> {
    left: usize,
    rest: &'a [u8],
}

impl<'a> Arguments<'a> {
    /// Decodes a request. Validates all of it, so that iteration cannot fail. Returns `None` unless
    /// `bytes` consist of one or more arguments.
    #[inline]
    pub fn decode(bytes: &'a [u8]) -> Option<Arguments<'a>> {
        let mut rest = bytes;
        let left = take_number(&mut rest)?;
        let arguments = Arguments { left, rest };
        for _ in 0..left {
            take_argument(&mut rest)?;
        }
        (left > 0 && rest.is_empty()).then_some(arguments)
    }

    /// Returns whether a request has this name, in any case. Decodes only the name.
    pub fn has_name(bytes: &[u8], name: &[u8]) -> bool {
        let mut rest = bytes;
        let first = take_number(&mut rest).and_then(|_| take_argument(&mut rest));
        first.is_some_and(|first| first.eq_ignore_ascii_case(name))
    }

    /// An empty list of arguments.
    pub fn none() -> Arguments<'a> {
        Arguments { left: 0, rest: &[] }
    }

    /// Returns the arguments of a request that was decoded before, without validating it again.
    pub fn decode_unchecked(mut bytes: &'a [u8]) -> Arguments<'a> {
        let left = take_number(&mut bytes).unwrap_or(0);
        Arguments { left, rest: bytes }
    }

    /// Skips the first `skipped` arguments, when the others are known to take `length` bytes.
    pub fn skip_known(self, skipped: usize, length: usize) -> Arguments<'a> {
        let rest = &self.rest[self.rest.len().saturating_sub(length)..];
        Arguments { left: self.left.saturating_sub(skipped), rest }
    }

    /// Returns only the next `count` arguments.
    pub(crate) fn first(&self, count: usize) -> Arguments<'a> {
        let mut after = self.clone();
        let left = after.by_ref().take(count).count();
        Arguments { left, rest: &self.rest[..self.rest.len() - after.rest.len()] }
    }

    /// Size of the remaining arguments, in bytes.
    pub fn byte_len(&self) -> usize {
        self.rest.len()
    }

    /// The remaining arguments as they are encoded, without their number.
    pub(crate) fn bytes(&self) -> &'a [u8] {
        self.rest
    }

    /// Returns the arguments after `name`, if that is the next one, in any case.
    pub(crate) fn strip_name(&self, name: &[u8]) -> Option<Arguments<'a>> {
        let mut rest = self.clone();
        rest.next()?.eq_ignore_ascii_case(name).then_some(rest)
    }

    /// Size of the remaining arguments when encoded as a request of their own.
    pub fn size(&self) -> usize {
        number_size(self.left) + self.rest.len()
    }

    /// Appends the remaining arguments to `out`, encoded as a request of their own.
    pub fn encode(&self, out: &mut Vec<u8>) {
        put_number(out, self.left);
        out.extend_from_slice(self.rest);
    }

    /// Returns the next argument, or an empty one if there is none because the arity was not
    /// checked.
    pub fn shift(&mut self) -> &'a [u8] {
        self.next().unwrap_or_default()
    }

    /// Returns the next arguments, as [`shift`](Self::shift) does.
    pub(crate) fn shift_array<const N: usize>(&mut self) -> [&'a [u8]; N] {
        [(); N].map(|()| self.shift())
    }
}

impl<'a> Iterator for Arguments<'a> {
    type Item = &'a [u8];

    #[inline]
    fn next(&mut self) -> Option<&'a [u8]> {
        self.left = self.left.checked_sub(1)?;
        take_argument(&mut self.rest)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left, Some(self.left))
    }
}

impl ExactSizeIterator for Arguments<'_> {}

#[inline]
pub(crate) fn take_argument<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = take_number(rest)?;
    let (argument, after) = rest.split_at_checked(length)?;
    *rest = after;
    Some(argument)
}

#[inline]
fn take_number(rest: &mut &[u8]) -> Option<usize> {
    if let [number @ ..0x80, after @ ..] = rest {
        *rest = after;
        return Some(usize::from(*number));
    }
    let (number, after) = split_long_number(rest)?;
    *rest = after;
    Some(number)
}

fn split_long_number(mut rest: &[u8]) -> Option<(usize, &[u8])> {
    let mut number = 0u64;
    for at in 0..MAX_NUMBER {
        let (&byte, after) = rest.split_first()?;
        rest = after;
        number |= u64::from(byte & 0x7f) << (7 * at);
        if byte < 0x80 {
            return Some((usize::try_from(number).ok()?, rest));
        }
    }
    None
}

/// Appends an encoded number: a count of arguments, or a length in bytes.
pub fn put_number(into: &mut Vec<u8>, mut number: usize) {
    while number >= 0x80 {
        into.push(0x80 | (number & 0x7f) as u8);
        number >>= 7;
    }
    into.push(number as u8);
}

/// Size of a number that [`put_number`] encodes, in bytes.
pub fn number_size(number: usize) -> usize {
    let bits = usize::BITS - number.leading_zeros();
    bits.div_ceil(7).max(1) as usize
}

/// Encodes a request, and allocates exactly the memory that it needs.
pub fn encode<'a>(
    arguments: impl IntoIterator<Item = &'a [u8], IntoIter: ExactSizeIterator + Clone>,
) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode_into(arguments.into_iter(), &mut bytes);
    bytes
}

/// Appends an encoded request to `bytes`, which grows by no more than that.
pub(crate) fn encode_into<'a>(
    arguments: impl ExactSizeIterator<Item = &'a [u8]> + Clone,
    bytes: &mut Vec<u8>,
) {
    let sizes = arguments.clone().map(|argument| number_size(argument.len()) + argument.len());
    bytes.reserve_exact(number_size(arguments.len()) + sizes.sum::<usize>());
    put_number(bytes, arguments.len());
    for argument in arguments {
        put_number(bytes, argument.len());
        bytes.extend_from_slice(argument);
    }
}
