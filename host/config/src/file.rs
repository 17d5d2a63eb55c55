//! Reads configuration files as text editors save them: UTF-8 with any line ends. Other encodings
//! are not guessed; the error tells the user how to save the file.

use std::fs::File;
use std::io::{ErrorKind, Read};
use std::path::Path;

/// Maximum size of a configuration file, in bytes.
const MAX_FILE: u64 = 1 << 20;

/// First bytes of files that are not plain text, with the name of their format.
const FORMATS: [(&[u8], &str); 5] = [
    (&[0xff, 0xfe], "UTF-16"),
    (&[0xfe, 0xff], "UTF-16"),
    (&[0x00, 0x00, 0xfe, 0xff], "UTF-32"),
    (b"{\\rtf", "rich text"),
    (b"PK\x03\x04", "a word processor's document"),
];

/// Reads a file.
///
/// # Errors
/// A message why the file cannot be read, and what to do about it.
pub fn read(file: &Path) -> Result<String, String> {
    let mut bytes = Vec::new();
    let read = File::open(file).and_then(|file| file.take(MAX_FILE + 1).read_to_end(&mut bytes));
    read.map_err(|error| match error.kind() {
        ErrorKind::PermissionDenied => {
            format!("cannot be read: {error}; run this as a user with read permission")
        }
        _ => format!("cannot be read: {error}"),
    })?;
    if bytes.len() as u64 > MAX_FILE {
        return Err("cannot be read: longer than 1 MiB".to_owned());
    }
    text(bytes)
}

/// Returns the lines that say something, each with its number.
#[cfg(feature = "files")]
pub(crate) fn lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let all = (1..).zip(text.trim_start_matches('\u{feff}').lines().map(str::trim));
    all.filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
}

fn text(bytes: Vec<u8>) -> Result<String, String> {
    let known = FORMATS.iter().find(|(beginning, _)| bytes.starts_with(beginning));
    // A file in UTF-16 without a byte order mark has zeros between its letters.
    let unmarked = bytes.contains(&0).then_some("UTF-16 or binary");
    if let Some(format) = known.map(|(_, format)| *format).or(unmarked) {
        return Err(format!("cannot be read: it is {format}; save it as plain text in UTF-8"));
    }
    let text = String::from_utf8(bytes).map_err(|error| {
        let valid = &error.as_bytes()[..error.utf8_error().valid_up_to()];
        let line = valid.iter().filter(|byte| **byte == b'\n').count() + 1;
        format!("cannot be read: line {line} is not UTF-8; save the file as UTF-8")
    })?;
    // TOML does not accept a carriage return alone as a line end.
    Ok(if text.contains('\r') { text.replace("\r\n", "\n").replace('\r', "\n") } else { text })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Encodes a text in UTF-16, after a byte order mark.
    fn utf16(text: &str, mark: &[u8], unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
        [mark.to_vec(), text.encode_utf16().flat_map(unit).collect()].concat()
    }

    #[test]
    fn what_is_not_utf8_is_told_how_to_save_it() {
        let line = "name = \"1\"\n";
        for (bytes, what) in [
            (utf16(line, &[0xff, 0xfe], u16::to_le_bytes), "it is UTF-16; "),
            (utf16(line, &[0xfe, 0xff], u16::to_be_bytes), "it is UTF-16; "),
            (utf16(line, &[], u16::to_le_bytes), "it is UTF-16 or binary; "),
            (b"{\\rtf1 name".to_vec(), "it is rich text; "),
            (b"# a\n# caf\xe9\n".to_vec(), "line 2 is not UTF-8; "),
        ] {
            let error = text(bytes).expect_err(what);
            assert!(error.contains(what) && error.ends_with("UTF-8"), "{error}");
        }
    }

    #[test]
    fn every_line_end_is_one() {
        for lines in ["a\nb\n", "a\r\nb\r\n", "a\rb\r", "a\r\nb\n"] {
            assert_eq!(text(lines.into()).as_deref(), Ok("a\nb\n"), "{lines:?}");
        }
    }
}
