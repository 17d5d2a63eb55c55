//! Encoder for the few forms of MessagePack that are used. Always takes the shortest form, so that
//! each value has exactly one encoding.

/// Appends an unsigned integer.
#[inline]
pub fn number(out: &mut Vec<u8>, number: u64) {
    match number {
        0..0x80 => out.push(number as u8),
        0x80..0x100 => out.extend_from_slice(&[0xcc, number as u8]),
        0x100..0x1_0000 => marked(out, 0xcd, (number as u16).to_be_bytes()),
        0x1_0000..0x1_0000_0000 => marked(out, 0xce, (number as u32).to_be_bytes()),
        _ => marked(out, 0xcf, number.to_be_bytes()),
    }
}

/// Appends a boolean.
#[inline]
pub fn boolean(out: &mut Vec<u8>, yes: bool) {
    out.push(if yes { 0xc3 } else { 0xc2 });
}

/// Appends the header of an array; the caller appends the elements.
#[inline]
pub fn array(out: &mut Vec<u8>, length: usize) {
    match length {
        0..0x10 => out.push(0x90 | length as u8),
        0x10..0x1_0000 => marked(out, 0xdc, (length as u16).to_be_bytes()),
        _ => marked(out, 0xdd, longest(length).to_be_bytes()),
    }
}

/// Appends a byte string.
#[inline]
pub fn bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    match bytes.len() {
        length @ 0..0x100 => out.extend_from_slice(&[0xc4, length as u8]),
        length @ 0x100..0x1_0000 => marked(out, 0xc5, (length as u16).to_be_bytes()),
        length => marked(out, 0xc6, longest(length).to_be_bytes()),
    }
    out.extend_from_slice(bytes);
}

/// Appends a marker and its number at once.
#[inline]
fn marked<const N: usize>(out: &mut Vec<u8>, marker: u8, number: [u8; N]) {
    let mut bytes = [marker; 9];
    bytes[1..=N].copy_from_slice(&number);
    out.extend_from_slice(&bytes[..=N]);
}

/// Limits a length to 32 bits. One that exceeds them is far above the limits of frames and
/// commands, so that every reader refuses it.
fn longest(length: usize) -> u32 {
    u32::try_from(length).unwrap_or(u32::MAX)
}
