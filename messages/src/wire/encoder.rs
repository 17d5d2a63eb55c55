//! Encoder for the few forms of MessagePack that are used. Always takes the shortest form, so that
//! each value has exactly one encoding.

/// Appends an unsigned integer to `out`, in the shortest MessagePack format that holds it.
#[inline]
pub fn write_uint(out: &mut Vec<u8>, number: u64) {
    match number {
        0..0x80 => out.push(number as u8),
        0x80..0x100 => out.extend_from_slice(&[0xcc, number as u8]),
        0x100..0x1_0000 => write_with_marker(out, 0xcd, (number as u16).to_be_bytes()),
        0x1_0000..0x1_0000_0000 => write_with_marker(out, 0xce, (number as u32).to_be_bytes()),
        _ => write_with_marker(out, 0xcf, number.to_be_bytes()),
    }
}

/// Appends a MessagePack boolean to `out`.
#[inline]
pub fn write_bool(out: &mut Vec<u8>, value: bool) {
    out.push(if value { 0xc3 } else { 0xc2 });
}

/// Appends the header of a MessagePack array to `out`. The caller appends the elements.
#[inline]
pub fn write_array_header(out: &mut Vec<u8>, length: usize) {
    match length {
        0..0x10 => out.push(0x90 | length as u8),
        0x10..0x1_0000 => write_with_marker(out, 0xdc, (length as u16).to_be_bytes()),
        _ => write_with_marker(out, 0xdd, saturate_to_u32(length).to_be_bytes()),
    }
}

/// Appends a byte string to `out`, in MessagePack's `bin` format.
#[inline]
pub fn write_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    match bytes.len() {
        length @ 0..0x100 => out.extend_from_slice(&[0xc4, length as u8]),
        length @ 0x100..0x1_0000 => write_with_marker(out, 0xc5, (length as u16).to_be_bytes()),
        length => write_with_marker(out, 0xc6, saturate_to_u32(length).to_be_bytes()),
    }
    out.extend_from_slice(bytes);
}

/// Appends a MessagePack format marker followed by the big-endian bytes of a number, in one write.
#[inline]
fn write_with_marker<const N: usize>(out: &mut Vec<u8>, marker: u8, number: [u8; N]) {
    let mut bytes = [marker; 9];
    bytes[1..=N].copy_from_slice(&number);
    out.extend_from_slice(&bytes[..=N]);
}

/// Converts a length to `u32`, saturating on overflow. Such a length is far above the size limits
/// of frames and commands, so every receiver rejects it anyway.
fn saturate_to_u32(length: usize) -> u32 {
    u32::try_from(length).unwrap_or(u32::MAX)
}
